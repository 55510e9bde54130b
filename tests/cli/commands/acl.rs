//! Checks that `rmq acl set` ends no restriction of a user in silence.

use serde_json::json;

use crate::common::processes::run_with_input;
use crate::common::terminal::{on_terminal, stderr_of};
use crate::world::{World, assert_ends};

const GAIN: &str = "the user can gain access";

#[test]
fn an_entry_that_ends_a_restriction_gets_a_warning_and_a_question() {
    let world = World::with_users();
    world.ok("acl set shop --secret shop-secret --deny Topic:Pay=Sub,Get");
    world.ok("acl set shop --allow Topic:Orders=Pub --source 10.0.0.1");
    world.ok("acl set shop --deny Topic:Audit=Sub --source 10.0.0.1");
    for (options, warns) in [
        ("--deny Topic:Pay=Pub", true),
        ("--allow Topic:Pay=Pub", true),
        ("--deny Topic:Pay=Sub,Get --source 10.0.0.1", true),
        ("--deny Topic:Audit=Sub --source 10.0.0.2", true),
        ("--allow Topic:Orders=Sub", true),
        ("--deny Topic:Pay=All", false),
        ("--allow Topic:Pay=Sub,Get", false),
        ("--deny Topic:Audit=Sub", false),
        ("--deny Topic:Other=Pub", false),
        ("--revoke Topic:Pay --deny Topic:Pay=Pub", false),
    ] {
        let stderr = stderr_of(&world, &format!("acl set shop {options} --dry-run"));
        assert_eq!(stderr.contains(GAIN), warns, "{options}: {stderr}");
    }

    let before = world.ok("acl show shop");
    let line = "acl set shop --deny Topic:Pay=Pub";
    assert_eq!(on_terminal(&world, line, "Continue?", "n\n"), 1);
    assert_eq!(world.ok("acl show shop"), before);
    assert!(stderr_of(&world, line).contains("`DENY PUB` replaces `DENY SUB|GET`"));
}

#[test]
fn delete_acl_fails_if_the_right_would_stay_and_says_how_to_revoke_it() {
    let world = World::with_users();
    world.ok("acl set shop --secret shop-secret");
    let entry = json!({"resource": "Topic:Pay", "actions": ["Pub"], "fallback": true});
    let file = json!({"users": {"shop": {"rules": [entry]}}});
    assert_ends(&run_with_input(&world, "apply -f -", file.to_string().as_bytes()), 0, "");
    let delete = format!("mqadmin deleteAcl -b {} -s User:shop -r Topic:Pay", world.broker());
    assert_ends(&world.run(&delete), 1, "`rmq acl set shop --revoke Topic:Pay`");

    world.ok("acl set shop --revoke Topic:Pay");
    assert!(!world.ok("acl show shop").contains("Topic:Pay"));
}

#[test]
fn a_slave_gets_the_user_of_its_master_and_a_master_without_it_is_named() {
    let world = World::with_users_on("2m-2s-sync");
    world.ok(&format!("acl set shop --secret shop-secret -b {}", world.broker()));
    let allow = "acl set shop --allow Topic:Orders=Pub";
    assert_ends(&world.run(allow), 2, "broker-b at ");

    let other_master = format!("127.0.0.1:{}", world.base_port() + 10);
    world.ok(&format!("acl set shop --secret shop-secret -b {other_master}"));
    world.ok(allow);
    assert_eq!(world.ok("acl show shop").matches("Orders").count(), 4);
}
