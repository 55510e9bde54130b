//! A consumer of one queue that behaves like Apache's Java client, one step at a time.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::{
    ConsumeType, ConsumerData, HeartbeatData, MessageModel, SubscriptionData,
};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::message::sys_flag::{PULL_COMMIT_OFFSET, PULL_LITE, PULL_SUBSCRIPTION};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::pairs::cluster::{PairCluster, QUEUE};
use crate::support::connection::Peer;
use crate::support::requests::{commit, committed, field, pulled, request};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Its commit only grows, until the broker makes it drop the queue.
    Push,
    /// It pulls before its first heartbeat, and commits the offset after the last polled message.
    LitePull,
    /// It commits nothing.
    Broadcast,
}

pub const ALL_KINDS: [Kind; 3] = [Kind::Push, Kind::LitePull, Kind::Broadcast];
pub const COMMITTING_KINDS: [Kind; 2] = [Kind::Push, Kind::LitePull];

pub struct Consumer {
    pub kind: Kind,
    pub group: String,
    peer: Peer,
    position: i64,
    /// The offset that is committed again and again.
    last_commit: Option<i64>,
    /// How often the broker has changed the position.
    pub redirects: usize,
}

impl Consumer {
    /// Starts a member of the group that is named after `kind`, at the offset of that group.
    pub fn start(kind: Kind, cluster: &PairCluster, broker: usize) -> Self {
        let peer = Peer::local(cluster.port(broker));
        let group = format!("{kind:?}");
        let mut consumer = Self { kind, group, peer, position: 0, last_commit: None, redirects: 0 };
        consumer.heartbeat();
        if kind != Kind::Broadcast {
            consumer.begin_at_committed();
        }
        consumer
    }

    /// Changes to a new connection, and keeps the position.
    pub fn connect(&mut self, cluster: &PairCluster, broker: usize) {
        self.peer = Peer::local(cluster.port(broker));
        if self.kind != Kind::LitePull {
            self.heartbeat();
        }
    }

    pub fn heartbeat(&mut self) {
        let subscription = SubscriptionData {
            topic: QUEUE.0.into(),
            sub_string: "*".to_owned(),
            ..Default::default()
        };
        let mut member = ConsumerData {
            group_name: self.group.as_str().into(),
            consume_type: ConsumeType::Passively,
            message_model: MessageModel::Clustering,
            subscription_data_set: vec![subscription],
            ..ConsumerData::default()
        };
        match self.kind {
            Kind::Push => {}
            Kind::LitePull => member.consume_type = ConsumeType::Actively,
            Kind::Broadcast => member.message_model = MessageModel::Broadcasting,
        }
        let heartbeat = HeartbeatData {
            client_id: self.peer.address().as_str().into(),
            consumer_data_set: vec![member],
            producer_data_set: Vec::new(),
        };
        assert_eq!(
            self.ask(&Request::of(RequestCode::HeartBeat).with_body(heartbeat.encode()))
                .response_code(),
            ResponseCode::Success
        );
    }

    /// Pulls and commits until the queue has no more messages. Returns their bodies.
    pub fn read(&mut self) -> Vec<String> {
        let mut bodies = Vec::new();
        for _ in 0..100 {
            let Some(more) = self.pull() else {
                self.commit();
                return bodies;
            };
            bodies.extend(more);
        }
        panic!("{:?} does not reach the end of the queue", self.kind);
    }

    /// Pulls once. Returns `None` at the end of the queue.
    pub fn pull(&mut self) -> Option<Vec<String>> {
        let answer = self.ask(&self.pull_request());
        let (next, messages) = pulled(&answer).unwrap_or_else(|| panic!("{:?}", answer.remark));
        self.position = next;
        match answer.response_code() {
            ResponseCode::PullNotFound => return None,
            ResponseCode::Success if self.kind == Kind::LitePull => self.last_commit = Some(next),
            ResponseCode::Success => self.last_commit = self.last_commit.max(Some(next)),
            ResponseCode::PullOffsetMoved if self.kind == Kind::Push => {
                self.redirects += 1;
                self.drop_queue(next);
            }
            _ => self.redirects += 1,
        }
        Some(
            messages
                .iter()
                .map(|message| String::from_utf8_lossy(&message.body).into_owned())
                .collect(),
        )
    }

    /// Pulls once, but the connection breaks before the answer arrives.
    pub fn lose_answer(&mut self, cluster: &PairCluster, broker: usize) {
        self.ask(&self.pull_request());
        self.connect(cluster, broker);
    }

    /// Repeats the last commit, and waits until the broker has handled it.
    pub fn commit(&mut self) {
        let Some(offset) = self.last_commit.filter(|_| self.kind != Kind::Broadcast) else {
            return;
        };
        self.peer.write(&commit(&self.group, QUEUE, offset).encode(2, true)).unwrap();
        self.ask(&request(RequestCode::GetMinOffset, "topic=Other,queueId=0"));
    }

    /// Like `seek` of a lite pull consumer, which first checks the offset against the queue.
    pub fn seek(&mut self, offset: i64) {
        let queue = format!("topic={},queueId={}", QUEUE.0, QUEUE.1);
        let end = field(&self.ask(&request(RequestCode::GetMaxOffset, &queue)), "offset");
        assert!(Some(offset) <= end);
        self.position = offset;
        self.last_commit = Some(offset);
    }

    /// What a push consumer does when it is told of a new offset.
    pub fn drop_queue(&mut self, offset: i64) {
        self.last_commit = Some(offset);
        self.commit();
        self.begin_at_committed();
    }

    fn begin_at_committed(&mut self) {
        self.position = field(&self.ask(&committed(&self.group, QUEUE)), "offset").unwrap();
        self.last_commit = Some(self.position);
    }

    fn pull_request(&self) -> Request {
        let mut header = PullMessageHeader {
            consumer_group: self.group.as_str().into(),
            topic: QUEUE.0.into(),
            queue_id: QueueId(QUEUE.1),
            queue_offset: QueueOffset(self.position),
            max_msg_nums: 4,
            ..PullMessageHeader::default()
        };
        match (self.kind, self.last_commit) {
            (Kind::Push, Some(offset @ 1..)) => {
                header.sys_flag = PULL_COMMIT_OFFSET;
                header.commit_offset = QueueOffset(offset);
            }
            (Kind::LitePull, _) => {
                header.sys_flag = PULL_LITE | PULL_SUBSCRIPTION;
                header.subscription = Some("*".into());
            }
            (Kind::Push | Kind::Broadcast, _) => {}
        }
        Request::with_header(RequestCode::PullMessage, &header)
    }

    /// Skips the notifications that the broker sends meanwhile.
    fn ask(&mut self, request: &Request) -> Frame {
        let mut frame = self.peer.ask(request);
        while frame.is_oneway() {
            frame = self.peer.frame().unwrap();
        }
        frame
    }
}
