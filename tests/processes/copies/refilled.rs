//! The topic of a source is deleted, and filled again from its own copy.

use std::process::Output;

use super::side::{Place, Side, label};
use crate::support::node_process;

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
