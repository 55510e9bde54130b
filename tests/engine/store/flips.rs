//! Flips bits, loses sectors, and truncates and deletes files anywhere in a store. The store must open,
//! serve every undamaged message, and no damaged message.
//!
//! `RMQ_FLIPS=5000` tries 5000 damaged stores. A failure prints the seed of the damaged store, and
//! `RMQ_FLIPS_SEED=<seed>` starts the test with this store.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use rmq_protocol::message::record::Record;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_store::{Appended, ReadLimits, Store, StoreConfig};

use crate::store::disk::{Crash, Image, MemDisk};
use crate::store::ledger::Ledger;
use crate::store::waiting::{append, wait_dispatched};
use crate::support::runs::Run;
use crate::support::stores::{Deaf, Message, small_config};
use crate::support::waiting::until;

const ROOT: &str = "/var/store";
const LOG_FILE: u64 = 8192;
const QUEUE_FILE: u64 = 200;

fn config() -> StoreConfig {
    StoreConfig {
        commit_log_file_size: LOG_FILE,
        consume_queue_file_size: QUEUE_FILE,
        max_hash_slot_num: 20,
        max_index_num: 40,
        ..small_config(Path::new(ROOT))
    }
}

/// The image of a store, with its messages and their places.
struct Stored {
    properly: bool,
    image: Image,
    messages: Vec<(Message, Appended)>,
}

fn stored(properly: bool) -> Stored {
    let disk = MemDisk::new(false);
    let config = config();
    let ledger = Ledger::default();
    let store = Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap();
    let mut messages = Vec::new();
    for number in 0..100 {
        let message = ledger.message(["A", "B"][number % 2], (number % 3) as i32, number * 5);
        let placed = append(&store, &config, std::slice::from_ref(&message));
        messages.push((message, placed[0]));
    }
    wait_dispatched(&store);
    store.remove_topics(&["Gone"]).unwrap();
    let mut image = disk.image(Crash::Kill, &mut StdRng::seed_from_u64(0));
    store.close().unwrap();
    if properly {
        image = disk.image(Crash::Kill, &mut StdRng::seed_from_u64(0));
    }
    Stored { properly, image, messages }
}

/// A damaged byte range of one file.
struct Damage {
    path: PathBuf,
    from: usize,
    to: usize,
}

fn damage(disk: &MemDisk, random: &mut StdRng) -> Damage {
    let folders = [
        "commitlog",
        "consumequeue",
        "index",
        "checkpoint",
        "deletedTopics",
        "checksums",
        "queueEnds",
        "health",
    ];
    let folder = Path::new(ROOT).join(folders[random.random_range(0..folders.len())]);
    let files: Vec<PathBuf> = disk
        .files(&folder)
        .into_iter()
        .filter(|path| !disk.content(path).unwrap().is_empty())
        .collect();
    if files.is_empty() {
        return Damage { path: folder, from: 0, to: 0 };
    }
    let path = files[random.random_range(0..files.len())].clone();
    let mut content = disk.content(&path).unwrap();
    let at = random.random_range(0..content.len());
    let (from, to) = match random.random_range(0..10) {
        9 => {
            disk.lose(&path);
            return Damage { path, from: 0, to: LOG_FILE as usize };
        }
        0 => {
            content.truncate(at);
            (at, LOG_FILE as usize)
        }
        1 | 2 => {
            let from = at / 512 * 512;
            let to = content.len().min(from + 512);
            content[from..to].fill(0);
            (from, to)
        }
        _ => {
            content[at] ^= 1 << random.random_range(0..8);
            (at, at + 1)
        }
    };
    disk.put(&path, &content);
    Damage { path, from, to }
}

impl Damage {
    fn is_in(&self, folder: &str) -> bool {
        self.path.starts_with(Path::new(ROOT).join(folder))
    }

    /// Whether the damage affects bytes `from` to `to` of consecutive files that are named after
    /// their start offsets.
    fn hits(&self, from: u64, to: u64) -> bool {
        let name = self.path.file_name().unwrap().to_str().unwrap();
        let base = name.parse::<u64>().unwrap();
        from < base.saturating_add(self.to as u64) && to > base + self.from as u64
    }
}

impl Stored {
    /// Whether the damage may lose this message. After a proper stop, only a damaged message may be
    /// lost; otherwise all later ones too.
    fn may_be_lost(&self, at: usize, damage: &Damage) -> bool {
        let (_, placed) = &self.messages[at];
        if damage.is_in("commitlog") {
            let next = self.messages.get(at + 1).map(|(_, next)| next.physical_offset.0);
            let start = placed.physical_offset.0 as u64;
            let end = next.map_or(start + LOG_FILE, |next| next as u64);
            let before = !self.properly && damage.hits(0, end);
            return before || damage.hits(start, end);
        }
        false
    }

    fn check(&self, random: &mut StdRng) {
        let disk = MemDisk::from_image(&self.image);
        let damage = damage(&disk, random);
        let store = Store::open_on(Arc::new(disk), config(), Arc::new(Deaf)).unwrap();
        let what = || {
            format!(
                "{}, {} to {}, properly {}",
                damage.path.display(),
                damage.from,
                damage.to,
                self.properly
            )
        };
        for (at, (message, placed)) in self.messages.iter().enumerate() {
            let lost = self.may_be_lost(at, &damage);
            let limits = ReadLimits { max_messages: 1, ..ReadLimits::default() };
            let queue = QueueId(message.queue);
            let offset = placed.queue_offset;
            let mut read = store.read(&message.topic, queue, offset, &limits, &|_| true);
            store.check_cold(&mut read);
            let Some(bytes) = read.records.first() else {
                assert!(lost, "message {at} is lost: {:?}, {}", read.status, what());
                continue;
            };
            let record = Record::decode(bytes).unwrap();
            record.check_body().unwrap();
            let is_it = record.queue_offset == offset && record.body == message.body;
            let is_whole = record.store_timestamp == placed.store_timestamp
                && record.properties == message.properties;
            assert!(
                !is_it || is_whole || !self.properly,
                "message {at} is served damaged: {}",
                what()
            );
            assert!(lost || is_it, "another message at {at}: {}", what());
            let is_known = self.messages.iter().any(|(message, _)| message.body == record.body);
            assert!(is_known, "a message nobody sent: {}", what());
        }
        // The store accepts messages, whatever it has lost.
        until("the repairs are done", || store.refusal().is_none());
        let more = Message::new("A", 0, "more").property("KEYS", "more");
        let next = append(&store, &config(), &[more])[0].queue_offset;
        assert!(next.0 == 17 || !self.properly, "the queue continues at {next}: {}", what());
        wait_dispatched(&store);
        store.close().unwrap();
    }
}

#[test]
fn a_wrong_offset_in_a_record_does_not_mislead_the_reader_of_old_messages() {
    let stored = stored(true);
    let (message, placed) = &stored.messages[10];
    let disk = MemDisk::from_image(&stored.image);
    let path = Path::new(ROOT).join("commitlog/00000000000000000000");
    let mut content = disk.content(&path).unwrap();
    // The sign of the record's own offset in the log.
    content[placed.physical_offset.0 as usize + 28] ^= 0x80;
    disk.put(&path, &content);
    let store = Store::open_on(Arc::new(disk), config(), Arc::new(Deaf)).unwrap();
    let limits = ReadLimits { max_messages: 1, ..ReadLimits::default() };
    let queue = QueueId(message.queue);
    let offset = placed.queue_offset;
    let mut read = store.read(&message.topic, queue, offset, &limits, &|_| true);
    store.check_cold(&mut read);
    // The next message of this queue.
    assert_eq!(Record::decode(&read.records[0]).unwrap().body, stored.messages[16].0.body);
}

#[test]
fn a_queue_that_no_checkpoint_knows_gets_its_first_file_back() {
    let stored = stored(false);
    let disk = MemDisk::from_image(&stored.image);
    for name in ["queueEnds", "consumequeue/A/0/00000000000000000000"] {
        disk.lose(&Path::new(ROOT).join(name));
    }
    let store = Store::open_on(Arc::new(disk), config(), Arc::new(Deaf)).unwrap();
    let read = store.read("A", QueueId(0), QueueOffset(0), &ReadLimits::default(), &|_| true);
    assert_eq!(Record::decode(&read.records[0]).unwrap().body, stored.messages[0].0.body);
}

#[test]
fn a_deleted_topic_stays_deleted_whatever_happens_to_one_copy_of_the_list() {
    let disk = MemDisk::from_image(&stored(true).image);
    let random = &mut StdRng::seed_from_u64(0);
    let open =
        |disk: &MemDisk| Store::open_on(Arc::new(disk.clone()), config(), Arc::new(Deaf)).unwrap();
    let old = disk.image(Crash::Kill, random);
    let store = open(&disk);
    store.remove_topics(&["A"]).unwrap();
    store.close().unwrap();
    drop(store);
    // Each round relies on the copy that the start before has mended.
    for damage in crate::support::damage::Damage::ALL {
        for name in ["deletedTopics", "deletedTopics.copy"] {
            disk.damage(&Path::new(ROOT).join(name), damage, &old, random);
            disk.lose(&Path::new(ROOT).join("consumequeue"));
            let store = open(&disk);
            let ends = ["A", "B"].map(|topic| store.max_offset(topic, QueueId(0)).0);
            assert_eq!(ends, [0, 17], "{damage:?} {name}");
            store.close().unwrap();
        }
    }
}

#[test]
fn damage_anywhere_costs_what_it_hits() {
    let run = Run::from_variables("RMQ_FLIPS", "RMQ_FLIPS_SEED", Run { length: 50, seed: 0 });
    let stores = [stored(true), stored(false)];
    for seed in run.seed..run.seed + run.length {
        let mut random = StdRng::seed_from_u64(seed);
        let stored = &stores[random.random_range(0..2)];
        let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            stored.check(&mut random);
        }));
        if let Err(panic) = checked {
            eprintln!("RMQ_FLIPS_SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}
