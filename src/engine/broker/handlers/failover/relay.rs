//! Relays the connection of one client to the leader of the group, whichever member that is.
//!
//! The client keeps its connection when the leader changes. The relay remembers the last heartbeat and
//! the requests without a response, and sends them to the next leader. Resetting the connection instead
//! would fail these requests, and a Java consumer pauses after a failed pull. After an unplanned change,
//! a send that was stored but not acknowledged is stored again, as it would be by a retry of the client.
//!
//! A member that stops must end the connection. A pull that the client sends at that moment is lost, and
//! behind HAProxy a Java consumer waits 30 s for its response. Consumers follow each response with a new pull,
//! so the relay first stops delivering messages, and waits until no more pulls arrive.
//!
//! The leader checks each request with the signature and the address of the client.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::master::{BEGIN_RELAY, END_RELAY, MOVE_RELAY, RELAYING_MEMBER};
use crate::Broker;
use crate::handlers::clients;
use crate::handlers::requests::namespaces;
use crate::operations::blocking::blocking;
use crate::operations::caller::Refusal;
use crate::operations::presence;
use crate::state::failover::{GroupPlace, Master};
use crate::state::waiting::busy::{OVERLOAD, busy};
use rmq_consensus::transport::CLIENT_ADDRESS;
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::message::sys_flag::PULL_SUSPEND;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::forwarding::upstream::{LastHeartbeat, Upstream, is_poll, refuse};
use rmq_remoting::limits::memory::{MemoryBudget, Taken};

/// A connection that reaches no leader for this long is reset, so that the client tries another member.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Age from which a request other than a poll is not repeated, because its client has timed out.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for the outstanding responses before a planned change or a stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Time without requests after which a stopping member resets a connection.
const QUIET: Duration = Duration::from_millis(2);
/// Time in which a consumer follows a response with its next pull.
const NEXT_PULL: Duration = Duration::from_millis(150);
/// Pause before the relay connects to the same leader again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// A request of the client.
struct PendingRequest {
    frame: Frame,
    since: Instant,
    _reservation: Taken,
}

impl PendingRequest {
    /// Whether the request may wait for messages, so that its response is not awaited before a change.
    fn is_poll(&self) -> bool {
        is_poll(&self.frame)
    }

    /// Whether the request is a pull whose client has offered to wait for messages.
    fn is_long_pull(&self) -> bool {
        let may_wait = |pull: PullMessageHeader| pull.sys_flag & PULL_SUSPEND != 0;
        matches!(self.frame.request_code(), RequestCode::PullMessage | RequestCode::LitePullMessage)
            && self.frame.header().is_ok_and(may_wait)
    }
}

#[derive(Default)]
struct Inbox {
    /// Whether this member serves the requests itself.
    is_local: bool,
    /// Whether the client has ever asked for messages.
    consumes: bool,
    heartbeat: LastHeartbeat,
    requests: Vec<PendingRequest>,
}

/// A connection on `groupListenPort`, shared by its router and its relay.
pub struct Client {
    connection: Arc<Connection>,
    inbox: Mutex<Inbox>,
    /// Notified when the inbox has new requests, or the connection has ended.
    pub news: Notify,
}

impl Client {
    pub fn new(connection: Arc<Connection>, is_local: bool) -> Arc<Self> {
        let inbox = Mutex::new(Inbox { is_local, ..Inbox::default() });
        Arc::new(Self { connection, inbox, news: Notify::new() })
    }

    /// Queues `frames` for the relay, and charges them to `budget`. Returns false if this member serves them.
    pub fn take(&self, budget: &MemoryBudget, frames: &mut Vec<Frame>) -> bool {
        let mut inbox = self.inbox.lock();
        frames.iter().for_each(|frame| inbox.heartbeat.remember(frame));
        inbox.consumes |= frames.iter().any(is_poll);
        if inbox.is_local {
            return false;
        }

        for frame in frames.drain(..) {
            match budget.take(frame.wire_len()) {
                _ if matches!(frame.code, BEGIN_RELAY | END_RELAY | MOVE_RELAY) => {
                    self.connection.reply(&frame, &Response::not_supported(frame.code));
                }
                Some(_reservation) => inbox.requests.push(PendingRequest {
                    frame: frame.detached(),
                    since: Instant::now(),
                    _reservation,
                }),
                None => refuse(&self.connection, &frame, &busy(OVERLOAD)),
            }
        }
        self.news.notify_one();
        true
    }
}

/// A request that was sent to the leader, and has no response yet.
struct InFlight {
    /// Position in the order of sending.
    sequence: u64,
    request: PendingRequest,
}

/// The task of one connection.
pub struct Relay {
    broker: Arc<Broker>,
    group: GroupPlace,
    local: Arc<dyn Router>,
    client: Arc<Client>,
    /// The requests without a response, by their opaque numbers.
    open: HashMap<i32, InFlight>,
    last_sequence: u64,
    /// Set while this member stops: the time until which a further long pull can be on its way.
    pulls_end_at: Option<Instant>,
    is_reset: bool,
}

impl Relay {
    pub fn new(
        broker: Arc<Broker>,
        group: GroupPlace,
        local: Arc<dyn Router>,
        client: Arc<Client>,
    ) -> Self {
        Self {
            broker,
            group,
            local,
            client,
            open: HashMap::new(),
            last_sequence: 0,
            pulls_end_at: None,
            is_reset: false,
        }
    }

    /// Runs until the client has disconnected, or `stopping` is true.
    pub async fn run(mut self, mut stopping: watch::Receiver<bool>) {
        let client = self.client.clone();
        let mut master = self.group.master.subscribe();
        let mut served = Instant::now();
        let mut leaving_since = None;
        // A member that stops still waits a moment for the next leader, so that no request is dropped.
        let mut is_grace_over = |stopping: bool| {
            stopping
                && leaving_since.get_or_insert_with(Instant::now).elapsed() >= DRAIN_TIMEOUT / 2
        };

        loop {
            let leader = master.borrow_and_update().clone();
            if leader == Master::Here {
                self.repeat_heartbeat_here().await;
                self.serve_here();
            } else if self.stop_serving_here() {
                served = Instant::now();
            }

            if let Some(address) = leader.address()
                && let Some(upstream) = self.connect(address, master.clone()).await
            {
                let ended = self.relay(upstream, &mut master, &mut stopping).await;
                served = Instant::now();
                match ended {
                    _ if self.is_reset => return,
                    Ok(())
                        if !is_grace_over(*stopping.borrow()) && !client.connection.is_closed() =>
                    {
                        continue;
                    }
                    Ok(()) => {}
                    Err(error) => {
                        tracing::debug!(address, %error, "the connection to the leader has ended")
                    }
                }
            }

            if client.connection.is_closed() {
                return;
            }
            let must_reset = match leader {
                Master::Here => *stopping.borrow(),
                _ => is_grace_over(*stopping.borrow()) || served.elapsed() > NO_LEADER_TIMEOUT,
            };
            if must_reset {
                return self.reset();
            }

            tokio::select! {
                _ = master.changed() => {}
                _ = stopping.changed() => {}
                () = client.news.notified(), if leader == Master::Here => {}
                () = tokio::time::sleep(RECONNECT_PAUSE), if leader != Master::Here => {}
            }
        }
    }

    /// Removes the open requests, and returns those whose client still waits, in their original order.
    fn take_open(&mut self) -> Vec<PendingRequest> {
        let mut open: Vec<_> = self.open.drain().map(|(_, in_flight)| in_flight).collect();
        open.sort_by_key(|in_flight| in_flight.sequence);
        let open = open.into_iter().map(|in_flight| in_flight.request);
        open.filter(|request| request.is_poll() || request.since.elapsed() < CLIENT_TIMEOUT)
            .collect()
    }

    /// Registers the client with this member, before this member serves its pulls.
    async fn repeat_heartbeat_here(&self) {
        let heartbeat = {
            let inbox = self.client.inbox.lock();
            if inbox.is_local { None } else { inbox.heartbeat.0.clone() }
        };
        let Some(heartbeat) = heartbeat else { return };
        let connection = self.client.connection.clone();

        let registering = blocking(&self.broker, move |broker| {
            let resolved = namespaces::resolve(broker, &connection, &heartbeat)?;
            let resolved = resolved.as_ref().map_or(&heartbeat, |resolved| &resolved.request);
            if let Some(acl) = &broker.acl {
                let checked = acl.check_resolved(&heartbeat, resolved, connection.peer().ip());
                checked.map_err(Refusal::Forbidden)?;
            }
            Ok(clients::heartbeat(broker, &connection, resolved)?)
        });
        // The client learns of a refusal with its next heartbeat.
        drop(registering.await);
    }

    /// Lets this member serve the connection, beginning with the open requests.
    fn serve_here(&mut self) {
        let mut waiting = self.take_open();
        let client = self.client.clone();
        // The lock is held to the end, so that later requests do not overtake these.
        let mut inbox = client.inbox.lock();
        if std::mem::replace(&mut inbox.is_local, true) {
            return;
        }

        waiting.append(&mut inbox.requests);
        let mut frames = waiting.into_iter().map(|request| request.frame).collect();
        self.local.handle(&client.connection, &mut frames);
        if !frames.is_empty() {
            // The client does not read its responses.
            client.connection.reset();
        }
    }

    /// Stops serving the connection locally, and queues its held pulls for the relay. Returns whether this member
    /// was serving the connection.
    fn stop_serving_here(&mut self) -> bool {
        let broker = &self.broker;
        let client = &self.client;
        let mut inbox = client.inbox.lock();
        if !std::mem::take(&mut inbox.is_local) {
            return false;
        }

        let held = broker.long_polls.take_of(client.connection.id()).into_iter();
        let since = Instant::now();
        inbox.requests.extend(held.map(|pull| PendingRequest {
            frame: pull.frame,
            since,
            _reservation: pull.room,
        }));
        drop(inbox);
        presence::leave(broker, &client.connection);
        true
    }

    /// Opens a connection on which the leader treats requests as those of the client. Returns `None` on an error,
    /// or when the leader changes.
    async fn connect(
        &self,
        address: &str,
        mut master: watch::Receiver<Master>,
    ) -> Option<Upstream> {
        let connecting = async {
            let mut begin = Request::of(RequestCode::Other(BEGIN_RELAY));
            begin.fields.set(CLIENT_ADDRESS, self.client.connection.peer().to_string());
            begin.fields.set(RELAYING_MEMBER, self.group.member.storage.member.to_string());
            let tls = self.broker.registration.tls();
            let begin = self.group.keys.sign(&begin);
            let client = self.client.connection.clone();
            let (mut upstream, response) = Upstream::open(client, address, tls, &begin).await?;

            // Until the leader has agreed, it would check requests with the address of this member.
            if response.response_code() != ResponseCode::Success {
                return Err(io::Error::other(response.remark.unwrap_or_default()));
            }
            // The last heartbeat registers the client with the leader before its pulls arrive.
            let heartbeat = self.client.inbox.lock().heartbeat.clone();
            upstream.repeat(heartbeat).await?;
            Ok(upstream)
        };

        let connected: io::Result<Upstream> = tokio::select! {
            connected = tokio::time::timeout(NO_LEADER_TIMEOUT, connecting) => connected.ok()?,
            _ = master.changed() => return None,
        };
        connected
            .inspect_err(|error| tracing::debug!(address, %error, "cannot relay to the leader"))
            .ok()
    }

    fn send(&mut self, upstream: &mut Upstream, request: PendingRequest) {
        match &mut self.pulls_end_at {
            // The pull stays open until `reset` responds to it.
            Some(end) if request.is_long_pull() => *end = Instant::now() + NEXT_PULL,
            _ => upstream.push(&request.frame),
        }
        if !request.frame.is_oneway() {
            self.last_sequence += 1;
            self.open
                .insert(request.frame.opaque, InFlight { sequence: self.last_sequence, request });
        }
    }

    /// Forwards a response of the leader to the client.
    fn forward_response(&mut self, response: Frame) {
        let Some(InFlight { request, .. }) = self.open.get(&response.opaque) else {
            return;
        };
        if let Some(end) = &mut self.pulls_end_at
            && request.is_long_pull()
        {
            match response.response_code() {
                // The client pulls these messages again through another member.
                ResponseCode::Success => return,
                // The leader may not repeat other responses, such as the offset of a reset.
                _ => *end = Instant::now() + NEXT_PULL,
            }
        }
        self.open.remove(&response.opaque);
        self.client.connection.pass_on(response);
    }

    /// Whether requests that this member took as the leader may still wait for the next leader.
    fn owes_local_responses(&self) -> bool {
        // In this order, because a held request is forwarded before it leaves the list.
        let holds_requests = !self.group.held.waiting.lock().is_empty();
        holds_requests || self.client.connection.awaits_other_node()
    }

    /// Relays until the leader changes, this member stops, or the client has left.
    async fn relay(
        &mut self,
        mut upstream: Upstream,
        master: &mut watch::Receiver<Master>,
        stopping: &mut watch::Receiver<bool>,
    ) -> io::Result<()> {
        let client = self.client.clone();
        for request in self.take_open() {
            self.send(&mut upstream, request);
        }

        let mut is_replaced = false;
        let mut ends_at = None;
        let mut last_activity = Instant::now();

        loop {
            if *stopping.borrow() && self.pulls_end_at.is_none() {
                let wait = if client.inbox.lock().consumes { NEXT_PULL } else { Duration::ZERO };
                self.pulls_end_at = Some(Instant::now() + wait);
            }

            let has_left = client.connection.is_closed();
            if !is_replaced && (has_left || upstream.has_capacity()) {
                let requests = std::mem::take(&mut client.inbox.lock().requests);
                for request in requests {
                    self.send(&mut upstream, request);
                }
            }
            if has_left {
                // While this member stops, it is the balancer that has closed the connection.
                return if *stopping.borrow() {
                    Ok(())
                } else {
                    upstream.close(Some(RequestCode::Other(END_RELAY))).await
                };
            }

            // Before a planned change or a stop, wait for the outstanding responses.
            if is_replaced || *stopping.borrow() {
                let ends_at = *ends_at.get_or_insert_with(|| Instant::now() + DRAIN_TIMEOUT);
                let is_done = self.open.values().all(|open| open.request.is_poll())
                    && upstream.has_sent_all();
                if self.owes_local_responses() {
                    last_activity = Instant::now();
                }
                let have_pulls_ended = self.pulls_end_at.is_some_and(|end| Instant::now() >= end);
                let is_quiet = have_pulls_ended && last_activity.elapsed() >= QUIET;
                if is_done && is_quiet && !is_replaced {
                    self.reset();
                    // `MOVE_RELAY` tells the leader that the client has all responses and will
                    // reconnect.
                    return upstream.close(Some(RequestCode::Other(MOVE_RELAY))).await;
                }
                if Instant::now() >= ends_at || (is_done && is_replaced) {
                    return Ok(());
                }
            }

            tokio::select! {
                transferred = upstream.transfer() => {
                    transferred?;
                    last_activity = Instant::now();
                }
                () = client.news.notified() => last_activity = Instant::now(),
                _ = stopping.changed() => {}
                () = tokio::time::sleep(QUIET), if ends_at.is_some() => {}
                // After a planned change, the former leader still sends its responses. After an
                // unplanned one, the open requests go to the next leader at once.
                _ = master.changed(), if !is_replaced => match self.group.member.transferred_term() {
                    Some(_) => is_replaced = true,
                    None => return Ok(()),
                },
            }

            while let Some(response) = upstream.next_response()? {
                self.forward_response(response);
            }
        }
    }

    /// Resets the connection. Polls first get the flow control code, after which Java consumers pull again within
    /// 20 ms. After a failed pull, they would wait for seconds.
    fn reset(&mut self) {
        self.stop_serving_here();
        let mut waiting = self.take_open();
        waiting.append(&mut self.client.inbox.lock().requests);

        let moved = Response::refuse(
            ResponseCode::FlowControl,
            "this member of the group does not serve any more",
        );
        for request in waiting.iter().filter(|request| request.is_poll()) {
            self.client.connection.reply(&request.frame, &moved);
        }
        // A pull that was being read when this member lost the leadership is held after the others were removed.
        for pull in self.broker.long_polls.take_of(self.client.connection.id()) {
            self.client.connection.reply(&pull.frame, &moved);
        }
        self.client.connection.reset();
        self.is_reset = true;
    }
}
