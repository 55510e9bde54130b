//! The safeguards of the commands for dead letters, offsets, topics, backups and users.

use super::*;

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

#[test]
fn a_discard_fails_if_the_name_server_does_not_note_it() {
    let ending =
        shop().run_scripted("dlq discard billing --id #dead-b-1", refusing(&[PutKvConfig]));
    assert_fails(&ending, "still count as pending");
}

#[test]
fn a_change_that_selects_nothing_fails_and_changes_nothing() {
    let mut cluster = shop();
    for (line, error) in [
        ("offset reset billing Orders --to first --queue 7", "no queue matches"),
        ("offset reset billing Orders --to-offsets broker-a:7@0", "has no queue"),
        ("topic update Solo --queues 3 --broker broker-b", "does not exist on"),
        ("topic create Solo --like broker-b -c Test", "does not exist on"),
        ("topic create Fresh -c Test --lite-expiry 1h", "needs --type lite"),
        ("topic purge Orders --before first", "no place to end"),
        ("limit set topic Solo --send-messages 5 --broker broker-b", "none of the selected"),
    ] {
        assert_fails(&cluster.run(line), error);
    }
    cluster.check_scope(&[]).unwrap();
}

#[test]
fn apply_fails_if_a_broker_has_not_kept_a_topic() {
    let ending = shop().run_scripted("apply -f cluster.yaml -c Test", |call, _| {
        if call.is_change() { Handling::Answer(Response::success()) } else { Handling::Forward }
    });
    assert_fails(&ending, "has not kept");
}

#[test]
fn a_backup_does_not_replace_the_one_that_it_continues() {
    let mut cluster = shop();
    assert!(cluster.run("backup create all.rmq -c Test").is_success());
    assert_fails(&cluster.run("backup create all.rmq -c Test --since ./all.rmq"), "cannot replace");
}

#[test]
fn a_restore_that_cannot_set_the_offsets_of_a_running_group_fails() {
    let mut cluster =
        RelayedCluster::start(&Setup { extra: Some(Extra::Clients), ..Setup::default() });
    assert!(cluster.run("backup create orders.rmq -c Test -t Orders").is_success());
    let ending = cluster.run("backup restore orders.rmq -c Test --rename Orders=Copy --rename-group billing=audit --rename-group audit=other");
    assert_fails(&ending, "were not set");
}

#[test]
fn users_about_whom_the_source_disagrees_are_not_copied() {
    let mut cluster =
        RelayedCluster::start(&Setup { extra: Some(Extra::Users), ..Setup::default() });
    let changed = json!({"username": "alice", "password": "new-secret"}).to_string();
    cluster.ask("broker-b", [request(UpdateUser, "username=alice").with_body(changed)]);
    assert!(cluster.run("context add source -n $namesrv").is_success());
    assert_fails(&cluster.run("acl copy --from source -c Prod"), "disagree about `alice`");
}
