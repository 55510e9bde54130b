//! The connection to one broker for one remoting client. Requests keep their bytes, and so their
//! signatures.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use super::brokers::{Brokers, PATIENCE};
use super::directory::Place;
use rmq_protocol::frame::{Frame, Reply, Request};
use rmq_protocol::request::kinds::RequestKind;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_remoting::limits::room::Taken;
use rmq_remoting::passing::upstream::{self, BEGIN_PROXY, LastHeartbeat, PROXIED_CLIENT, Upstream};
use rmq_util::tasks::spawn;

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
    pub room: Arc<Taken>,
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
        heartbeat: LastHeartbeat,
    ) -> Self {
        let (sender, requests) = mpsc::unbounded_channel();
        let pipe =
            Self { address: place.address.clone(), requests: sender, client: client.clone() };
        let mut task = Task { client, requests, open: HashMap::new() };
        spawn(async move {
            let connecting = timeout(PATIENCE, connect(&brokers, &task.client, &place, heartbeat));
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
    client: &Arc<Connection>,
    Place { broker, address }: &Place,
    heartbeat: LastHeartbeat,
) -> io::Result<Upstream> {
    brokers.check(address).await.map_err(io::Error::other)?;
    let mut begin = Request::of(RequestKind::Other(BEGIN_PROXY));
    begin.fields.set(PROXIED_CLIENT, client.peer().to_string());
    let begin = brokers.client().signed(&begin, &mut Vec::new()).into_owned();
    // A broker that does not know the request takes the proxy for the client.
    let (mut upstream, _) =
        Upstream::open(client.clone(), address, brokers.tls.clone(), &begin).await?;
    upstream.broker = Some(broker.clone());
    upstream.repeat(heartbeat).await?;
    Ok(upstream)
}

/// Answers with the code after which a producer tries another broker.
fn refuse(client: &Connection, request: &Frame, answer: &Answer, reason: &str) {
    if !matches!(answer, Answer::Dropped) {
        upstream::refuse(
            client,
            request,
            &Reply::refuse(ResponseCode::ServiceNotAvailable, reason.to_owned()),
        );
    }
}

struct Task {
    client: Arc<Connection>,

    requests: mpsc::UnboundedReceiver<Passed>,
    /// The requests without an answer, by their opaque numbers.
    open: HashMap<i32, (Frame, Answer)>,
}

impl Task {
    async fn pass(&mut self, mut upstream: Upstream) -> io::Result<()> {
        let mut is_wanted = true;
        while is_wanted || (!self.open.is_empty() && !self.client.is_closed()) {
            let has_room = upstream.has_room();
            tokio::select! {
                transferred = timeout(STALLED, upstream.transfer()) => match transferred {
                    Err(_) if self.open.is_empty() && upstream.has_sent_all() => {}
                    transferred => transferred??,
                },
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
            while let Some(answer) = upstream.next_answer()? {
                self.pass_down(answer);
            }
        }
        upstream.close(None).await
    }

    fn pass_down(&mut self, answer: Frame) {
        match self.open.remove(&answer.opaque) {
            Some((request, Answer::IfAllowed(reply)))
                if answer.response_code() != ResponseCode::NoPermission =>
            {
                self.client.reply(&request, &reply);
            }
            None | Some((_, Answer::Dropped)) => {}
            Some(_) => self.client.pass_on(answer),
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
