//! Tests `rmq store` on store directories that a Java broker wrote, and the commands for damage.

use std::fs;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Output;

use rmq::engine::util::file_lock::FileLock;

use crate::support::waiting::until;
use crate::world::World;

/// Unpacks a Java store into `world` and returns its root directory.
pub fn java_store(world: &World, name: &str) -> PathBuf {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/store/{name}.tar.gz"));
    let bytes = flate2::read::GzDecoder::new(fs::File::open(archive).expect("an archive"));
    tar::Archive::new(bytes).unpack(world.path()).expect("room for a store");
    world.path().join("store")
}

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

/// Starts a cluster in which the first of three messages of topic `T` is damaged on `broker-a`.
/// The slave is down, so the repair waits.
pub fn world_with_damage() -> World {
    let world = World::without_cluster();
    world.ok("up --topology 2m-2s-sync");
    world.ok("topic create T --queues 1 --broker broker-a");
    world.ok("produce T body-%i --count 3");
    world.ok("kill broker-a-s");
    let log = "state/rmq/clusters/default/store/broker-a/commitlog/00000000000000000000";
    let log = fs::File::options().write(true).open(world.path().join(log)).unwrap();
    // In the body of the first record.
    log.write_all_at(b"X", 90).unwrap();
    until("the damage is found", || world.tried("broker scrub --broker broker-a").is_err());
    world
}

#[test]
fn a_damaged_message_waits_for_the_slave_until_it_is_given_up() {
    let world = world_with_damage();
    let findings = || String::from_utf8(world.rmq(&["doctor", "-o", "json"]).stdout).unwrap();
    assert!(findings().contains("damage-waits"));
    world.ok("broker skip-damaged --broker broker-a --yes");
    assert_eq!(world.ok("consume T --from first --exit-at-end"), "body-2\nbody-3\n");
    assert!(findings().contains("1 lost; T queue 0 offset 0"));
}

#[test]
fn hand_over_leaves_a_store_without_light_queues_intact() {
    let world = World::without_cluster();
    java_store(&world, "java-4.9.7-clean");
    let done = "0\n0 messages in 0 light queues; Apache can open the store\n";
    assert_eq!(run(&world, &["store", "hand-over", "store"]), done);
    assert!(run(&world, &["store", "verify", "store"]).starts_with("0\nChecked 875 messages"));
}
