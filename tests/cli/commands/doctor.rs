//! Checks the findings and the fixes of `rmq doctor` on clusters with different problems.

use std::net::SocketAddr;
use std::process::Output;

use rmq_protocol::request::codes::RequestCode;
use serde_json::{Value, json};

use crate::common::output::{assert_code, code_and_text, rows};
use crate::support::connection::Peer;
use crate::support::requests::request;
use crate::support::waiting::until_ok;
use crate::world::World;

/// A row in the output of `rmq doctor`.
#[derive(Debug)]
struct Finding {
    code: String,
    severity: String,
    place: String,
}

/// Returns the findings in the JSON that `rmq doctor` has printed.
fn findings(output: &Output) -> Vec<Finding> {
    let rows: Vec<Value> = serde_json::from_slice(&output.stdout).expect("a JSON array");
    let text = |row: &Value, key: &str| row[key].as_str().unwrap_or_default().to_owned();
    let finding = |row| Finding {
        code: text(row, "code"),
        severity: text(row, "severity"),
        place: text(row, "where"),
    };
    rows.iter().map(finding).collect()
}

#[track_caller]
fn assert_finding(findings: &[Finding], code: &str, severity: &str, place: &str) {
    assert!(
        findings
            .iter()
            .any(|found| found.code == code && found.severity == severity && found.place == place),
        "{code} {severity} {place} is not in {findings:?}"
    );
}

/// Runs `rmq doctor` until `is_there` accepts its exit code and findings.
fn examine_until(
    world: &World,
    is_there: impl Fn(Option<i32>, &[Finding]) -> bool,
) -> Vec<Finding> {
    until_ok(|| {
        let output = world.rmq(&["doctor", "-o", "json", "--timeout", "2s"]);
        let found = findings(&output);
        if is_there(output.status.code(), &found) { Ok(found) } else { Err(format!("{found:?}")) }
    })
}

#[test]
fn a_cluster_that_gets_ill() {
    let world = World::without_cluster();
    assert_code(&world.rmq(&["up", "--topology", "2m-2s-sync"]), 0);
    assert_code(&world.rmq(&["topic", "create", "Shared"]), 0);
    // The disk of the test machine may be full; this finding is ignored.
    examine_until(&world, |_, found| {
        found.iter().all(|finding| finding.severity != "error" || finding.code == "disk")
    });

    assert_code(&world.rmq(&["topic", "create", "Alone", "--broker", "broker-a"]), 0);
    assert_code(&world.rmq(&["topic", "update", "Shared", "--read-queues", "2"]), 0);
    assert_code(&world.rmq(&["topic", "create", "%DLQ%tired", "--queues", "1"]), 0);
    assert_code(&world.rmq(&["produce", "%DLQ%tired", "given up"]), 0);
    assert_code(&world.rmq(&["group", "create", "idle"]), 0);
    let read = ["consume", "Shared", "--group", "idle", "--from", "first", "--count", "1"];
    assert_code(&world.rmq(&["produce", "Shared", "x", "--queue", "0"]), 0);
    assert_code(&world.rmq(&read), 0);
    assert_code(&world.rmq(&["produce", "Shared", "x", "--queue", "0", "--count", "4"]), 0);
    assert_code(&world.rmq(&["broker", "wipe-write", "broker-b", "--yes"]), 0);
    // Messages count only when they are dispatched, which is after the response to their send.
    let found = examine_until(&world, |code, found| {
        let is_found = |wanted: &str| found.iter().any(|finding| finding.code == wanted);
        code == Some(1) && is_found("group-offline") && is_found("dead-letters")
    });
    assert_finding(&found, "topic-one-broker", "note", "broker-a");
    assert_finding(&found, "topic-queues-differ", "error", "Shared");
    assert_finding(&found, "dead-letters", "warning", "%DLQ%tired");
    assert_finding(&found, "group-offline", "warning", "idle");
    assert_finding(&found, "broker-not-writable", "error", "broker-b");
    let route = world.rmq(&["doctor", "route", "Shared", "-o", "json"]);
    assert_code(&route, 1);
    let steps: Vec<Value> = serde_json::from_slice(&route.stdout).expect("a JSON array");
    let verdicts: Vec<&str> = steps.iter().filter_map(|step| step["verdict"].as_str()).collect();
    assert_eq!(verdicts, ["ok", "ok", "ok", "cause", "ok"]);

    // The slave is paused, not killed, so that the name server still lists it.
    assert_code(&world.rmq(&["kill", "broker-a-s", "--signal", "STOP"]), 0);
    let found = findings(&world.rmq(&["doctor", "-o", "json", "--timeout", "2s"]));
    let route = world.rmq(&["doctor", "route", "Shared", "-o", "json", "--timeout", "2s"]);
    assert_code(&world.rmq(&["kill", "broker-a-s", "--signal", "CONT"]), 0);
    assert_finding(&found, "broker-silent", "error", "broker-a:1");
    assert_finding(&found, "slave-missing", "error", "broker-a");
    let steps: Vec<Value> = serde_json::from_slice(&route.stdout).expect("a JSON array");
    assert_eq!(steps[4]["verdict"], "cause", "{}", steps[4]);

    assert_code(&world.rmq(&["kill", "broker-b"]), 0);
    examine_until(&world, |_, found| {
        found
            .iter()
            .any(|finding| finding.code == "broker-no-master" && finding.place == "broker-b")
    });
}

#[test]
fn a_name_server_that_knows_less() {
    let world = World::without_cluster();
    assert_code(&world.rmq(&["up"]), 0);
    let other = World::without_cluster();
    assert_code(&other.rmq(&["up"]), 0);
    let both = format!("{},{}", world.namesrv(), other.namesrv());
    let output = world.rmq(&["doctor", "-o", "json", "-n", &both]);
    assert_code(&output, 1);
    let found = findings(&output);
    assert_finding(&found, "namesrv-brokers-differ", "error", &world.namesrv());
    assert_finding(&found, "namesrv-brokers-differ", "error", &other.namesrv());
    let nobody = format!("{},127.0.0.1:1", world.namesrv());
    let output = world.rmq(&["doctor", "-o", "json", "-n", &nobody]);
    assert_code(&output, 1);
    assert_finding(&findings(&output), "namesrv-silent", "error", "127.0.0.1:1");
}

#[test]
fn members_that_disagree_are_found() {
    let world = World::with_cluster();
    assert_code(&world.rmq(&["topic", "create", "Tagged"]), 0);
    let consume = |tag| {
        let line = ["consume", "Tagged", "--group", "split", "--follow", "--tag", tag];
        world.command(&line).spawn().expect("rmq starts")
    };
    let mut members = [consume("a"), consume("b")];
    let found = examine_until(&world, |_, found| {
        found.iter().any(|finding| finding.code == "group-subscriptions-differ")
    });
    for member in &mut members {
        member.kill().expect("it runs");
        member.wait().expect("it ends");
    }
    assert_finding(&found, "group-subscriptions-differ", "error", "split");
}

#[test]
fn the_doctor_warns_of_an_offline_group_only_if_a_message_has_its_tag() {
    let world = World::with_cluster();
    world.ok("produce Orders x --tag java");
    world.ok("consume Orders --group billing --tag java --from first --count 1");
    world.ok("produce Orders x --tag go");
    let findings = || world.ok("doctor --rule group-offline -o name");
    assert_eq!(findings(), "");
    world.ok("produce Orders x --tag java");
    assert_eq!(findings(), "group-offline\n");
}

#[test]
fn the_fix_for_a_topic_on_one_broker_copies_its_settings_and_changes_nothing_else() {
    let world = World::without_cluster();
    world.ok("up --topology 2m-noslave");
    world.ok("topic create --broker broker-a --queues 16 --type fifo --retention 6h -- -Payments");
    let exported = || world.ok("export cluster");
    let before = exported();
    let finding =
        rows(&world, &format!("doctor --rule topic-one-broker -n {}", world.namesrv())).remove(0);
    let fix = finding["fix"].as_str().unwrap().trim_matches('`').strip_prefix("rmq ").unwrap();
    let in_script = |namesrv: &str| fix.replace(" -- ", &format!(" --namesrv {namesrv} -- "));
    assert_eq!(code_and_text(&world, &in_script("127.0.0.1:1")).0, 2, "two clusters are refused");
    world.ok(&in_script(&format!("{} --dry-run", world.namesrv())));
    world.ok(fix);

    let settings = |port: u16| {
        let response =
            Peer::local(port).ask(&request(RequestCode::GetTopicConfig, "topic=-Payments"));
        let config: Value = serde_json::from_slice(response.body()).unwrap();
        let attributes = &config["attributes"];
        json!([
            config["readQueueNums"],
            config["writeQueueNums"],
            attributes["message.type"],
            attributes["rmq.retention"]
        ])
    };
    for broker in rows(&world, "cluster list") {
        let address: SocketAddr = broker["address"].as_str().unwrap().parse().unwrap();
        assert_eq!(settings(address.port()), json!([16, 16, "FIFO", "6h"]));
    }
    assert!(exported().lines().all(|line| before.lines().any(|old| old == line)), "{before}");
    assert_eq!(rows(&world, "doctor --rule topic-one-broker"), [] as [Value; 0]);
}
