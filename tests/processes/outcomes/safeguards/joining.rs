//! The safeguards of `broker join`.

use super::*;

#[test]
fn a_joining_master_gets_no_topic_whose_groups_it_refuses() {
    let mut cluster = with_empty_master();
    let script = refusing(&[UpdateAndCreateGroupList, UpdateAndCreateSubscriptionGroup]);
    assert_fails(&cluster.run_scripted("broker join broker-c", script), "the relay refuses");
    assert_eq!(cluster.dump().matching("broker-c topic Orders *").count(), 0);
}

#[test]
fn a_join_fails_if_the_master_has_not_kept_a_topic() {
    let ending = with_empty_master().run_scripted("broker join broker-c", pretending(AddTopics));
    assert_fails(&ending, "has not kept");
}

#[test]
fn on_apache_a_new_topic_takes_messages_only_after_its_groups_have_offsets() {
    let mut cluster = with_empty_master();
    let ending = cluster.run_scripted("broker join broker-c", |call, _| match call.code {
        AddTopics => Handling::Answer(Response::not_supported(call.code.code())),
        UpdateConsumerOffset => refusal(),
        _ => Handling::Forward,
    });
    assert_fails(&ending, "the relay refuses");
    assert_eq!(cluster.dump().value("broker-c topic Orders perm"), "4");
}

#[test]
fn a_joining_master_gets_accounts_and_prohibitions_before_any_topic() {
    let mut cluster = with_empty_master();
    for broker in ["broker-a", "broker-b"] {
        cluster.ask(broker, account());
        cluster.ask(
            broker,
            [request(UpdateGroupForbidden, "group=audit,topic=Orders,readable=false")],
        );
    }
    assert_fails(
        &cluster.run_scripted("broker join broker-c", refusing(&[UpdateAndCreateAclConfig])),
        "the relay refuses",
    );
    assert_eq!(cluster.dump().matching("broker-c topic Orders *").count(), 0);
    assert!(cluster.run("broker join broker-c").is_success());
    let dump = cluster.dump();
    assert_eq!(dump.value("broker-c account shop-app admin"), "true");
    assert_eq!(dump.value("broker-c white-list 127.0.0.8"), "listed");
    assert_ne!(dump.matching("broker-c *forbidden*Orders*").count(), 0);
}

#[test]
fn a_topic_that_an_absent_master_lacks_does_not_spread() {
    let mut cluster = with_empty_master();
    cluster.take_down("broker-b", Outage::Killed);
    let ending = cluster.run("broker join broker-c");
    let dump = cluster.dump();
    assert_eq!(dump.value("broker-c topic Orders perm"), "6", "{ending}");
    assert_eq!(dump.matching("broker-c topic Solo *").count(), 0);
}

#[test]
fn an_ordered_topic_keeps_its_queues_while_it_gets_messages_or_if_the_join_fails() {
    const JOIN: &str = "broker join broker-c --topic Solo";
    let mut cluster = with_empty_master();
    cluster.ask(
        "namesrv",
        [request(PutKvConfig, "namespace=ORDER_TOPIC_CONFIG,key=Solo,value=broker-a:1")],
    );
    let ending = cluster.run_scripted(JOIN, |call, _| match call.code {
        GetMaxOffset => answer(ResponseCode::Success, &format!("offset={}", call.number)),
        _ => Handling::Forward,
    });
    assert_fails(&ending, "producers are sending");
    assert_fails(&cluster.run_scripted(JOIN, refusing(&[AddTopics])), "the relay refuses");
    assert_eq!(cluster.dump().value("namesrv kv ORDER_TOPIC_CONFIG Solo"), "broker-a:1");
}

#[test]
fn a_mistyped_topic_or_an_unreadable_note_stops_a_join() {
    let mut cluster = with_empty_master();
    assert_fails(&cluster.run("broker join broker-c --topic Ordres"), "no master has the topic");
    cluster.ask(
        "namesrv",
        [request(PutKvConfig, "namespace=RMQ_MISSED_CHANGES,key=broker-b@1,value=[")],
    );
    assert_fails(&cluster.run("broker join broker-c"), "cannot be read");
    cluster.check_scope(&[]).unwrap();
}
