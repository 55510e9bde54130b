//! Checks the aliases of options and columns, and that a command offers and accepts only the global
//! options that apply to it.

use crate::world::{World, assert_ends};

#[test]
fn no_server_starts_without_the_protection_that_an_option_asks_for() {
    let world = World::without_cluster();
    let standalone = format!("standalone --bind 127.0.0.1 --port {} OPTION", world.base_port());
    let commands = [
        "up OPTION",
        "run OPTION -- true",
        "broker -p OPTION",
        "namesrv -p OPTION",
        "proxy -c missing OPTION",
        &standalone,
    ];
    for command in commands {
        for option in ["--tls", "--ca=ca.pem", "--access-key=admin"] {
            let refusal = world.tried(&command.replace("OPTION", option)).unwrap_err();
            assert!(refusal.contains("would have no effect"), "{command}: {refusal}");
        }
    }
    assert_eq!(world.ok("ps -o name"), "");
}

#[test]
fn help_shows_only_the_options_that_apply() {
    let world = World::without_cluster();
    for (line, expected) in [
        ("down --help", [true, true, false]),
        ("broker --help", [true, false, false]),
        ("broker list --help", [true, true, true]),
        ("help store verify", [false, false, false]),
    ] {
        let help = world.ok(line);
        let shown = ["--namesrv <", "--context <", "--ca <"].map(|option| help.contains(option));
        assert_eq!(shown, expected, "{line}");
    }
    world.ok("version --tls -n far.invalid");
}

#[test]
fn every_deletion_can_accept_a_missing_object() {
    let world = World::with_accounts();
    for line in [
        "topic delete T",
        "group delete g",
        "acl delete nobody",
        "kv delete a b",
        "context remove c",
    ] {
        assert_ends(&world.run(line), 3, "");
        assert_ends(&world.run(&format!("{line} --if-exists")), 0, "Nothing to delete");
    }
}
