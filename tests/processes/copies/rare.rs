//! Histories that chance rarely draws.

use std::process::Output;

use super::side::{Place, Side, label};
use crate::support::node_process;
use crate::support::requests::{self, commit, create_group, purge};

const QUEUE: Place = ("Orders", 0, 0);

fn send(side: &Side, name: &str) {
    let properties = format!("UNIQ_KEY\u{1}{name}\u{2}label\u{1}{name}\u{2}");
    side.send(QUEUE, &properties, name.as_bytes());
}

fn mirror(from: &Side, to: &Side, name: &str) -> Output {
    let home = tempfile::tempdir().unwrap();
    let mut command = node_process::command(home.path());
    command.args(["mirror", "--from", &from.address, "--to", &to.address, "--name", name]);
    command.args(["--finish", "--idle", "1ms"]).output().unwrap()
}

#[test]
fn a_mirror_notices_another_order_although_the_last_message_has_kept_its_offset() {
    let mut source = Side::start(&["a"]);
    let target = Side::start(&["a"]);
    source.create(("Orders", 0, 1));
    target.create(("Orders", 0, 1));
    send(&source, "first");
    send(&target, "second");
    assert!(mirror(&target, &source, "back").status.success());
    send(&source, "last");
    assert!(mirror(&source, &target, "forth").status.success());
    source.delete("Orders");
    assert!(mirror(&target, &source, "back").status.success());

    let refusal = mirror(&source, &target, "forth");
    let said = String::from_utf8_lossy(&refusal.stderr);
    assert!(!refusal.status.success() && said.contains("are not from this source"), "{said}");
    // The hint of the error.
    assert!(mirror(&source, &target, "another").status.success());
    let queues = target.queues();
    let labels = Vec::from_iter(queues[&QUEUE].messages.iter().map(label));
    assert_eq!(labels, ["second", "first", "last"]);
}

#[test]
fn progress_in_one_queue_of_the_target_does_not_hide_a_loss_in_another() {
    let source = Side::start(&["a"]);
    let target = Side::start(&["a"]);
    source.create(("Orders", 0, 2));
    source.ok(0, &create_group("billing"));
    for queue in 0..2 {
        for number in 0..5 {
            let id = queue as usize * 10 + number;
            source.ok(0, &requests::send(("Orders", queue), id, format!("order {id}")));
        }
        source.ok(0, &commit("billing", ("Orders", queue), 0));
    }
    assert!(mirror(&source, &target, "forth").status.success());
    target.ok(0, &commit("billing", ("Orders", 0), 4));
    assert!(mirror(&source, &target, "forth").status.success());

    source.ok(0, &commit("billing", ("Orders", 1), 1));
    target.ok(0, &purge("topic=Orders,queueId=1,offset=3"));
    for run in ["first", "repeated"] {
        let output = mirror(&source, &target, "forth");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(4), "{run} run: {said}");
        assert!(said.contains("billing") && said.contains("2 would be skipped"), "{said}");
    }
}
