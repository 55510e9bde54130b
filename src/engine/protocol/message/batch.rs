//! Encodes and decodes the body of SEND_BATCH_MESSAGE (320): a sequence of messages (`remoting.md`
//! 3.5), each with these fields:
//!
//! | bytes | field |
//! |---|---|
//! | 4 | length of the message, including this field |
//! | 4 | magic number, 0 |
//! | 4 | CRC, 0 |
//! | 4 | flag, set by the application |
//! | 4 + n | body |
//! | 2 + n | properties text |

use super::properties::PROPERTY_SEPARATOR;
use super::record::{MAX_PROPERTIES_LEN, RecordLimit};
use rmq_util::cursor::{Cursor, OutOfBytes};

/// Bytes of a message with empty body and properties.
const FIXED_LEN: usize = 4 + 4 + 4 + 4 + 4 + 2;

/// Bytes that a broker may append to the properties of each message: `CLUSTER` with its value, and
/// the properties of the request.
const RESERVED_FOR_BROKER: usize = 256;

/// One message of a batch. Borrows from the body of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchMessage<'a> {
    /// Flag set by the application.
    pub flag: i32,
    /// Body, always uncompressed.
    pub body: &'a [u8],
    /// Properties text (`remoting.md` 3.3).
    pub properties: &'a str,
}

/// Error returned when a batch cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes end inside a message.
    #[error("the batch is cut short: {0}")]
    Short(#[from] OutOfBytes),
    /// A length field is negative.
    #[error("negative length {found} of the {field} before byte {at}")]
    NegativeLength {
        /// Name of the field whose length is negative.
        field: &'static str,
        /// The negative length.
        found: i32,
        /// Offset of the first byte after the length.
        at: usize,
    },
    /// The properties are not UTF-8.
    #[error("properties before byte {at} are not UTF-8")]
    Text {
        /// Offset of the first byte after the properties.
        at: usize,
    },
}

impl BatchMessage<'_> {
    /// Appends the message to the body of a batch, with exactly these properties. Apache 4.8.0 to
    /// 4.9.2 alter the last property unless a separator follows it.
    pub fn encode(&self, out: &mut Vec<u8>) -> Result<(), RecordLimit> {
        let too_long = RecordLimit::Properties(self.properties.len());
        if self.properties.len() > MAX_PROPERTIES_LEN {
            return Err(too_long);
        }
        let properties_len = i16::try_from(self.properties.len()).map_err(|_| too_long)?;
        let total = FIXED_LEN + self.body.len() + self.properties.len();
        let total = i32::try_from(total).map_err(|_| RecordLimit::Body(self.body.len()))?;

        out.extend_from_slice(&total.to_be_bytes());
        out.extend_from_slice(&[0; 8]);
        out.extend_from_slice(&self.flag.to_be_bytes());
        out.extend_from_slice(&(self.body.len() as i32).to_be_bytes());
        out.extend_from_slice(self.body);
        out.extend_from_slice(&properties_len.to_be_bytes());
        out.extend_from_slice(self.properties.as_bytes());
        Ok(())
    }
}

/// The body of a batch that every release of Apache stores unaltered.
///
/// From 4.8.0 on, Apache appends its own properties to those of each message. Up to 4.9.2, it writes
/// no separator before them. Up to 5.3.3, it does not check the resulting length. If the length
/// overflows, the broker acknowledges the message, and delivers neither it nor the next messages.
#[derive(Default)]
pub struct BatchBody {
    bytes: Vec<u8>,
    /// Buffer for the properties of one message.
    properties: String,
}

/// Error returned when a message cannot be added to a [`BatchBody`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unbatchable {
    /// No request can contain the message.
    #[error(transparent)]
    TooLong(#[from] RecordLimit),
    /// A broker may accept the message in a request of its own.
    #[error(
        "the properties have {0} bytes, at most {most} fit into a batch; send the message alone",
        most = MAX_PROPERTIES_LEN - RESERVED_FOR_BROKER
    )]
    NoSpaceForBroker(usize),
}

impl BatchBody {
    pub fn with_capacity(len: usize) -> Self {
        Self { bytes: Vec::with_capacity(len), properties: String::new() }
    }

    /// Appends `message`, with a separator after its last property.
    pub fn push(&mut self, message: BatchMessage<'_>) -> Result<(), Unbatchable> {
        let len = message.properties.len();
        if len > MAX_PROPERTIES_LEN {
            return Err(RecordLimit::Properties(len).into());
        }
        if len > MAX_PROPERTIES_LEN - RESERVED_FOR_BROKER {
            return Err(Unbatchable::NoSpaceForBroker(len));
        }

        self.properties.clear();
        self.properties.push_str(message.properties);
        if len > 0 && !self.properties.ends_with(PROPERTY_SEPARATOR) {
            self.properties.push(PROPERTY_SEPARATOR);
        }
        let terminated = BatchMessage { properties: &self.properties, ..message };
        Ok(terminated.encode(&mut self.bytes)?)
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

/// Decodes the messages of a batch body. The iterator ends after the first error.
pub fn decode_batch(body: &[u8]) -> impl Iterator<Item = Result<BatchMessage<'_>, BatchError>> {
    let mut cursor = Cursor::new(body);
    let mut failed = false;
    std::iter::from_fn(move || {
        if failed || cursor.remaining() == 0 {
            return None;
        }
        let message = decode_one(&mut cursor);
        failed = message.is_err();
        Some(message)
    })
}

/// Decodes the message at the cursor. Ignores the first three fields, as Apache does: the lengths
/// of body and properties are sufficient, and clients may send wrong values.
fn decode_one<'a>(cursor: &mut Cursor<'a>) -> Result<BatchMessage<'a>, BatchError> {
    cursor.take(12)?;
    let flag = cursor.i32()?;
    let body = cursor.i32()?;
    let body = cursor.take(length(cursor, "body", body)?)?;
    let properties = i32::from(cursor.i16()?);
    let properties = cursor.take(length(cursor, "properties", properties)?)?;
    let properties =
        std::str::from_utf8(properties).map_err(|_| BatchError::Text { at: cursor.position() })?;
    Ok(BatchMessage { flag, body, properties })
}

fn length(cursor: &Cursor<'_>, field: &'static str, found: i32) -> Result<usize, BatchError> {
    let at = cursor.position();
    usize::try_from(found).map_err(|_| BatchError::NegativeLength { field, found, at })
}

#[cfg(test)]
mod tests {
    use super::{BatchError, BatchMessage, decode_batch};

    /// Output of `MessageDecoder.encodeMessages` of Apache 4.9.7, in hexadecimal.
    const BY_APACHE: &str = "0000003c00000000000000000000000700000008626f6479206f6e65001e4b455953016b31206b3202\
                             574149540174727565025441475301546167410000002000000000000000000000000000000001010009\
                             574149540174727565";

    fn by_apache() -> Vec<u8> {
        hex::decode(BY_APACHE).unwrap()
    }

    #[test]
    fn a_batch_of_a_java_client_decodes_and_encodes() {
        let bytes = by_apache();
        let messages: Vec<_> = decode_batch(&bytes).collect::<Result<_, _>>().unwrap();
        let first = BatchMessage {
            flag: 7,
            body: b"body one",
            properties: "KEYS\u{1}k1 k2\u{2}WAIT\u{1}true\u{2}TAGS\u{1}TagA",
        };
        let second = BatchMessage { flag: 0, body: &[1], properties: "WAIT\u{1}true" };
        assert_eq!(messages, [first, second]);
        let mut again = Vec::new();
        for message in messages {
            message.encode(&mut again).unwrap();
        }
        assert_eq!(again, bytes);
    }

    #[test]
    fn a_batch_cut_anywhere_ends_with_an_error() {
        let bytes = by_apache();
        for cut in (1..bytes.len()).filter(|cut| *cut != 60) {
            let last = decode_batch(&bytes[..cut]).last().unwrap();
            assert!(matches!(last, Err(BatchError::Short(_))), "{cut}");
        }
    }

    #[test]
    fn a_negative_length_ends_the_batch() {
        let mut bytes = by_apache();
        bytes[16] = 0xff;
        let all: Vec<_> = decode_batch(&bytes).collect();
        assert!(matches!(all.as_slice(), [Err(BatchError::NegativeLength { field: "body", .. })]));
    }
}
