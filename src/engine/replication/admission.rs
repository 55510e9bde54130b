//! Decides which slaves may copy the master's log.
//!
//! Apache's protocol does not identify slaves, and an Apache slave treats every byte that it
//! receives as a part of the log. A master can therefore only request a signature from a slave that
//! has announced that it can sign. A slave with an account does so by first sending `CAN_SIGN`,
//! which Apache's masters ignore. Then it sends the offset from which it requests the log. If the
//! master requires a signature, it answers with a random number. The slave signs this number, sends
//! the signature with the name of its account, and requests the log again. Because of the random
//! number, a recorded signature cannot be used for another connection.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::wire::{self, TransferHead};
use rmq_protocol::names::PhysicalOffset;
use rmq_protocol::request::signature::Credentials;

/// Maximum size of the account name with the signature, in bytes.
const MAX_SIGNATURE: usize = 1024;

/// What a master requires from a slave before it sends the log.
pub enum Admission {
    /// Nothing.
    Free,
    /// The signature of an account, which the function must accept.
    Signed(Verify),
    /// The slave is refused, for this reason.
    Refused(String),
}

/// Checks a signature. The error is the reason, for the log.
pub type Verify = Box<dyn Fn(&Signature<'_>) -> Result<(), String> + Send>;

/// The signature of a slave.
pub struct Signature<'a> {
    /// Name of the account.
    pub access_key: &'a str,
    /// The signed bytes.
    pub signed: &'a [u8],
    /// The signature, in base64.
    pub signature: &'a str,
}

/// Why a slave may not copy the log.
#[derive(Debug, thiserror::Error)]
pub enum NotAdmitted {
    /// The connection broke.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The address of the slave is not allowed.
    #[error("{0}")]
    Address(String),
    /// The slave is an Apache broker, or has no account.
    #[error(
        "the slave does not sign. With aclEnable=true, a slave needs aclEnable=true too and an \
         administrator's account, or its address in slaveAllowList"
    )]
    Unsigned,
    /// The signature is not valid.
    #[error("invalid signature of the slave: {0}")]
    Signature(String),
}

/// Returns as soon as the slave on `stream` may copy the log. Its next report is the offset from
/// which it requests the log.
pub(super) async fn admit(stream: &mut TcpStream, admission: Admission) -> Result<(), NotAdmitted> {
    let verify = match admission {
        Admission::Free => return Ok(()),
        Admission::Refused(reason) => return Err(NotAdmitted::Address(reason)),
        Admission::Signed(verify) => verify,
    };
    if PhysicalOffset(stream.read_i64().await?) != wire::CAN_SIGN {
        return Err(NotAdmitted::Unsigned);
    }

    let number: i64 = rand::random();
    let challenge = TransferHead { offset: PhysicalOffset(number), len: wire::SIGN_THIS };
    stream.write_all(&challenge.encode()).await?;

    // Skips reports that the slave sent before it received the number.
    while PhysicalOffset(stream.read_i64().await?) != wire::SIGNED {}
    let len = usize::try_from(stream.read_u32().await?).unwrap_or(usize::MAX);
    if len > MAX_SIGNATURE {
        return Err(NotAdmitted::Signature(format!("it has {len} bytes")));
    }
    let mut response = vec![0; len];
    stream.read_exact(&mut response).await?;

    let parts = std::str::from_utf8(&response).ok().and_then(|text| text.rsplit_once('\n'));
    let (access_key, signature) =
        parts.ok_or_else(|| NotAdmitted::Signature("it cannot be read".to_owned()))?;
    let signed = to_sign(number);
    verify(&Signature { access_key, signed: &signed, signature }).map_err(NotAdmitted::Signature)
}

/// The response of a slave to a master that requires a signature of `number`.
pub(super) fn signature(account: &Credentials, number: i64) -> Vec<u8> {
    let signature = account.sign(std::iter::empty(), &to_sign(number));
    let text = format!("{}\n{signature}", account.access_key);
    let mut response = wire::report(wire::SIGNED).to_vec();
    response.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes());
    response.extend(text.as_bytes());
    response
}

/// The bytes to sign for `number`. The signature is never valid for a request: the signed data of a
/// request begins with text, and text never contains the byte 0xff.
fn to_sign(number: i64) -> [u8; 9] {
    let mut bytes = [0xff; 9];
    bytes[1..].copy_from_slice(&number.to_be_bytes());
    bytes
}
