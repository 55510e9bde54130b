//! The only member of a consumer group. Like Apache's clients, it keeps its own positions, and learns of a
//! change only from the responses to its pulls.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use rmq_broker::Broker;
use rmq_protocol::bodies::groups::heartbeat::{ConsumeFromWhere, ConsumeType, MessageModel};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pop::{
    AckMessageHeader, PopMessageHeader, PopMessageResponseHeader,
};
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::message::sys_flag::{PULL_COMMIT_OFFSET, PULL_LITE, PULL_SUBSCRIPTION};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use super::TOPIC;
use crate::broker::model::Finding;
use crate::broker::support::{TestBroker, TestClient, consumer};
use crate::support::requests::{commit, committed, field, pulled};

/// Messages in one response.
const BATCH: i32 = 4;

/// All kinds that pull ask to begin at the first message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Its commit only grows, until the broker makes it drop the queue.
    Push,
    /// It pulls before its first heartbeat.
    LitePull,
    /// It commits nothing, and keeps its positions while it is stopped.
    Broadcast,
    /// It acknowledges each message, and leaves its start to the broker.
    Pop,
}

pub const KINDS: [Kind; 4] = [Kind::Push, Kind::LitePull, Kind::Broadcast, Kind::Pop];

impl Kind {
    pub fn group(self) -> String {
        format!("{self:?}")
    }
}

#[derive(Clone, Copy)]
struct Position {
    next: i64,
    /// The offset that is committed again and again.
    commit: i64,
}

struct Link {
    broker: Weak<Broker>,
    peer: TestClient,
}

pub struct Consumer {
    kind: Kind,
    /// `None` while the consumer is stopped.
    link: Option<Link>,
    positions: BTreeMap<i32, Position>,
}

/// The result of asking each queue once.
#[derive(Default)]
pub struct Round {
    pub messages: Vec<ReceivedMessage>,
    /// Whether a further round can bring more.
    pub has_moved: bool,
}

impl Consumer {
    pub fn new(kind: Kind) -> Self {
        Self { kind, link: None, positions: BTreeMap::new() }
    }

    pub fn is_running(&self) -> bool {
        self.link.is_some()
    }

    pub fn has_positions(&self) -> bool {
        !self.positions.is_empty()
    }

    pub fn reads_from(&self, running: &TestBroker) -> bool {
        self.link.as_ref().is_some_and(|link| link.broker.as_ptr() == Arc::as_ptr(&running.broker))
    }

    /// Changes to a connection with `running`, and keeps the positions.
    pub async fn connect(&mut self, running: &TestBroker) {
        if self.reads_from(running) {
            return;
        }
        let peer = TestClient::new(&running.address);
        self.link = Some(Link { broker: Arc::downgrade(&running.broker), peer });
        if matches!(self.kind, Kind::Push | Kind::Broadcast) {
            self.heartbeat().await;
        }
    }

    pub async fn quit(&mut self) {
        if let Some(link) = self.link.take() {
            link.peer.disconnect().await;
        }
        if self.kind != Kind::Broadcast {
            self.positions.clear();
        }
    }

    fn peer(&self) -> &TestClient {
        &self.link.as_ref().unwrap().peer
    }

    async fn heartbeat(&self) {
        let mut heartbeat = consumer("member", &self.kind.group(), &[TOPIC]);
        let member = &mut heartbeat.consumer_data_set[0];
        member.consume_from_where = ConsumeFromWhere::FirstOffset;
        member.consume_type = if self.kind == Kind::LitePull {
            ConsumeType::Actively
        } else {
            ConsumeType::Passively
        };
        if self.kind == Kind::Broadcast {
            member.message_model = MessageModel::Broadcasting;
        }
        self.peer().heartbeat(&heartbeat).await;
    }

    /// Fails if the broker refuses a request. `round` then has the messages that came before.
    pub async fn read(&mut self, queues: i32, round: &mut Round) -> Result<(), Finding> {
        if self.kind == Kind::Pop {
            return self.pop(round).await;
        }
        for queue in 0..queues {
            self.pull(queue, round).await?;
        }
        if self.kind == Kind::LitePull {
            self.heartbeat().await;
        }
        Ok(())
    }

    async fn pull(&mut self, queue: i32, round: &mut Round) -> Result<(), Finding> {
        let mut position = match self.positions.get(&queue) {
            Some(position) => *position,
            None => self.begin(queue).await,
        };
        let answer = self.peer().call(self.pull_request(queue, position)).await;
        let (next, messages) =
            pulled(&answer).ok_or_else(|| format!("a pull is refused: {:?}", answer.remark))?;
        position.next = next;
        match (answer.response_code(), self.kind) {
            (ResponseCode::PullOffsetMoved, Kind::Push) => {
                self.commit_in(queue, next).await;
                position = self.begin(queue).await;
            }
            (ResponseCode::Success, Kind::LitePull) => position.commit = next,
            (_, Kind::Push) => position.commit = position.commit.max(next),
            _ => {}
        }
        self.positions.insert(queue, position);
        round.has_moved |= answer.response_code() != ResponseCode::PullNotFound;
        round.messages.extend(messages);
        Ok(())
    }

    async fn begin(&self, queue: i32) -> Position {
        let mut start = 0;
        if self.kind != Kind::Broadcast {
            let answer = self.peer().call(committed(&self.kind.group(), (TOPIC, queue))).await;
            start = field(&answer, "offset").unwrap_or(0);
        }
        Position { next: start, commit: start }
    }

    fn pull_request(&self, queue: i32, position: Position) -> Request {
        let group = self.kind.group();
        let mut header = PullMessageHeader {
            consumer_group: group.as_str().into(),
            topic: TOPIC.into(),
            queue_id: QueueId(queue),
            queue_offset: QueueOffset(position.next),
            max_msg_nums: BATCH,
            ..PullMessageHeader::default()
        };
        if self.kind == Kind::LitePull {
            header.sys_flag = PULL_LITE | PULL_SUBSCRIPTION;
            header.subscription = Some("*".into());
        } else if self.kind == Kind::Push && position.commit > 0 {
            header.sys_flag = PULL_COMMIT_OFFSET;
            header.commit_offset = QueueOffset(position.commit);
        }
        Request::with_header(RequestCode::PullMessage, &header)
    }

    pub async fn commit(&self) {
        if self.is_running() && matches!(self.kind, Kind::Push | Kind::LitePull) {
            for (queue, position) in &self.positions {
                self.commit_in(*queue, position.commit).await;
            }
        }
    }

    /// A client does not learn whether its commit has counted.
    async fn commit_in(&self, queue: i32, offset: i64) {
        let mut request = commit(&self.kind.group(), (TOPIC, queue), offset);
        request.fields.set("isProgress", "true");
        self.peer().call(request).await;
    }

    async fn pop(&self, round: &mut Round) -> Result<(), Finding> {
        let group = self.kind.group();
        let header = PopMessageHeader {
            consumer_group: group.as_str().into(),
            topic: TOPIC.into(),
            queue_id: QueueId(-1),
            max_msg_nums: BATCH,
            invisible_time: 60_000,
            ..PopMessageHeader::default()
        };
        let answer = self.peer().call(Request::with_header(RequestCode::PopMessage, &header)).await;
        if ![ResponseCode::Success, ResponseCode::POLLING_TIMEOUT].contains(&answer.response_code())
        {
            return Err(format!("a POP is refused: {:?}", answer.remark));
        }
        let reply: PopMessageResponseHeader = answer.header().unwrap();
        let messages = decode_records(answer.body_bytes()).0;
        for message in &messages {
            let header = AckMessageHeader {
                consumer_group: group.as_str().into(),
                topic: TOPIC.into(),
                queue_id: message.queue_id,
                extra_info: reply.handle_of(message, "broker-a").to_string(),
                offset: message.queue_offset,
            };
            self.peer().call(Request::with_header(RequestCode::AckMessage, &header)).await;
        }
        *round = Round { has_moved: !messages.is_empty(), messages };
        Ok(())
    }
}
