//! Checks that a slave appends nothing when its log differs from the log of its master. Also checks
//! that a master with `SYNC_FLUSH` sends each message to its slaves as soon as the message is
//! flushed.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::broker::replication::{Master, Slave, log_of, slave_of};
use crate::broker::support::TestBroker;
use crate::support::waiting::PATIENCE;

/// The log of an Apache master, and a slave that has replicated its beginning.
struct Copied {
    root: tempfile::TempDir,
    listener: TcpListener,
    log: Vec<u8>,
    end: usize,
}

impl Copied {
    /// Sends the first `bytes` bytes of the log to a new slave, which keeps the complete records.
    async fn up_to(bytes: usize) -> Self {
        let root = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (log, _) = log_of(include_bytes!("../wire/replication/ha-master-to-slave.bin"));
        let copied = Self { root, listener, log, end: 0 };
        let slave = copied.start_slave().await;
        let mut master = Master::accept(&copied.listener).await;
        assert_eq!(master.report().await, 0);
        master.send(0, &copied.log[..bytes]).await;
        let end = master.report().await as usize;
        assert!(end > 0 && end <= bytes);
        slave.broker.stop().await;
        Self { end, ..copied }
    }

    async fn start_slave(&self) -> TestBroker {
        let address = self.listener.local_addr().unwrap();
        let properties = format!(
            "{}mappedFileSizeCommitLog=131072\nhaSendHeartbeatInterval=50\n",
            slave_of(&address.to_string())
        );
        TestBroker::start(self.root.path(), &properties).await
    }

    /// Starts the slave and lets it connect twice to a master with `log`, which sends heartbeats at
    /// the end of its log. Each time, the slave must disconnect without reporting more than it had.
    async fn is_refused(&self, log: &[u8]) {
        let slave = self.start_slave().await;
        for _ in 0..2 {
            let mut master = Master::accept(&self.listener).await;
            let asked = master.report().await as usize;
            assert!(asked <= self.end);
            let at = asked.min(log.len());
            let rest = &log[at..];
            let end = at + rest.len();
            for (at, bytes) in [(at, rest), (end, &[]), (end, &[])] {
                let mut transfer = (at as i64).to_be_bytes().to_vec();
                transfer.extend((bytes.len() as i32).to_be_bytes());
                transfer.extend(bytes);
                // The slave may have disconnected already.
                drop(master.0.write_all(&transfer).await);
            }
            let leaving = async {
                while let Ok(report) = master.0.read_i64().await {
                    assert!(report as usize <= self.end, "it appended");
                }
            };
            tokio::time::timeout(PATIENCE, leaving).await.expect("the slave stays");
        }
        assert_eq!(slave.broker.store().max_physical_offset().0 as usize, self.end);
        slave.broker.stop().await;
    }
}

/// The master lost the end of its log and stored other messages of the same sizes. The slave
/// detects this again after a restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_slave_never_appends_to_messages_that_its_master_does_not_have() {
    let copied = Copied::up_to(5000).await;
    let mut other = copied.log[..20_000].to_vec();
    other[copied.end - 1] ^= 1;
    for _ in 0..2 {
        copied.is_refused(&other).await;
    }
    // The same slave replicates from a master with an equal log.
    let slave = copied.start_slave().await;
    let mut master = Master::accept(&copied.listener).await;
    let at = master.report().await;
    master.send(at, &copied.log[at as usize..20_000]).await;
    while master.report().await <= copied.end as i64 {}
    slave.broker.stop().await;
}

/// The master lost the end of its log and has stored nothing since. The slave keeps these messages:
/// it has the only copy.
#[tokio::test(flavor = "multi_thread")]
async fn a_slave_that_is_ahead_of_its_master_keeps_what_it_has() {
    let copied = Copied::up_to(5000).await;
    let ends = record_ends(&copied.log[..copied.end]);
    let newest = ends[ends.len() - 2];
    copied.is_refused(&copied.log[..newest]).await;
    copied.is_refused(&copied.log[..ends[0]]).await;
}

/// The slave's log ends with a full file, that is, after a blank record. Only the header of a blank
/// is compared, not its content.
#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_file_is_compared_too() {
    const FILE: usize = 131_072;
    let copied = Copied::full_file().await;
    assert_eq!(copied.end, FILE);
    let blank = *record_ends(&copied.log[..FILE]).last().unwrap();
    let mut other = copied.log[..FILE + 5000].to_vec();
    // Another message in place of the blank.
    other[blank + 3] ^= 1;
    copied.is_refused(&other).await;
    other[blank + 3] ^= 1;
    other[blank + 8..FILE].fill(7);
    let slave = copied.start_slave().await;
    let mut master = Master::accept(&copied.listener).await;
    let at = master.report().await as usize;
    master.send(at as i64, &other[at..FILE]).await;
    master.send(FILE as i64, &other[FILE..]).await;
    while master.report().await <= FILE as i64 {}
    slave.broker.stop().await;
}

impl Copied {
    async fn full_file() -> Self {
        let copied = Self::up_to(5000).await;
        let slave = copied.start_slave().await;
        let mut master = Master::accept(&copied.listener).await;
        let at = master.report().await as usize;
        master.send(at as i64, &copied.log[at..131_072]).await;
        while master.report().await < 131_072 {}
        slave.broker.stop().await;
        Self { end: 131_072, ..copied }
    }
}

/// Returns the ends of the records in `file`, up to the first blank.
fn record_ends(file: &[u8]) -> Vec<usize> {
    let mut at = 0;
    let mut ends = Vec::new();
    while at < file.len() && file[at + 4..at + 8] == 0xdaa3_20a7_u32.to_be_bytes() {
        at += u32::from_be_bytes(file[at..at + 4].try_into().unwrap()) as usize;
        ends.push(at);
    }
    ends
}

/// Also when no send waits for the flush and the next periodic flush is an hour away.
#[tokio::test(flavor = "multi_thread")]
async fn under_sync_flush_slaves_get_new_messages_at_once() {
    let root = tempfile::tempdir().unwrap();
    let properties = "flushDiskType=SYNC_FLUSH\nflushIntervalCommitLog=3600000\n";
    let broker = TestBroker::start(root.path(), properties).await;
    let mut slave = Slave::connect(&broker, 0).await;
    let mut received = 0;
    for body in ["first", "second"] {
        broker.store("T", 0, body.as_bytes(), "");
        while received < broker.broker.store().max_physical_offset().0 {
            let (at, bytes) = slave.transfer().await.unwrap();
            assert_eq!(at, received);
            received += bytes.len() as i64;
        }
    }
    broker.broker.stop().await;
}
