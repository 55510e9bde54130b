//! Keeps the committed offsets of consumer groups.
//!
//! A committed offset is the offset of the next message to consume. Clients may move it back. The
//! table of committed offsets is saved to `config/consumerOffset.json` at shutdown and, if it has
//! changed, every `flushConsumerOffsetInterval` (default 5 s). Java brokers can read this file. A
//! crash loses the offsets that were committed after the last save, so the groups receive some
//! messages again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};

use super::fences::Fences;
use super::fences::saved::SavedGuards;
use super::group_queue_map::GroupQueueMap;
use super::light_offsets::{LightOffsets, LightPart};
use super::moves::Moves;
use super::offset_table::MarkedTable;
use super::readers::{Readers, SavedReader};
use super::reading_modes::{ReadingModes, SeenMode};
use super::shortening::Shortening;
use super::slave_progress::{Consumed, FirstPull, MasterVersions, SlaveProgress, queue_key};
use super::table_file::{TableFile, TableFolder};
use crate::config::keys::BrokerConfig;
use crate::state::catalog::losses::{GroupQueue, LossList, Losses, VersionedLosses};
use crate::state::catalog::starts::Starts;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::{ConsumerOffsetTable, TOPIC_GROUP_SEPARATOR};
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName, check_len};
use rmq_store::Store;
use rmq_util::text::unknown_keys::UnknownKeys;

/// Once the saved table would have this size in bytes, it accepts no new offsets of groups and
/// queues that this broker does not know. Clients may commit offsets for groups that were never
/// registered, and nothing else limits their number.
const BUDGET_FOR_UNKNOWN: usize = 8 * 1024 * 1024;
/// Approximate size in bytes of one queue's offset in the saved table.
const OFFSET_LEN: usize = 24;

/// Committed offsets of one group in one topic.
type Queues = Arc<Mutex<BTreeMap<QueueId, QueueOffset>>>;
type Table = HashMap<TopicName, HashMap<GroupName, Queues>>;

/// The committed offsets of all consumer groups.
pub struct Offsets {
    pub(crate) file: TableFile,
    pub(crate) fences: Fences,
    pub(crate) moves: Moves,
    pub(crate) shortening: Shortening,
    pub(crate) modes: ReadingModes,
    pub(crate) readers: Readers,
    pub(crate) losses: Losses,
    pub(crate) starts: Starts,
    pub(crate) light: LightOffsets,
    /// Locked before `table`.
    on_slave: Mutex<SlaveProgress>,
    /// On a slave: where groups have begun to pull since its last report.
    first_pulls: Mutex<GroupQueueMap<QueueOffset>>,
    unknown_keys: UnknownKeys,
    table: RwLock<Table>,
    /// Approximate size of the saved table in bytes.
    len: AtomicUsize,
    /// Whether the table has changed since the last save.
    changed: AtomicBool,
    agrees_with_cursors: AtomicBool,
    /// Held during a save, so that saves do not overlap.
    saving: Mutex<()>,
}

impl Offsets {
    /// Loads `consumerOffset.json` from `folder`. Without the file, the table is empty. Blocks.
    pub fn open(folder: &TableFolder, config: &BrokerConfig) -> io::Result<Self> {
        let mut file = folder.file("consumerOffset.json");
        let (mut saved, unknown_keys) = file.load_json::<MarkedTable>()?;
        let light = LightOffsets::default();
        light.adopt(saved.take_light());
        // Clears the flag that `adopt` has set, here and below: loaded data needs no save.
        light.take_changed();
        let guards = saved.take_guards();
        let MarkedTable { offset_table, agrees_with_cursors, master_versions, .. } = saved;
        // An operator who restores the file deletes its seal. Later moves must not replace the content.
        let next_move = saved.next_move.filter(|_| file.had_seal());

        let offsets = Self {
            file,
            fences: Fences::default(),
            moves: Moves::default(),
            shortening: Shortening::default(),
            modes: ReadingModes::default(),
            readers: Readers::default(),
            losses: Losses::default(),
            starts: Starts::default(),
            light,
            on_slave: Mutex::default(),
            first_pulls: Mutex::default(),
            unknown_keys,
            table: RwLock::default(),
            len: AtomicUsize::new(0),
            changed: AtomicBool::new(false),
            agrees_with_cursors: AtomicBool::new(agrees_with_cursors),
            saving: Mutex::default(),
        };

        let is_slave = config.is_slave() && !config.enable_dleger_commit_log;
        // A former master or follower has no offsets of groups that consume only on it.
        let is_new_slave = is_slave && master_versions.is_none();
        let master_keys = offset_table.keys().filter(|_| is_new_slave).cloned().collect();
        let dropped = offsets.adopt(ConsumerOffsetTable { offset_table });
        offsets.fences.adopt_guards(guards, &|_| true);
        offsets.fences.adopt_checks(&saved.unchecked_groups, &|_| true);
        offsets.fences.take_changed();
        offsets.set_next_move(next_move);
        offsets.modes.extend(saved.reading_modes);
        offsets.readers.replace(saved.readers.unwrap_or_default());
        let version = saved.losses_version.unwrap_or(0);
        offsets.losses.replace(VersionedLosses { version, losses: saved.losses });

        if is_slave {
            let parts = saved.consumed_on_slave.into_iter();
            let consumed = parts.map(|part| (part.place.clone(), part)).collect();
            *offsets.on_slave.lock() = SlaveProgress { consumed, master_versions, master_keys };
        }

        // The next save removes dropped entries from the file, and the state of a former slave.
        let is_promoted = !is_slave && master_versions.is_some();
        offsets.changed.store(dropped > 0 || is_promoted, Ordering::Release);
        Ok(offsets)
    }

    /// Replaces the offsets of each group and topic that `other` contains, and keeps all others.
    /// Drops entries whose names are too long, and returns their number.
    pub fn adopt(&self, other: ConsumerOffsetTable) -> usize {
        let mut table = self.table.write();
        let mut dropped = 0;
        for (key, queues) in other.offset_table {
            let (topic, group) = key.split_once(TOPIC_GROUP_SEPARATOR).unwrap_or((&key, ""));
            if check_len(topic).is_err() || check_len(group).is_err() {
                dropped += 1;
                continue;
            }
            let groups = table.entry(TopicName::from(topic)).or_default();
            let known = groups.entry(GroupName::from(group)).or_default();
            let mut known = known.lock();
            if *known != queues {
                *known = queues;
                self.changed.store(true, Ordering::Release);
            }
        }

        self.len.store(len_of(&table), Ordering::Release);
        if dropped > 0 {
            tracing::warn!(dropped, "offsets whose topic or group has a too long name are dropped");
        }
        dropped
    }

    /// Like [`Offsets::adopt`] for the offsets of the master, with their `guards`. Keeps the progress that the
    /// master does not know yet.
    pub(crate) fn adopt_from_master(&self, other: ConsumerOffsetTable, guards: SavedGuards) {
        let on_slave = self.on_slave.lock();
        let is_covered = |(group, topic, _): GroupQueue<'_>| {
            other.offset_table.contains_key(&key_of(topic, group))
        };
        self.fences.adopt_guards(guards, &is_covered);
        self.adopt(other);
        for ((group, topic, queue), part) in &on_slave.consumed {
            if part.continues(self.get(group, topic, *queue)) {
                self.commit(group, topic, *queue, part.to);
            }
        }
    }

    /// On a slave: commits `to`, and remembers that for the master. `first` is where a group without an
    /// offset begins, if the broker decides that.
    pub(crate) fn commit_on_slave(
        &self,
        place: GroupQueue<'_>,
        first: Option<QueueOffset>,
        to: QueueOffset,
    ) {
        let (group, topic, queue) = place;
        let mut on_slave = self.on_slave.lock();
        let from = self.get(group, topic, queue).or(first);
        let next_move = self.moves.next();
        let new = Consumed { place: queue_key((group, topic, queue)), from, to, next_move };
        on_slave.consumed.entry(new.place.clone()).or_insert(new).to = to;
        self.commit(group, topic, queue, to);
    }

    pub(crate) fn consumed_on_slave(&self) -> Vec<Consumed> {
        self.on_slave.lock().consumed.values().cloned().collect()
    }

    /// On a slave: forgets the `parts` that the master has received, unless they have grown since.
    pub(crate) fn forget_reported(&self, parts: &[Consumed]) {
        let consumed = &mut self.on_slave.lock().consumed;
        for part in parts {
            if consumed.get(&part.place).is_some_and(|now| now.to == part.to) {
                consumed.remove(&part.place);
                self.changed.store(true, Ordering::Release);
            }
        }
    }

    /// On a slave: forgets the parts that `is_outdated` accepts.
    pub(crate) fn forget_consumed(&self, is_outdated: &dyn Fn(&Consumed) -> bool) {
        self.on_slave.lock().consumed.retain(|_, part| !is_outdated(part));
    }

    /// On a slave: remembers for the master where a group has begun to pull.
    pub(crate) fn record_pull_on_slave(&self, place: GroupQueue<'_>, offset: QueueOffset) {
        let first_pulls = &mut *self.first_pulls.lock();
        if first_pulls.get_mut(place).is_none() {
            first_pulls.insert(place, offset);
        }
    }

    /// Lets the next pull on a slave count as the first one.
    pub(crate) fn forget_pull_on_slave(&self, place: GroupQueue<'_>) {
        self.first_pulls.lock().remove(place);
    }

    pub(crate) fn first_pulls_on_slave(&self) -> Vec<FirstPull> {
        let mut pulls = Vec::new();
        self.first_pulls.lock().for_each(&mut |place, offset| {
            pulls.push(FirstPull { place: queue_key(place), offset: *offset });
        });
        pulls
    }

    /// See [`SlaveProgress::master_versions`].
    pub(crate) fn master_versions(&self) -> Option<MasterVersions> {
        self.on_slave.lock().master_versions
    }

    pub(crate) fn set_master_versions(&self, versions: MasterVersions) {
        let before = self.on_slave.lock().master_versions.replace(versions);
        self.changed.fetch_or(before != Some(versions), Ordering::AcqRel);
    }

    /// Replaces [`SlaveProgress::master_keys`], and returns the previous ones.
    pub(crate) fn replace_master_keys(&self, keys: BTreeSet<String>) -> BTreeSet<String> {
        std::mem::replace(&mut self.on_slave.lock().master_keys, keys)
    }

    pub(crate) fn set_next_move(&self, next: Option<QueueOffset>) {
        if std::mem::replace(&mut *self.moves.next.lock(), next) != next {
            self.touch();
        }
    }

    /// Replaces the ledger by that of the master.
    pub(crate) fn adopt_losses(&self, losses: LossList, version: Option<u64>) {
        let losses = VersionedLosses { version: version.unwrap_or(0), losses };
        self.changed.fetch_or(self.losses.replace(losses), Ordering::AcqRel);
    }

    pub(crate) fn record_modes(&self, modes: Vec<SeenMode>) {
        self.changed.fetch_or(self.modes.extend(modes), Ordering::AcqRel);
    }

    /// Adopts the `readers` of the master, if it has sent any.
    pub(crate) fn adopt_readers(&self, readers: Option<Vec<SavedReader>>) {
        let is_changed = readers.is_some_and(|readers| self.readers.replace(readers));
        self.changed.fetch_or(is_changed, Ordering::AcqRel);
    }

    /// Forgets the progress of `group` in all topics. Members that stay online continue where they are.
    pub fn forget_group(&self, group: &str) {
        self.fences.end_checks(&|(name, _, _), is_open| name == group && is_open);
        self.light.retain(|reader| reader.group != group);
        self.forget(&|_, name| name == group);
    }

    /// Forgets the progress of all groups in deleted topics and light queues.
    pub(crate) fn forget_topics(&self, is_deleted: &dyn Fn(&str) -> bool) {
        self.light.retain(|reader| !is_deleted(reader.queue));
        self.forget(&|topic, _| is_deleted(topic));
    }

    /// `is_deleted` gets a topic and a group.
    fn forget(&self, is_deleted: &dyn Fn(&str, &str) -> bool) {
        self.fences.end_moves(&|(group, topic, _), _| is_deleted(topic, group));
        self.starts.retain(|topic, group| !is_deleted(topic, group));
        self.readers.retain(&|group, topic| !is_deleted(topic, group));
        let has_removed = self.modes.retain(|seen| !is_deleted(&seen.topic, &seen.group));
        self.changed.fetch_or(has_removed, Ordering::AcqRel);
        self.retain(&|topic, group| !is_deleted(topic, group));
    }

    /// Lets the next save write the table, whose losses or readers have changed.
    pub(crate) fn touch(&self) {
        self.changed.store(true, Ordering::Release);
    }

    /// On a master: commits the end of a `part` that was consumed on a slave, if that skips no message.
    pub(crate) fn continue_after(&self, part: &Consumed) {
        let (group, topic, queue) = &part.place;
        self.moves.unless_moved(group, topic, || {
            let committed = self.get(group, topic, *queue);
            if part.continues(committed) && (committed.is_some() || !self.is_full()) {
                self.advance(group, topic, *queue, part.to);
            }
        });
    }

    /// Whether the table is full, so that it only accepts new offsets of known groups and queues.
    pub(crate) fn is_full(&self) -> bool {
        self.len.load(Ordering::Acquire) >= BUDGET_FOR_UNKNOWN
    }

    /// The offset that `group` has committed, if any.
    pub fn get(&self, group: &str, topic: &str, queue: QueueId) -> Option<QueueOffset> {
        self.queues(group, topic)?.lock().get(&queue).copied()
    }

    /// Commits an offset for `group`, even if it is lower than the current one.
    pub fn commit(&self, group: &str, topic: &str, queue: QueueId, offset: QueueOffset) {
        let queues = self.queues_or_new(group, topic);
        let before = queues.lock().insert(queue, offset);
        if before.is_none() {
            self.len.fetch_add(OFFSET_LEN, Ordering::AcqRel);
        }
        if before != Some(offset) {
            self.changed.store(true, Ordering::Release);
        }
        if before.is_some_and(|before| before > offset) {
            tracing::debug!(topic, group, %queue, before = before.map(|at| at.0), %offset, "an offset goes back");
        }
    }

    /// Commits the offset that a pull request contains, unless it is lower than the current one.
    ///
    /// The offset can be outdated: a pull may be processed after a newer commit of the same
    /// consumer.
    pub fn advance(&self, group: &str, topic: &str, queue: QueueId, offset: QueueOffset) {
        let queues = self.queues_or_new(group, topic);
        let mut queues = queues.lock();
        if queues.get(&queue).is_none_or(|stored| *stored < offset) {
            if queues.insert(queue, offset).is_none() {
                self.len.fetch_add(OFFSET_LEN, Ordering::AcqRel);
            }
            self.changed.store(true, Ordering::Release);
        }
    }

    /// With `change` as `(old, new)`: commits `new` if the committed offset is still `old`. Returns
    /// whether it was.
    pub(crate) fn exchange(
        &self,
        group: &str,
        topic: &str,
        queue: QueueId,
        change: (QueueOffset, QueueOffset),
    ) -> bool {
        let (old, new) = change;
        let Some(queues) = self.queues(group, topic) else { return false };
        let mut queues = queues.lock();
        let Some(stored) = queues.get_mut(&queue).filter(|stored| **stored == old) else {
            return false;
        };
        *stored = new;
        self.changed.store(true, Ordering::Release);
        true
    }

    /// Whether every move of a group that has cursors is also in the commit log. The cursors there
    /// are then at least as new as this table.
    pub(crate) fn agrees_with_cursors(&self) -> bool {
        self.agrees_with_cursors.load(Ordering::Acquire)
    }

    pub(crate) fn set_agrees_with_cursors(&self, agrees: bool) {
        if self.agrees_with_cursors.swap(agrees, Ordering::AcqRel) != agrees {
            self.changed.store(true, Ordering::Release);
        }
    }

    /// Lowers each offset to the `end` of its queue, and ends the guards of moves that a commit has followed.
    /// Returns the number of changed offsets.
    pub(crate) fn limit_to(&self, end: &dyn Fn(&str, QueueId) -> QueueOffset) -> usize {
        let mut lowered = 0;
        for (topic, groups) in self.table.read().iter() {
            for queues in groups.values() {
                for (queue, offset) in queues.lock().iter_mut() {
                    let end = end(topic, *queue);
                    lowered += usize::from(*offset > end);
                    *offset = end.min(*offset);
                }
            }
        }
        self.changed.fetch_or(lowered > 0, Ordering::AcqRel);
        self.fences.end_moves(&|(group, topic, id), moved| {
            self.get(group, topic, id) != Some(moved.target)
        });
        lowered
    }

    /// Moves all groups to the start of a queue whose offsets begin at 0 again.
    pub(crate) fn restart_queue(&self, topic: &str, queue: QueueId) {
        self.forget_consumed(&|Consumed { place: (_, name, id), .. }| {
            (&**name, *id) == (topic, queue)
        });
        for group in self.groups_of(topic) {
            if self.get(&group, topic, queue).is_some() {
                self.commit(&group, topic, queue, QueueOffset(0));
            }
        }
    }

    /// Keeps only the offsets whose topic and group `is_kept` accepts.
    pub(crate) fn retain(&self, is_kept: &dyn Fn(&str, &str) -> bool) {
        let mut table = self.table.write();
        table.retain(|topic, groups| {
            let before = groups.len();
            groups.retain(|group, _| is_kept(topic, group));
            self.changed.fetch_or(groups.len() < before, Ordering::AcqRel);
            !groups.is_empty()
        });
        self.len.store(len_of(&table), Ordering::Release);
    }

    fn queues_or_new(&self, group: &str, topic: &str) -> Queues {
        self.queues(group, topic).unwrap_or_else(|| {
            let mut table = self.table.write();
            let groups = table.entry(TopicName::from(topic)).or_default();
            let queues = groups.entry(GroupName::from(group)).or_insert_with(|| {
                self.len.fetch_add(topic.len() + group.len(), Ordering::AcqRel);
                Queues::default()
            });
            queues.clone()
        })
    }

    fn queues(&self, group: &str, topic: &str) -> Option<Queues> {
        self.table.read().get(topic)?.get(group).cloned()
    }

    /// Committed offsets of `group` in all queues of `topic`.
    pub fn of_group(&self, group: &str, topic: &str) -> BTreeMap<QueueId, QueueOffset> {
        self.queues(group, topic).map(|queues| queues.lock().clone()).unwrap_or_default()
    }

    /// Topics in which `group` has committed offsets, sorted by name.
    pub fn topics_of(&self, group: &str) -> Vec<TopicName> {
        let table = self.table.read();
        let mut topics: Vec<TopicName> =
            table.iter().filter(|(_, g)| g.contains_key(group)).map(|(t, _)| t.clone()).collect();
        topics.sort();
        topics
    }

    /// Groups that have committed offsets in `topic`.
    pub fn groups_of(&self, topic: &str) -> Vec<GroupName> {
        let table = self.table.read();
        table.get(topic).map(|groups| groups.keys().cloned().collect()).unwrap_or_default()
    }

    /// Topics and groups that have committed offsets there.
    pub fn pairs(&self) -> Vec<(TopicName, GroupName)> {
        let table = self.table.read();
        let groups =
            table.iter().flat_map(|(topic, groups)| groups.keys().map(move |g| (topic, g)));
        groups.map(|(topic, group)| (topic.clone(), group.clone())).collect()
    }

    /// The response to GET_ALL_CONSUMER_OFFSET (43), with which slaves copy the table.
    ///
    /// Slaves request it every 10 s and keep offsets that it does not contain. If the table is too
    /// large for one frame, the response contains only a part of it, which starts at a random entry.
    /// Over time, slaves receive all parts.
    pub fn to_response_body(&self) -> Vec<u8> {
        self.marked(self.light.part()).into_response()
    }

    /// Like [`Offsets::to_response_body`], with the state that another broker of rmq needs to take over.
    pub(crate) fn to_copy(&self) -> Vec<u8> {
        let mut table = self.for_rmq(&|| self.light.part());
        table.readers.get_or_insert_default();
        table.into_response()
    }

    fn for_rmq(&self, light: &dyn Fn() -> LightPart) -> MarkedTable {
        // Read before the offsets, so that the table has every move that this number counts.
        let next_move = self.moves.next();
        let mut table = self.marked(light());
        table.next_move = next_move;
        table.unchecked_groups = self.fences.unchecked_groups();
        table.readers = Some(self.readers.to_list()).filter(|readers| !readers.is_empty());
        table
    }

    /// The whole table, for the file and for GET_ALL_CONSUMER_OFFSET (43).
    pub fn to_table(&self) -> ConsumerOffsetTable {
        let table = self.table.read();
        let mut file = ConsumerOffsetTable::default();
        for (topic, groups) in table.iter() {
            for (group, queues) in groups {
                file.offset_table.insert(key_of(topic, group), queues.lock().clone());
            }
        }
        file
    }

    /// Saves the table if it has changed since the last save. A failure is logged, and the next
    /// call tries again.
    pub fn save(&self) {
        self.save_after(&|| true);
    }

    /// Saves the table after flushing the log of `store`, so that no offset passes a message whose
    /// retry, dead letter or copy a power cut would remove. Blocks.
    pub(crate) fn save_behind(&self, store: &Store) {
        self.save_after(&|| store.flush_log());
    }

    fn marked(&self, light: LightPart) -> MarkedTable {
        let mut table = MarkedTable::default();
        table.agrees_with_cursors = self.agrees_with_cursors();
        table.offset_table = self.to_table().offset_table;
        table.set_guards(self.fences.guards(&|_| true));
        table.reading_modes = self.modes.to_list();

        let VersionedLosses { version, losses } = self.losses.to_versioned();
        table.losses = losses;
        table.losses_version = (version > 0).then_some(version);
        table.lmq_offset_table = light.offsets;
        table.lmq_is_partial = light.is_partial;
        table
    }

    /// Like [`Offsets::save`]. Copies the table, calls `prepare`, and writes the copy if that succeeds.
    pub(crate) fn save_after(&self, prepare: &dyn Fn() -> bool) {
        let _saving = self.saving.lock();
        // `|` evaluates all operands, so that every flag is cleared.
        let is_changed = self.changed.swap(false, Ordering::AcqRel)
            | self.light.take_changed()
            | self.fences.take_changed();
        if !is_changed && self.file.is_saved() {
            return;
        }

        let mut table = self.for_rmq(&|| self.light.whole());
        table.consumed_on_slave = self.consumed_on_slave();
        table.master_versions = self.master_versions();

        let text = self.unknown_keys.added_to(table.encode_as(Form::Pretty));
        if !prepare() || self.file.save(&text).is_err() {
            self.file.mark_unsaved();
        }
    }
}

/// The key of a topic and a group in the saved table.
pub fn key_of(topic: &str, group: &str) -> String {
    format!("{topic}{TOPIC_GROUP_SEPARATOR}{group}")
}

/// Approximate size in bytes of `table` when it is saved.
fn len_of(table: &Table) -> usize {
    let entries = table.iter().flat_map(|(topic, groups)| {
        groups
            .iter()
            .map(|(group, queues)| topic.len() + group.len() + OFFSET_LEN * queues.lock().len())
    });
    entries.sum()
}
