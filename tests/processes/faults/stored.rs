//! Reads the messages that the brokers serve at the end of a run, without the proxies and without
//! the client library.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pull::PullMessageResponseHeader;
use rmq_protocol::headers::offsets::{OffsetResponseHeader, QueryConsumerOffsetHeader};
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::names::{GroupName, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;

use crate::faults::cluster::{LinkedCluster, PAIRS, QUEUES, TOPIC};
use crate::faults::producers::Id;
use crate::support::connection::Peer;

/// A stored message. Its offset in the queue is its index in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Offset in the commit log.
    pub physical: i64,
    /// `None` for a message that was sent before the producers started.
    pub id: Option<Id>,
}

/// The queues of one broker.
pub type Queues = Vec<Vec<Entry>>;

/// All messages of the topic, by pair of brokers.
pub struct Stored {
    pub masters: Vec<Queues>,
    pub slaves: Vec<Queues>,
}

impl Peer {
    /// Returns the offset of the first message that the broker serves from `offset` on.
    pub fn next_message(
        &mut self,
        topic: &str,
        queue: i32,
        mut offset: QueueOffset,
    ) -> Option<QueueOffset> {
        loop {
            let answer = self.pull(topic, queue, offset, 4);
            let (messages, error) = decode_records(answer.body_bytes());
            assert!(error.is_none(), "{error:?}");
            if let Some(message) = messages.first() {
                entry(message);
                return Some(message.queue_offset);
            }
            // A broker that waits for a repair answers with an error.
            let next = answer.header::<PullMessageResponseHeader>().ok()?.next_begin_offset;
            if next <= offset {
                return None;
            }
            offset = next;
        }
    }

    /// Returns the offset that `group` has committed for `queue` of the topic, or -1 if there is
    /// none.
    pub fn committed(&mut self, group: &GroupName, queue: i32) -> i64 {
        let header = QueryConsumerOffsetHeader {
            consumer_group: group.clone(),
            topic: TOPIC.into(),
            queue_id: QueueId(queue),
        };
        let answer = self.ask(&Request::with_header(RequestCode::QueryConsumerOffset, &header));
        let reply: OffsetResponseHeader = answer.header().unwrap();
        reply.offset.map_or(-1, |offset| offset.0)
    }

    /// Returns the end offset of the broker's commit log.
    pub fn log_end(&mut self) -> i64 {
        let answer = self.ask(&Request::of(RequestCode::GetBrokerRuntimeInfo));
        let info = KvTable::decode(answer.body()).unwrap();
        info.table["commitLogMaxOffset"].parse().unwrap()
    }
}

/// Reads all queues of all brokers. The slaves must have caught up with their masters.
pub fn read(cluster: &LinkedCluster) -> Stored {
    let of = |seat: u8| {
        let mut peer = Peer::connect(cluster.broker(seat));
        (0..QUEUES).map(|queue| entries(&mut peer, queue)).collect()
    };
    let pairs = 0..PAIRS.len();
    Stored {
        masters: pairs.clone().map(|pair| of(cluster.master(pair))).collect(),
        slaves: pairs.map(|pair| of(cluster.slave(pair))).collect(),
    }
}

/// Returns the messages of a queue. Fails on gaps, wrong checksums and unknown bodies.
fn entries(peer: &mut Peer, queue: i32) -> Vec<Entry> {
    peer.read_queue(TOPIC, queue).iter().map(entry).collect()
}

fn entry(message: &ReceivedMessage) -> Entry {
    let id = Id::of_body(&message.body);
    assert!(id.is_some() || message.body == "begin", "a body that nobody sent: {message:?}");
    Entry { physical: message.physical_offset.0, id }
}
