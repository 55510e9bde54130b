//! Checks that commands which pull in advance, or ask a broker about all topics at once, miss nothing.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde_json::Value;

use crate::world::World;

const MESSAGES: usize = 3000;

fn tag_of(number: usize) -> &'static str {
    // Long runs without a match alternate with runs in which every message matches.
    if number % 1000 < 100 || number.is_multiple_of(97) { "rare" } else { "common" }
}

/// Stores messages whose sizes vary, so that the answers of the broker cover different numbers of offsets.
fn fill(world: &World) {
    let mut lines = String::new();
    for number in 0..MESSAGES {
        let padding = if number % 700 < 40 { 20_000 } else { 10 };
        writeln!(lines, "{},{number},{}", tag_of(number), "x".repeat(padding)).unwrap();
    }
    std::fs::write(world.path().join("lines"), lines).unwrap();
    world.ok("topic create Mixed --queues 1");
    world.ok("broker config set maxTransferBytesOnMessageInMemory=3000 --yes");
    world.ok(r"produce Mixed --file lines -f %g,%k,%v\n --batch 50 --quiet");
}

fn keys(world: &World, options: &str) -> Vec<usize> {
    let printed = world.ok(&format!("consume Mixed -f %k {options}"));
    printed.lines().map(|key| key.parse().unwrap()).collect()
}

#[test]
fn a_queue_is_read_whole_and_in_order_whatever_its_answers_cover() {
    let world = World::with_cluster();
    fill(&world);

    assert_eq!(keys(&world, "--exit-at-end"), Vec::from_iter(0..MESSAGES));
    assert_eq!(keys(&world, "--from @690 --until @2345"), Vec::from_iter(690..2345));
    let rare = Vec::from_iter((0..MESSAGES).filter(|number| tag_of(*number) == "rare"));
    assert_eq!(keys(&world, "--exit-at-end --tag rare"), rare);

    world.ok("backup create all.rmq");
    world.ok("backup restore all.rmq --rename Mixed=Copy --yes");
    let copied = world.ok("consume Copy -f %k --exit-at-end");
    assert!(copied.lines().map(|key| key.parse::<usize>().unwrap()).eq(0..MESSAGES));
}

#[test]
fn a_limit_of_the_topic_slows_the_reader_and_hides_no_message() {
    let world = World::with_cluster();
    world.ok("topic create Mixed --queues 1");
    world.ok("produce Mixed m --key %i --count 900 --batch 50 --quiet");
    world.ok("limit set topic Mixed --receive-messages 600");

    assert_eq!(keys(&world, "--exit-at-end"), Vec::from_iter(1..=900));
}

#[test]
fn questions_about_all_topics_find_the_few_that_have_messages() {
    let world = World::with_cluster();
    let topics = String::from_iter((0..40).map(|number| format!("  T{number}: {{queues: 4}}\n")));
    std::fs::write(world.path().join("cluster.yaml"), format!("topics:\n{topics}")).unwrap();
    world.ok("apply -f cluster.yaml --yes");
    world.ok("produce T7 m --key wanted --count 3 --queue 3");
    world.ok("produce T39 m --key wanted --count 2 --queue 0");
    world.ok("produce T20 m --key other");
    world.ok("group create billing");
    world.ok("offset reset billing T7 --to @1 --new --yes");
    let rows = |line: &str| serde_json::from_str::<Vec<Value>>(&world.ok(line)).unwrap();

    let mut found = BTreeMap::new();
    for row in rows("find wanted -o json") {
        *found.entry(row["topic"].as_str().unwrap().to_owned()).or_insert(0) += 1;
    }
    assert_eq!(found, BTreeMap::from([("T39".to_owned(), 2), ("T7".to_owned(), 3)]));

    // The question about one topic uses the requests of Apache.
    let of_all = rows("stats -o json");
    for topic in ["T7", "T39", "T0"] {
        let without_rates = |row: &Value| (row["group"].clone(), row["behind"].clone());
        let alone = rows(&format!("stats {topic} -o json"));
        let among_all = of_all.iter().filter(|row| row["topic"] == topic);
        assert_eq!(
            Vec::from_iter(among_all.map(without_rates)),
            Vec::from_iter(alone.iter().map(without_rates))
        );
    }
    assert!(of_all.iter().any(|row| row["group"] == "billing" && row["behind"] == 2), "{of_all:?}");

    world.ok("backup create all.rmq");
    world.ok("compare all.rmq --full");
}
