//! Checks that a read-only context reads everything, and changes nothing.

use crate::common::clusters::with_billing;
use crate::common::output::code_and_text;
use crate::world::assert_ends;

#[test]
fn a_read_only_context_refuses_changes_sends_and_commits() {
    let world = with_billing();
    world.ok(&format!("context add prod --read-only -n {}", world.namesrv()));
    let state = || {
        ["export cluster", "offset show billing -o json", "topic status Orders", "kv list shop"]
            .map(|line| code_and_text(&world, line))
    };
    let before = state();

    for line in [
        "produce Orders x",
        "consume Orders --group billing --idle 1s",
        "consume Orders --group billing --exit-at-end",
        "consume Orders --group fresh --exit-at-end --no-commit",
        "topic create Fresh",
        "topic purge Orders --yes",
        "group update billing --retries 1",
        "offset reset billing Orders --to last --yes",
        "broker config set fileReservedTime=1 --yes",
        "kv put shop colour red",
        "bench produce Orders --count 1 --yes",
        "kill broker-a",
        "freeze broker-a",
        "stop broker-a",
        "restart broker-a",
        "down --purge --yes",
    ] {
        assert_ends(&world.run(&format!("{line} --context prod")), 6, "read-only");
    }
    for line in [
        "updateTopic -c DefaultCluster -t Fresh",
        "sendMessage -t Orders -p x",
        "resetOffsetByTime -g billing -t Orders -s now",
    ] {
        let mut command =
            world.command(&Vec::from_iter(["mqadmin"].into_iter().chain(line.split(' '))));
        assert_ends(&command.env("RMQ_CONTEXT", "prod").output().unwrap(), 6, "read-only");
    }

    for line in [
        "consume Orders --exit-at-end",
        "consume Orders --group billing --exit-at-end --no-commit",
        "topic analyze Orders",
        "topic purge Orders --dry-run",
        "offset reset billing Orders --to last --dry-run",
        "group describe billing",
        "transaction list",
        "events",
        "doctor",
        "backup create all.rmq",
    ] {
        world.ok(&format!("{line} --context prod"));
    }
    assert_eq!(state(), before);
}
