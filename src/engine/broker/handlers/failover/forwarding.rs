//! Forwards client requests to the leader of the failover group.
//!
//! Clients fetch a new route every 30 s. Until then, they send messages and offsets to the previous leader.
//! That member forwards the requests, and returns the leader's responses. It also forwards changes of
//! accounts, which `mqadmin` sends to all brokers.
//!
//! During a planned change of the leader, no member can store messages. Clients retry at once, and would
//! use up their attempts. The members therefore hold these requests until the next leader serves, for at
//! most 2 s. Without a planned change, a member that knows no leader refuses them at once.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::Broker;
use crate::state::failover::GroupPlace;
use crate::state::waiting::busy::{OVERLOAD, busy};
use rmq_consensus::transport::{CLIENT_ADDRESS, CLIENT_REQUEST};
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::headers::members::ChangeMembersHeader;
use rmq_protocol::headers::messages::pop::PopMessageHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::forwarding::upstream::respond_with;
use rmq_remoting::limits::memory::Taken;
use rmq_util::tasks::{boxed, spawn};

/// Timeout for the leader's response. Equals the send timeout of clients.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest time for which a broker holds a request for messages.
const LONGEST_POLLING: Duration = Duration::from_secs(120);
/// Pause between checks whether the next leader serves.
const TRANSFER_CHECK: Duration = Duration::from_millis(2);

impl GroupPlace {
    /// Whether `request` must wait for the next leader, or behind earlier requests that are waiting.
    pub fn must_hold(&self, broker: &Broker, request: &Frame) -> bool {
        is_for_leader(request)
            && (self.is_leader_changing(broker.config().is_slave())
                || !self.held.waiting.lock().is_empty())
    }

    /// Passes `request` to `handle` when the change of the leader has ended.
    pub fn hold(
        &self,
        broker: &Arc<Broker>,
        connection: &Arc<Connection>,
        request: &Frame,
        handle: impl FnOnce(&Arc<Connection>, Frame) + Send + 'static,
    ) {
        let Some(reservation) = broker.relayed.take(request.wire_len()) else {
            return connection.reply(request, &busy(OVERLOAD));
        };

        let connection = connection.clone();
        let request = request.detached();
        let mut waiting = self.held.waiting.lock();
        waiting.push(Box::new(move || {
            drop(reservation);
            handle(&connection, request);
        }));
        if waiting.len() == 1 {
            self.held.runtime.spawn(boxed(self.clone().release(broker.clone())));
        }
    }

    async fn release(self, broker: Arc<Broker>) {
        while self.is_leader_changing(broker.config().is_slave()) {
            tokio::time::sleep(TRANSFER_CHECK).await;
        }
        // The lock is held to the end, so that later requests do not overtake these.
        self.held.waiting.lock().drain(..).for_each(|handle| handle());
    }

    /// The address of the leader for `request`, if another member has to handle it.
    pub fn leader_for(&self, request: &Frame) -> Option<String> {
        if !is_for_leader(request) {
            return None;
        }
        let leader = self.leadership.borrow().leader?;
        if leader == self.member.storage.member {
            return None;
        }
        self.member.members().remove(&leader)
    }

    /// Forwards `request` to `leader` in arrival order, and returns the leader's response to the client.
    pub fn pass_on(
        &self,
        broker: &Broker,
        connection: &Arc<Connection>,
        request: &Frame,
        leader: &str,
    ) {
        let Some(reservation) = broker.relayed.take(request.wire_len()) else {
            return connection.reply(request, &busy(OVERLOAD));
        };

        // The client's frame is the body of a request between members. The leader gets the client's
        // address in a field.
        let code = RequestCode::Other(CLIENT_REQUEST);
        let mut forwarded = Request::of(code).with_body(request.detached().into_bytes());
        forwarded.fields.set(CLIENT_ADDRESS, connection.peer().to_string());
        let timeout = self.member.timing.scaled(FORWARD_TIMEOUT) + polling_time(request);
        let response = self.keys.client().in_order(
            leader.to_owned(),
            (forwarded, request.is_oneway()),
            timeout,
        );

        respond_with(connection, request, reservation, async {
            response.await.map_err(|error| {
                let remark = format!("the leader of the group does not answer: {error}");
                Response::refuse(ResponseCode::ServiceNotAvailable, remark)
            })
        });
    }
}

/// Moves the requests that other members forward off the thread of the failover group, and keeps their order.
/// On that thread, a flood of requests would delay heartbeats until the leader is deposed.
pub(crate) struct ForwardedRequests {
    broker: Arc<Broker>,
    queue: mpsc::UnboundedSender<(Arc<Connection>, Frame, Taken)>,
}

impl ForwardedRequests {
    /// Lets `router` handle the requests on the current runtime, until the result is dropped.
    pub fn to(router: Arc<dyn Router>, broker: Arc<Broker>) -> Arc<Self> {
        let (queue, mut waiting) = mpsc::unbounded_channel();
        spawn(async move {
            while let Some((connection, request, _reservation)) = waiting.recv().await {
                // A panic is already reported, and must not end the service for all members.
                drop(catch_unwind(AssertUnwindSafe(|| {
                    router.handle(&connection, &mut vec![request])
                })));
            }
        });
        Arc::new(Self { broker, queue })
    }
}

impl Router for ForwardedRequests {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for request in frames.drain(..) {
            match self.broker.relayed.take(request.wire_len()) {
                Some(reservation) => {
                    drop(self.queue.send((connection.clone(), request, reservation)))
                }
                None => connection.reply(&request, &busy(OVERLOAD)),
            }
        }
    }
}

/// How long the leader may hold `request` until it has a message.
fn polling_time(request: &Frame) -> Duration {
    if request.request_code() != RequestCode::PopMessage {
        return Duration::ZERO;
    }
    let header = request.header::<PopMessageHeader<'_>>().ok();
    let ms = header.and_then(|header| u64::try_from(header.poll_time).ok());
    Duration::from_millis(ms.unwrap_or(0)).min(LONGEST_POLLING)
}

/// Whether `request` must be forwarded to the leader. Other requests reach the leader through the clients'
/// routes.
fn is_for_leader(request: &Frame) -> bool {
    let code = request.request_code();
    if code == RequestCode::ChangeGroupMembers {
        // The last known leader can be among the lost members.
        return request.header::<ChangeMembersHeader>().is_ok_and(|change| change.lost.is_none());
    }
    matches!(
        code,
        RequestCode::SendMessage
            | RequestCode::SendMessageV2
            | RequestCode::SendBatchMessage
            | RequestCode::ConsumerSendMsgBack
            | RequestCode::EndTransaction
            | RequestCode::UpdateConsumerOffset
            | RequestCode::LockBatchMq
            | RequestCode::UnlockBatchMq
            | RequestCode::PopMessage
            | RequestCode::AckMessage
            | RequestCode::BatchAckMessage
            | RequestCode::ChangeInvisibleTime
            | RequestCode::RecallMessage
            | RequestCode::UpdateAndCreateAclConfig
            | RequestCode::DeleteAclConfig
            | RequestCode::UpdateGlobalWhiteAddrsConfig
            | RequestCode::CreateUser
            | RequestCode::UpdateUser
            | RequestCode::DeleteUser
            | RequestCode::CreateAcl
            | RequestCode::UpdateAcl
            | RequestCode::DeleteAcl
            | RequestCode::TransferLeader
    )
}
