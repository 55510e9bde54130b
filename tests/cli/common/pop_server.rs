//! A server with fixed responses in the form of Apache 5, on which a consumer group uses POP.
//!
//! The queue has ten messages, and the offset of the group is 8. Message 1 was not acknowledged in time and
//! is retried already. The retry of message 2 is due. Messages 5 and 7 are still invisible.

use std::sync::Arc;

use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::message::record::{Record, body_crc};
use rmq_protocol::names::{PhysicalOffset, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

use crate::common::disguise::{Disguise, header_field};
use crate::common::scripted::{serve, with_numbers};
use crate::support::requests::field;
use crate::world::World;

const TIMER_TOPIC: &str = "rmq_sys_wheel_timer";

const REVIVE_TOPIC: &str = "rmq_sys_REVIVE_LOG_C";

pub const QUEUE: &str = r#"{"brokerName":"a","queueId":0,"topic":"Orders"}"#;

/// The timer has moved the state records that were due before this time to the revive topic.
const TIMER_TIME: i64 = 2000;

/// A state record about deliveries or acknowledgements.
struct StateRecord {
    tag: &'static str,
    due: i64,
    fields: &'static str,
}

const STATE_RECORDS: [StateRecord; 5] = [
    StateRecord { tag: "ck", due: 1000, fields: r#""pt":1,"so":1,"n":1"# },
    StateRecord { tag: "ck", due: 1000, fields: r#""pt":2,"so":2,"n":2"# },
    StateRecord { tag: "ack", due: 2000, fields: r#""pt":2,"ao":3"# },
    StateRecord { tag: "ck", due: 9000, fields: r#""pt":3,"so":4,"n":4"# },
    StateRecord { tag: "bAck", due: 9000, fields: r#""pt":3,"aol":[4,6]"# },
];

fn record(topic: &str, offset: i64) -> Vec<u8> {
    let StateRecord { tag, due, fields } = STATE_RECORDS[offset as usize];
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

fn respond(request: &Frame, address: &str) -> Response {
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
    match request.request_code() {
        RequestCode::PullMessage => {
            let offset = field(request, "queueOffset").unwrap();
            let numbers = [
                ("nextBeginOffset", offset + 1),
                ("minOffset", 0),
                ("maxOffset", end),
                ("suggestWhichBrokerId", 0),
            ];
            with_numbers(Response::with_body(record(&topic, offset)), &numbers)
        }
        RequestCode::QueryConsumerOffset => with_numbers(Response::success(), &[("offset", 8)]),
        RequestCode::GetMaxOffset => with_numbers(Response::success(), &[("offset", end)]),
        RequestCode::GetMinOffset => with_numbers(Response::success(), &[("offset", 0)]),
        RequestCode::GetBrokerConfig | RequestCode::GetNamesrvConfig => Response::with_body(
            "brokerClusterName=C\nreviveQueueNum=1\nsyncBrokerMetadataPeriod=5000\n",
        ),

        RequestCode::GetAllConsumerOffset => Response::with_body(format!(
            r#"{{"offsetTable":{{"{REVIVE_TOPIC}@CID_RMQ_SYS_REVIVE_GROUP":{{0:0}},"Orders@billing":{{0:8}}}}}}"#
        )),
        RequestCode::GetAllDelayOffset => Response::with_body(r#"{"offsetTable":{}}"#),
        RequestCode::GetTimerCheckpoint => {
            Response::with_body([TIMER_TIME, 0, 5].map(i64::to_be_bytes).concat())
        }
        RequestCode::GetRouteInfoByTopic => {
            Response::with_body(format!(r#"{{"brokerDatas":[{broker}],"queueDatas":[{queues}]}}"#))
        }
        RequestCode::GetBrokerClusterInfo => Response::with_body(format!(
            r#"{{"brokerAddrTable":{{"a":{broker}}},"clusterAddrTable":{{"C":["a"]}}}}"#
        )),
        RequestCode::GetTopicStatsInfo => {
            Response::with_body(format!(r#"{{"offsetTable":{{{QUEUE}:{{"maxOffset":10}}}}}}"#))
        }
        RequestCode::GetConsumerConnectionList => {
            Response::refuse(ResponseCode::ConsumerNotOnline, "not online")
        }
        RequestCode::GetAllTopicListFromNameserver => {
            Response::with_body(r#"{"topicList":["Orders","%RETRY%billing"]}"#)
        }
        RequestCode::GetConsumeStats => Response::with_body(stats),
        RequestCode::QueryTopicConsumeByWho => Response::with_body(r#"{"groupList":["billing"]}"#),
        RequestCode::QueryConsumeTimeSpan | RequestCode::ViewBrokerStatsData => {
            Response::with_body("{}")
        }
        RequestCode::GetBrokerConsumeStats => {
            Response::with_body(format!(r#"{{"consumeStatsList":[{{"billing":[{stats}]}}]}}"#))
        }
        _ => Response::not_supported(request.code),
    }
}

/// Starts the server, which is name server and broker, and returns its address. `exception` replaces responses.
pub fn start_pop_server(exception: fn(RequestCode) -> Option<Response>) -> String {
    serve(move |request, address| {
        exception(request.request_code()).unwrap_or_else(|| respond(request, address))
    })
}

/// Lets `source` look like Apache 5 with the state records of this file.
pub fn with_open_deliveries(source: &World) -> Arc<Disguise> {
    source.ok("topic create Orders --queues 1");
    source.ok("group create billing");
    source.ok("produce Orders x --count 10");
    Disguise::start(source, "5.5.0", |request| {
        let is_about_state =
            [TIMER_TOPIC, REVIVE_TOPIC].contains(&header_field(request, "topic").as_str());
        let is_simulated = matches!(
            request.request_code(),
            RequestCode::GetBrokerConfig
                | RequestCode::GetAllConsumerOffset
                | RequestCode::GetAllDelayOffset
                | RequestCode::GetTimerCheckpoint
        );
        (is_about_state || is_simulated).then(|| respond(request, ""))
    })
}
