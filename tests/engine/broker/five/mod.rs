//! Tests what the clients, tools and stores of RocketMQ 5 need from a broker. The requests and records
//! are built as Apache 5.5.0 writes them.

mod apache_store;
mod balancers;
mod changed_settings;
mod consumers;
mod decisions;
mod grpc;
mod pops;
mod proxy;
mod requests;
mod stores;
mod timers;
pub mod users;

use rmq_protocol::bodies::json::fastjson;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::Value;

use crate::broker::support::TestBroker;

const HOUR: i64 = 3_600_000;

/// A request with these header fields, written as `name=value name=value`.
pub fn request(code: impl Into<RequestCode>, fields: &str) -> Request {
    let mut request = Request::of(code.into());
    for (name, value) in fields.split(' ').filter_map(|field| field.split_once('=')) {
        request.fields.set(name.to_owned(), value.to_owned());
    }
    request
}

/// Turns `name=value name=value` into the properties of a message.
fn properties(text: &str) -> String {
    text.replace('=', "\u{1}").replace(' ', "\u{2}")
}

/// The body of a successful answer.
fn json(answer: &Frame) -> Value {
    assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
    fastjson::read(answer.body()).unwrap()
}

fn field(answer: &Frame, name: &str) -> Option<String> {
    answer.fields().get(name).unwrap().map(|value| value.to_string())
}

/// The bodies of the messages in queue 0 of `topic`.
fn bodies(broker: &TestBroker, topic: &str) -> Vec<String> {
    let stored = broker.stored(topic, 0).into_iter();
    stored.map(|message| String::from_utf8(message.body.to_vec()).unwrap()).collect()
}
