//! Checks `rmq store` on stores that a Java broker or a newer release has written.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Output;

use rmq_util::file_lock::FileLock;

use crate::common::files::{read_file, write_file};
use crate::common::stores::java_store;
use crate::world::World;

/// Returns exit code, standard output and standard error, with `[DIR]` in place of the world's
/// directory.
fn shown(world: &World, output: &Output) -> String {
    let text = |bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes).into_owned();
        text.replace(&world.path().display().to_string(), "[DIR]")
    };
    let code = output.status.code().expect("an exit code");
    format!("{code}\n{}{}", text(&output.stdout), text(&output.stderr))
}

fn run(world: &World, arguments: &[&str]) -> String {
    shown(world, &world.rmq(arguments))
}

const READ: &str = "Checked 875 messages from offset 0 to 201664, 875 entries of 18 queues, \
                    1739 entries of 1 index files, 9 tables\n";

fn flip(path: &Path, at: u64) {
    let mut bytes = fs::read(path).expect("a file");
    bytes[at as usize] ^= 1;
    fs::File::create(path).and_then(|mut file| file.write_all(&bytes)).expect("a written file");
}

#[test]
fn verify_says_what_is_wrong_and_where() {
    let world = World::without_cluster();
    let store = java_store(&world, "java-4.9.7-clean");
    assert_eq!(run(&world, &["store", "verify", "store"]), format!("0\n{READ}"));
    assert_eq!(run(&world, &["store", "verify", "store", "-q", "-o", "json"]), "0\n[]\n");
    // The body of the first record begins at byte 88.
    flip(&store.join("commitlog/00000000000000000000"), 88);
    let found = run(&world, &["store", "verify", "store"]);
    let lines: Vec<&str> = found.lines().collect();
    let [code, header, line, read, error, hint] = lines[..] else { panic!("{found}") };
    assert_eq!((code, read), ("1", READ.replace("875 m", "874 m").trim_end()));
    assert!(header.starts_with("SEVERITY  FILE"), "{found}");
    assert_eq!(error, "error: 1 error and 0 warnings");
    assert!(hint.starts_with("hint: the message is lost"), "{hint}");
    let cells: Vec<&str> = line.split("  ").map(str::trim).filter(|c| !c.is_empty()).collect();
    let [severity, file, byte, problem, message] = cells[..] else { panic!("{found}") };
    assert_eq!((severity, byte), ("error", "0"));
    assert_eq!(file, "store/commitlog/00000000000000000000");
    assert!(problem.ends_with("is damaged") && message.contains(" 0:0 "), "{found}");
}

#[test]
fn dump_shows_messages_and_damage() {
    let world = World::without_cluster();
    let store = java_store(&world, "java-4.9.7-clean");
    flip(&store.join("commitlog/00000000000000000000"), 5);
    let found = run(&world, &["store", "dump", "store", "--limit", "2"]);
    let lines: Vec<&str> = found.lines().collect();
    assert_eq!(lines.len(), 4, "{found}");
    assert!(lines[1].contains("LOG OFFSET") && lines[1].ends_with("DAMAGE"), "{found}");
    assert!(lines[2].contains("magic"), "{found}");
    let json = world.rmq(&["store", "dump", "store", "--body", "-o", "jsonl"]);
    let text = String::from_utf8(json.stdout).expect("text");
    assert_eq!(text.lines().count(), 875);
    assert!(text.lines().all(|line| line.starts_with("{\"physicalOffset\":")), "{text}");
    for part in ["units", "index", "checkpoint"] {
        let rows = run(&world, &["store", "dump", "store", "--part", part, "-o", "name"]);
        assert!(rows.starts_with("0\n") && rows.lines().count() > 3, "{part}: {rows}");
    }
}

#[test]
fn repair_asks_first_and_rebuild_says_what_it_made() {
    let world = World::without_cluster();
    let store = java_store(&world, "java-4.9.7-clean");
    fs::write(store.join("checkpoint"), [0x7f; 4096]).expect("a written file");
    let would = run(&world, &["store", "repair", "store", "--dry-run"]);
    assert!(would.contains("would be done"), "{would}");
    let refused = run(&world, &["store", "repair", "store"]);
    assert!(refused.starts_with("2\nerror: ") && refused.contains("--yes"), "{refused}");
    let done = run(&world, &["store", "repair", "store", "--yes", "-o", "name"]);
    assert_eq!(done, "0\nstore/checkpoint\n");
    let again = run(&world, &["store", "repair", "store", "--yes"]);
    assert_eq!(again, "0\nNothing to repair\n");
    fs::remove_dir_all(store.join("consumequeue")).expect("a removed folder");
    let made = run(&world, &["store", "rebuild", "store"]);
    assert_eq!(made, "0\n875 messages in 18 queues, from 875 records up to offset 201664\n");
}

#[test]
fn rebuild_makes_no_index_whose_sizes_it_would_have_to_guess() {
    let world = World::without_cluster();
    let index = java_store(&world, "java-4.9.7-clean").join("index");
    // The length for 500 slots and 3,000 entries, which other settings can also produce.
    let file = fs::read_dir(&index).unwrap().next().unwrap().unwrap().path();
    fs::File::options().write(true).open(file).unwrap().set_len(62_040).unwrap();

    let made = run(&world, &["store", "rebuild", "store"]);
    assert!(made.starts_with("0\n875 messages"), "{made}");
    assert!(!index.exists(), "a broker does not start with an index of the default sizes");
}

#[cfg_attr(
    any(feature = "portable", not(target_os = "linux")),
    ignore = "the process that has a port or lock is unknown"
)]
#[test]
fn a_store_in_use_is_left_alone() {
    let world = World::without_cluster();
    let store = java_store(&world, "java-4.9.7-clean");
    // A running broker has this lock.
    let _lock = FileLock::lock(&store.join("lock")).expect("a free lock");
    for command in ["verify", "dump", "rebuild"] {
        let refused = run(&world, &["store", command, "store"]);
        assert!(refused.starts_with("1\nerror: the store store is in use by "), "{refused}");
        let pid = format!("(pid {})", std::process::id());
        assert!(refused.contains(&pid) && refused.contains("\nhint: "), "{refused}");
    }
}

#[test]
fn hand_over_leaves_a_store_without_light_queues_intact() {
    let world = World::without_cluster();
    java_store(&world, "java-4.9.7-clean");
    let done = "0\n0 messages in 0 light queues; Apache can open the store\n";
    assert_eq!(run(&world, &["store", "hand-over", "store"]), done);
    assert!(run(&world, &["store", "verify", "store"]).starts_with("0\nChecked 875 messages"));
}

#[test]
fn a_store_keeps_unknown_keys_and_is_refused_if_it_is_newer() {
    let world = World::without_cluster();
    let topics = "own/store/broker-a/config/topics.json";
    let format = "own/store/broker-a/rmq.format";
    let with_topic = |name: &str| {
        world.ok("up --dir own");
        world.ok(&format!("topic create {name}"));
        world.ok("down --dir own");
        String::from_utf8(read_file(&world, topics)).unwrap()
    };
    let text =
        with_topic("First").replace(r#""topicName":"First""#, r#""later":[7],"topicName":"First""#);
    write_file(&world, topics, text);
    // Version 0.1.1 writes no checksum.
    write_file(&world, format, "4\n");
    let text = with_topic("Second");
    let table: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(table["topicConfigTable"]["First"]["later"][0], 7);
    assert_eq!(read_file(&world, format), b"4\ncrc32=1a260816\n");
    write_file(&world, format, "5\ncrc32=033d3957\n");
    let refusal = world.tried("store verify own/store/broker-a").unwrap_err();
    assert!(refusal.contains("in format 5"), "{refusal}");
    write_file(&world, format, "40\n");
    write_file(&world, topics, "of another kind");
    for line in
        ["up --dir own", "store verify own/store/broker-a", "store rebuild own/store/broker-a -y"]
    {
        let refusal = world.tried(line).unwrap_err();
        assert!(refusal.contains("in format 40"), "{refusal}");
    }
    assert_eq!(
        (read_file(&world, format), read_file(&world, topics)),
        (b"40\n".into(), b"of another kind".into())
    );
}
