//! Finds out what the oldest unfinished message of a queue waits for.
//!
//! The evidence is what the broker sees anyway: heartbeats, pulls, cursors, locks and limits. No
//! member is asked, because a request can stall an application.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::kinds::{GroupProgress, Kind};
use super::lag::Lag;
use super::waiting_offsets;
use crate::Broker;
use crate::state::pop::cursor::Cursor;
use crate::stats::paces::{Front, QueueMark, Stage};
use rmq_protocol::bodies::groups::heartbeat::ConsumeType;
use rmq_protocol::bodies::snapshots::StallCause;
use rmq_protocol::bodies::topic_config::PERM_READ;
use rmq_protocol::names::{ClientId, GroupName, MessageQueue, QueueId, QueueOffset, TopicName};

/// A queue that was not pulled for this time is not being pulled. Clients let a pull wait for up to 30 s.
const PULL_PAUSE: Duration = Duration::from_secs(35);

/// The facts that the broker has about the oldest unfinished message of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// A push consumer that is still online has received the message.
    InListener,
    /// The message has held back later messages through more than one delivery.
    FailsRepeatedly,
    /// An application that pulls has fetched the message, and has fetched or still fetches the
    /// later ones.
    Fetched,
    /// An application that pulls has stopped fetching, although messages are left.
    FetchingStopped,
    /// A client that is not online has locked the queue.
    LockedByAbsent,
    /// Pulls arrive, and do not get the message.
    Requested,
    /// No pull has arrived for a long time, and the queue is not locked.
    NotRequested,
    /// The members share all queues, and none has received it. `members_poll` if the applications
    /// have to ask for messages.
    Shared { members_poll: bool },
    /// The message is invisible after its first delivery, or a member has locked the queue and does
    /// not pull.
    Inconclusive,
}

/// Facts about the whole consumer group.
#[derive(Clone, Copy)]
pub struct Circumstances {
    /// A limit for receiving was reached in the last minute.
    pub is_limited: bool,
    /// The group has finished messages of the topic in the last minute.
    pub is_advancing: bool,
}

impl Evidence {
    pub fn cause(self, circumstances: Circumstances) -> StallCause {
        let Circumstances { is_limited, is_advancing } = circumstances;
        match self {
            Self::InListener | Self::FailsRepeatedly => StallCause::Listener,
            Self::Fetched => StallCause::NoCommit,
            Self::FetchingStopped => StallCause::NoPoll,
            Self::LockedByAbsent => StallCause::Lock,
            Self::NotRequested => StallCause::NoOwner,
            Self::Requested | Self::Shared { .. } if is_limited => StallCause::RateLimit,
            Self::Shared { .. } if is_advancing => StallCause::Busy,
            Self::Shared { members_poll: true } => StallCause::NoPoll,
            Self::Requested | Self::Shared { .. } | Self::Inconclusive => StallCause::Unknown,
        }
    }
}

/// The state of a group in one queue.
pub struct Observation {
    pub waiting: Range<QueueOffset>,
    pub mark: QueueMark,
    pub evidence: Evidence,
    /// The client that has received the oldest message, or has locked the queue.
    pub holder: Option<ClientId>,
    /// The member that has pulled the queue last.
    pub puller: Option<ClientId>,
    /// Whether later messages wait for the oldest one.
    pub in_order: bool,
}

/// The member that has pulled a queue last.
struct Puller {
    client: ClientId,
    kind: ConsumeType,
    connection: u64,
    next: QueueOffset,
}

/// Scans the queues of one topic for one group.
pub struct Observer<'b> {
    broker: &'b Broker,
    group: &'b GroupName,
    topic: &'b TopicName,
    now: Instant,
    queues: i32,
    /// Whether members are online that may consume the topic.
    is_served: bool,
    kind: Kind,
}

impl<'b> Observer<'b> {
    /// `None` if the topic does not exist.
    pub fn new(
        broker: &'b Broker,
        group: &'b GroupName,
        topic: &'b TopicName,
        now: Instant,
    ) -> Option<Self> {
        let settings = broker.topics.get(topic)?;
        // An operator pauses consumers by withdrawing one of these.
        let may_consume = settings.perm & broker.config().broker_permission & PERM_READ != 0
            && broker.groups.get(group).is_some_and(|settings| {
                settings.consume_enable && !settings.forbidden_topics.contains(topic.as_str())
            });
        let is_served = may_consume
            && broker
                .consumers
                .subscription(group, topic)
                .is_some_and(|subscribed| !subscribed.broadcasting);
        let kind = GroupProgress::of(broker, group, topic).kind;
        Some(Self { broker, group, topic, now, queues: settings.read_queue_nums, is_served, kind })
    }

    pub fn queue_ids(&self) -> impl Iterator<Item = QueueId> + use<> {
        (0..self.queues).map(QueueId)
    }

    /// Collects the progress of the group in queue `id`, and the evidence about its oldest
    /// unfinished message. `mark.backlog` and `mark.front` are `None` if no member may consume, and
    /// for a lite group.
    pub fn observe(&self, id: QueueId) -> Observation {
        let Broker { offsets, store, .. } = self.broker;
        let place = (&**self.group, &**self.topic, id);
        let waiting = waiting_offsets(offsets, store, place);
        let mark = QueueMark {
            first: store.min_offset(self.topic, id),
            finished: waiting.start,
            backlog: Some(waiting.end.since(waiting.start).max(0)),
            front: None,
        };
        let puller = self.puller(id);
        let mut observation = Observation {
            waiting,
            mark,
            evidence: Evidence::Inconclusive,
            holder: None,
            puller: puller.as_ref().map(|puller| puller.client.clone()),
            in_order: false,
        };

        let is_of_cursor = match &self.kind {
            Kind::Offsets => None,
            // The cursor counts unless a member has pulled beyond it.
            Kind::Cursors(cursors) => cursors.inspect(offsets, id, |cursor| {
                let is_overtaken =
                    puller.as_ref().is_some_and(|puller| puller.next > cursor.next());
                if !is_overtaken {
                    self.add_cursor(cursor, &mut observation);
                }
                !is_overtaken
            }),
            Kind::Lite => {
                // A name that nobody has subscribed to holds up no other one.
                let lag = Lag::within(self.broker, place, observation.waiting.clone());
                observation.mark.finished = lag.offsets.end.plus(-lag.messages);
                observation.mark.backlog = None;
                return observation;
            }
        };
        if is_of_cursor != Some(true) && self.is_served && !observation.waiting.is_empty() {
            self.add_pulls(id, puller, &mut observation);
        }

        if self.is_served {
            observation.mark.front =
                observation.mark.front.filter(|front| front.offset < observation.waiting.end);
        } else {
            observation.mark.backlog = None;
            observation.mark.front = None;
        }
        observation
    }

    fn puller(&self, id: QueueId) -> Option<Puller> {
        let pull = self.broker.stats.by_topic.last_pull(self.group, self.topic, id)?;
        let (client, kind) = self.broker.consumers.member_on(self.group, pull.connection)?;
        Some(Puller { client, kind, connection: pull.connection, next: pull.next })
    }

    fn shared(&self) -> Evidence {
        let consumers = &self.broker.consumers;
        let is_pushed = consumers
            .has_member(self.group, |member| member.consume_type == ConsumeType::Passively);
        Evidence::Shared { members_poll: !is_pushed }
    }

    /// Adds the evidence from the cursor of a group whose members acknowledge each message.
    fn add_cursor(&self, cursor: &Cursor, observation: &mut Observation) {
        let oldest = observation.waiting.start;
        let owner = cursor.first_owner();
        let owner = owner.filter(|owner| self.broker.consumers.is_present(self.group, owner));
        // True only if the oldest open message was delivered in order, and a later open message has
        // the same message group. A lone FIFO message holds nothing back.
        observation.in_order = cursor.holds_back();
        observation.evidence = match owner {
            Some(_) => Evidence::InListener,
            // A message that waits for its retry holds nobody up, unless the order demands it.
            None if !observation.in_order => self.shared(),
            None if cursor.deliveries(oldest) > 1 => Evidence::FailsRepeatedly,
            None => Evidence::Inconclusive,
        };
        // The name of a connection is the client id and two further words.
        observation.holder = owner.and_then(|name| name.rsplitn(3, ' ').last().map(ClientId::from));

        // A counter, not a position: it grows with each acknowledgement, in whatever order.
        observation.mark.finished = cursor.next().plus(-(cursor.open().len() as i64));
        observation.mark.backlog =
            Some(observation.waiting.end.since(observation.mark.finished.max(oldest)).max(0));
        // The message that the members must handle next. The queue stalls while the front is
        // unchanged.
        observation.mark.front = Some(match observation.evidence {
            Evidence::Shared { .. } => Front {
                offset: cursor.next().max(observation.mark.first),
                stage: Stage::Undelivered,
            },
            _ => Front { offset: oldest, stage: Stage::Open },
        });
    }

    /// Adds the evidence from the pulls and the lock of a queue that has a lag.
    fn add_pulls(&self, id: QueueId, puller: Option<Puller>, observation: &mut Observation) {
        let Broker { consumers, stats, .. } = self.broker;
        let Range { start: oldest, end } = observation.waiting;
        let last_pull = stats.by_topic.last_pull(self.group, self.topic, id);
        let is_pulled =
            last_pull.is_some_and(|pull| self.now.duration_since(pull.time) < PULL_PAUSE);
        let locker = self.locker(id);
        let is_locker_online =
            locker.as_ref().map(|client| consumers.member(self.group, client).is_some());
        // The member has received the oldest message if its last pull ended beyond it. `Passively`
        // means a push consumer, and `Actively` an application that pulls.
        let receiver = puller.as_ref().filter(|puller| puller.next > oldest);

        observation.evidence = match (receiver, &puller) {
            (Some(Puller { kind: ConsumeType::Passively, .. }), _) => Evidence::InListener,
            (Some(receiver), _) if is_pulled || receiver.next >= end => Evidence::Fetched,
            (_, Some(Puller { kind: ConsumeType::Actively, .. })) if !is_pulled => {
                Evidence::FetchingStopped
            }
            _ if is_locker_online == Some(false) => Evidence::LockedByAbsent,
            _ if is_pulled => Evidence::Requested,
            _ if is_locker_online == Some(true) => Evidence::Inconclusive,
            _ if consumers.has_member(self.group, |member| member.is_grpc) => self.shared(),
            _ => Evidence::NotRequested,
        };

        let stage = match receiver {
            Some(receiver) => Stage::Pulled(receiver.connection),
            None if observation.evidence == Evidence::LockedByAbsent => Stage::Locked,
            None => Stage::Undelivered,
        };
        observation.mark.front = Some(Front { offset: oldest, stage });
        // An application that pulls may commit rarely, for example with each checkpoint.
        if let Some(Puller { kind: ConsumeType::Actively, next, .. }) = receiver {
            observation.mark.backlog = Some(end.since(*next).max(0));
        }

        observation.in_order = locker.is_some();
        observation.holder = match observation.evidence {
            Evidence::InListener | Evidence::Fetched | Evidence::FetchingStopped => {
                puller.map(|puller| puller.client)
            }
            _ => locker,
        };
    }

    fn locker(&self, queue_id: QueueId) -> Option<ClientId> {
        let broker_name = self.broker.config().broker_name.as_str().into();
        let queue = MessageQueue { broker_name, queue_id, topic: self.topic.clone() };
        self.broker.order_locks.owner(self.group, &queue, self.now)
    }
}

#[cfg(test)]
mod tests {
    use super::{Circumstances, Evidence, StallCause};

    #[test]
    fn a_limit_explains_only_messages_that_were_not_delivered() {
        use StallCause::{Busy, Listener, Lock, NoCommit, NoOwner, NoPoll, RateLimit, Unknown};
        // The causes in a group that stands still, in one that advances, and in one at its limit.
        for (evidence, expected) in [
            (Evidence::InListener, [Listener; 3]),
            (Evidence::FailsRepeatedly, [Listener; 3]),
            (Evidence::Fetched, [NoCommit; 3]),
            (Evidence::FetchingStopped, [NoPoll; 3]),
            (Evidence::LockedByAbsent, [Lock; 3]),
            (Evidence::NotRequested, [NoOwner; 3]),
            (Evidence::Requested, [Unknown, Unknown, RateLimit]),
            (Evidence::Shared { members_poll: true }, [NoPoll, Busy, RateLimit]),
            (Evidence::Shared { members_poll: false }, [Unknown, Busy, RateLimit]),
            (Evidence::Inconclusive, [Unknown; 3]),
        ] {
            let causes =
                [(false, false), (true, false), (true, true)].map(|(is_advancing, is_limited)| {
                    evidence.cause(Circumstances { is_limited, is_advancing })
                });
            assert_eq!(causes, expected, "{evidence:?}");
        }
    }
}
