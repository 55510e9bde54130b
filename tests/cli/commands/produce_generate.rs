//! Checks `rmq produce --generate` with a broker. The unit tests of `generate.rs` check its functions.

use crate::common::files::write_file;
use crate::common::messages::{stored, until_stored};
use crate::world::{World, assert_ends};

#[test]
fn a_seed_repeats_the_messages_also_as_protobuf() {
    let world = World::with_cluster();
    world.ok("topic create Json Proto --queues 1");
    write_file(
        &world,
        "order.proto",
        "syntax = \"proto3\"; message Order { string id = 1; int32 n = 2; }",
    );
    let proto = format!("--proto {} --type Order", world.path().join("order.proto").display());
    let generate =
        r#"--generate {body:{id:uuid,n:random(1;9)},tag:one_of("a","b"),keys:$i} --count 20"#;
    world.ok(&format!("produce Json {generate} --seed 7"));
    world.ok(&format!("produce Proto {generate} --seed 7 --rate 500 {proto}"));

    let read = |topic: &str, options: &str| {
        until_stored(&world, topic, 20);
        world.ok(format!("consume {topic} --exit-at-end -f %k/%g/%v {options}").trim_end())
    };
    assert_eq!(read("Json", ""), read("Proto", &proto));
    assert!(read("Json", "").lines().last().unwrap().starts_with("20/"));
}

#[test]
fn a_wrong_expression_sends_nothing() {
    let world = World::with_cluster();
    world.ok("topic create Orders");
    for (code, exit, problem) in [
        ("{id:", 2, "no valid jq expression"),
        ("one_of(1;2)", 2, "unknown"),
        ("{body:1,tags:2}", 1, "write {body: {...}}"),
        ("def f: [f]; f", 1, "calls itself too often"),
    ] {
        assert_ends(
            &world.rmq(&["produce", "Orders", "--count", "3", "--generate", code]),
            exit,
            problem,
        );
    }
    assert_eq!(stored(&world, "Orders"), 0);
}

#[test]
fn a_random_time_can_end_now() {
    let world = World::with_cluster();
    world.ok("produce Orders --count 1 --generate random_time(now-1|todate;now|todate)");
    let time = world.ok("consume Orders --count 1");
    assert_eq!(time.trim().len(), "2027-01-01T00:00:00Z".len(), "{time}");
}
