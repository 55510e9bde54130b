//! Checks that `rmq group unblock` skips an intact message only with `--force`, and that viewing a
//! consumer group sends its members no request.

use std::net::SocketAddr;

use rmq_protocol::frame::{Frame, HeaderForm, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::version_number;
use serde_json::{Value, json};

use crate::common::output::{code_and_text, rows};
use crate::support::connection::Peer;
use crate::support::requests::{commit, pull};
use crate::support::waiting::until;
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
        let heartbeat = Request::of(RequestCode::HeartBeat).with_body(body);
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
        members[0].ask(&pull("g", ("Orders", 0), 0)).response_code() == ResponseCode::Success
    });

    assert!(code_and_text(&world, "doctor").1.contains("group-subscriptions-differ"));
    let clients = rows(&world, "group clients g");
    assert_eq!(
        [&clients[0]["subscriptions"]["Orders"], &clients[1]["subscriptions"]["Orders"]],
        ["*", "paid"]
    );
    world.ok("group describe g");
    world.ok("group lag");
    let (code, text) = code_and_text(&world, "group running-info g");
    assert!(code != 0 && text.contains("not asked"), "the second queue has no offset: {text}");

    let unblock = "group unblock g -t Orders -b broker-a --queue 1 --offset 0 --yes";
    let (code, text) = code_and_text(&world, unblock);
    assert!(code == 1 && text.contains("no member asks for its queue"), "{text}");
    assert_eq!(rows(&world, "group losses"), [] as [Value; 0]);
    world.ok(&format!("{unblock} --force"));
    assert_eq!(rows(&world, "group losses")[0]["messages"], 1);
    for member in &mut members {
        member.ask(&Request::of(RequestCode::GetSystemTopicListFromBroker));
    }
}
