//! Tests the lag of a POP group against a server with fixed answers in the form of Apache 5.
//!
//! The queue has ten messages, and the offset of the group is 8. Message 1 was not acknowledged in time and
//! is retried already. The retry of message 2 is due. Messages 5 and 7 are still invisible.

use std::io::{BufRead, BufReader};
use std::sync::Arc;

use rmq::engine::protocol::message::record::{Record, body_crc};
use rmq::engine::protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq::engine::protocol::request::responses::ResponseCode;
use rmq::engine::remoting::frame::{Frame, Reply};
use rmq::engine::util::clock::TimestampMs;

use crate::disguise::{Disguise, text};
use crate::scripted::{serve, with_numbers};
use crate::support::lags::Lags;
use crate::support::requests::field;
use crate::world::{World, assert_ends};

const TIMER_TOPIC: &str = "rmq_sys_wheel_timer";
const REVIVE_TOPIC: &str = "rmq_sys_REVIVE_LOG_C";
const QUEUE: &str = r#"{"brokerName":"a","queueId":0,"topic":"Orders"}"#;
/// The timer has moved the notes that were due before this time to the revive topic.
const TIMER_TIME: i64 = 2000;

/// A note about deliveries or acknowledgements.
struct Note {
    tag: &'static str,
    due: i64,
    fields: &'static str,
}

const NOTES: [Note; 5] = [
    Note { tag: "ck", due: 1000, fields: r#""pt":1,"so":1,"n":1"# },
    Note { tag: "ck", due: 1000, fields: r#""pt":2,"so":2,"n":2"# },
    Note { tag: "ack", due: 2000, fields: r#""pt":2,"ao":3"# },
    Note { tag: "ck", due: 9000, fields: r#""pt":3,"so":4,"n":4"# },
    Note { tag: "bAck", due: 9000, fields: r#""pt":3,"aol":[4,6]"# },
];

fn record(topic: &str, offset: i64) -> Vec<u8> {
    let Note { tag, due, fields } = NOTES[offset as usize];
    let body = format!(r#"{{"t":"Orders","c":"billing","q":0,{fields}}}"#);
    let properties = format!(
        "TAGS\u{1}{tag}\u{2}REAL_TOPIC\u{1}{REVIVE_TOPIC}\u{2}REAL_QID\u{1}0\u{2}TIMER_OUT_MS\u{1}{due}\u{2}"
    );
    let host = ([127, 0, 0, 1], 1).into();
    let record = Record {
        body_crc: body_crc(body.as_bytes()),
        queue_id: QueueId(0),
        flag: 0,
        queue_offset: QueueOffset(offset),
        physical_offset: PhysicalOffset(0),
        sys_flag: 0,
        born_timestamp: TimestampMs::now(),
        born_host: host,
        store_timestamp: TimestampMs::now(),
        store_host: host,
        reconsume_times: 0,
        prepared_transaction_offset: PhysicalOffset(0),
        body: body.as_bytes(),
        topic,
        properties: &properties,
    };
    let mut bytes = Vec::new();
    record.encode(&mut bytes).unwrap();
    bytes
}

fn answer(request: &Frame, address: &str) -> Reply {
    let topic = request.fields().get("topic").unwrap().unwrap_or_default().to_string();
    let end = match topic.as_str() {
        TIMER_TOPIC => 5,
        REVIVE_TOPIC => 2,
        _ => 10,
    };
    let broker = format!(r#"{{"brokerAddrs":{{0:"{address}"}},"brokerName":"a","cluster":"C"}}"#);
    let queues = r#"{"brokerName":"a","perm":6,"readQueueNums":1,"writeQueueNums":1}"#;
    let stats =
        format!(r#"{{"offsetTable":{{{QUEUE}:{{"brokerOffset":10,"consumerOffset":8}}}}}}"#);
    match request.code {
        11 => {
            let offset = field(request, "queueOffset").unwrap();
            let numbers = [
                ("nextBeginOffset", offset + 1),
                ("minOffset", 0),
                ("maxOffset", end),
                ("suggestWhichBrokerId", 0),
            ];
            with_numbers(Reply::with_body(record(&topic, offset)), &numbers)
        }
        14 => with_numbers(Reply::success(), &[("offset", 8)]),
        30 => with_numbers(Reply::success(), &[("offset", end)]),
        31 => with_numbers(Reply::success(), &[("offset", 0)]),
        26 | 319 => Reply::with_body(
            "brokerClusterName=C\nreviveQueueNum=1\nsyncBrokerMetadataPeriod=5000\n",
        ),

        43 => Reply::with_body(format!(
            r#"{{"offsetTable":{{"{REVIVE_TOPIC}@CID_RMQ_SYS_REVIVE_GROUP":{{0:0}},"Orders@billing":{{0:8}}}}}}"#
        )),
        45 => Reply::with_body(r#"{"offsetTable":{}}"#),
        60 => Reply::with_body([TIMER_TIME, 0, 5].map(i64::to_be_bytes).concat()),
        105 => Reply::with_body(format!(r#"{{"brokerDatas":[{broker}],"queueDatas":[{queues}]}}"#)),
        106 => Reply::with_body(format!(
            r#"{{"brokerAddrTable":{{"a":{broker}}},"clusterAddrTable":{{"C":["a"]}}}}"#
        )),
        202 => Reply::with_body(format!(r#"{{"offsetTable":{{{QUEUE}:{{"maxOffset":10}}}}}}"#)),
        203 => Reply::refuse(ResponseCode::ConsumerNotOnline, "not online"),
        206 => Reply::with_body(r#"{"topicList":["Orders","%RETRY%billing"]}"#),
        208 => Reply::with_body(stats),
        300 => Reply::with_body(r#"{"groupList":["billing"]}"#),
        303 | 315 => Reply::with_body("{}"),
        317 => Reply::with_body(format!(r#"{{"consumeStatsList":[{{"billing":[{stats}]}}]}}"#)),
        code => Reply::not_supported(code),
    }
}

/// Starts the server, which is name server and broker, and returns its address. `exception` replaces answers.
fn start(exception: fn(i32) -> Option<Reply>) -> String {
    serve(move |request, address| {
        exception(request.code).unwrap_or_else(|| answer(request, address))
    })
}

fn native_lags(address: &str) -> Lags {
    let mut lags = Lags::new(address, "billing");
    lags.add_sum("group lag billing", "/diffTotal");
    lags.add_sum("group list", "/diffTotal");
    lags.add_sum("group progress billing", "/diff");
    lags.add_sum("offset show billing Orders", "/lag");
    lags.add_sum("broker consume-stats", "/lag");
    lags.add_sum("stats Orders", "/behind");
    lags.add_sum("topic list --usage", "/largestLag");
    lags
}

#[test]
fn unacknowledged_messages_count_except_in_mqadmin() {
    let address = start(|_| None);
    native_lags(&address).assert_all(5);
    let mut lags = Lags::new(&address, "billing");
    lags.add_number("mqadmin consumerProgress -g billing", "Diff Total: ");
    lags.add_number("mqadmin statsAll", "billing");
    lags.assert_all(2);
    let list = World::without_cluster().ok(&format!("mqadmin consumerProgress -n {address}"));
    assert!(list.trim_end().ends_with(" 2"), "{list}");
}

#[test]
fn deleted_messages_do_not_count() {
    let address = start(|code| match code {
        26 => Some(Reply::with_body("brokerClusterName=C\n")),
        202 => Some(Reply::with_body(format!(
            r#"{{"offsetTable":{{{QUEUE}:{{"minOffset":9,"maxOffset":10}}}}}}"#
        ))),
        _ => None,
    });
    native_lags(&address).assert_all(1);
}

#[test]
fn deliveries_that_cannot_be_read_cause_a_warning() {
    let refusing =
        start(|code| (code == 11).then(|| Reply::refuse(ResponseCode::NoPermission, "no right")));
    let hiding = start(|code| {
        (code == 26).then(|| {
            Reply::with_body(
                "popConsumerKVServiceEnable=true\nbrokerClusterName=C\nreviveQueueNum=1\nsyncBrokerMetadataPeriod=5000\n",
            )
        })
    });
    for address in [refusing, hiding] {
        let output = World::without_cluster().run(&format!("group lag billing -n {address}"));
        assert_ends(&output, 0, "can lack unacknowledged messages");
    }
}

/// Lets `source` look like Apache 5 with the notes of this file.
fn with_open_deliveries(source: &World) -> Arc<Disguise> {
    source.ok("topic create Orders --queues 1");
    source.ok("group create billing");
    source.ok("produce Orders x --count 10");
    Disguise::start(source, "5.5.0", |request| {
        let is_about_notes = [TIMER_TOPIC, REVIVE_TOPIC].contains(&text(request, "topic").as_str());
        (is_about_notes || matches!(request.code, 26 | 43 | 45 | 60)).then(|| answer(request, ""))
    })
}

#[test]
fn a_broker_holds_its_unacknowledged_messages() {
    let source = World::with_cluster();
    let apache = with_open_deliveries(&source);
    let held =
        source.ok(&format!("broker drain broker-a --dry-run -o jsonl -n {}", apache.address));
    assert!(held.contains(r#""reason":"unacknowledged","messages":3"#), "{held}");
}

#[test]
fn a_mirror_shows_a_group_with_unacknowledged_messages_as_behind() {
    let source = World::with_cluster();
    let apache = with_open_deliveries(&source);
    let target = World::with_cluster();
    let mut mirror = target
        .command(&["mirror", "--from", &apache.address, "--to", &target.namesrv(), "-o", "jsonl"])
        .spawn()
        .unwrap();
    let mut rows = BufReader::new(mirror.stdout.take().unwrap()).lines().map(Result::unwrap);
    rows.find(|row| row.contains(r#""copied":10,"behind":0"#));
    // In the next row, the offset of the group is copied for certain.
    source.ok("produce Orders x");
    let row = rows.find(|row| row.contains(r#""copied":11"#));
    mirror.kill().unwrap();
    mirror.wait().unwrap();
    assert!(row.unwrap().contains(r#""groupsBehind":["billing"]"#));
}
