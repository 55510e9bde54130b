//! Tests the text format of message traces, and the messages that contain the traces.

use std::sync::Arc;
use std::time::Duration;

use rmq_client::consume::push::PushConsumer;
use rmq_client::consume::push_config::PushConfig;
use rmq_client::consume::subscription::Filter;
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, QueueChoice};
use rmq_client::trace::encode::{Consumed, Line, Published, Subject, TransactionEnd};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::messages::send::SendMessageResponseHeader;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::names::TopicName;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use crate::client::fake::{
    Fake, broker, config, field, name_server, producer_config, pulled, record, route,
};

/// Output of `TraceDataEncoder` of 4.9.7, with `|` for 0x01 and `;` for 0x02. The first four have
/// all fields, the others as few as possible.
const BY_APACHE: [&str; 8] = [
    "Pub|1763685294765|DefaultRegion|group|Topic|7F0000010001|TagA|k1 k2|127.0.0.1:10911|12|7|1|0A0B|true; keys=[7F0000010001, k1, k2]",
    "SubBefore|1763685294765|DefaultRegion|group|REQ|7F0000010001|3|k1 k2; keys=[7F0000010001, k1, k2]",
    "SubAfter|REQ|7F0000010001|7|true|k1 k2|0|1763685294765|group; keys=[7F0000010001, k1, k2]",
    "EndTransaction|1763685294765|DefaultRegion|group|Topic|7F0000010001|TagA|k1 k2|127.0.0.1:10911|2|TX|COMMIT_MESSAGE|true; keys=[7F0000010001, k1, k2]",
    "Pub|1763685294765|null|group|Topic|7F0000010001|null|null|127.0.0.1:10911|12|7|0|0A0B|false; keys=[7F0000010001]",
    "SubBefore|1763685294765|null|group|REQ|7F0000010001|3|null; keys=[7F0000010001]",
    "SubAfter|REQ|7F0000010001|7|false|null|4|1763685294765|group; keys=[7F0000010001]",
    "EndTransaction|1763685294765|null|group|Topic|7F0000010001|null|null|127.0.0.1:10911|2|null|UNKNOW|false; keys=[7F0000010001]",
];

fn lines(full: bool) -> [Line; 4] {
    let some = |text: &'static str| full.then_some(text);
    let subject = Subject {
        at: TimestampMs(1_763_685_294_765),
        region: some("DefaultRegion"),
        group: "group",
        topic: "Topic",
        msg_id: "7F0000010001",
        tags: some("TagA"),
        keys: some("k1 k2"),
    };
    let address = "127.0.0.1:10911";
    let consumed = Consumed { subject, request_id: "REQ" };
    let published = Published {
        subject,
        address,
        body_len: 12,
        cost_ms: 7,
        kind: u8::from(full),
        offset_msg_id: "0A0B",
        success: full,
    };
    let end = TransactionEnd {
        subject,
        address,
        transaction_id: some("TX"),
        state: if full { "COMMIT_MESSAGE" } else { "UNKNOW" },
        from_check: full,
    };
    let code = if full { 0 } else { 4 };
    [published.line(), consumed.before(3), consumed.after(7, full, code), end.line()]
}

#[test]
fn traces_have_the_format_of_apache() {
    let ours = [lines(true), lines(false)].concat();
    for (line, expected) in ours.iter().zip(BY_APACHE) {
        let text = line.text.replace('\u{1}', "|").replace('\u{2}', ";");
        assert_eq!(format!("{text} keys=[{}]", line.keys.join(", ")), expected);
    }
}

const TRACES: &str = "RMQ_SYS_TRACE_TOPIC";

fn stored_in_a_region() -> Response {
    Response::with_header(&SendMessageResponseHeader {
        msg_id: "7F000001000051AF0000000000000409".to_owned(),
        region: Some("moon".to_owned()),
        trace_on: Some("true".to_owned()),
        ..SendMessageResponseHeader::default()
    })
}

/// Returns the keys of all traces that `broker` received, and the fields of their lines.
fn traces(broker: &Fake) -> (Vec<String>, Vec<Vec<String>>) {
    let mut keys = Vec::new();
    let mut lines = Vec::new();
    let is_trace = |request: &Frame| field(request, "b") == TRACES;
    for request in broker.seen(RequestCode::SendMessageV2).into_iter().filter(is_trace) {
        let properties = field(&request, "i");
        let found = property_value(&properties, property::KEYS).unwrap();
        keys.extend(found.split(' ').map(str::to_owned));
        let text = String::from_utf8(request.body().to_vec()).unwrap();
        let fields = |line: &str| line.split('\u{1}').map(str::to_owned).collect();
        lines.extend(text.split_terminator('\u{2}').map(fields));
    }
    (keys, lines)
}

#[tokio::test]
async fn the_trace_of_a_send_is_sent_before_the_producer_ends() {
    let broker = Fake::start(|_| Some(stored_in_a_region())).await;
    let topics = route(&[("a", broker.address())], 1);
    let namesrv = name_server(vec![("T", topics.clone()), (TRACES, topics)]).await;
    let mut settings = producer_config(&[namesrv.address()]);
    settings.trace = Some(TopicName::from(TRACES));
    let producer = Producer::start(settings);
    let message = Message::new("T", "hello").with_tag("A").with_keys(["k1", "k2"]);
    producer.send(&message).await.unwrap();
    producer.shutdown().await;
    let (keys, lines) = traces(&broker);
    assert_eq!(keys, [message.unique_id(), "k1", "k2"]);
    let [line] = &lines[..] else { panic!("{lines:?}") };
    let address = broker.address();
    let id = message.unique_id();
    let told = [&line[0], &line[2], &line[3], &line[4], &line[5], &line[6], &line[7], &line[8]];
    assert_eq!(told, ["Pub", "moon", "P", "T", id, "A", "k1 k2", &address]);
    assert_eq!((line[9].as_str(), line[11].as_str(), line[13].as_str()), ("5", "0", "true"));
}

#[tokio::test]
async fn each_message_of_a_batch_has_its_own_trace_event() {
    let broker = Fake::start(|_| Some(stored_in_a_region())).await;
    let topics = route(&[("a", broker.address())], 1);
    let namesrv = name_server(vec![("T", topics.clone()), (TRACES, topics)]).await;
    let mut settings = producer_config(&[namesrv.address()]);
    settings.trace = Some(TopicName::from(TRACES));
    let producer = Producer::start(settings);
    let batch = ["k1", "k2"].map(|key| Message::new("T", "hello").with_keys([key]));
    producer.send_batch(&batch, &QueueChoice::Any).await.unwrap();
    producer.shutdown().await;
    let (mut keys, lines) = traces(&broker);
    keys.sort();
    let [first, second] = batch.each_ref().map(Message::unique_id);
    assert_eq!(keys, [first, second, "k1", "k2"]);
    let told: Vec<_> = lines.iter().map(|line| [&*line[5], &*line[7], &*line[9]]).collect();
    assert_eq!(told, [[first, "k1", "5"], [second, "k2", "5"]]);
}

#[tokio::test]
async fn a_consumed_message_has_two_trace_events() {
    let pull = |offset: i64| {
        let properties = "UNIQ_KEY\u{1}ID\u{2}KEYS\u{1}k";
        let two = [record("T", 0, "x", properties), record("T", 1, "y", "TRACE_ON\u{1}false")];
        (offset == 0).then(|| pulled(ResponseCode::Success, 2, two.concat()))
    };
    let taken = |request: &Frame| {
        (request.request_code() == RequestCode::SendMessageV2).then(stored_in_a_region)
    };
    let broker = Arc::new(broker("T", pull, taken).await);
    let topics = route(&[("a", broker.address())], 1);
    let namesrv = name_server(vec![("T", topics.clone()), (TRACES, topics)]).await;
    let mut settings =
        PushConfig::new(config(&[namesrv.address()]), "G").subscribe("T", Filter::All);
    settings.trace = Some(TopicName::from(TRACES));
    let mut consumer = PushConsumer::start(settings).await.unwrap();
    for _ in 0..2 {
        let next = tokio::time::timeout(Duration::from_secs(20), consumer.next()).await;
        next.unwrap().unwrap().ack();
    }
    consumer.shutdown().await;
    let (_, lines) = traces(&broker);
    let [before, after] = &lines[..] else { panic!("{lines:?}") };
    assert_eq!(
        [&before[0], &before[3], &before[5], &before[6], &before[7]],
        ["SubBefore", "G", "ID", "0", "k"]
    );
    assert_eq!(
        [&after[0], &after[2], &after[4], &after[5], &after[6], &after[8]],
        ["SubAfter", "ID", "true", "k", "0", "G"]
    );
    assert_eq!(before[4], after[1], "one request id ties them together");
}
