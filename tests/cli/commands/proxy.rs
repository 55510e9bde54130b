//! Checks commands whose only way into a cluster is `rmq proxy`. `tests/engine/broker/five/proxy.rs` checks
//! the requests of clients.

use crate::common::processes::start_in_background;
use crate::support::ports::free_ports;
use crate::support::waiting::{until, until_ok};
use crate::world::{World, assert_ends};

#[test]
fn an_absent_master_makes_a_result_through_the_proxy_incomplete() {
    let world = World::without_cluster();
    world.ok("up --masters 2");
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders body --count 10");
    world.ok("group create billing");
    world.ok("offset reset billing Orders --to first --new --yes");

    let [grpc, remoting] = free_ports();
    let ports = format!("--set grpcServerPort={grpc} --set remotingListenPort={remoting}");
    let _proxy = start_in_background(&world, &format!("proxy --set bindAddress=127.0.0.1 {ports}"));
    let through_proxy = |line: &str| format!("{line} -n 127.0.0.1:{remoting}");
    until_ok(|| world.tried(&through_proxy("group lag billing --topic Orders")));

    world.ok("stop broker-b");
    // While the proxy still has the old route, a command fails because it cannot reach the broker.
    until("the proxy has the new route", || {
        let consumed = world.run(&through_proxy("consume Orders --exit-at-end"));
        assert!(!consumed.status.success());
        consumed.status.code() == Some(4)
    });
    for line in [
        "group lag billing --topic Orders",
        "offset show billing Orders",
        "offset reset billing Orders --to last --yes",
    ] {
        assert_ends(&world.run(&through_proxy(line)), 4, "broker-b");
    }
}
