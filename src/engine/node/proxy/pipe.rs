//! The connection to one broker for one remoting client. Requests keep their bytes, and so their
//! signatures.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;

use super::brokers::{Brokers, PATIENCE};
use super::directory::Place;
use crate::engine::protocol::names::BrokerName;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::connection::Connection;
use crate::engine::remoting::frame::{Frame, Reply, Request};
use crate::engine::remoting::passing::upstream::{
    BEGIN_PROXY, MAX_UNSENT, PROXIED_CLIENT, Upstream, answer_of, request_in,
};
use crate::engine::util::generics::spawn;

/// A broker that owes answers and sends nothing for this long counts as gone. Pulls wait 30 s at most.
const STALLED: Duration = Duration::from_secs(60);

/// What happens with the answer of the broker.
pub enum Answer {
    Passed,
    /// Another broker answers.
    Dropped,
    /// The broker only decides whether the client may get this reply.
    IfAllowed(Reply),
}

/// A request on its way to a broker.
pub struct Passed {
    pub frame: Frame,
    pub answer: Answer,
    pub room: Arc<OwnedSemaphorePermit>,
}

/// The sending end. When it is dropped, the connection ends after the open answers.
pub struct Pipe {
    address: String,
    requests: mpsc::UnboundedSender<Passed>,
    client: Arc<Connection>,
}

impl Pipe {
    /// Connects in the background. The broker first gets `heartbeat`.
    pub fn open(
        brokers: Arc<Brokers>,
        client: Arc<Connection>,
        place: Place,
        heartbeat: Option<Frame>,
    ) -> Self {
        let (sender, requests) = mpsc::unbounded_channel();
        let pipe =
            Self { address: place.address.clone(), requests: sender, client: client.clone() };
        let mut task =
            Task { client, broker: place.broker.clone(), requests, open: HashMap::new() };
        spawn(async move {
            let connecting =
                timeout(PATIENCE, connect(&brokers, &task.client, &place.address, heartbeat));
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

    pub fn send(&self, passed: Passed) {
        if let Err(mpsc::error::SendError(passed)) = self.requests.send(passed) {
            refuse(&self.client, &passed.frame, &passed.answer, "the proxy has lost the broker");
        }
    }
}

async fn connect(
    brokers: &Brokers,
    client: &Connection,
    address: &str,
    heartbeat: Option<Frame>,
) -> io::Result<Upstream> {
    brokers.check(address).await.map_err(io::Error::other)?;
    let mut begin = Request::bare(RequestCode::Unknown(BEGIN_PROXY));
    begin.fields.set(PROXIED_CLIENT, client.peer().to_string());
    let begin = brokers.client().signed(&begin, &mut Vec::new()).into_owned();
    let mut upstream = Upstream::open(address, brokers.tls.clone(), &begin).await?;
    // A broker that does not know the request takes the proxy for the client.
    upstream.next_answer(client).await?;
    // Pulls must not overtake the subscriptions that they rely on.
    if let Some(heartbeat) = heartbeat.filter(|heartbeat| !heartbeat.is_oneway()) {
        upstream.push(&heartbeat);
        upstream.next_answer(client).await?;
    }
    Ok(upstream)
}

/// Answers with the code after which a producer tries another broker.
fn refuse(client: &Connection, request: &Frame, answer: &Answer, reason: &str) {
    // Java clients take any refusal of this query for a group without an offset.
    if !matches!(answer, Answer::Dropped)
        && request.request_code() != RequestCode::QueryConsumerOffset
    {
        client.reply(request, &Reply::refuse(ResponseCode::ServiceNotAvailable, reason.to_owned()));
    }
}

struct Task {
    client: Arc<Connection>,
    broker: BrokerName,
    requests: mpsc::UnboundedReceiver<Passed>,
    /// The requests without an answer, by their opaque numbers.
    open: HashMap<i32, (Frame, Answer)>,
}

impl Task {
    async fn pass(&mut self, mut upstream: Upstream) -> io::Result<()> {
        let (answering, mut answers) = mpsc::unbounded_channel::<Vec<u8>>();
        let mut is_wanted = true;
        while is_wanted || (!self.open.is_empty() && !self.client.is_closed()) {
            let has_room = upstream.unsent.len() < MAX_UNSENT;
            tokio::select! {
                transferred = timeout(STALLED, upstream.transfer(&self.client)) => match transferred {
                    Err(_) if self.open.is_empty() && upstream.unsent.is_empty() => {}
                    transferred => transferred??,
                },
                Some(answer) = answers.recv() => upstream.unsent.extend(answer),
                passed = self.requests.recv(), if is_wanted && has_room => match passed {
                    Some(Passed { frame, answer, .. }) => {
                        upstream.push(&frame);
                        if !frame.is_oneway() {
                            self.open.insert(frame.opaque, (frame.for_answer(), answer));
                        }
                    }
                    None => is_wanted = false,
                },
            }
            while let Some(frame) = upstream.next_frame()? {
                self.pass_down(frame, &answering);
            }
        }
        upstream.close().await
    }

    /// Passes a frame of the broker to the client. Its answers to questions go to `answering`.
    fn pass_down(&mut self, frame: Frame, answering: &mpsc::UnboundedSender<Vec<u8>>) {
        if frame.is_response() {
            match self.open.remove(&frame.opaque) {
                Some((request, Answer::IfAllowed(reply)))
                    if frame.response_code() != ResponseCode::NoPermission =>
                {
                    self.client.reply(&request, &reply);
                }
                None | Some((_, Answer::Dropped)) => {}
                Some(_) => self.client.pass_on(frame),
            }
        } else if frame.request_code() == RequestCode::CheckTransactionState {
            // The producer copies this field into its decision, which then finds the broker.
            let Some(mut check) = request_in(&frame) else { return };
            check.fields.set("bname", self.broker.as_str());
            self.client.send_oneway(&check);
        } else if frame.is_oneway() {
            self.client.pass_on(frame);
        } else {
            let (client, answering) = (self.client.clone(), answering.clone());
            spawn(async move {
                drop(answer_of(&client, &frame).await.map(|answer| answering.send(answer)))
            });
        }
    }

    fn fail(&mut self, reason: &str) {
        tracing::debug!(client = %self.client.peer(), reason, "a connection to a broker has ended");
        self.requests.close();
        while let Ok(Passed { frame, answer, .. }) = self.requests.try_recv() {
            refuse(&self.client, &frame, &answer, reason);
        }
        for (request, answer) in self.open.values() {
            refuse(&self.client, request, answer, reason);
        }
    }
}
