//! The broker reads settings files of a Java broker, and writes files that a Java broker can read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::broker::support::tables_of;
use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::state::catalog::Topics;
use rmq_broker::state::catalog::groups::Groups;
use rmq_broker::state::catalog::offsets::Offsets;
use rmq_broker::state::catalog::wake::Wake;
use rmq_protocol::names::{QueueId, QueueOffset};

/// The `config` directory of a store that Apache 4.9.7 wrote.
fn java_config() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/engine/wire/config/clean")
}

fn config(root: &Path) -> BrokerConfig {
    let text = format!("brokerName=broker-a\nstorePathRootDir={}\n", root.display());
    crate::broker::support::config(&text)
}

fn java_store() -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    let target = root.path().join("config");
    std::fs::create_dir(&target).unwrap();
    for file in std::fs::read_dir(java_config()).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), target.join(file.file_name())).unwrap();
    }
    root
}

/// Returns the lines of a formatted fastjson file with their counts, because the order of its maps
/// is arbitrary.
fn lines(path: &Path) -> BTreeMap<String, usize> {
    let text = std::fs::read_to_string(path).unwrap();
    let mut lines = BTreeMap::new();
    for line in text.lines() {
        *lines.entry(line.trim_end_matches(',').to_owned()).or_default() += 1;
    }
    lines
}

#[test]
fn offsets_of_a_java_broker_are_read_and_written_back() {
    let root = java_store();
    let config = config(root.path());
    let path = config.config_file("consumerOffset.json");
    let before = lines(&path);
    assert!(before.len() > 3, "the captured file is empty");
    let offsets = Offsets::open(&tables_of(&config), &config).unwrap();
    let table = offsets.to_table();
    assert!(!table.offset_table.is_empty());
    // Without changes, the file is not written.
    let modified = std::fs::metadata(&path).unwrap().modified().unwrap();
    offsets.save();
    assert_eq!(std::fs::metadata(&path).unwrap().modified().unwrap(), modified);
    // After a change and its reversal, the file has the same lines as before.
    let (key, queues) = table.offset_table.iter().find(|(_, queues)| !queues.is_empty()).unwrap();
    let (topic, group) = key.split_once('@').unwrap();
    let (queue, offset) = queues.iter().next().unwrap();
    offsets.commit(group, topic, *queue, offset.plus(1));
    offsets.save();
    assert_eq!(
        Offsets::open(&tables_of(&config), &config).unwrap().get(group, topic, *queue),
        Some(offset.plus(1))
    );
    offsets.commit(group, topic, *queue, *offset);
    offsets.save();
    assert_eq!(lines(&path), before);
}

#[test]
fn unknown_keys_of_the_offsets_are_kept() {
    let root = java_store();
    let config = config(root.path());
    let path = config.config_file("consumerOffset.json");
    std::fs::write(&path, r#"{"offsetTable":{"T@G":{0:1}},"later":{"T@G":{0:"订单"}}}"#).unwrap();
    for offset in [2, 3].map(QueueOffset) {
        let offsets = Offsets::open(&tables_of(&config), &config).unwrap();
        offsets.commit("G", "T", QueueId(0), offset);
        offsets.save();
        assert_eq!(
            Offsets::open(&tables_of(&config), &config).unwrap().get("G", "T", QueueId(0)),
            Some(offset)
        );
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(text.matches(r#""later":{"T@G":{"0":"订单"}},"#).count(), 1, "{text}");
    }
}

#[test]
fn settings_of_a_java_broker_are_kept() {
    let root = java_store();
    let config = config(root.path());
    let path = config.config_file("topics.json");
    let before = lines(&path);
    let topics = Topics::open(&tables_of(&config), &config, Wake::default()).unwrap();
    let version = topics.version();
    topics.create_if_absent("new", 1, 6, 0).unwrap();
    topics.remove("new");
    assert_eq!(topics.version().counter, version.counter + 2);
    // Only the data version differs.
    let is_version = |line: &String| line.contains("\"counter\"") || line.contains("\"timestamp\"");
    let without = |lines: BTreeMap<String, usize>| -> BTreeMap<String, usize> {
        lines.into_iter().filter(|(line, _)| !is_version(line)).collect()
    };
    assert_eq!(without(lines(&path)), without(before));

    let path = config.config_file("subscriptionGroup.json");
    if path.exists() {
        let groups = Groups::open(&tables_of(&config)).unwrap();
        let before = without(lines(&path));
        groups.get_or_create(&config, "new").unwrap();
        groups.remove("new");
        assert_eq!(without(lines(&path)), before);
    }
}

#[test]
fn groups_forget_their_offsets_when_told() {
    let root = tempfile::tempdir().unwrap();
    let offsets = Offsets::open(&tables_of(&config(root.path())), &config(root.path())).unwrap();
    for (group, topic) in [("g", "t"), ("g", "u"), ("other", "t")] {
        offsets.commit(group, topic, QueueId(0), QueueOffset(5));
    }
    // A client may commit a smaller offset.
    offsets.commit("g", "t", QueueId(0), QueueOffset(2));
    assert_eq!(offsets.get("g", "t", QueueId(0)), Some(QueueOffset(2)));
    assert_eq!(offsets.topics_of("g").len(), 2);
    offsets.forget_group("g");
    assert!(offsets.topics_of("g").is_empty());
    assert_eq!(offsets.groups_of("t"), ["other".into()]);
    assert_eq!(offsets.get("g", "t", QueueId(0)), None);
}
