//! Leads commands into the single conditions that prevent a loss or a false success.

mod changes;
mod joining;
mod many_topics;
mod moving;
mod order;
mod reading;
mod retiring;

use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::codes::RequestCode::*;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::json;

use crate::outcomes::cluster::{Extra, Outage, RelayedCluster, Setup};
use crate::outcomes::contents::{account, group, message, own_topic};
use crate::outcomes::dump::json;
use crate::outcomes::relay::{Call, Handling};
use crate::outcomes::running::Ending;
use crate::support::requests::{commit, field, purge, request};

const RETIRE: &str = "broker retire broker-b --idle 100ms --patience 60s --move billing";

fn shop() -> RelayedCluster {
    RelayedCluster::start(&Setup::default())
}

fn with_empty_master() -> RelayedCluster {
    RelayedCluster::start(&Setup { extra: Some(Extra::NewMaster), ..Setup::default() })
}

fn refusal() -> Handling {
    Handling::Answer(Response::refuse(ResponseCode::SystemError, "the relay refuses"))
}

fn answer(code: ResponseCode, fields: &str) -> Handling {
    Handling::Answer(
        Response { code, ..Response::success() }.and_fields(request(Other(0), fields).fields),
    )
}

fn refusing(codes: &'static [RequestCode]) -> impl FnMut(Call, &Frame) -> Handling {
    |call, _| if codes.contains(&call.code) { refusal() } else { Handling::Forward }
}

/// Ends a retirement after its first round, which moves the dead letters last.
fn one_round(call: Call, request: &Frame) -> Handling {
    if call.is_send() && topic_of(request) == "%DLQ%billing" {
        refusal()
    } else {
        Handling::Forward
    }
}

fn topic_of(request: &Frame) -> String {
    let value = |name| request.fields().get(name).unwrap().map(|text| text.to_string());
    value("topic").or(value("b")).unwrap_or_default()
}

fn copy_of(frame: &Frame) -> Request {
    Request { fields: frame.fields().to_list().unwrap(), ..Request::of(frame.request_code()) }
        .with_body(frame.body_bytes())
}

/// Changes the body of each answer of `server` to `code`.
fn editing(
    cluster: &RelayedCluster,
    server: &'static str,
    code: RequestCode,
    edit: fn(&str) -> String,
) -> impl FnMut(Call, &Frame) -> Handling + use<> {
    let mut peer = cluster.peer(server);
    move |call, request| {
        if call.server != server || call.code != code {
            return Handling::Forward;
        }
        let real = peer.ask(&copy_of(request));
        let changed = Response::with_body(edit(str::from_utf8(real.body()).unwrap()));
        Handling::Answer(changed.and_fields(real.fields().to_list().unwrap()))
    }
}

fn pretending(code: RequestCode) -> impl FnMut(Call, &Frame) -> Handling {
    move |call, _| {
        if call.code == code { Handling::Answer(Response::success()) } else { Handling::Forward }
    }
}

#[track_caller]
fn assert_fails(ending: &Ending, text: &str) {
    let words =
        Vec::from_iter(ending.stderr.split_whitespace().chain(ending.stdout.split_whitespace()))
            .join(" ");
    assert!(!ending.is_success() && words.contains(text), "{:?}: {words}", ending.code);
}

#[track_caller]
fn assert_orders_stay(cluster: &mut RelayedCluster) {
    assert_eq!(cluster.dump().value("broker-b offset Orders@billing 0"), "1");
}
