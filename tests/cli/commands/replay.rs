//! Checks the copies that `rmq replay` sends, their pace, and what it refuses.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::common::files::write_file;
use crate::common::messages::{messages_by_queue, stored, until_stored};
use crate::common::output::{jsonl_rows, text};
use crate::world::{World, assert_ends};

fn read(world: &World, topic: &str) -> Vec<Value> {
    jsonl_rows(world, &format!("consume {topic} --exit-at-end"))
}

#[test]
fn copies_keep_their_content_and_order_but_no_id_delay_or_transaction() {
    let world = World::with_cluster();
    world.ok("topic create Orders Copy Restored --queues 1");
    write_file(&world, "body", [0xff, 0, b' ']);
    world.ok(&format!(
        "produce Orders --file {} --tag raw --key k",
        world.path().join("body").display()
    ));
    world.ok("produce Orders delayed --delay 1h --property shop=1");
    world.ok("fast-forward 1h");
    world.ok("produce Orders committed --transaction commit");
    until_stored(&world, "Orders", 3);

    let backup = world.path().join("backup").display().to_string();
    world.ok(&format!("backup create {backup}"));
    world.ok("replay Orders --to Copy --speed max");
    world.ok(&format!("replay Orders --from-backup {backup} --to Restored --speed max"));
    let originals = read(&world, "Orders");
    for topic in ["Copy", "Restored"] {
        until_stored(&world, topic, 3);
        let copies = read(&world, topic);
        let content = |row: &Value| json!([row["body"], row["bodyHex"], row["tag"], row["keys"]]);
        assert!(copies.iter().map(content).eq(originals.iter().map(content)));
        assert!(
            copies
                .iter()
                .zip(&originals)
                .all(|(copy, original)| copy["msgId"] != original["msgId"])
        );
        let properties = Vec::from_iter(copies.iter().map(|copy| copy["properties"].clone()));
        assert_eq!(properties, [json!({}), json!({"shop": "1"}), json!({})]);
    }
}

#[test]
fn each_queue_keeps_its_order_in_another_cluster() {
    let (source, target) = (World::with_cluster(), World::with_cluster());
    for world in [&source, &target] {
        world.ok("topic create Orders --queues 4");
    }
    source.ok("produce Orders order-%i --count 3000");
    until_stored(&source, "Orders", 3000);
    target.ok(&format!("context add prod -n {} --read-only", source.namesrv()));
    target.ok("replay Orders --from-context prod --speed max");
    until_stored(&target, "Orders", 3000);
    let bodies = |world: &World| {
        let mut rows = read(world, "Orders");
        rows.sort_by_key(|row| row["queueId"].as_i64());
        Vec::from_iter(rows.iter().map(|row| row["body"].clone()))
    };
    assert_eq!(bodies(&target), bodies(&source));
    assert_eq!(messages_by_queue(&target, "Orders").len(), 4);

    // For the target, the source is no local cluster.
    let towards_source =
        format!("replay Orders --from-context default -n {} --speed max", source.namesrv());
    let output = target.run(&towards_source);
    assert_ends(&output, 2, "3000 messages from topic Orders of context default to topic Orders");
    assert!(text(&output.stderr).contains(&source.namesrv()));
    assert_eq!(stored(&source, "Orders"), 3000);

    let other_name = source.namesrv().replace("127.0.0.1", "localhost");
    target.ok(&format!("context add same -n {other_name}"));
    assert_ends(
        &target.run("replay Orders --from-context prod --context same --yes"),
        2,
        "which is read",
    );
}

#[test]
fn a_time_range_is_replayed_at_its_pace() {
    let world = World::with_cluster();
    world.ok("topic create Orders Copy --queues 2");
    world.ok("produce Orders %i --count 5 --rate 4");
    until_stored(&world, "Orders", 5);
    let mut times = Vec::from_iter(
        read(&world, "Orders").iter().map(|row| row["storeTimestamp"].as_u64().unwrap()),
    );
    times.sort_unstable();

    let began = Instant::now();
    world.ok(&format!(
        "replay Orders --to Copy --from {} --until {} --speed 0.5x",
        times[1], times[4]
    ));
    assert!(began.elapsed() >= Duration::from_millis(2 * (times[3] - times[1])));
    until_stored(&world, "Copy", 3);
    assert_eq!(world.ok("consume Copy --tail 10"), "2\n3\n4\n");
}

#[test]
fn expressions_are_checked_against_all_messages_before_one_is_sent() {
    let world = World::with_cluster();
    world.ok("topic create Orders Copy --queues 1");
    world.ok(r#"produce Orders {"n":%i,"email":"a@b"} --count 3 --tag json"#);
    world.ok("produce Orders text");
    until_stored(&world, "Orders", 4);

    let replay = "replay Orders --to Copy --speed max";
    assert_ends(&world.run(&format!(r#"{replay} --edit .body.email="x""#)), 2, "--edit fails");
    assert_ends(&world.run(&format!("{replay} --where .body.n>1")), 1, "nothing was sent");
    let misspelt = format!("{replay} --where .body.n?>0 --edit del(.body.emial)");
    assert_ends(&world.run(&misspelt), 2, "--edit changes none of 3 messages");
    write_file(&world, "damaged", "RMQBAK");
    let damaged = world.path().join("damaged");
    assert_ends(
        &world.run(&format!("{replay} --from-backup {}", damaged.display())),
        1,
        "no intact backup",
    );
    assert_eq!(stored(&world, "Copy"), 0);

    world.ok(&format!(r#"{replay} --where .body.n?>2 --edit .body.email="x""#));
    assert_eq!(world.ok("consume Copy --exactly 1 --within 500ms"), "{\"n\":3,\"email\":\"x\"}\n");
}
