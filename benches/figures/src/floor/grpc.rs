//! Answers gRPC calls. Sends and acknowledgements are written to the log. Each sent message is
//! delivered once, from the mapped file, to the receiver that has waited longest.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Request, Response, header};
use tokio::net::TcpStream;
use tokio::task::spawn_local;

use super::log::Log;
use crate::Result;
use crate::wire::grpc::{self, PREFIX_LEN, Proto, put_varint};

const MESSAGE_ID: &str = "0100000000000000000000000000000000";
/// As long as the receipt handle of a broker.
const HANDLE: &str = "0 1700000000000 30000 0 0 broker-a 0 100000 10000000";

fn status() -> Proto {
    Proto::new().bytes(1, Proto::new().number(1, grpc::OK).bytes(2, "OK"))
}

static STATUS: LazyLock<Bytes> = LazyLock::new(|| status().framed());
static SENT: LazyLock<Bytes> =
    LazyLock::new(|| status().bytes(2, status().bytes(2, MESSAGE_ID)).framed());
/// System properties with a receipt handle. Protocol Buffers merges them with those of the producer.
static RECEIPT: LazyLock<Proto> =
    LazyLock::new(|| Proto::new().bytes(3, Proto::new().bytes(12, HANDLE)));

#[derive(Default)]
pub struct Queue {
    /// Positions in the log of the messages that are not delivered yet.
    messages: RefCell<VecDeque<Range<usize>>>,
    /// Waiting calls, each with its batch size.
    receivers: RefCell<VecDeque<(SendResponse<Bytes>, usize)>>,
}

pub async fn serve(stream: TcpStream, log: &'static Log, queue: &'static Queue) -> Result<()> {
    let mut builder = h2::server::Builder::new();
    builder.initial_window_size(grpc::WINDOW).initial_connection_window_size(grpc::WINDOW);
    let mut connection = builder.handshake(stream).await?;
    while let Some((request, respond)) = connection.accept().await.transpose()? {
        spawn_local(call(request, respond, log, queue));
    }
    Ok(())
}

async fn call(
    mut request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    log: &Log,
    queue: &Queue,
) -> Result<()> {
    if request.uri().path().ends_with("/Telemetry") {
        return answer(&mut respond, STATUS.clone());
    }
    let body = grpc::read_body(request.body_mut()).await?;
    let content = body.get(PREFIX_LEN..).ok_or("an empty call")?;
    if request.uri().path().ends_with("/SendMessage") {
        let position = log.append(body.clone(), grpc::values(content, 1).count()).await?;
        queue.messages.borrow_mut().extend(grpc::values(content, 1).map(|message| {
            let start = position + (message.as_ptr().addr() - body.as_ptr().addr());
            start..start + message.len()
        }));
        queue.deliver(log);
        answer(&mut respond, SENT.clone())
    } else if request.uri().path().ends_with("/ReceiveMessage") {
        let batch = grpc::take_varint(&mut grpc::nested(content, &[4])).ok_or("no batch size")?;
        queue.receivers.borrow_mut().push_back((respond, batch as usize));
        queue.deliver(log);
        Ok(())
    } else {
        log.append(body, 0).await?;
        answer(&mut respond, STATUS.clone())
    }
}

impl Queue {
    fn deliver(&self, log: &Log) {
        let mut messages = self.messages.borrow_mut();
        while let Some(first) = messages.front()
            && let Some((mut respond, batch)) = self.receivers.borrow_mut().pop_front()
        {
            let count = batch.min(messages.len());
            let mut body = Vec::with_capacity(count * (first.len() + 128));
            body.extend_from_slice(&STATUS);
            for range in messages.range(..count) {
                put_delivery(&mut body, &log.bytes()[range.clone()]);
            }
            // The receiver may have closed its connection.
            if answer(&mut respond, body.into()).is_ok() {
                messages.drain(..count);
            }
        }
    }
}

/// Appends a `ReceiveMessageResponse` whose field 2 is `message`.
fn put_delivery(body: &mut Vec<u8>, message: &[u8]) {
    let start = body.len();
    body.extend_from_slice(&[0, 0, 0, 0, 0, 2 << 3 | 2]);
    put_varint(body, (message.len() + RECEIPT.0.len()) as u64);
    body.extend_from_slice(message);
    body.extend_from_slice(&RECEIPT.0);
    let len = (body.len() - start - PREFIX_LEN) as u32;
    body[start + 1..][..4].copy_from_slice(&len.to_be_bytes());
}

fn answer(respond: &mut SendResponse<Bytes>, body: Bytes) -> Result<()> {
    let content_type = HeaderValue::from_static("application/grpc");
    let head = Response::builder().header(header::CONTENT_TYPE, content_type).body(())?;
    let mut stream = respond.send_response(head, false)?;
    stream.send_data(body, false)?;
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    Ok(stream.send_trailers(trailers)?)
}
