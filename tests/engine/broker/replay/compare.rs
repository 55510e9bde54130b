//! Compares the response of a broker with the captured response.

use std::collections::BTreeMap;

use rmq_protocol::bodies::json::fastjson::to_standard;
use rmq_protocol::frame::Frame;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use serde_json::Value;

use super::arrange::field;
use crate::broker::golden::head;
use crate::broker::support::TestBroker;

/// Header fields whose values differ in every run: ids, log offsets, times and versions.
const OF_THAT_DAY: [&str; 5] =
    ["msgId", "indexLastUpdatePhyoffset", "indexLastUpdateTimestamp", "timestamp", "version"];

/// Asserts that code, remark, header fields and body are equal, except for values that differ in
/// every run.
pub fn assert_same(place: &str, request: &Frame, ours: &Frame, theirs: &Frame) {
    assert_eq!(plain_head(ours), plain_head(theirs), "{place}");
    let mut names: Vec<&str> = Vec::new();
    let fields = [head(ours).5, head(theirs).5].map(Option::unwrap_or_default);
    for name in OF_THAT_DAY {
        if fields[0].contains_key(name) != fields[1].contains_key(name) {
            names.push(name);
        }
    }
    assert!(names.is_empty(), "{place}: only one has {names:?}");
    match request.request_code() {
        RequestCode::PullMessage | RequestCode::QueryMessage | RequestCode::ViewMessageById => {
            assert_eq!(messages(ours), messages(theirs), "{place}");
        }
        _ => match (json(ours), json(theirs)) {
            (Some(ours), Some(theirs)) => {
                let [ours, theirs] = [ours, theirs].map(without_paths);
                assert_same_shape(place, &ours, &theirs);
            }
            _ => assert_eq!(ours.body(), theirs.body(), "{place}"),
        },
    }
}

/// Returns the header without values that differ in every run. A remark that ends with a client
/// address loses its port.
fn plain_head(frame: &Frame) -> crate::broker::golden::Head {
    let mut head = head(frame);
    if let Some(fields) = head.5.as_mut() {
        fields.retain(|name, _| !OF_THAT_DAY.contains(&&**name));
    }
    if let Some((text, _)) =
        head.4.as_deref().and_then(|text| text.split_once("consumer:[/127.0.0.1:"))
    {
        head.4 = Some(text.to_owned());
    }
    head
}

/// The parts of a message that are equal in every run.
type Content = (String, i32, i64, Vec<u8>, BTreeMap<String, String>, (i32, i32, i32));

fn messages(frame: &Frame) -> Vec<Content> {
    let (messages, error) = decode_records(frame.body_bytes());
    assert!(error.is_none(), "{error:?}");
    let content = |m: ReceivedMessage| {
        let properties = m.properties().map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        let flags = (m.flag, m.sys_flag, m.body_crc);
        (m.topic.to_string(), m.queue_id.0, m.queue_offset.0, m.body.to_vec(), properties, flags)
    };
    messages.into_iter().map(content).collect()
}

fn json(frame: &Frame) -> Option<Value> {
    let text = frame.body();
    if !text.starts_with(b"{") && !text.starts_with(b"[") {
        return None;
    }
    serde_json::from_slice(&to_standard(text).unwrap()).ok()
}

/// Removes the store path from the keys of the runtime information (28), and the progress of the
/// delay levels.
fn without_paths(mut body: Value) -> Value {
    if let Some(Value::Object(table)) = body.get_mut("table") {
        let entries = std::mem::take(table).into_iter();
        let kept = entries.filter(|(key, _)| !key.starts_with("scheduleMessageOffset_"));
        *table =
            kept.map(|(key, value)| (key.split("_/").next().unwrap().to_owned(), value)).collect();
    }
    body
}

/// Asserts that both values have the same keys at every level, values of the same type, and lists
/// of the same length.
fn assert_same_shape(place: &str, ours: &Value, theirs: &Value) {
    match (ours, theirs) {
        (Value::Object(ours), Value::Object(theirs)) => {
            let keys = |map: &serde_json::Map<String, Value>| -> Vec<String> {
                let mut keys: Vec<String> = map.keys().cloned().collect();
                keys.sort();
                keys
            };
            assert_eq!(keys(ours), keys(theirs), "{place}");
            for (key, theirs) in theirs {
                assert_same_shape(&format!("{place} {key}"), &ours[key], theirs);
            }
        }
        (Value::Array(ours), Value::Array(theirs)) => {
            assert_eq!(ours.len(), theirs.len(), "{place}");
            for (ours, theirs) in by_keys(ours).iter().zip(by_keys(theirs)) {
                assert_same_shape(place, ours, theirs);
            }
        }
        _ => {
            let kind = std::mem::discriminant;
            assert_eq!(kind(ours), kind(theirs), "{place}: {ours} / {theirs}");
        }
    }
}

/// Asserts that the broker stored the offset of a one-way commit.
pub fn assert_committed(broker: &TestBroker, place: &str, request: &Frame) {
    let [group, topic, queue, offset] =
        ["consumerGroup", "topic", "queueId", "commitOffset"].map(|name| field(request, name));
    let kept = broker.broker.offsets().get(&group, &topic, QueueId(queue.parse().unwrap()));
    assert_eq!(kept, Some(QueueOffset(offset.parse().unwrap())), "{place}");
}

/// Sorts the elements by their keys, because many lists have Java's hash order.
fn by_keys(list: &[Value]) -> Vec<&Value> {
    let keys = |value: &Value| value.as_object().map(|map| map.keys().cloned().collect::<Vec<_>>());
    let mut sorted: Vec<&Value> = list.iter().collect();
    sorted.sort_by_key(|value| keys(value));
    sorted
}
