//! Exchanges light queues and their offsets with Apache. The functions block.
//!
//! With `enableLmq`, Apache keeps the offsets of all groups in `lmqConsumerOffset.json`, also those in
//! ordinary topics. rmq adopts this file if Apache has written it, and writes it at each stop.
//! It does both without `enableLmq` too, if the file exists.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::Broker;
use crate::config::start_error::StartError;
use crate::state::catalog::light_offsets::{LightTable, Reader};
use crate::state::catalog::offset_table::MarkedTable;
use crate::state::catalog::offsets::key_of;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::ConsumerOffsetTable;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupTable;
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::light::{Place, is_light_queue};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset};
use rmq_store::StoreError;
use rmq_store::inspect::{HandOverReport, Inspector, OnProgress, Readers};
use rmq_util::text_file;

const OFFSETS_FILE: &str = "config/lmqConsumerOffset.json";
/// A stop writes the folders of a store from Apache up to these sizes, which takes about two seconds.
const QUICK_LOG_LEN: i64 = 256 << 20;
const QUICK_QUEUES: usize = 5000;

type Queues = BTreeMap<QueueId, QueueOffset>;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct OffsetsFile {
    offset_table: BTreeMap<String, Queues>,
    /// The offsets of the groups whose names begin with `%LMQ%`.
    lmq_offset_table: LightTable,
    /// Apache drops this key when it writes the file.
    is_from_rmq: bool,
}

impl Body for OffsetsFile {}

impl OffsetsFile {
    fn of(offset_table: BTreeMap<String, Queues>, light: LightTable) -> Self {
        let mut file = Self { offset_table, is_from_rmq: true, ..Self::default() };
        for (key, offset) in light {
            if is_light_queue(Reader::of_key(&key).group) {
                file.lmq_offset_table.insert(key, offset);
            } else {
                file.offset_table.insert(key, [(QueueId(0), offset)].into_iter().collect());
            }
        }
        file
    }

    fn save(&self, root: &Path) -> io::Result<()> {
        let text = self.encode_as(Form::Pretty);
        text_file::replace(&root.join(OFFSETS_FILE), &String::from_utf8_lossy(&text))
    }
}

fn load<T: Body>(path: &Path) -> io::Result<Option<T>> {
    text_file::load(path, |text| T::decode(text.as_bytes()))
}

/// Adopts the offsets of Apache, if it has written its file after rmq. Call it at the start.
pub fn take_over(broker: &Broker) -> Result<(), StartError> {
    let config = broker.config();
    let path = config.root().join(OFFSETS_FILE);
    let file = match load::<OffsetsFile>(&path) {
        Ok(Some(file)) if !file.is_from_rmq => file,
        Ok(_) => return Ok(()),
        Err(source) if config.enable_lmq => return Err(StartError::Table { path, source }),
        Err(error) => {
            tracing::error!(%error, path = %path.display(), "offsets of Apache are not adopted");
            return Ok(());
        }
    };

    let mut table = MarkedTable::default();
    table.offset_table = file.offset_table;
    table.lmq_offset_table = file.lmq_offset_table;
    let mut light = table.take_light();
    let offsets = &broker.offsets;
    if config.enable_lmq {
        // Apache's file has the offsets of all groups, so it replaces the whole table.
        offsets.retain(&|_, _| false);
    } else {
        // Apache may have run without `enableLmq` since. If it has not, the older offsets only repeat messages.
        for (key, queues) in offsets.to_table().offset_table {
            table.offset_table.entry(key).or_default().extend(queues);
        }
        light.offsets.extend(offsets.light.whole().offsets);
    }
    offsets.light.adopt(light);
    offsets.adopt(ConsumerOffsetTable { offset_table: table.offset_table });

    if config.enable_lmq {
        // Apache's offsets can be newer than the POP cursors in the log, which must follow them.
        offsets.set_agrees_with_cursors(false);
    }
    offsets.touch();
    offsets.save_behind(&broker.store);
    // Rewriting Apache's file marks it as adopted, so the table must be on disk first.
    if offsets.file.is_saved() {
        write_offsets(broker);
    }
    Ok(())
}

/// Writes Apache's file of offsets, if Apache would read it or if it would become outdated.
pub fn save_offsets(broker: &Broker) {
    let config = broker.config();
    let is_from_rmq = || {
        let file = load::<OffsetsFile>(&config.root().join(OFFSETS_FILE));
        file.is_ok_and(|file| file.is_some_and(|file| file.is_from_rmq))
    };
    if config.enable_lmq || is_from_rmq() {
        write_offsets(broker);
    }
}

fn write_offsets(broker: &Broker) {
    let offsets = &broker.offsets;
    let file = OffsetsFile::of(offsets.to_table().offset_table, offsets.light.whole().offsets);
    if let Err(error) = file.save(broker.config().root()) {
        tracing::warn!(%error, "the offsets are not saved for Apache");
    }
}

/// Prepares a small store that came from Apache with light queues. Call it when the store is closed.
pub fn hand_over_if_quick(broker: &Broker) {
    let store = &broker.store;
    let log_len = store.max_physical_offset().since(store.min_physical_offset());
    let is_quick = log_len <= QUICK_LOG_LEN && store.light().count() <= QUICK_QUEUES;
    if !is_quick || !broker.config().enable_lmq {
        return;
    }

    let prepared = Inspector::open(broker.config().store_config()).and_then(|closed| {
        if closed.had_light_folders()? { hand_over(closed, &mut drop).map(drop) } else { Ok(()) }
    });
    if let Err(error) = prepared {
        tracing::warn!(%error, "Apache needs `rmq store hand-over` before it opens this store again");
    }
}

/// Writes the folders of all light queues, and the offsets.
pub fn hand_over(store: Inspector, progress: OnProgress<'_>) -> Result<HandOverReport, StoreError> {
    let mut readers = SavedReaders::load(store.root())?;
    store.write_light_folders(&mut readers, progress)
}

/// The saved offsets, to which those of lite groups in single names are added.
struct SavedReaders {
    root: PathBuf,
    offsets: BTreeMap<String, Queues>,
    light: LightTable,
    /// By parent.
    lite_groups: HashMap<String, Vec<LiteGroup>>,
}

struct LiteGroup {
    name: GroupName,
    /// In the queues of the parent.
    committed: Queues,
    /// By the full names of the lite topics.
    positions: HashMap<String, Position>,
}

#[derive(Clone, Copy)]
enum Position {
    /// All messages so far are finished.
    End(QueueOffset),
    /// The message at this offset may be unfinished.
    Open(QueueOffset),
}

fn failed(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    let path = path.to_owned();
    move |source| StoreError::Io { what, path, source }
}

impl SavedReaders {
    /// Reads the offsets and the lite groups from the files of the closed store in `root`. Fails if
    /// Apache's file has offsets that rmq has not adopted, because `save` would overwrite them.
    fn load(root: &Path) -> Result<Self, StoreError> {
        let path = root.join(OFFSETS_FILE);
        let of_apache = load::<OffsetsFile>(&path).map_err(failed("read", &path))?;
        if of_apache.is_some_and(|file| !file.is_from_rmq) {
            let problem = "it has offsets of Apache that rmq has not adopted. If Apache has served \
                           this store last, nothing is to do. Otherwise move the file away";
            return Err(failed("replace", &path)(io::Error::other(problem)));
        }

        let path = root.join("config/consumerOffset.json");
        let table = load::<MarkedTable>(&path).map_err(failed("read", &path))?;
        let mut table = table.unwrap_or_default();
        let light = table.take_light().offsets;

        let path = root.join("config/subscriptionGroup.json");
        let groups = load::<SubscriptionGroupTable>(&path).map_err(failed("read", &path))?;
        let mut lite_groups = HashMap::<String, Vec<LiteGroup>>::new();
        for (name, settings) in groups.unwrap_or_default().subscription_group_table {
            if let Some(parent) = settings.lite_parent()
                && let Some(committed) = table.offset_table.get(&key_of(parent, &name)).cloned()
            {
                let group = LiteGroup { name, committed, positions: HashMap::new() };
                lite_groups.entry(parent.to_owned()).or_default().push(group);
            }
        }
        Ok(Self { root: root.to_owned(), offsets: table.offset_table, light, lite_groups })
    }
}

impl Readers for SavedReaders {
    fn note(&mut self, record: &Record<'_>, place: &Place<'_>) {
        for group in self.lite_groups.get_mut(place.name.parent).into_iter().flatten() {
            let is_finished = group.committed.get(&record.queue_id) > Some(&record.queue_offset);
            let position = match group.positions.get(place.queue) {
                // Offset 0 begins the name again.
                Some(Position::Open(_)) if place.offset.0 > 0 => continue,
                _ if is_finished => Position::End(place.offset.plus(1)),
                _ => Position::Open(place.offset),
            };
            group.positions.insert(place.queue.to_owned(), position);
        }
    }

    fn save(&mut self) -> Result<(), StoreError> {
        let mut light = std::mem::take(&mut self.light);
        for group in self.lite_groups.values().flatten() {
            for (queue, position) in &group.positions {
                let (Position::End(offset) | Position::Open(offset)) = *position;
                light.insert(Reader { queue, group: &group.name }.key(), offset);
            }
        }
        let file = OffsetsFile::of(std::mem::take(&mut self.offsets), light);
        file.save(&self.root).map_err(failed("write", &self.root.join(OFFSETS_FILE)))
    }
}
