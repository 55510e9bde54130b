//! Answers remoting requests: one read, one file write and one socket write for all frames that have
//! arrived. Every queue of every topic has the same maximum offset: the number of messages in the log.

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::log::Log;
use crate::Result;
use crate::wire::frame::{self, Frame, put_answer};

const SENT: &str = r#""msgId":"7F00000100002A9F0000000000000000","queueId":"0","queueOffset":"0""#;
/// Bytes of a pulled message: a body of 128 bytes, the fixed fields of a record, and a topic name.
const RECORD_LEN: usize = 128 + 91 + 13;
/// Most messages in the answer to a pull.
const PULL_MAX: usize = 32;

struct Pull {
    opaque: i64,
    queue: usize,
    offset: usize,
    may_wait: bool,
}

pub async fn serve(mut stream: TcpStream, log: &Log) -> Result<()> {
    let (mut input, mut out) = (BytesMut::new(), Vec::new());
    let mut room = 4096;
    loop {
        input.reserve(room);
        match stream.read_buf(&mut input).await? {
            0 => return Ok(()),
            len => room = room.max(2 * len).min(1 << 20),
        }
        let (mut rest, mut messages, mut pull) = (&input[..], 0, None);
        while pull.is_none()
            && let Some(request) = Frame::take(&mut rest)
        {
            match request.code() {
                frame::PULL => pull = Some(Pull::of(&request).ok_or("an incomplete pull")?),
                code => messages += answer(code, &request, log, &mut out),
            }
        }
        let requests = input.split_to(input.len() - rest.len());
        if messages > 0 {
            log.append(requests.freeze(), messages).await?;
        }
        let body = match pull {
            Some(pull) => pull.answer(log, &mut out).await,
            None => &[],
        };
        stream.write_all_buf(&mut Buf::chain(&out[..], body)).await?;
        out.clear();
    }
}

/// Appends the answer to `out`. Returns the number of messages in the request.
fn answer(code: i64, request: &Frame, log: &Log, out: &mut Vec<u8>) -> usize {
    let mut put = |fields| put_answer(out, frame::SUCCESS, request.opaque(), fields, 0);
    match code {
        frame::SEND | frame::SEND_BATCH => put(format_args!("{SENT}")),
        frame::MAX_OFFSET => {
            let fields = format_args!(r#""offset":"{}""#, log.messages());
            put_answer(out, frame::SUCCESS, request.opaque(), fields, 0);
        }
        _ => put(format_args!("")),
    }
    match code {
        frame::SEND => 1,
        // All messages of a batch have the length of the first one.
        frame::SEND_BATCH => frame::length(request.body).map_or(0, |len| request.body.len() / len),
        _ => 0,
    }
}

impl Pull {
    fn of(request: &Frame) -> Option<Self> {
        Some(Self {
            opaque: request.opaque(),
            queue: request.number("\"queueId\":")? as usize,
            offset: request.number("\"queueOffset\":")? as usize,
            may_wait: request.number("\"suspendTimeoutMillis\":")? > 0,
        })
    }

    /// Appends the head of the answer to `out`, and returns the body from the mapped file.
    async fn answer<'a>(self, log: &'a Log, out: &mut Vec<u8>) -> &'a [u8] {
        while self.may_wait && log.messages() <= self.offset {
            log.grown.notified().await;
        }
        let (max, bytes) = (log.messages(), log.bytes());
        let count = max.saturating_sub(self.offset).min(PULL_MAX);
        let len = (count * RECORD_LEN).min(bytes.len());
        // Four queues read different parts of the file, as they do on a broker.
        let start = (4 * self.offset + self.queue * PULL_MAX) * RECORD_LEN;
        let code = if count == 0 { frame::NO_NEW_MESSAGE } else { frame::SUCCESS };
        let next = self.offset + count;
        let fields = format_args!(
            r#""suggestWhichBrokerId":"0","nextBeginOffset":"{next}","minOffset":"0","maxOffset":"{max}""#
        );
        put_answer(out, code, self.opaque, fields, len);
        &bytes[start % (bytes.len() - len + 1)..][..len]
    }
}
