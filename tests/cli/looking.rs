//! Tests that looking at a group does not disturb its members, and that advice changes only what it names.

use std::net::SocketAddr;

use rmq::engine::protocol::request::table::RequestCode;
use rmq::engine::protocol::version::version_number;
use rmq::engine::remoting::frame::{Frame, HeaderForm, Request};
use serde_json::{Value, json};

use crate::support::connection::Peer;
use crate::support::requests::{commit, pull, request};
use crate::support::waiting::{eventually, until};
use crate::verdicts::{rows, run};
use crate::world::World;

/// Where a frame with a binary header has the version of its sender.
const VERSION_FIELD: std::ops::Range<usize> = 11..13;

/// A Java client 5 in the group `g`. It fails the test if it is asked for its state.
struct Member(Peer);

impl Member {
    fn join(world: &World, client: &str, tags: &str) -> Self {
        let mut member = Self(Peer::connect(world.broker().parse::<SocketAddr>().unwrap()));
        let subscriptions = [json!({"topic": "Orders", "subString": tags})];
        let groups = [json!({"groupName": "g", "subscriptionDataSet": subscriptions})];
        let body = json!({"clientID": client, "consumerDataSet": groups}).to_string();
        let heartbeat = Request::bare(RequestCode::HeartBeat).with_body(body);
        member.ask(&heartbeat);
        member
    }

    fn ask(&mut self, request: &Request) -> Frame {
        let mut bytes = request.encode_as(HeaderForm::Binary, 1, false);
        bytes[VERSION_FIELD].copy_from_slice(&(version_number("5.3.0") as i16).to_be_bytes());
        self.0.write(&bytes).unwrap();
        let mut frame = self.0.frame().unwrap();
        while !frame.is_response() {
            assert_ne!(frame.request_code(), RequestCode::GetConsumerRunningInfo);
            frame = self.0.frame().unwrap();
        }
        frame
    }
}

#[test]
fn members_are_compared_without_a_request_and_sound_messages_are_not_unblocked() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 2");
    world.ok("produce Orders order --tag tag --count 4");
    let mut members = [Member::join(&world, "one", "*"), Member::join(&world, "two", "paid")];
    members[0].ask(&commit("g", ("Orders", 0), 0));
    until("the first queue is delivered", || {
        members[0].ask(&pull("g", ("Orders", 0), 0)).code == 0
    });

    assert!(run(&world, "doctor").1.contains("group-subscriptions-differ"));
    let clients = rows(&world, "group clients g");
    assert_eq!(
        [&clients[0]["subscriptions"]["Orders"], &clients[1]["subscriptions"]["Orders"]],
        ["*", "paid"]
    );
    world.ok("group describe g");
    world.ok("group lag");
    let (code, text) = run(&world, "group running-info g");
    assert!(code != 0 && text.contains("not asked"), "the second queue has no offset: {text}");

    let unblock = "group unblock g -t Orders -b broker-a --queue 1 --offset 0 --yes";
    let (code, text) = run(&world, unblock);
    assert!(code == 1 && text.contains("no member asks for its queue"), "{text}");
    assert_eq!(rows(&world, "group losses"), [] as [Value; 0]);
    world.ok(&format!("{unblock} --force"));
    assert_eq!(rows(&world, "group losses")[0]["messages"], 1);
    for member in &mut members {
        member.ask(&Request::bare(RequestCode::GetSystemTopicListFromBroker));
    }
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
    assert_eq!(run(&world, &in_script("127.0.0.1:1")).0, 2, "two clusters are refused");
    world.ok(&in_script(&format!("{} --dry-run", world.namesrv())));
    world.ok(fix);

    let settings = |port: u16| {
        let answer =
            Peer::local(port).ask(&request(RequestCode::GetTopicConfig, "topic=-Payments"));
        let own: Value = serde_json::from_slice(answer.body()).unwrap();
        let attributes = &own["attributes"];
        json!([
            own["readQueueNums"],
            own["writeQueueNums"],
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

#[test]
fn a_message_has_one_verdict_which_claims_only_what_the_broker_has_seen() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    let ids = ["paid", "payed", "paid"]
        .map(|tag| world.ok(&format!("produce Orders x --tag {tag} -o name")));
    world.ok("consume Orders --group g --tag payed --from first --count 1 --pull");
    world.ok("consume Orders --group g --tag paid --count 1 --pull");
    let verdict = |id: &str| {
        let shown: Value =
            serde_json::from_str(&world.ok(&format!("message get {} -o json", id.trim()))).unwrap();
        let last_step = rows(&world, &format!("message timeline {}", id.trim())).pop().unwrap();
        assert_eq!(shown["tracks"][0]["state"], last_step["step"]);
        last_step["step"].clone()
    };
    assert_eq!(ids.each_ref().map(|id| verdict(id)), ["filtered", "consumed", "consumed"]);
    world.ok("restart broker-a");
    eventually("the broker is back", || world.tried("topic status Orders").ok());
    assert_eq!(verdict(&ids[0]), "passed");
}

#[test]
fn a_file_is_judged_as_a_whole_and_with_the_warnings_of_a_start() {
    let world = World::without_cluster();
    let home = world.path().join("home");
    std::fs::create_dir_all(home.join("conf")).unwrap();
    let accounts = "accounts:\n  - accessKey: operator2\n    secretKey: made-up-secret\n    defaultTopicPerm: ALLOW\n";
    std::fs::write(home.join("conf/plain_acl.yml"), accounts).unwrap();
    let settings = format!(
        "mapedFileSizeCommitLog=52428800\nmappedFileSizeCommitLog=52428800\nbrokerIP1=127.0.0.1\n\
         namesrvAddr=192.0.2.1:9876\naclEnable=true\nrocketmqHome={}\n",
        home.display()
    );
    std::fs::write(world.path().join("broker.conf"), settings).unwrap();
    let problems = |file: &str| -> Vec<Value> {
        serde_json::from_slice(&world.run(&format!("doctor config {file} -o json")).stdout).unwrap()
    };
    let [spelling, address, right] = problems("broker.conf").try_into().unwrap();
    assert!(spelling["found"].as_str().unwrap().ends_with("uses mappedFileSizeCommitLog=52428800"));
    assert_eq!(spelling["fix"], "remove the line; line 2 sets mappedFileSizeCommitLog");
    assert_eq!(address["key"], "brokerIP1");
    assert_eq!(right["line"], 4);
    assert!(right["found"].as_str().unwrap().starts_with("`ALLOW` counts as DENY"));
    assert_eq!(problems("home/conf/plain_acl.yml")[0]["found"], right["found"]);
}
