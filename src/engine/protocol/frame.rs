//! Encodes and decodes frames. A frame is a request or a response on the wire (`remoting.md` 1).
//!
//! | bytes | content |
//! |---|---|
//! | 4 | length of the rest of the frame |
//! | 1 | header form: 0 JSON, 1 binary |
//! | 3 | header length |
//! | n | header |
//! | rest | body |

use std::borrow::Cow;
use std::ops::Range;
use std::time::Instant;

use bytes::{Buf, Bytes, BytesMut};

use crate::bodies::BodyError;
use crate::bodies::json::text::{Escapes, push_string};
use crate::names::NameTooLong;
use crate::request::absent;
use crate::request::codes::RequestCode;
use crate::request::ext::{FieldError, FieldList, FieldSink, Fields, Header, Spelling};
use crate::request::json_pairs::for_each_pair;
use crate::request::responses::ResponseCode;
use crate::version::{CURRENT_VERSION, Language};
use rmq_util::cursor::{Cursor, OutOfBytes};

/// Longest accepted frame in bytes, without its length field (16 MiB).
pub const MAX_FRAME_LEN: usize = 16 * 1024 * 1024;
/// Longest remark that is sent, in bytes. Error messages repeat names from the request, which can
/// be as long as a frame.
const MAX_REMARK_LEN: usize = 32 * 1024;
/// Length in bytes of the field with the frame's length.
const LENGTH_LEN: usize = 4;
/// Length in bytes of the field with header form and header length.
const MARK_LEN: usize = 4;
/// Flag bit of a response.
pub const FLAG_RESPONSE: i32 = 1;
/// Flag bit of a one-way request, which has no response.
const FLAG_ONEWAY: i32 = 2;

/// Encoding of a frame's header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum HeaderForm {
    /// A JSON object.
    #[default]
    Json,
    /// The `ROCKETMQ` binary form.
    Binary,
}

/// Error returned for a malformed frame. The connection is then closed.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The length of the frame is less than 4 or greater than [`MAX_FRAME_LEN`].
    #[error("frame length {0} is outside 4..={MAX_FRAME_LEN}")]
    Length(i32),
    /// The header is longer than the frame.
    #[error("header length {header} does not fit a frame of {frame} bytes")]
    HeaderLength {
        /// Declared length of the header.
        header: usize,
        /// Length of the frame.
        frame: usize,
    },
    /// The header form is neither JSON nor binary.
    #[error("unknown header form {0}")]
    Form(u8),
    /// The header is not valid JSON.
    #[error("the header is not valid JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// The binary header is truncated.
    #[error("the binary header is cut short: {0}")]
    Short(#[from] OutOfBytes),
    /// A length inside the binary header is negative.
    #[error("negative length in the binary header")]
    NegativeLength,
    /// The JSON header, or the remark in a binary header, is not UTF-8.
    #[error("the header is not UTF-8")]
    Text(#[from] std::str::Utf8Error),
}

/// A decoded frame. Header fields and body are slices of the received data.
#[derive(Clone, Debug)]
pub struct Frame {
    bytes: Bytes,
    fields: Range<usize>,
    /// Number of bytes before the body.
    body_at: usize,
    /// When a server has begun to handle the request, if it measures that.
    pub arrived: Option<Instant>,
    /// Encoding of the header.
    pub form: HeaderForm,
    /// Request or response code.
    pub code: i32,
    /// Language of the sender.
    pub language: Language,
    /// Protocol version of the sender.
    pub version: i32,
    /// Number that a request and its response share.
    pub opaque: i32,
    /// Flag bits.
    pub flag: i32,
    /// Text that explains the code of a response.
    pub remark: Option<String>,
}

impl Frame {
    /// Removes the first frame from `buffer`. Returns `None` if the frame is not complete yet.
    pub fn take(buffer: &mut BytesMut) -> Result<Option<Self>, FrameError> {
        let Some(declared) = buffer.first_chunk::<LENGTH_LEN>() else { return Ok(None) };
        let declared = i32::from_be_bytes(*declared);
        let length = usize::try_from(declared)
            .ok()
            .filter(|length| (MARK_LEN..=MAX_FRAME_LEN).contains(length))
            .ok_or(FrameError::Length(declared))?;

        if buffer.len() < LENGTH_LEN + length {
            return Ok(None);
        }
        buffer.advance(LENGTH_LEN);
        Self::decode(buffer.split_to(length).freeze()).map(Some)
    }

    /// Number of bytes that are missing from the first frame in `buffer`, at least 1.
    pub fn missing(buffer: &BytesMut) -> usize {
        let Some(declared) = buffer.first_chunk::<LENGTH_LEN>() else { return LENGTH_LEN };
        let length = usize::try_from(i32::from_be_bytes(*declared)).unwrap_or(0).min(MAX_FRAME_LEN);
        (LENGTH_LEN + length).saturating_sub(buffer.len()).max(1)
    }

    /// Decodes a frame without its length field.
    pub fn decode(bytes: Bytes) -> Result<Self, FrameError> {
        let mut cursor = Cursor::new(&bytes);
        let mark = cursor.array::<MARK_LEN>()?;
        let header_len = u32::from_be_bytes([0, mark[1], mark[2], mark[3]]) as usize;
        let header = cursor
            .take(header_len)
            .map_err(|_| FrameError::HeaderLength { header: header_len, frame: bytes.len() })?;
        match mark[0] {
            0 => Self::decode_json(&bytes, header),
            1 => Self::decode_binary(&bytes, header),
            form => Err(FrameError::Form(form)),
        }
    }

    /// Decodes a JSON `header`, which must be a subslice of the frame `bytes`. Missing keys get
    /// defaults. Of `extFields`, only the position is kept, for [`Frame::fields`].
    fn decode_json(bytes: &Bytes, header: &[u8]) -> Result<Self, FrameError> {
        let mut frame = Self {
            bytes: bytes.clone(),
            fields: 0..0,
            arrived: None,
            body_at: MARK_LEN + header.len(),
            form: HeaderForm::Json,
            code: 0,
            language: Language::Other,
            version: 0,
            opaque: 0,
            flag: 0,
            remark: None,
        };

        for_each_pair(std::str::from_utf8(header)?, |key, value| {
            // The text of a key includes its quotes.
            match key.text() {
                r#""code""# => frame.code = value.integer()?,
                r#""extFields""# if value.text() != "null" => {
                    frame.fields = slice_range(bytes, value.text().as_bytes());
                }
                r#""flag""# => frame.flag = value.integer()?,
                r#""language""# => {
                    let name = value.scalar()?;
                    frame.language =
                        name.map_or(Language::Other, |name| Language::from_name(&name));
                }
                r#""opaque""# => frame.opaque = value.integer()?,
                r#""remark""# => frame.remark = value.read()?,
                r#""version""# => frame.version = value.integer()?,
                _ => {}
            }
            Ok::<_, FrameError>(())
        })?;
        Ok(frame)
    }

    /// Decodes a binary `header`, which must be a subslice of the frame `bytes`. Of the header
    /// fields, only the position is kept, for [`Frame::fields`].
    fn decode_binary(bytes: &Bytes, header: &[u8]) -> Result<Self, FrameError> {
        let mut cursor = Cursor::new(header);
        let code = i32::from(cursor.i16()?);
        let language = Language::from_code(cursor.array::<1>()?[0]);
        let version = i32::from(cursor.i16()?);
        let opaque = cursor.i32()?;
        let flag = cursor.i32()?;

        let remark_len = cursor.i32()?;
        let remark_len = usize::try_from(remark_len).map_err(|_| FrameError::NegativeLength)?;
        let remark = std::str::from_utf8(cursor.take(remark_len)?)?;
        let remark = (!remark.is_empty()).then(|| remark.to_owned());

        let fields_len = cursor.i32()?;
        let fields_len = usize::try_from(fields_len).map_err(|_| FrameError::NegativeLength)?;
        let fields = slice_range(bytes, cursor.take(fields_len)?);

        Ok(Self {
            bytes: bytes.clone(),
            fields,
            body_at: MARK_LEN + header.len(),
            arrived: None,
            form: HeaderForm::Binary,
            code,
            language,
            version,
            opaque,
            flag,
            remark,
        })
    }

    /// Copies the frame to its own memory. A frame that is kept for longer would otherwise retain
    /// all data that was read together with it.
    pub fn detached(&self) -> Self {
        self.copied(self.bytes.len())
    }

    /// Like [`Frame::detached`], but without the body.
    pub fn without_body(&self) -> Self {
        self.copied(self.body_at)
    }

    fn copied(&self, len: usize) -> Self {
        let bytes = Bytes::copy_from_slice(&self.bytes[..len]);
        Self { bytes, fields: self.fields.clone(), body_at: self.body_at, ..self.for_response() }
    }

    /// The frame as it was received, without its length field. [`Frame::decode`] reads it again.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// The bytes of the header that contain its fields.
    pub(crate) fn encoded_fields(&self) -> &[u8] {
        &self.bytes[self.fields.clone()]
    }

    /// Appends this frame with other `fields` and another `body`.
    pub(crate) fn write_with(&self, fields: &FieldList, body: &[u8], out: &mut Vec<u8>) {
        let Self { form, code, opaque, flag, language, .. } = *self;
        let head = Head { form, code, opaque, flag, remark: self.remark.as_deref(), language };
        head.write(out, Some(&|sink| fields.write(sink)), body.len());
        out.extend_from_slice(body);
    }

    /// This request with other `fields` and another `body`.
    pub fn with_content(&self, fields: &FieldList, body: &[u8]) -> Result<Self, FrameError> {
        let mut bytes = Vec::new();
        self.write_with(fields, body, &mut bytes);
        let frame = Self::decode(Bytes::from(bytes).slice(LENGTH_LEN..))?;
        Ok(Self { arrived: self.arrived, version: self.version, ..frame })
    }

    /// Copies only what is needed for a response. For requests that get their response later.
    pub fn for_response(&self) -> Self {
        Self {
            bytes: Bytes::new(),
            fields: 0..0,
            body_at: 0,
            arrived: self.arrived,
            form: self.form,
            code: self.code,
            language: self.language,
            version: self.version,
            opaque: self.opaque,
            flag: self.flag,
            remark: None,
        }
    }

    /// Whether this is a response.
    pub fn is_response(&self) -> bool {
        self.flag & FLAG_RESPONSE != 0
    }

    /// Whether this is a one-way request, which has no response.
    pub fn is_oneway(&self) -> bool {
        self.flag & FLAG_ONEWAY != 0
    }

    /// The code of a request.
    pub fn request_code(&self) -> RequestCode {
        RequestCode::from(self.code)
    }

    /// The code of a response.
    pub fn response_code(&self) -> ResponseCode {
        ResponseCode::from(self.code)
    }

    /// The undecoded header fields.
    pub fn fields(&self) -> Fields<'_> {
        let bytes = &self.bytes[self.fields.clone()];
        match self.form {
            _ if bytes.is_empty() => Fields::None,
            // The header was parsed as JSON text, so its parts are UTF-8.
            HeaderForm::Json => std::str::from_utf8(bytes).map_or(Fields::None, Fields::Json),
            HeaderForm::Binary => Fields::Binary(bytes),
        }
    }

    /// Decodes the header fields as a typed header.
    pub fn header<'a, H: Header<'a>>(&'a self) -> Result<H, FieldError> {
        self.fields().decode()
    }

    /// The body; empty when there is none.
    pub fn body(&self) -> &[u8] {
        &self.bytes[self.body_at..]
    }

    /// The body as a slice that shares the memory of the frame.
    pub fn body_bytes(&self) -> Bytes {
        self.bytes.slice(self.body_at..)
    }

    /// Length of the frame in bytes, without its length field.
    pub fn wire_len(&self) -> usize {
        self.bytes.len()
    }
}

/// Position of `part`, which must be a subslice of `whole`.
fn slice_range(whole: &Bytes, part: &[u8]) -> Range<usize> {
    let start = part.as_ptr() as usize - whole.as_ptr() as usize;
    start..start + part.len()
}

/// Function that writes the fields of a header. `None` omits `extFields`.
pub type WriteFields<'f> = Option<&'f dyn Fn(&mut dyn FieldSink)>;

/// A header without its fields.
#[derive(Clone, Copy, Debug)]
pub struct Head<'a> {
    /// Encoding of the header.
    pub form: HeaderForm,
    /// Request or response code.
    pub code: i32,
    /// Number that a request and its response share.
    pub opaque: i32,
    /// Flag bits.
    pub flag: i32,
    /// Remark of a response.
    pub remark: Option<&'a str>,
    /// Language of the sender.
    pub language: Language,
}

impl<'a> Head<'a> {
    /// Head of the response to `request`, in the same encoding as the request.
    pub fn answer(request: &Frame, code: ResponseCode, remark: Option<&'a str>) -> Self {
        let form = request.form;
        let opaque = request.opaque;
        let code = code.code();
        let language = Language::Java;
        Self { form, code, opaque, flag: FLAG_RESPONSE, remark, language }
    }

    /// Appends everything before the body to `out`. The caller must append a body of `body_len`
    /// bytes. With `fields`, the header contains `extFields` even if they are empty.
    pub fn write(&self, out: &mut Vec<u8>, fields: WriteFields<'_>, body_len: usize) {
        let start = out.len();
        out.extend_from_slice(&[0; LENGTH_LEN + MARK_LEN]);
        match self.form {
            HeaderForm::Json => self.write_json(out, fields),
            HeaderForm::Binary => self.write_binary(out, fields),
        }

        let header_len = (out.len() - start - LENGTH_LEN - MARK_LEN) as u32;
        let total = MARK_LEN as u32 + header_len + body_len as u32;
        let mark = header_len | (self.form as u32) << 24;
        out[start..start + LENGTH_LEN].copy_from_slice(&total.to_be_bytes());
        out[start + LENGTH_LEN..start + LENGTH_LEN + MARK_LEN].copy_from_slice(&mark.to_be_bytes());
    }

    /// The remark, shortened to [`MAX_REMARK_LEN`].
    fn short_remark(&self) -> Option<&'a str> {
        let remark = self.remark?;
        let mut len = remark.len().min(MAX_REMARK_LEN);
        while !remark.is_char_boundary(len) {
            len -= 1;
        }
        Some(&remark[..len])
    }

    /// Appends the header as JSON, with the keys in alphabetical order, as Apache writes them.
    fn write_json(&self, out: &mut Vec<u8>, fields: WriteFields<'_>) {
        out.extend_from_slice(b"{\"code\":");
        push_number(out, i64::from(self.code));
        if let Some(fields) = fields {
            out.extend_from_slice(b",\"extFields\":{");
            let before = out.len();
            fields(&mut JsonSink { out: &mut *out });
            if out.len() > before {
                // Removes the comma after the last field.
                out.pop();
            }
            out.push(b'}');
        }

        out.extend_from_slice(b",\"flag\":");
        push_number(out, i64::from(self.flag));
        out.extend_from_slice(b",\"language\":\"");
        out.extend_from_slice(self.language.name().as_bytes());
        out.extend_from_slice(b"\",\"opaque\":");
        push_number(out, i64::from(self.opaque));

        if let Some(remark) = self.short_remark() {
            out.extend_from_slice(b",\"remark\":");
            push_string(out, remark, Escapes::Few);
        }
        out.extend_from_slice(b",\"serializeTypeCurrentRPC\":\"JSON\",\"version\":");
        push_number(out, i64::from(CURRENT_VERSION));
        out.push(b'}');
    }

    fn write_binary(&self, out: &mut Vec<u8>, fields: WriteFields<'_>) {
        out.extend_from_slice(&(self.code as i16).to_be_bytes());
        out.push(self.language as u8);
        out.extend_from_slice(&(CURRENT_VERSION as i16).to_be_bytes());
        out.extend_from_slice(&self.opaque.to_be_bytes());
        out.extend_from_slice(&self.flag.to_be_bytes());

        let remark = self.short_remark().unwrap_or_default();
        out.extend_from_slice(&(remark.len() as i32).to_be_bytes());
        out.extend_from_slice(remark.as_bytes());

        let at = out.len();
        out.extend_from_slice(&[0; 4]);
        if let Some(fields) = fields {
            fields(&mut BinarySink { out: &mut *out });
        }
        let len = (out.len() - at - 4) as i32;
        out[at..at + 4].copy_from_slice(&len.to_be_bytes());
    }
}

struct JsonSink<'o> {
    out: &'o mut Vec<u8>,
}

impl JsonSink<'_> {
    fn key(&mut self, key: &str) {
        push_string(self.out, key, Escapes::Few);
        self.out.push(b':');
    }
}

impl FieldSink for JsonSink<'_> {
    fn text(&mut self, key: &str, value: &str) {
        self.key(key);
        push_string(self.out, value, Escapes::Few);
        self.out.push(b',');
    }

    fn number(&mut self, key: &str, value: i64) {
        self.key(key);
        self.out.push(b'"');
        push_number(self.out, value);
        self.out.extend_from_slice(b"\",");
    }
}

struct BinarySink<'o> {
    out: &'o mut Vec<u8>,
}

impl FieldSink for BinarySink<'_> {
    fn text(&mut self, key: &str, value: &str) {
        self.out.extend_from_slice(&(key.len() as i16).to_be_bytes());
        self.out.extend_from_slice(key.as_bytes());
        self.out.extend_from_slice(&(value.len() as i32).to_be_bytes());
        self.out.extend_from_slice(value.as_bytes());
    }

    fn number(&mut self, key: &str, value: i64) {
        self.out.extend_from_slice(&(key.len() as i16).to_be_bytes());
        self.out.extend_from_slice(key.as_bytes());
        self.out.extend_from_slice(&[0; 4]);
        let start = self.out.len();
        push_number(self.out, value);
        // A number has at most 20 bytes.
        self.out[start - 1] = (self.out.len() - start) as u8;
    }
}

fn push_number(out: &mut Vec<u8>, value: i64) {
    let mut digits = [0u8; 20];
    let mut at = digits.len();
    let mut rest = value.unsigned_abs();
    loop {
        at -= 1;
        digits[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }

    if value < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&digits[at..]);
}

/// A request to send.
#[derive(Clone, Debug)]
pub struct Request {
    /// Request code.
    pub code: RequestCode,
    /// Header fields.
    pub fields: FieldList,
    /// Body; empty for none.
    pub body: Bytes,
    /// Language that the sender reports. Java by default, because rmq behaves like a Java client.
    pub language: Language,
}

impl Request {
    /// A request with a typed header and no body.
    pub fn with_header<'a>(code: RequestCode, header: &impl Header<'a>) -> Self {
        Self { fields: header.to_list(), ..Self::of(code) }
    }

    /// A request whose header fields have short names (310, 320).
    pub fn with_short_header<'a>(code: RequestCode, header: &impl Header<'a>) -> Self {
        let mut fields = FieldList::default();
        header.write(Spelling::Short, &mut fields);
        Self { fields, ..Self::of(code) }
    }

    /// A request without header fields.
    pub fn of(code: RequestCode) -> Self {
        Self { code, fields: FieldList::default(), body: Bytes::new(), language: Language::Java }
    }

    /// This request with a body.
    pub fn with_body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    /// Encodes the request as a complete frame with the number `opaque`.
    pub fn encode(&self, opaque: i32, oneway: bool) -> Vec<u8> {
        self.encode_as(HeaderForm::Json, opaque, oneway)
    }

    /// Like [`Request::encode`], with a header in `form`.
    pub fn encode_as(&self, form: HeaderForm, opaque: i32, oneway: bool) -> Vec<u8> {
        let mut out = Vec::with_capacity(256 + self.body.len());
        self.write(form, opaque, oneway, &mut out);
        out
    }

    /// Like [`Request::encode_as`], but appends the frame to `out`.
    pub fn write(&self, form: HeaderForm, opaque: i32, oneway: bool, out: &mut Vec<u8>) {
        self.write_start(form, opaque, if oneway { FLAG_ONEWAY } else { 0 }, 0, out);
    }

    /// Appends a frame whose body is that of the request, followed by `more` bytes that the caller adds.
    pub fn write_start(
        &self,
        form: HeaderForm,
        opaque: i32,
        flag: i32,
        more: usize,
        out: &mut Vec<u8>,
    ) {
        let head = Head {
            form,
            code: self.code.code(),
            opaque,
            flag,
            remark: None,
            language: self.language,
        };
        let fields: WriteFields<'_> =
            if self.fields.0.is_empty() { None } else { Some(&|sink| self.fields.write(sink)) };
        head.write(out, fields, self.body.len() + more);
        out.extend_from_slice(&self.body);
    }
}

/// Response to a request, as returned by a handler.
#[derive(Clone, Debug)]
pub struct Response {
    /// Response code.
    pub code: ResponseCode,
    /// Remark.
    pub remark: Option<Cow<'static, str>>,
    /// Header fields. `None` omits `extFields`, an empty list is written as `{}`.
    pub fields: Option<FieldList>,
    /// Body; empty for none.
    pub body: Bytes,
    /// Whether the header is in JSON even if the request's header is binary, as in some responses of
    /// Apache.
    pub always_json: bool,
}

impl Response {
    /// Code 0 without fields or body.
    pub fn success() -> Self {
        Self::with_code(ResponseCode::Success)
    }

    /// Code 0 with a typed header.
    pub fn with_header<'a>(header: &impl Header<'a>) -> Self {
        Self { fields: Some(header.to_list()), ..Self::success() }
    }

    /// Code 0 with a body.
    pub fn with_body(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..Self::success() }
    }

    /// A response with a code, usually of an error, and a remark.
    pub fn refuse(code: ResponseCode, remark: impl Into<Cow<'static, str>>) -> Self {
        Self { remark: Some(remark.into()), ..Self::with_code(code) }
    }

    fn with_code(code: ResponseCode) -> Self {
        Self { code, remark: None, fields: None, body: Bytes::new(), always_json: false }
    }

    /// This response with header fields, which may be empty.
    pub fn and_fields(mut self, fields: FieldList) -> Self {
        self.fields = Some(fields);
        self
    }

    /// This response with a JSON header, even if the request's header is binary.
    pub fn in_json(mut self) -> Self {
        self.always_json = true;
        self
    }

    /// Code 3 for an unsupported request, with the remark of Apache's `NettyRemotingAbstract`.
    pub fn not_supported(code: i32) -> Self {
        let advice = absent::advice(code).map(|advice| format!(": {advice}")).unwrap_or_default();
        let remark = format!(" request type {code} not supported{advice}");
        Self::refuse(ResponseCode::RequestCodeNotSupported, remark).in_json()
    }

    /// Appends the response to `request` to `out`, as a complete frame.
    pub fn encode(&self, request: &Frame, out: &mut Vec<u8>) {
        let form = if self.always_json { HeaderForm::Json } else { request.form };
        self.encode_for(form, request.opaque, out);
    }

    /// Appends the response to the request with the number `opaque` to `out`, as a complete frame.
    pub fn encode_for(&self, form: HeaderForm, opaque: i32, out: &mut Vec<u8>) {
        let code = self.code.code();
        let remark = self.remark.as_deref();
        let flag = FLAG_RESPONSE;
        let language = Language::Java;
        let head = Head { form, code, opaque, flag, remark, language };
        let write = |sink: &mut dyn FieldSink| {
            if let Some(fields) = &self.fields {
                fields.write(sink);
            }
        };
        let fields: WriteFields<'_> = if self.fields.is_some() { Some(&write) } else { None };
        head.write(out, fields, self.body.len());
        out.extend_from_slice(&self.body);
    }
}

impl From<FieldError> for Response {
    fn from(error: FieldError) -> Self {
        Self::refuse(ResponseCode::SystemError, error.to_string())
    }
}

impl From<BodyError> for Response {
    fn from(error: BodyError) -> Self {
        Self::refuse(ResponseCode::SystemError, error.to_string())
    }
}

impl From<NameTooLong> for Response {
    fn from(error: NameTooLong) -> Self {
        Self::refuse(ResponseCode::SystemError, error.to_string())
    }
}

/// For handlers that end early with `?`: the error is a response too.
impl From<Result<Self, Self>> for Response {
    fn from(result: Result<Self, Self>) -> Self {
        result.unwrap_or_else(|refusal| refusal)
    }
}
