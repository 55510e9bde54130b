//! A connection to a broker that carries the frames of one client as they are.
//!
//! The owner pushes requests and takes responses. Requests of the broker are forwarded to the client without
//! involving the owner.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, split};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::connection::Connection;
use crate::http::{self, HttpStream};
use crate::limits;
use crate::limits::memory::Taken;
use crate::tls::ClientTls;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::spawn;

/// Request code, the first one from a proxy: all further requests are those of the named client.
pub const BEGIN_PROXY: i32 = 51_120;
/// Field of [`BEGIN_PROXY`] with the address of the client.
pub const PROXIED_CLIENT: &str = "client";
/// Field of the response to [`BEGIN_PROXY`]: whether each request to the broker needs an account.
pub const CHECKS_ACCOUNTS: &str = "checksAccounts";
const READ_LEN: usize = 16 << 10;
/// Longest wait for the end of a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of a request that a broker sends to the client.
const BROKER_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A broker that sends nothing for this long after a request counts as gone, unless the request is a poll.
const SILENCE: Duration = Duration::from_secs(15);

/// Whether a broker may hold `request` until it has messages.
pub fn is_poll(request: &Frame) -> bool {
    use RequestCode::{LitePullMessage, Notification, PopMessage, PullMessage};
    matches!(request.request_code(), PullMessage | LitePullMessage | PopMessage | Notification)
}

/// Rejects a `request` of `client` that cannot be forwarded to any broker.
pub fn refuse(client: &Connection, request: &Frame, refusal: &Response) {
    // Java clients take any error response to this query to mean that the group has no offset.
    if request.request_code() != RequestCode::QueryConsumerOffset {
        client.reply(request, refusal);
    }
}

/// The last heartbeat of a client, with which each new connection begins.
#[derive(Clone, Default)]
pub struct LastHeartbeat(pub Option<Frame>);

impl LastHeartbeat {
    pub fn remember(&mut self, request: &Frame) {
        match request.request_code() {
            RequestCode::HeartBeat if request.wire_len() <= limits::MAX_HEARTBEAT => {
                self.0 = Some(request.detached());
            }
            RequestCode::HeartBeat | RequestCode::UnregisterClient => self.0 = None,
            _ => {}
        }
    }
}

pub struct Upstream {
    client: Arc<Connection>,
    /// The name of the broker, if the client cannot tell brokers apart by their addresses.
    pub broker: Option<BrokerName>,
    /// Requests of the broker that wait for the response of the client.
    broker_requests: JoinSet<Option<Vec<u8>>>,
    reader: ReadHalf<Box<dyn HttpStream>>,
    writer: WriteHalf<Box<dyn HttpStream>>,
    input: BytesMut,
    unsent: BytesMut,
    is_flushed: bool,
    /// When the broker must have sent something.
    due: Option<Instant>,
}

impl Upstream {
    /// Connects `client` to `address`. Also returns the response to `begin`, which names the client.
    pub async fn open(
        client: Arc<Connection>,
        address: &str,
        tls: Option<Arc<ClientTls>>,
        begin: &Request,
    ) -> io::Result<(Self, Frame)> {
        let (reader, writer) = split(http::dial(address, tls).await?);
        let mut upstream = Self {
            client,
            broker: None,
            broker_requests: JoinSet::new(),
            reader,
            writer,
            input: BytesMut::new(),
            unsent: BytesMut::from(&*begin.encode(0, false)),
            is_flushed: true,
            due: None,
        };
        let response = upstream.await_only_response().await?;
        Ok((upstream, response))
    }

    /// Registers the client. Its pulls must not overtake the subscriptions that they rely on.
    pub async fn repeat(&mut self, heartbeat: LastHeartbeat) -> io::Result<()> {
        let Some(heartbeat) = heartbeat.0.filter(|frame| !frame.is_oneway()) else { return Ok(()) };
        self.push(&heartbeat);
        self.await_only_response().await.map(drop)
    }

    /// Sends what is left and the one-way request `last`, and ends the connection.
    pub async fn close(mut self, last: Option<RequestCode>) -> io::Result<()> {
        if let Some(code) = last {
            self.unsent.extend(Request::of(code).encode(0, true));
        }

        let ending = async {
            self.writer.write_all_buf(&mut self.unsent).await?;
            self.writer.shutdown().await?;
            // Closing with unread responses would reset the connection, and could drop these requests.
            tokio::io::copy(&mut self.reader, &mut tokio::io::sink()).await.map(drop)
        };
        tokio::time::timeout(CLOSE_TIMEOUT, ending).await?
    }

    pub fn has_capacity(&self) -> bool {
        self.unsent.len() < limits::MAX_UNSENT
    }

    pub fn has_sent_all(&self) -> bool {
        self.unsent.is_empty()
    }

    pub fn push(&mut self, frame: &Frame) {
        if !frame.is_oneway() && !is_poll(frame) {
            self.due.get_or_insert_with(|| Instant::now() + SILENCE);
        }

        let bytes = frame.clone().into_bytes();
        // A frame has at most 16 MiB.
        self.unsent.put_u32(bytes.len() as u32);
        self.unsent.extend_from_slice(&bytes);
    }

    /// Reads or writes once. Reads only while the client takes its responses. Can be cancelled.
    pub async fn transfer(&mut self) -> io::Result<()> {
        let Self {
            reader, writer, input, unsent, is_flushed, due, client, broker_requests, ..
        } = self;
        let reading = async {
            client.until_room().await;
            input.reserve(READ_LEN);
            // A broker that owes a response and sends nothing until `due` counts as gone.
            let read = match *due {
                Some(due) => timeout_at(due, reader.read_buf(input)).await?,
                None => reader.read_buf(input).await,
            };
            *due = None;
            match read? {
                0 => Err(io::ErrorKind::UnexpectedEof.into()),
                _ => Ok(()),
            }
        };

        let has_work = !unsent.is_empty() || !*is_flushed;
        let writing = async {
            while !unsent.is_empty() {
                *is_flushed = false;
                if writer.write_buf(unsent).await? == 0 {
                    return Err(io::ErrorKind::WriteZero.into());
                }
            }
            writer.flush().await?;
            *is_flushed = true;
            Ok(())
        };

        tokio::select! {
            read = reading => read,
            written = writing, if has_work => written,
            // The client has responded to a request of the broker. The next call writes that
            // response.
            Some(response) = broker_requests.join_next() => {
                unsent.extend(response.ok().flatten().unwrap_or_default());
                Ok(())
            }
        }
    }

    /// Waits for the response to the only open request.
    async fn await_only_response(&mut self) -> io::Result<Frame> {
        loop {
            match self.next_response()? {
                Some(response) => return Ok(response),
                None => self.transfer().await?,
            }
        }
    }

    /// Returns the next response that has arrived. Forwards the requests before it to the client.
    pub fn next_response(&mut self) -> io::Result<Option<Frame>> {
        while let Some(frame) = Frame::take(&mut self.input).map_err(io::Error::other)? {
            match &self.broker {
                _ if frame.is_response() => return Ok(Some(frame)),
                Some(name) if frame.request_code() == RequestCode::CheckTransactionState => {
                    // The producer copies this field into its decision, which then finds the broker.
                    let Ok(mut check) = request_in(&frame) else { continue };
                    check.fields.set("bname", name.as_str());
                    self.client.send_oneway(&check);
                }
                _ if frame.is_oneway() => self.client.pass_on(frame),
                _ => {
                    let client = self.client.clone();
                    self.broker_requests.spawn(async move { call_client(&client, &frame).await });
                }
            }
        }
        Ok(None)
    }
}

/// Forwards a request of the broker to `client`, and returns the encoded response. Without a response, the
/// broker reports its own timeout.
async fn call_client(client: &Connection, frame: &Frame) -> Option<Vec<u8>> {
    let request = request_in(frame).ok()?;
    let mut encoded = Vec::new();
    verbatim(&client.call(&request, BROKER_REQUEST_TIMEOUT).await.ok()?)
        .encode(frame, &mut encoded);
    Some(encoded)
}

/// Converts `frame` into a request that can be forwarded.
pub fn request_in(frame: &Frame) -> Result<Request, Response> {
    let language = frame.language;
    Ok(Request {
        code: frame.request_code(),
        fields: frame.fields().to_list()?,
        body: frame.body().to_vec().into(),
        language,
    })
}

/// Sends `client` the result of `call`, in which another node handles `request`. Holds `reservation` until then.
pub fn respond_with(
    client: &Arc<Connection>,
    request: &Frame,
    reservation: Taken,
    call: impl Future<Output = Result<Option<Frame>, Response>> + Send + 'static,
) {
    let counted = usize::from(!is_poll(request));
    client.passed_on.fetch_add(counted, Ordering::AcqRel);

    let client = client.clone();
    let request = request.for_response();
    spawn(async move {
        match call.await {
            Ok(None) => {}
            Ok(Some(response)) => client.reply(&request, &verbatim(&response)),
            Err(refusal) => client.reply(&request, &refusal),
        }
        client.passed_on.fetch_sub(counted, Ordering::AcqRel);
        drop(reservation);
    });
}

/// Converts the response of another node into the response for the client that sent the request.
pub fn verbatim(response: &Frame) -> Response {
    let mut reply = Response::with_body(response.body_bytes());
    reply.code = response.response_code();
    reply.remark = response.remark.clone().map(Into::into);
    reply.fields = response.fields().to_list().ok().filter(|fields| !fields.0.is_empty());
    reply
}
