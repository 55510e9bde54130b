//! Tests a store that replicates another store. The logs and queues of the two stores must become
//! equal, whatever the size of the received pieces. The replica must reject data that does not fit.

use std::path::Path;

use proptest::prelude::*;
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{PhysicalOffset, QueueId};
use rmq_store::{AppendStatus, RefusedReason, Replica, ReplicaError, Store, StoreConfig};
use rmq_util::clock::TimestampMs;

use crate::store::own::{check, fill};
use crate::store::waiting::{append, wait_dispatched};
use crate::support::stores::{Message, group, open, small_config};

fn replica_config(root: &Path) -> StoreConfig {
    StoreConfig { is_replica: true, ..small_config(root) }
}

/// Sends the log of `master` to `replica` from the offset that it needs, in pieces of the given
/// sizes.
fn copy(master: &Store, replica: &mut Replica, mut sizes: impl Iterator<Item = usize>) {
    let mut at = replica.begin().unwrap();
    while let Some(bytes) = master.log_bytes(at, sizes.next().unwrap()) {
        replica.append(at, &bytes).unwrap();
        at = at.plus(bytes.len() as i64);
    }
    assert_eq!(at, master.max_physical_offset());
}

/// Returns names and content of the log files.
fn log_files(root: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = std::fs::read_dir(root.join("commitlog")).unwrap();
    let mut files: Vec<_> = entries
        .map(|entry| entry.unwrap())
        .map(|entry| {
            (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap())
        })
        .collect();
    files.sort();
    files
}

#[test]
fn a_copy_has_the_same_bytes_and_queues() {
    let master_dir = tempfile::tempdir().unwrap();
    let slave_dir = tempfile::tempdir().unwrap();
    let config = small_config(master_dir.path());
    let master = open(config.clone());
    let expected = fill(&master, &config, 900);
    let slave = open(replica_config(slave_dir.path()));
    copy(&master, &mut slave.replica().unwrap(), std::iter::repeat(32_768));
    assert_eq!(slave.max_physical_offset(), master.max_physical_offset());
    wait_dispatched(&slave);
    check(&slave, &expected);
    let found = slave.query_index("T", "key-77", 1, TimestampMs(0), TimestampMs(i64::MAX)).0;
    assert_eq!(found.records.len(), 1);
    master.close().unwrap();
    slave.close().unwrap();
    assert!(log_files(master_dir.path()).len() > 2);
    assert_eq!(log_files(slave_dir.path()), log_files(master_dir.path()));
}

#[test]
fn messages_are_not_put_to_a_replica() {
    let dir = tempfile::tempdir().unwrap();
    let config = replica_config(dir.path());
    let slave = open(config.clone());
    let (group, _receiver) = group(&slave, &config, &[Message::new("T", 0, "x")]);
    assert_eq!(slave.submit(group).unwrap_err().reason, RefusedReason::Replica);
    let other = tempfile::tempdir().unwrap();
    assert!(open(small_config(other.path())).replica().is_none());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]

    /// Pieces of any size, with proper and improper restarts between them.
    #[test]
    fn pieces_and_restarts_change_nothing(
        sizes in prop::collection::vec(prop_oneof![1usize..40, 1usize..40_000], 1..40),
        restarts in prop::collection::vec((0usize..60, any::<bool>()), 0..4),
        bodies in prop::collection::vec(0usize..3000, 50..150),
    ) {
let master_dir = tempfile::tempdir().unwrap();
let slave_dir = tempfile::tempdir().unwrap();
        let config = small_config(master_dir.path());
        let master = open(config.clone());
        let messages: Vec<Message> = bodies
            .iter()
            .enumerate()
            .map(|(at, len)| Message::new("T", (at % 3) as i32, vec![at as u8; *len]))
            .collect();
        for result in append(&master, &config, &messages) {
            prop_assert_eq!(result.status, AppendStatus::Stored);
        }
        let mut slave = open(replica_config(slave_dir.path()));
        let mut replica = slave.replica().unwrap();
        let mut at = replica.log_end();
        // A connection begins with the newest record once more: `at` goes back.
        let mut furthest = at;
        for (step, size) in sizes.iter().cycle().enumerate() {
            if let Some((_, clean)) = restarts.iter().find(|(when, _)| *when == step) {
                drop(replica);
                if *clean {
                    slave.close().unwrap();
                }
                drop(slave);
                slave = open(replica_config(slave_dir.path()));
                replica = slave.replica().unwrap();
                prop_assert!(replica.log_end() <= furthest);
                at = replica.begin().unwrap();
            }
            let Some(bytes) = master.log_bytes(at, *size) else { break };
            replica.append(at, &bytes).unwrap();
            at = at.plus(bytes.len() as i64);
            furthest = furthest.max(at);
        }
        prop_assert_eq!(replica.log_end(), master.max_physical_offset());
        wait_dispatched(&master);
        wait_dispatched(&slave);
        for queue in 0..3 {
            prop_assert_eq!(
                slave.max_offset("T", QueueId(queue)),
                master.max_offset("T", QueueId(queue))
            );
        }
        drop(replica);
        master.close().unwrap();
        slave.close().unwrap();
        prop_assert_eq!(log_files(slave_dir.path()), log_files(master_dir.path()));
    }
}

/// A new slave receives only the last file, as from Apache.
#[test]
fn an_empty_log_begins_at_any_file() {
    let master_dir = tempfile::tempdir().unwrap();
    let slave_dir = tempfile::tempdir().unwrap();
    let config = small_config(master_dir.path());
    let master = open(config.clone());
    fill(&master, &config, 900);
    let size = master.log_file_size() as i64;
    let start = PhysicalOffset(master.max_physical_offset().0 / size * size);
    assert!(start.0 > 0);
    let slave = open(replica_config(slave_dir.path()));
    let mut replica = slave.replica().unwrap();
    let bytes = master.log_bytes(start, 1 << 20).unwrap();
    let refused = replica.append(start.plus(1), &bytes).unwrap_err();
    assert_eq!(refused, ReplicaError::NoFileStart { found: start.plus(1), file_size: size as u64 });
    replica.append(start, &bytes).unwrap();
    wait_dispatched(&master);
    wait_dispatched(&slave);
    assert_eq!(slave.min_physical_offset(), start);
    for queue in (0..4).map(QueueId) {
        assert_eq!(slave.max_offset("T", queue), master.max_offset("T", queue));
        assert!(slave.min_offset("T", queue).0 > 0);
    }
    drop(replica);
    slave.close().unwrap();
    let slave = open(replica_config(slave_dir.path()));
    assert_eq!(slave.replica().unwrap().log_end(), master.max_physical_offset());
}

#[test]
fn what_does_not_belong_there_is_refused_and_leaves_the_log_as_it_was() {
    let master_dir = tempfile::tempdir().unwrap();
    let slave_dir = tempfile::tempdir().unwrap();
    let config = small_config(master_dir.path());
    let master = open(config.clone());
    fill(&master, &config, 10);
    let slave = open(replica_config(slave_dir.path()));
    let mut replica = slave.replica().unwrap();
    let first = master.log_bytes(PhysicalOffset(0), 1 << 20).unwrap();
    replica.append(PhysicalOffset(0), &first).unwrap();
    let end = replica.log_end();
    let not_next = replica.append(PhysicalOffset(5), &[]).unwrap_err();
    assert_eq!(not_next, ReplicaError::NotNext { expected: end, found: PhysicalOffset(5) });
    assert!(not_next.is_divergence());
    // The records contain another physical offset than the one at which they would be stored.
    let moved = replica.append(end, &first).unwrap_err();
    assert!(
        matches!(&moved, ReplicaError::NoRecord { at, problem }
        if *at == end && problem.contains("offset 0")),
        "{moved}"
    );
    let garbage = replica.append(end, &[0xff; 64]).unwrap_err();
    assert!(matches!(garbage, ReplicaError::NoRecord { .. }), "{garbage}");
    let huge = replica.append(end, &[0x7f, 0, 0, 0, 0xda, 0xa3, 0x20, 0xa7]).unwrap_err();
    assert!(huge.to_string().contains("mappedFileSizeCommitLog"), "{huge}");
    assert_eq!(replica.log_end(), end);
    // After all rejected data, replication continues.
    append(&master, &config, &[Message::new("T", 0, "one more")]);
    copy(&master, &mut replica, std::iter::repeat(100));
    assert_eq!(replica.log_end(), master.max_physical_offset());
}

/// The master lost its newest messages and stored others of the same sizes, as after a power cut.
#[test]
fn nothing_is_appended_to_messages_that_the_master_lost() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [lost, kept, slave_dir] = dirs.each_ref().map(|dir| dir.path());
    let send = |root: &Path, bodies: &[&'static str]| {
        let config = small_config(root);
        let master = open(config.clone());
        let messages: Vec<_> = bodies.iter().map(|body| Message::new("T", 0, *body)).collect();
        append(&master, &config, &messages);
        master
    };
    send(lost, &["one", "two"]).close().unwrap();
    copy_dir(lost, kept);
    let master = send(lost, &["old"]);
    let slave = open(replica_config(slave_dir));
    copy(&master, &mut slave.replica().unwrap(), std::iter::repeat(1000));
    let end = slave.max_physical_offset();
    let master = send(kept, &["new"]);
    assert_eq!(master.max_physical_offset(), end);
    append(&master, &small_config(kept), &[Message::new("T", 0, "next")]);
    let refuses = |slave: &Store| {
        let mut replica = slave.replica().unwrap();
        let at = replica.begin().unwrap();
        assert!(at < end);
        let refused = replica.append(at, &master.log_bytes(at, 10_000).unwrap()).unwrap_err();
        assert_eq!(refused, ReplicaError::Differs { from: at, end });
        assert_eq!(replica.log_end(), end);
    };
    refuses(&slave);
    slave.close().unwrap();
    drop(slave);
    refuses(&open(replica_config(slave_dir)));
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(|entry| entry.unwrap()) {
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &to)
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

/// The recorded data of a replication connection between two Apache brokers.
#[test]
fn takes_what_an_apache_master_sends() {
    let stream = include_bytes!("../wire/replication/ha-master-to-slave.bin");
    let dir = tempfile::tempdir().unwrap();
    let slave = open(replica_config(dir.path()));
    let mut replica = slave.replica().unwrap();
    let mut rest = &stream[..];
    let mut records = 0;
    while let Some((head, behind)) = rest.split_at_checked(12) {
        let at = i64::from_be_bytes(head[..8].try_into().unwrap());
        let len = i32::from_be_bytes(head[8..].try_into().unwrap()) as usize;
        replica.append(PhysicalOffset(at), &behind[..len]).unwrap();
        rest = &behind[len..];
    }
    assert!(rest.is_empty());
    wait_dispatched(&slave);
    for (topic, queues) in slave.topics() {
        for queue in queues {
            for unit in slave.units(&topic, queue, Default::default(), 10_000).unwrap() {
                let record = slave.record_at(unit.physical_offset, None).unwrap().unwrap();
                Record::decode(&record).unwrap().check_body().unwrap();
                records += 1;
            }
        }
    }
    assert_eq!(records, 600);
    // The last report of the slave on the recorded connection.
    let reports = include_bytes!("../wire/replication/ha-slave-to-master.bin");
    let last = i64::from_be_bytes(*reports.last_chunk().unwrap());
    assert_eq!(replica.log_end().0, last);
}
