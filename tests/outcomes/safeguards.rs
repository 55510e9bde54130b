//! Leads commands into the single conditions that prevent a loss or a false success.

use rmq::engine::protocol::request::responses::ResponseCode;
use rmq::engine::protocol::request::table::RequestCode::{self, *};
use rmq::engine::remoting::frame::{Frame, Reply, Request};
use serde_json::json;

use crate::cluster::{Cluster, Extra, Outage, Setup};
use crate::contents::{group, message, own_topic};
use crate::dump::json;
use crate::relay::{Call, Handling};
use crate::running::Ending;
use crate::support::requests::{commit, field, request};

const RETIRE: &str = "broker retire broker-b --idle 100ms --patience 60s --move billing";
const ADD_TOPICS: RequestCode = Unknown(51_134);

fn shop() -> Cluster {
    Cluster::start(&Setup::default())
}

fn with_empty_master() -> Cluster {
    Cluster::start(&Setup { extra: Some(Extra::NewMaster), ..Setup::default() })
}

fn refusal() -> Handling {
    Handling::Answer(Reply::refuse(ResponseCode::SystemError, "the relay refuses"))
}

fn answer(code: ResponseCode, fields: &str) -> Handling {
    Handling::Answer(
        Reply { code, ..Reply::success() }.and_fields(request(Unknown(0), fields).fields),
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
    Request { fields: frame.fields().to_list().unwrap(), ..Request::bare(frame.request_code()) }
        .with_body(frame.body_bytes())
}

/// Lets `broker-c` report further settings.
fn reporting(cluster: &Cluster, settings: &str) -> impl FnMut(Call, &Frame) -> Handling + use<> {
    let mut broker = cluster.peer("broker-c");
    let settings = settings.to_owned();
    move |call, request| {
        if call.server != "broker-c" || call.code != GetBrokerConfig {
            return Handling::Forward;
        }
        let real = broker.ask(&copy_of(request));
        let changed = Reply::with_body([real.body(), settings.as_bytes()].concat());
        Handling::Answer(changed.and_fields(real.fields().to_list().unwrap()))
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
fn assert_orders_stay(cluster: &mut Cluster) {
    assert_eq!(cluster.dump().value("broker-b offset Orders@billing 0"), "1");
}

#[test]
fn a_retirement_releases_nothing_that_the_heir_only_claims_to_have() {
    let mut cluster = shop();
    let ending = cluster.run_scripted(RETIRE, |call, _| {
        if !call.is_send() {
            return Handling::Forward;
        }
        answer(ResponseCode::Success, "msgId=0,queueId=0,queueOffset=0")
    });
    assert_fails(&ending, "has lost messages");
    assert_orders_stay(&mut cluster);
}

#[test]
fn a_copy_with_another_body_does_not_count() {
    let mut cluster = shop();
    let ending = cluster.run_scripted(RETIRE, |_, request| {
        let mut body = request.body().to_vec();
        let Some(at) = memchr::memmem::find(&body, b"order-b-0-1") else {
            return Handling::Forward;
        };
        body[at] = b'X';
        Handling::Replace(copy_of(request).with_body(body))
    });
    assert_fails(&ending, "has lost messages");
    assert_orders_stay(&mut cluster);
}

#[test]
fn unread_messages_stay_if_no_heir_has_a_retry_queue_for_their_group() {
    let mut cluster = shop();
    let settings = json!({"groupName": "billing", "retryQueueNums": 0}).to_string();
    cluster.ask("broker-a", [Request::bare(UpdateAndCreateSubscriptionGroup).with_body(settings)]);
    assert_fails(&cluster.run_scripted(RETIRE, one_round), "the relay refuses");
    assert_orders_stay(&mut cluster);
}

#[test]
fn only_the_delay_levels_that_were_moved_are_released() {
    let mut cluster = shop();
    let soon = message("Orders", 0, "soon", "DELAY\u{1}1\u{2}");
    let late = message("Orders", 0, "late", "DELAY\u{1}2\u{2}");
    cluster.ask("broker-b", [soon, late]);
    assert_fails(
        &cluster.run_scripted("broker retire broker-b --idle 90m", one_round),
        "the relay refuses",
    );
    let delivered = &json(&mut cluster.peer("broker-b"), GetAllDelayOffset)["offsetTable"];
    assert_eq!(["1", "2"].map(|level| delivered[level].as_i64().unwrap_or(0)), [0, 1]);
    assert_eq!(cluster.dump().value("broker-a timer Orders late"), "stored");
}

#[test]
fn a_queue_that_returns_nothing_before_its_end_is_not_released() {
    let mut cluster = shop();
    let ending = cluster.run_scripted(RETIRE, |call, request| {
        if call.code != PullMessage || topic_of(request) != "Orders" {
            return Handling::Forward;
        }
        answer(
            ResponseCode::PullNotFound,
            "suggestWhichBrokerId=0,nextBeginOffset=1,minOffset=0,maxOffset=3",
        )
    });
    assert_fails(&ending, "Orders");
    assert_orders_stay(&mut cluster);
}

#[test]
fn a_short_answer_among_parallel_pulls_leaves_no_gap() {
    let mut cluster = shop();
    cluster.ask(
        "broker-b",
        (3..9).map(|offset| message("Orders", 0, &format!("order-b-0-{offset}"), "")),
    );
    cluster.ask("broker-b", [commit("audit", ("Orders", 0), 9)]);
    let ending = cluster.run_scripted(RETIRE, |call, request| {
        if call.code != PullMessage || topic_of(request) != "Orders" {
            return Handling::Forward;
        }
        let mut short = copy_of(request);
        short
            .fields
            .set("maxMsgNums", if field(request, "queueOffset") == Some(3) { "1" } else { "2" });
        Handling::Replace(short)
    });
    assert!(ending.is_success(), "{ending}");
    assert_eq!(cluster.dump().matching("broker-a message %RETRY%billing order-b-0-*").count(), 8);
}

#[test]
fn a_retirement_fails_if_it_cannot_note_the_moved_dead_letters() {
    let mut cluster = shop();
    assert!(cluster.run("dlq discard billing --id #dead-b-1").is_success());
    assert_fails(&cluster.run_scripted(RETIRE, refusing(&[DeleteKvConfig])), "moved letters");
}

#[test]
fn a_retirement_that_must_not_begin_changes_nothing() {
    let mut cluster = shop();
    assert_fails(&cluster.run("broker retire broker-p"), "last writable master");
    assert_fails(&cluster.run("broker retire broker-b --move biling"), "does not exist");
    let mut missed = request(PutKvConfig, "namespace=RMQ_MISSED_CHANGES,key=broker-b@1");
    missed
        .fields
        .set("value", json!([{"offsets": {"group": "billing", "topic": "Orders"}}]).to_string());
    cluster.ask("namesrv", [missed]);
    assert_fails(&cluster.run(RETIRE), "has missed new offsets of billing");
    cluster.check_scope(&[]).unwrap();
}

#[test]
fn a_broker_holds_messages_for_a_group_that_only_another_master_knows() {
    let mut cluster = shop();
    cluster.ask("broker-a", [group("elsewhere", json!({})), commit("elsewhere", ("Orders", 0), 3)]);
    let ending = cluster.run("broker drain broker-b --dry-run");
    assert!(ending.stdout.contains("elsewhere"), "{}", ending.stdout);
}

#[test]
fn a_broker_that_may_hide_messages_is_not_called_empty() {
    let mut cluster = with_empty_master();
    for line in ["broker drain broker-c", "broker drain broker-c --wait --idle 1ms"] {
        let ending = cluster.run_scripted(line, reporting(&cluster, "timerRocksDBEnable=true\n"));
        assert_fails(&ending, "may hold delayed messages");
        assert!(!ending.mentions("holds nothing"), "{}", ending.stderr);
    }
}

#[test]
fn a_joining_master_gets_no_topic_whose_groups_it_refuses() {
    let mut cluster = with_empty_master();
    let script = refusing(&[UpdateAndCreateGroupList, UpdateAndCreateSubscriptionGroup]);
    assert_fails(&cluster.run_scripted("broker join broker-c", script), "the relay refuses");
    assert_eq!(cluster.dump().matching("broker-c topic Orders *").count(), 0);
}

#[test]
fn a_join_fails_if_the_master_has_not_kept_a_topic() {
    let ending = with_empty_master().run_scripted("broker join broker-c", |call, _| {
        if call.code == ADD_TOPICS { Handling::Answer(Reply::success()) } else { Handling::Forward }
    });
    assert_fails(&ending, "has not kept");
}

#[test]
fn on_apache_a_new_topic_takes_messages_only_after_its_groups_have_offsets() {
    let mut cluster = with_empty_master();
    let ending = cluster.run_scripted("broker join broker-c", |call, _| match call.code {
        ADD_TOPICS => Handling::Answer(Reply::not_supported(call.code.code())),
        UpdateConsumerOffset => refusal(),
        _ => Handling::Forward,
    });
    assert_fails(&ending, "the relay refuses");
    assert_eq!(cluster.dump().value("broker-c topic Orders perm"), "4");
}

#[test]
fn a_resend_marks_only_the_letters_that_it_has_sent() {
    let mut cluster = shop();
    let ending = cluster.run_scripted("dlq resend billing --all", |call, _| {
        if call.is_send() && call.number > 1 { refusal() } else { Handling::Forward }
    });
    assert_fails(&ending, "1 of 4 messages were sent");
    assert!(cluster.run("dlq resend billing --all").is_success());
    assert_eq!(cluster.dump().matching("broker-* message %RETRY%billing dead-*").count(), 4);
}

#[test]
fn a_resend_fails_if_it_cannot_mark_the_letters() {
    let ending = shop().run_scripted("dlq resend billing --all", refusing(&[UpdateConsumerOffset]));
    assert_fails(&ending, "the relay refuses");
}

#[test]
fn the_lag_in_a_topic_of_an_absent_master_is_unknown() {
    let mut cluster = shop();
    cluster.ask("broker-b", own_topic("Away"));
    cluster.wait_for("broker-b route Away perm");
    cluster.take_down("broker-b", Outage::Killed);
    let ending = cluster.run("group lag billing --topic Away");
    assert_fails(&ending, "broker-b");
    assert_eq!(ending.code, Some(4));
}
