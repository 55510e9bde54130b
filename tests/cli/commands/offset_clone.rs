//! Checks what `rmq offset clone` creates, and the command that it prints to undo this.

use rmq_protocol::request::codes::RequestCode;

use crate::common::clusters::{group_names, with_billing};
use crate::common::disguise::{Disguise, denied};
use crate::common::messages::{send_requests, until_stored};
use crate::common::output::values_at;
use crate::support::connection::Peer;
use crate::support::requests::{commit, field, request};
use crate::world::{World, assert_ends};

#[test]
fn the_undo_of_a_clone_removes_only_what_the_clone_has_added() {
    let world = with_billing();
    let clone = world.run("offset clone billing copy Orders --yes");
    assert_ends(&clone, 0, "run `rmq group delete copy --offsets`");
    assert_eq!(group_names(&world), "billing\ncopy\n");

    // The offsets that a deletion has left are older than the next clone.
    world.ok("group delete copy --keep-offsets --yes");
    world.ok("offset reset billing Orders --to @3 --yes");
    let clone = world.run("offset clone billing copy Orders --yes");
    assert_ends(&clone, 0, "broker-a:0@2,broker-a:1@2` and `rmq group delete copy --keep-offsets`");
}

#[test]
fn an_account_that_may_not_create_the_group_still_writes_the_offsets() {
    let world = with_billing();
    let strict = Disguise::start(&world, "4.9.7", |request| {
        if request.request_code() == RequestCode::UpdateAndCreateSubscriptionGroup {
            denied()
        } else {
            None
        }
    });
    let clone = world.run(&strict.line("offset clone billing copy Orders --yes"));
    assert_ends(&clone, 0, "copy is not created, because this account may not create it");

    assert_eq!(group_names(&world), "billing\n");
    assert_ends(&world.run("group lag copy --max-lag 6"), 0, "consumer group copy does not exist");
    assert_ends(&world.run("backup create all.rmq"), 0, "the offsets of copy are left out");
}

#[test]
fn the_clone_is_not_ahead_in_a_queue_that_its_source_has_not_begun() {
    let world = with_billing();
    world.ok("group create partial");
    send_requests(&world, [commit("partial", ("Orders", 0), 1)]);
    world.ok("offset clone partial billing Orders --yes");
    assert_eq!(values_at(&world, "offset show billing Orders", "/offset"), [1, 0]);
}

#[test]
fn a_clone_of_an_equal_offset_makes_acknowledged_messages_due_again() {
    const POP: i32 = 200_050;
    const ACKNOWLEDGE: i32 = 200_051;
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders x --count 4");
    until_stored(&world, "Orders", 4);
    world.ok("offset reset billing Orders --new --to first --yes");
    world.ok("group create copy");

    // `copy` holds the first message, and acknowledges the others.
    let place = "consumerGroup=copy,topic=Orders,queueId=0";
    let pop = format!("{place},maxMsgNums=9,invisibleTime=600000,pollTime=0,bornTime=0,initMode=0");
    let mut broker = Peer::local(world.base_port());
    let popped = field(&broker.ask(&request(POP.into(), &pop)), "popTime").unwrap();
    let acknowledgements = (1..4).map(|offset| {
        let handle = format!("0 {popped} 600000 0 0 broker-a 0 {offset}");
        request(ACKNOWLEDGE.into(), &format!("{place},offset={offset},extraInfo={handle}"))
    });
    send_requests(&world, acknowledgements);
    assert_eq!(values_at(&world, "offset show copy Orders", "/lag"), [1]);

    world.ok("offset clone billing copy Orders --yes");
    assert_eq!(values_at(&world, "offset show copy Orders", "/lag"), [4]);
}
