//! The connection to one broker for one remoting client. Requests keep their bytes, and so their
//! signatures.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use super::brokers::{BROKER_TIMEOUT, Brokers};
use super::directory::BrokerAddress;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_remoting::forwarding::upstream::{
    self, BEGIN_PROXY, LastHeartbeat, PROXIED_CLIENT, Upstream,
};
use rmq_remoting::limits::memory::Taken;
use rmq_util::tasks::spawn;

/// A broker with pending requests that sends nothing for this long counts as failed. Pulls wait
/// 30 s at most.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// What the proxy does with the response of the broker.
pub enum OnResponse {
    Forward,
    /// The client gets the response of another broker.
    Discard,
    /// The broker only decides whether the client may get this reply.
    ReplyIfAllowed(Response),
}

/// A request that is being forwarded to a broker.
pub struct ForwardedRequest {
    pub frame: Frame,
    pub on_response: OnResponse,
    /// The share of the proxy's memory budget, held until the request is handed to the connection.
    pub budget: Arc<Taken>,
}

/// The sending end. When it is dropped, the connection closes after the pending responses.
pub struct Pipe {
    address: String,
    requests: mpsc::UnboundedSender<ForwardedRequest>,
    client: Arc<Connection>,
}

impl Pipe {
    /// Connects in the background. The broker first gets `heartbeat`.
    pub fn open(
        brokers: Arc<Brokers>,
        client: Arc<Connection>,
        place: BrokerAddress,
        heartbeat: LastHeartbeat,
    ) -> Self {
        let (sender, requests) = mpsc::unbounded_channel();
        let pipe =
            Self { address: place.address.clone(), requests: sender, client: client.clone() };
        let mut task = PipeTask { client, requests, pending: HashMap::new() };
        spawn(async move {
            let connecting =
                timeout(BROKER_TIMEOUT, connect(&brokers, &task.client, &place, heartbeat));
            let ended = match connecting.await {
                Ok(Ok(upstream)) => task.pass(upstream).await,
                Ok(Err(error)) => Err(error),
                Err(late) => Err(late.into()),
            };
            if let Err(error) = ended {
                task.fail(&format!("the proxy does not reach {}: {error}", place.broker));
            }
        });
        pipe
    }

    pub fn has_ended(&self) -> bool {
        self.requests.is_closed()
    }

    pub fn leads_to(&self, address: &str) -> bool {
        self.address == address && !self.has_ended()
    }

    pub fn send(&self, forwarded: ForwardedRequest) {
        if let Err(mpsc::error::SendError(forwarded)) = self.requests.send(forwarded) {
            refuse(
                &self.client,
                &forwarded.frame,
                &forwarded.on_response,
                "the proxy has lost the broker",
            );
        }
    }
}

async fn connect(
    brokers: &Brokers,
    client: &Arc<Connection>,
    place: &BrokerAddress,
    heartbeat: LastHeartbeat,
) -> io::Result<Upstream> {
    let BrokerAddress { broker, address } = place;
    brokers.check(address).await.map_err(io::Error::other)?;
    let mut begin = Request::of(RequestCode::Other(BEGIN_PROXY));
    begin.fields.set(PROXIED_CLIENT, client.peer().to_string());
    let begin = brokers.client().signed(&begin, &mut Vec::new()).into_owned();
    // A broker that does not know this request treats the proxy as the client.
    let (mut upstream, _) =
        Upstream::open(client.clone(), address, brokers.tls.clone(), &begin).await?;
    upstream.broker = Some(broker.clone());
    upstream.repeat(heartbeat).await?;
    Ok(upstream)
}

/// Responds with a code that makes a producer try another broker.
fn refuse(client: &Connection, request: &Frame, on_response: &OnResponse, reason: &str) {
    if !matches!(on_response, OnResponse::Discard) {
        upstream::refuse(
            client,
            request,
            &Response::refuse(ResponseCode::ServiceNotAvailable, reason.to_owned()),
        );
    }
}

/// Owns the connection to the broker.
struct PipeTask {
    client: Arc<Connection>,
    requests: mpsc::UnboundedReceiver<ForwardedRequest>,
    /// The requests that wait for a response, by their opaque numbers.
    pending: HashMap<i32, (Frame, OnResponse)>,
}

impl PipeTask {
    /// Forwards requests and responses until the [`Pipe`] is dropped and no response is awaited.
    /// Fails if the connection to the broker breaks or stalls.
    async fn pass(&mut self, mut upstream: Upstream) -> io::Result<()> {
        let mut accepts_requests = true;
        while accepts_requests || (!self.pending.is_empty() && !self.client.is_closed()) {
            let has_capacity = upstream.has_capacity();
            tokio::select! {
                transferred = timeout(STALL_TIMEOUT, upstream.transfer()) => match transferred {
                    // An idle connection has no timeout.
                    Err(_) if self.pending.is_empty() && upstream.has_sent_all() => {}
                    transferred => transferred??,
                },
                forwarded = self.requests.recv(), if accepts_requests && has_capacity => match forwarded {
                    Some(ForwardedRequest { frame, on_response, .. }) => {
                        upstream.push(&frame);
                        if !frame.is_oneway() {
                            self.pending.insert(frame.opaque, (frame.for_response(), on_response));
                        }
                    }
                    None => accepts_requests = false,
                },
            }
            while let Some(response) = upstream.next_response()? {
                self.respond(response);
            }
        }
        upstream.close(None).await
    }

    fn respond(&mut self, response: Frame) {
        match self.pending.remove(&response.opaque) {
            Some((request, OnResponse::ReplyIfAllowed(reply)))
                if response.response_code() != ResponseCode::NoPermission =>
            {
                self.client.reply(&request, &reply);
            }
            None | Some((_, OnResponse::Discard)) => {}
            Some(_) => self.client.pass_on(response),
        }
    }

    /// Refuses all queued and pending requests.
    fn fail(&mut self, reason: &str) {
        tracing::debug!(client = %self.client.peer(), reason, "a connection to a broker has ended");
        self.requests.close();
        while let Ok(ForwardedRequest { frame, on_response, .. }) = self.requests.try_recv() {
            refuse(&self.client, &frame, &on_response, reason);
        }
        for (request, on_response) in self.pending.values() {
            refuse(&self.client, request, on_response, reason);
        }
    }
}
