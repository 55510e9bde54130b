//! Starts clusters that released versions have written, and checks that all their data is there.
//!
//! `tests/released/write-data.py` wrote the data. The expected values do not depend on its age.

use std::fmt::Debug;

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pop::PopMessageHeader;
use rmq_protocol::headers::messages::transaction::EndTransactionHeader;
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::message::sys_flag::TRANSACTION_COMMIT;
use rmq_protocol::names::{PhysicalOffset, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;
use rmq_util::platform::boot_id;
use serde_json::{Value, json};

use super::archive::{mark_as_original, set_boot, unpack, unpack_each};
use crate::support::connection::Peer;
use crate::support::waiting::{eventually, until_ok};
use crate::world::World;

/// Number of messages in the two queues of the topic `Orders`.
const ORDERS: usize = 120;

/// A running cluster with the data of an archive.
struct Cluster {
    world: World,
    /// Values that differ between archives (`facts.json`).
    facts: Value,
    /// Ports of the brokers that have the data. The master or leader is first.
    ports: Vec<u16>,
}

impl Cluster {
    fn open(archive: &str, copies: usize) -> Self {
        let world = World::for_archive();
        unpack(archive, &world);
        Self::start(world, copies)
    }

    /// Starts the unpacked cluster, and waits until `copies` brokers offer the topic `Orders`.
    fn start(world: World, copies: usize) -> Self {
        Self::start_with(world, &["up"], copies)
    }

    /// Like [`Cluster::start`], with the command `lines` that start the nodes.
    fn start_with(world: World, lines: &[&str], copies: usize) -> Self {
        let facts = std::fs::read(world.path().join("facts.json")).unwrap();
        let facts = serde_json::from_slice(&facts).unwrap();
        let mut cluster = Self { world, facts, ports: Vec::new() };
        // The old context leads to the old cluster, even before `rmq up` selects it again.
        let contexts = json!([
            ["default", true, cluster.world.namesrv()],
            ["staging", false, "staging.invalid:9876"]
        ]);
        assert_eq!(cluster.rows("context list", &["name", "current", "namesrv"]), Ok(contexts));
        for line in lines {
            cluster.rows(line, &[]).unwrap_or_else(|error| panic!("{error}"));
        }
        cluster.ports = eventually("all copies are registered", || {
            let routes = cluster.rows("topic route Orders", &["brokerAddrs"]).ok()?;
            let mut brokers: Vec<_> = routes[0][0].as_object()?.iter().collect();
            brokers.sort_by_key(|(id, _)| *id);
            let port = |address: &Value| address.as_str()?.split_once(':')?.1.parse().ok();
            let ports = brokers.iter().map(|(_, address)| port(address)).collect();
            (brokers.len() == copies && brokers[0].0 == "0").then_some(ports)?
        });
        cluster
    }

    /// Runs a command in the current context. Returns the values of `keys` for each row.
    fn rows(&self, line: &str, keys: &[&str]) -> Result<Value, String> {
        let mut command = self.world.command(&line.split(' ').collect::<Vec<_>>());
        for variable in ["NAMESRV_ADDR", "RMQ_BASE_PORT", "RMQ_NAMESRV_PORT"] {
            command.env_remove(variable);
        }
        let output = command.args(["-o", "jsonl"]).output().unwrap();
        if !output.status.success() {
            return Err(format!("{line}: {}", String::from_utf8_lossy(&output.stderr)));
        }
        let rows = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        let pick = |row: Value| -> Value {
            keys.iter().map(|key| row.pointer(&format!("/{key}")).cloned()).collect()
        };
        Ok(rows.map(|row| pick(row.unwrap())).collect())
    }

    #[track_caller]
    fn expect_rows(&self, line: &str, keys: &[&str], expected: Value) {
        until_equal(line, || self.rows(line, keys), &Ok(expected));
    }

    fn master(&self) -> Peer {
        Peer::local(self.ports[0])
    }

    fn bodies(&self, topic: &str) -> Vec<String> {
        self.master().read_queue(topic, 0).iter().map(body).collect()
    }

    /// Returns how many messages wait for `cause` (at the delay level `level`).
    fn waiting(&self, cause: &str, level: Option<u8>) -> u64 {
        let rows = until_ok(|| self.rows("message waiting", &["cause", "level", "messages"]));
        let rows = rows.as_array().unwrap().iter();
        let rows = rows.filter(|row| row[0] == cause && row[1] == json!(level));
        rows.map(|row| row[2].as_u64().unwrap()).sum()
    }

    /// Checks the data that all releases could write.
    fn check_basics(&self) {
        self.check_orders();
        let offsets = json!([[0, 17, ORDERS / 2], [1, 42, ORDERS / 2]]);
        self.expect_rows(
            "offset show Billing Orders",
            &["queueId", "offset", "maxOffset"],
            offsets,
        );
        let queues = ["readQueueNums", "writeQueueNums", "perm"];
        self.expect_rows("topic route Orders", &queues, json!([[2, 2, 6]]));
        let groups = self.master().ask(&Request::of(RequestCode::GetAllSubscriptionGroupConfig));
        let groups: Value = serde_json::from_slice(groups.body()).unwrap();
        assert_eq!(groups["subscriptionGroupTable"]["Billing"]["retryMaxTimes"], 5);
        self.expect_rows("kv list shop", &["key", "value"], json!([["region", "north"]]));
        for n in 0..3 {
            self.expect_rows(&format!("topic route Late{n}"), &queues, json!([[4, 4, 6]]));
            assert_eq!(self.bodies(&format!("Late{n}")), [format!("late {n}")]);
        }
    }

    fn check_orders(&self) {
        let text = |n: usize| format!("{:.<300}", format!("order {n} "));
        for n in [0, 64, ORDERS - 1] {
            let line = format!("message by-key Orders key-{n}");
            let found = [n % 2, n / 2];
            self.expect_rows(&line, &["queueId", "queueOffset"], json!([found]));
        }
        for (port, queue) in self.ports.iter().flat_map(|port| [(*port, 0), (*port, 1)]) {
            let numbers = (queue..ORDERS).step_by(2);
            let expected = numbers.map(|n| {
                json!([text(n), format!("Tag{}", n % 3), [format!("key-{n}")], n.to_string()])
            });
            let described = |message: &ReceivedMessage| {
                let keys: Vec<_> = message.keys().collect();
                json!([body(message), message.tags(), keys, message.property("number")])
            };
            let read = || Peer::local(port).read_queue("Orders", queue as i32);
            let found = || read().iter().map(described).collect::<Vec<_>>();
            until_equal(&format!("queue {queue} on port {port}"), found, &expected.collect());
        }
    }

    /// One message was delivered before the stop, one is due since, and one waits for 100 years.
    fn check_delay_levels(&self) {
        until_equal("delayed", || self.bodies("Delayed").join(", "), &"delivered, due".into());
        until_equal("waiting messages", || self.waiting("delay", Some(3)), &1);
    }

    /// One timer was delivered before the stop, and two are due since. The last one must wait
    /// until its time, a year after the archive was written.
    fn check_timers(&self) {
        let far = self.facts["farTimer"].as_i64().unwrap();
        until_ok(|| {
            let found = (self.bodies("Timed").join(", "), self.waiting("timer", None));
            let expected = if TimestampMs::now().0 < far {
                ("delivered, due 1, due 2".to_owned(), 1)
            } else {
                ("delivered, due 1, due 2, far".to_owned(), 0)
            };
            if found == expected { Ok(()) } else { Err(format!("{found:?}, not {expected:?}")) }
        });
    }

    /// The group received the jobs 0 to 5, and acknowledged 0, 2 and 3.
    fn check_unacknowledged(&self) {
        let header = PopMessageHeader {
            consumer_group: "Workers".into(),
            topic: "Jobs".into(),
            max_msg_nums: 32,
            invisible_time: 3_600_000,
            ..PopMessageHeader::default()
        };
        let mut received = Vec::new();
        eventually("five jobs are delivered", || {
            let answer = self.master().ask(&Request::with_header(RequestCode::PopMessage, &header));
            let (messages, _) = decode_records(answer.body_bytes());
            received.extend(messages.iter().map(|job| (body(job), job.reconsume_times)));
            (received.len() >= 5).then_some(())
        });
        received.sort();
        let expected = [(1, 1), (4, 1), (5, 1), (6, 0), (7, 0)];
        assert_eq!(received, expected.map(|(n, again)| (format!("job {n}"), again)));
    }

    /// The open transaction is hidden, and its producer can still commit it.
    fn check_transaction(&self) {
        assert_eq!(self.bodies("Payments"), [""; 0]);
        let fact = |name: &str| self.facts[name].as_i64().unwrap();
        let header = EndTransactionHeader {
            producer_group: "Shop".into(),
            tran_state_table_offset: QueueOffset(fact("halfQueueOffset")),
            commit_log_offset: PhysicalOffset(fact("halfOffset")),
            commit_or_rollback: TRANSACTION_COMMIT,
            msg_id: "0A".repeat(16),
            ..EndTransactionHeader::default()
        };
        let answer = self.master().ask(&Request::with_header(RequestCode::EndTransaction, &header));
        assert_eq!(answer.code, 0, "{:?}", answer.remark);
        until_equal("committed", || self.bodies("Payments"), &vec!["open".to_owned()]);
    }

    /// A new message follows the old ones.
    fn check_appending(&self) {
        let sent = self.rows("produce Orders new --queue 1", &["queueOffset"]);
        assert_eq!(sent, Ok(json!([[ORDERS / 2]])));
    }

    fn check_ec4eeba(&self) {
        self.check_basics();
        self.check_delay_levels();
        self.check_appending();
    }

    fn check_all(&self) {
        self.check_basics();
        self.check_delay_levels();
        self.check_timers();
        self.check_unacknowledged();
        self.check_transaction();
        self.check_appending();
    }
}

fn body(message: &ReceivedMessage) -> String {
    String::from_utf8(message.body.to_vec()).unwrap()
}

#[track_caller]
fn until_equal<T: Debug + PartialEq>(what: &str, mut read: impl FnMut() -> T, expected: &T) {
    until_ok(|| match read() {
        found if found == *expected => Ok(()),
        found => Err(format!("{what}: found {found:?}, expected {expected:?}")),
    });
}

fn open_killed_group(release: &str, boot_id: &str) -> Cluster {
    let world = World::for_archive();
    set_boot(&unpack(&format!("{release}-group-killed"), &world), boot_id);
    Cluster::start(world, 3)
}

fn open_pair(archive: &str, boot_id: Option<&str>) -> Cluster {
    let world = World::for_archive();
    let files = unpack(archive, &world);
    if let Some(boot_id) = boot_id {
        set_boot(&files, boot_id);
    }
    Cluster::start(world, 2)
}

/// Unpacks a pair whose leader was alone, as an upgrade finds it.
fn unpack_lone_leader(archive: &str) -> World {
    let world = World::for_archive();
    let files = unpack(archive, &world);
    if archive.ends_with("-killed") {
        set_boot(&files, &boot_id().unwrap());
    }
    for node in ["broker-a", "broker-a-s"] {
        mark_as_original(&world.path().join("state/rmq/clusters/default/store").join(node));
    }
    world
}

/// Starts the leader that was alone, without the other broker and without a controller. Only its
/// local witness can give it a majority.
fn open_lone_leader(archive: &str) -> Cluster {
    let world = unpack_lone_leader(archive);
    let file = world.path().join("state/rmq/clusters/default/conf/namesrv.conf");
    let settings = std::fs::read_to_string(&file).unwrap();
    let controller = "enableControllerInNamesrv=true\n";
    assert!(settings.contains(controller), "{settings}");
    std::fs::write(file, settings.replace(controller, "")).unwrap();

    Cluster::start_with(world, &["start namesrv", "start broker-a"], 1)
}

/// A timer can be at most a year ahead, so these brokers ran with a clock that was 50 years ahead.
fn check_future(archive: &str) {
    let cluster = Cluster::open(archive, 1);
    // The delivery of a new timer shows that the broker has looked at the old ones.
    let soon = TimestampMs::now().0 + 300;
    cluster.rows(&format!("produce Timed new --at {soon}"), &[]).unwrap();
    until_equal("timers", || cluster.bodies("Timed").join(", "), &"delivered, new".into());
    // Format 2 saves a time as progress. A future time proves nothing, so the delivered timer waits again.
    let expected = if archive.starts_with("bf524d3") { 4 } else { 3 };
    until_equal("waiting timers", || cluster.waiting("timer", None), &expected);
}

#[test]
fn stopped_masters_and_slaves_of_ec4eeba_open_whole() {
    Cluster::open("ec4eeba-slaves-stopped", 2).check_ec4eeba();
}

#[test]
fn killed_masters_and_slaves_of_ec4eeba_open_whole() {
    Cluster::open("ec4eeba-slaves-killed", 2).check_ec4eeba();
}

/// The slave has the waiting messages only in its folder `rescued`. Its store replaces the master's.
#[test]
fn rescued_messages_are_delivered_after_a_promotion() {
    for world in unpack_each("-rescued-") {
        let stores = world.path().join("state/rmq/clusters/default/store");
        let [master, slave] = ["broker-a", "broker-a-s"].map(|node| stores.join(node));
        assert!(!slave.join("commitlog/00000000000000000000").exists());
        std::fs::remove_dir_all(&master).unwrap();
        std::fs::rename(slave, master).unwrap();
        let cluster = Cluster::start(world, 2);
        for topic in ["Delayed", "Timed"] {
            until_equal(topic, || cluster.bodies(topic).join(", "), &"due".into());
        }
        // A rescued message with a delay level continues to wait as a timer.
        until_equal("waiting messages", || cluster.waiting("timer", None), &1);
    }
}

/// Defines the tests of the archives whose names begin with `$release`.
macro_rules! release {
    ($module:ident, $release:literal) => {
        mod $module {
            use super::{Cluster, boot_id, check_future, open_killed_group};

            #[test]
            fn stopped_masters_and_slaves_open_whole() {
                Cluster::open(concat!($release, "-slaves-stopped"), 2).check_all();
            }

            #[test]
            fn killed_masters_and_slaves_open_whole() {
                Cluster::open(concat!($release, "-slaves-killed"), 2).check_all();
            }

            #[test]
            fn a_stopped_group_opens_whole() {
                Cluster::open(concat!($release, "-group-stopped"), 3).check_all();
            }

            #[test]
            fn a_killed_group_opens_whole() {
                open_killed_group($release, &boot_id().unwrap()).check_all();
            }

            #[test]
            fn a_killed_group_opens_whole_after_a_reboot() {
                open_killed_group($release, "an earlier boot").check_all();
            }

            #[test]
            fn timers_that_are_decades_ahead_still_wait() {
                check_future(concat!($release, "-future-stopped"));
                check_future(concat!($release, "-future-killed"));
            }
        }
    };
}

/// Defines the tests of the archives `$release-pair-ENDING`.
macro_rules! pair {
    ($module:ident, $release:literal) => {
        mod $module {
            use super::{boot_id, open_pair};

            #[test]
            fn a_stopped_pair_opens_whole() {
                open_pair(concat!($release, "-pair-stopped"), None).check_all();
            }

            #[test]
            fn a_killed_pair_opens_whole() {
                let this_boot = boot_id().unwrap();
                open_pair(concat!($release, "-pair-killed"), Some(&this_boot)).check_all();
            }

            #[test]
            fn a_killed_pair_opens_whole_after_a_reboot() {
                open_pair(concat!($release, "-pair-killed"), Some("an earlier boot")).check_all();
            }
        }
    };
}

/// Defines the tests of the archives `$release-alone-ENDING`.
macro_rules! alone {
    ($module:ident, $release:literal) => {
        mod $module {
            use super::{Cluster, open_lone_leader, open_pair, unpack_lone_leader};

            #[test]
            fn a_stopped_lone_leader_needs_no_other_server() {
                open_lone_leader(concat!($release, "-alone-stopped")).check_all();
            }

            #[test]
            fn a_killed_lone_leader_needs_no_other_server() {
                open_lone_leader(concat!($release, "-alone-killed")).check_all();
            }

            /// The follower lacks the last messages, and gets them from the leader.
            #[test]
            fn a_pair_whose_leader_was_alone_opens_whole() {
                Cluster::start(unpack_lone_leader(concat!($release, "-alone-stopped")), 2)
                    .check_all();
            }

            #[test]
            fn a_copy_of_a_pair_whose_leader_was_alone_opens_whole() {
                open_pair(concat!($release, "-alone-stopped"), None).check_all();
            }

            #[test]
            fn a_pair_whose_lone_leader_was_killed_opens_whole() {
                Cluster::start(unpack_lone_leader(concat!($release, "-alone-killed")), 2)
                    .check_all();
            }
        }
    };
}

release!(format_2, "bf524d3");
release!(format_3, "17a4d60");
release!(format_4, "format4");
release!(version_0_1_2, "385247a");
pair!(pair_of_0_1_2, "385247a");
release!(version_0_1_3, "0dd4006e");
pair!(pair_of_0_1_3, "0dd4006e");
alone!(alone_of_0_1_3, "0dd4006e");
release!(version_0_1_4, "a200a84f");
pair!(pair_of_0_1_4, "a200a84f");
alone!(alone_of_0_1_4, "a200a84f");
