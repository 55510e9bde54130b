//! The safeguards of `broker retire` and `broker drain`.

use rmq_protocol::request::responses::ResponseCode;

use super::*;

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
    cluster.ask("broker-a", [Request::of(UpdateAndCreateSubscriptionGroup).with_body(settings)]);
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
        let script = editing(&cluster, "broker-c", GetBrokerConfig, |real| {
            format!("{real}timerRocksDBEnable=true\n")
        });
        let ending = cluster.run_scripted(line, script);
        assert_fails(&ending, "may hold delayed messages");
        assert!(!ending.mentions("holds nothing"), "{}", ending.stderr);
    }
}

#[test]
fn retries_move_whether_they_are_due_or_not() {
    let mut cluster = shop();
    let retry = |body, more| {
        message("%RETRY%billing", 0, body, &format!("RETRY_TOPIC\u{1}Orders\u{2}{more}"))
    };
    cluster.ask("broker-b", [retry("due", ""), retry("waiting", "DELAY\u{1}1\u{2}")]);
    let ending = cluster.run(RETIRE);
    assert!(ending.is_success(), "{ending}");
    let dump = cluster.dump();
    assert_eq!(dump.value("broker-a message %RETRY%billing due"), "stored");
    assert_eq!(dump.value("broker-a timer %RETRY%billing waiting"), "stored");
}

#[test]
fn the_messages_of_a_batch_that_is_too_large_move_one_by_one() {
    let mut cluster = shop();
    cluster.ask(
        "broker-b",
        ["x", "y"].map(|letter| message("%DLQ%billing", 0, &letter.repeat(1000), "")),
    );
    let ending = cluster.run_scripted(RETIRE, |call, request| {
        if call.is_send() && request.body().len() > 1500 {
            return Handling::Answer(Response::refuse(ResponseCode::MessageIllegal, "too large"));
        }
        Handling::Forward
    });
    assert!(ending.is_success(), "{ending}");
    assert_eq!(cluster.dump().matching("broker-a message %DLQ%billing *").count(), 6);
}

#[test]
fn a_retirement_names_the_unread_messages_that_are_purged_meanwhile() {
    let mut cluster = shop();
    let mut broker = cluster.peer("broker-b");
    let ending = cluster.run_scripted(RETIRE, move |call, request| {
        if call.code == PullMessage && topic_of(request) == "Orders" {
            assert_eq!(broker.ask(&purge("topic=Orders")).response_code(), ResponseCode::Success);
        }
        Handling::Forward
    });
    assert!(ending.mentions("billing does not get 2 of its messages"), "{}", ending.stderr);
}

#[test]
fn messages_wait_if_their_group_may_not_read_them_or_no_heir_can_delay_them() {
    let mut cluster = shop();
    cluster.ask(
        "broker-b",
        [request(UpdateGroupForbidden, "group=billing,topic=Orders,readable=false")],
    );
    let script = editing(&cluster, "broker-a", GetBrokerConfig, |real| {
        real.replace("timerWheelEnable=true", "timerWheelEnable=false")
    });
    let ending =
        cluster.run_scripted("broker retire broker-b --move billing --dry-run -o json", script);
    for cause in ["the group may not read the topic", "no other master has timerWheelEnable"] {
        assert!(ending.mentions(cause), "{}", ending.stdout);
    }
}

#[test]
fn a_broker_whose_queues_lack_stored_messages_is_not_called_empty() {
    let mut cluster = with_empty_master();
    let behind = editing(&cluster, "broker-c", GetBrokerRuntimeInfo, |real| {
        real.replace(r#""dispatchBehindBytes":"0""#, r#""dispatchBehindBytes":"9""#)
    });
    assert_fails(
        &cluster.run_scripted("broker drain broker-c", behind),
        "not added to their queues",
    );
    let rescued = editing(&cluster, "broker-c", GetBrokerRuntimeInfo, |real| {
        real.replace(r#""table":{"#, r#""table":{"rescuedFiles":"1","#)
    });
    assert_fails(&cluster.run_scripted("broker drain broker-c", rescued), "rescued messages");
}

#[test]
fn a_broker_is_not_called_empty_while_another_master_is_absent() {
    let mut cluster = with_empty_master();
    cluster.take_down("broker-b", Outage::Killed);
    assert_fails(&cluster.run("broker drain broker-c"), "groups of an absent master");
}

#[test]
fn a_broker_that_has_become_writable_again_is_not_removable() {
    let mut cluster = with_empty_master();
    let mut broker = cluster.peer("broker-c");
    let ending = cluster.run_scripted("broker drain broker-c --wait --idle 1ms", move |call, _| {
        if call.code == GetAllDelayOffset {
            broker.ask(&Request::of(UpdateBrokerConfig).with_body("brokerPermission=6"));
        }
        Handling::Forward
    });
    assert_fails(&ending, "accepts messages again");
}

#[test]
fn a_broker_with_unread_light_queues_is_not_called_empty() {
    let mut cluster = with_empty_master();
    let mut enabled = editing(&cluster, "broker-c", GetBrokerConfig, |real| {
        real.replace("enableLmq=false", "enableLmq=true")
            .replace("MultiDispatch=false", "MultiDispatch=true")
    });
    let mut report = json(&mut cluster.peer("broker-c"), GetBrokerLiteInfo);
    report["plainQueues"] = json!({ "count": 1, "readersBehind": 1 });
    let ending =
        cluster.run_scripted("broker drain broker-c", move |call, request| match call.code {
            GetBrokerLiteInfo => Handling::Answer(Response::with_body(report.to_string())),
            _ => enabled(call, request),
        });
    assert_fails(&ending, "unread messages in light queues");
}
