//! Keeps the SQL92 filters of consumer groups. A group can have one filter for each topic.
//!
//! The filters are persisted in `config/consumerFilter.json`, in the format of Java brokers
//! (Apache's `ConsumerFilterManager`; `broker.md` 5.10, `store.md` 5.3). Clients send the
//! expressions with heartbeats. When a group goes offline, its filters are kept for a day by
//! default, so that messages are still filtered when it returns. Invariants: an expression from a
//! heartbeat is only stored if it compiles; the table is only locked for short moments, because
//! pulls read it.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};

use super::bloom::Bloom;
use super::{Expression, SyntaxError};
use crate::config::keys::BrokerConfig;
use crate::state::catalog::table_file::{TableFile, TableFolder};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::consumer_filter::{ConsumerFilterData, ConsumerFilterFile};
use rmq_protocol::bodies::groups::heartbeat::{EXPRESSION_SQL92, SubscriptionData};
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::names::{GroupName, TopicName, check_len};
use rmq_util::clock::TimestampMs;
use rmq_util::text::unknown_keys::UnknownKeys;

/// At startup, the groups in the file count as offline since this many milliseconds.
const DEAD_AT_START_MS: i64 = 30_000;

/// Maximum number of unused filters of a group. Beyond this limit, the oldest ones are dropped, so that no
/// client can fill the memory by naming other topics in each heartbeat. A long expression counts as
/// several filters ([`BYTES_PER_WEIGHT`]).
const MAX_DEAD_OF_GROUP: usize = 10_000;
/// Maximum number of unused filters of all groups together.
const MAX_DEAD: usize = 50_000;
/// A filter counts as one more for each full block of this many bytes in its expression.
const BYTES_PER_WEIGHT: usize = 1024;

/// The filter of a group for a topic.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupFilter {
    /// The filter as it is persisted.
    pub data: ConsumerFilterData,
    /// The compiled expression. `None` selects every message. This only happens if an expression in
    /// the file does not compile.
    pub expression: Option<Arc<Expression>>,
}

type Table = HashMap<GroupName, HashMap<TopicName, Arc<GroupFilter>>>;

/// The filters of all groups.
pub struct Filters {
    pub(crate) file: TableFile,
    unknown_keys: UnknownKeys,
    bloom: Bloom,
    table: RwLock<Table>,
    /// Whether the table has changes that are not in the file.
    changed: AtomicBool,
    /// Locked during a change of the table, from reading the old filters to storing the new ones.
    changing: Mutex<()>,
    /// Locked while the file is written.
    saving: Mutex<()>,
}

// Programs can rely on this trait. It is implemented by hand, because the disk handle in `file` lacks it.
impl std::panic::UnwindSafe for Filters {}

/// Why an expression cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// The expression has a syntax error.
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    /// The type of the expression is not SQL92.
    #[error("expected expressions of type {EXPRESSION_SQL92} or TAG, found {0}")]
    UnknownType(String),
}

/// Compiles an expression of type `kind`, which must be SQL92.
pub fn compile(kind: &str, text: &str) -> Result<Arc<Expression>, FilterError> {
    if kind != EXPRESSION_SQL92 {
        return Err(FilterError::UnknownType(kind.to_owned()));
    }
    Ok(Arc::new(Expression::compile(text)?))
}

impl Filters {
    /// Loads the saved filters. All of them count as unused until a heartbeat names them again. If
    /// one was saved with other sizes of bit maps, none is loaded.
    pub fn open(folder: &TableFolder, config: &BrokerConfig, now: TimestampMs) -> io::Result<Self> {
        let mut file = folder.file("consumerFilter.json");
        let (saved, unknown_keys) = file.load_json::<ConsumerFilterFile>()?;
        let bloom = Bloom::new(config);

        let mut table = Table::new();
        let topics = saved.filter_data_by_topic;
        let filters = topics.into_values().flat_map(|topic| topic.group_filter_data.into_values());
        let is_usable = |data: &ConsumerFilterData| {
            check_len(&data.consumer_group).is_ok() && check_len(&data.topic).is_ok()
        };
        for mut data in filters.filter(is_usable) {
            if !bloom.fits(data.bloom_filter_data.as_ref()) {
                tracing::warn!(path = %file.path().display(), group = %data.consumer_group,
                    "filters were kept with other sizes of bit maps; none of them is used");
                table.clear();
                break;
            }

            let expression = compile(&data.expression_type, &data.expression);
            let expression = expression.inspect_err(|error| {
                let group = &data.consumer_group;
                let topic = &data.topic;
                tracing::error!(%group, %topic, %error, "a kept filter does not compile");
            });
            if data.dead_time.0 == 0 {
                data.dead_time = data.born_time.max(TimestampMs(now.0 - DEAD_AT_START_MS));
            }
            let group = table.entry(data.consumer_group.clone()).or_default();
            let filter = GroupFilter { expression: expression.ok(), data };
            group.insert(filter.data.topic.clone(), Arc::new(filter));
        }

        Ok(Self {
            file,
            unknown_keys,
            bloom,
            table: RwLock::new(table),
            changed: AtomicBool::new(false),
            changing: Mutex::default(),
            saving: Mutex::default(),
        })
    }

    /// The filter of `group` for `topic`. `None` means code 27 (FILTER_DATA_NOT_EXIST).
    pub fn get(&self, group: &str, topic: &str) -> Option<Arc<GroupFilter>> {
        self.table.read().get(group)?.get(topic).cloned()
    }

    /// Stores the expressions of a heartbeat. Filters of topics that are not in the heartbeat
    /// are marked as unused.
    pub fn register(&self, group: &GroupName, wanted: &[SubscriptionData], now: TimestampMs) {
        let has_expressions = wanted.iter().any(has_expression);
        if !has_expressions && !self.table.read().contains_key(group) {
            return;
        }

        let _changing = self.changing.lock();
        let mut filters = self.table.read().get(group).cloned().unwrap_or_default();
        let mut changed = false;
        for subscription in wanted.iter().filter(|wanted| has_expression(wanted)) {
            let old = filters.get(&subscription.topic);
            match self.change(group, old.map(|old| &**old), subscription, now) {
                FilterChange::None => continue,
                FilterChange::Put(filter) => {
                    filters.insert(subscription.topic.clone(), Arc::new(filter));
                }
                FilterChange::Remove => {
                    filters.remove(&subscription.topic);
                }
            }
            changed = true;
        }

        let wanted: HashSet<&TopicName> = wanted.iter().map(|wanted| &wanted.topic).collect();
        for (topic, filter) in filters.iter_mut() {
            changed |= !wanted.contains(topic) && mark_unused(filter, now);
        }

        if changed {
            let dead = filters.iter().filter(|(_, filter)| filter.is_dead());
            let dead = dead.map(|(topic, filter)| Dead::new(filter, topic.clone())).collect();
            for topic in oldest_beyond(MAX_DEAD_OF_GROUP, dead) {
                filters.remove(&topic);
            }
            self.replace(group, filters);
        }
    }

    /// Marks the filters of `group` as unused, because the group is offline.
    pub fn unregister(&self, group: &str, now: TimestampMs) {
        let _changing = self.changing.lock();
        let known = self.table.read().get_key_value(group).map(|(g, f)| (g.clone(), f.clone()));
        let Some((group, mut filters)) = known else { return };

        let mut changed = false;
        for filter in filters.values_mut() {
            changed |= mark_unused(filter, now);
        }
        if changed {
            self.replace(&group, filters);
        }
    }

    /// Replaces all filters of a group. The caller must have locked `changing`.
    fn replace(&self, group: &GroupName, filters: HashMap<TopicName, Arc<GroupFilter>>) {
        let old = if filters.is_empty() {
            self.table.write().remove(group)
        } else {
            self.table.write().insert(group.clone(), filters)
        };
        self.changed.store(true, Ordering::Release);
        // Freed here, after the table is unlocked.
        drop(old);
    }

    /// Determines how a subscription changes the filter of its group.
    fn change(
        &self,
        group: &GroupName,
        old: Option<&GroupFilter>,
        subscription: &SubscriptionData,
        now: TimestampMs,
    ) -> FilterChange {
        let bloom = self.bloom.of(group, &subscription.topic);
        if let Some(old) = old {
            // An older version of the subscription is ignored. The same version only makes an
            // unused filter used again.
            let known = old.data.client_version;
            let version = subscription.sub_version;
            if version < known || (version == known && !old.is_dead()) {
                return FilterChange::None;
            }
            let is_same = old.data.expression == subscription.sub_string
                && old.data.expression_type == subscription.expression_type
                && old.data.bloom_filter_data.as_ref() == Some(&bloom);
            if version == known || is_same {
                let mut filter = old.clone();
                filter.data.client_version = version;
                // A time of 0 marks the filter as used.
                filter.data.dead_time = TimestampMs(0);
                return FilterChange::Put(filter);
            }
        }

        let topic = &subscription.topic;
        match compile(&subscription.expression_type, &subscription.sub_string) {
            Ok(expression) => FilterChange::Put(GroupFilter {
                data: ConsumerFilterData {
                    bloom_filter_data: Some(bloom),
                    born_time: now,
                    client_version: subscription.sub_version,
                    consumer_group: group.clone(),
                    expression: subscription.sub_string.clone(),
                    expression_type: subscription.expression_type.clone(),
                    topic: topic.clone(),
                    ..ConsumerFilterData::default()
                },
                expression: Some(expression),
            }),
            // The old filter is removed, so that pulls fail with code 27
            // (FILTER_DATA_NOT_EXIST).
            Err(error) => {
                tracing::warn!(%group, %topic, %error, "a filter does not compile");
                if old.is_some() { FilterChange::Remove } else { FilterChange::None }
            }
        }
    }

    /// The table as it is persisted.
    pub fn to_file(&self) -> ConsumerFilterFile {
        let mut file = ConsumerFilterFile::default();
        for filter in self.table.read().values().flat_map(HashMap::values) {
            let mut data = filter.data.clone();
            data.dead = filter.is_dead();
            let topic = file.filter_data_by_topic.entry(data.topic.clone()).or_default();
            topic.topic = data.topic.clone();
            topic.group_filter_data.insert(data.consumer_group.clone(), data);
        }
        file
    }

    /// Drops filters that have been unused for `keep` or exceed the limit, and writes the file if
    /// there are changes. A failed write is logged and repeated at the next call.
    pub fn save(&self, keep: Duration, now: TimestampMs) {
        self.forget(keep, now);
        self.save_if_changed();
    }

    pub(crate) fn save_if_changed(&self) {
        let _saving = self.saving.lock();
        if !self.changed.swap(false, Ordering::AcqRel) && self.file.is_saved() {
            return;
        }
        let text = self.unknown_keys.added_to(self.to_file().encode_as(Form::Pretty));
        drop(self.file.save(&text));
    }

    /// Drops the filters that have been unused for `keep`, and the oldest unused ones beyond
    /// [`MAX_DEAD`].
    fn forget(&self, keep: Duration, now: TimestampMs) {
        let keep = i64::try_from(keep.as_millis()).unwrap_or(i64::MAX);
        let _changing = self.changing.lock();
        let mut dead = Vec::new();
        for (group, filters) in &*self.table.read() {
            for (topic, filter) in filters.iter().filter(|(_, filter)| filter.is_dead()) {
                dead.push(Dead::new(filter, (group.clone(), topic.clone())));
            }
        }

        let is_expired = |dead: &Dead<_>| now.0 - dead.since.0 >= keep;
        let (expired, dead): (Vec<_>, Vec<_>) = dead.into_iter().partition(is_expired);
        let mut gone: Vec<_> = expired.into_iter().map(|dead| dead.place).collect();
        gone.extend(oldest_beyond(MAX_DEAD, dead));
        if gone.is_empty() {
            return;
        }

        let mut table = self.table.write();
        for (group, topic) in gone {
            if let Some(filters) = table.get_mut(&group) {
                filters.remove(&topic);
                if filters.is_empty() {
                    table.remove(&group);
                }
            }
        }
        self.changed.store(true, Ordering::Release);
    }
}

/// An unused filter.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Dead<P> {
    since: TimestampMs,
    place: P,
    /// Number of filters that it counts as.
    weight: usize,
}

impl<P> Dead<P> {
    fn new(filter: &GroupFilter, place: P) -> Self {
        let weight = 1 + filter.data.expression.len() / BYTES_PER_WEIGHT;
        Self { since: filter.data.dead_time, place, weight }
    }
}

/// The oldest of `all` that must be dropped so that the others count as at most `limit`.
fn oldest_beyond<P: Ord>(limit: usize, mut all: Vec<Dead<P>>) -> Vec<P> {
    all.sort();
    let mut weight = 0;
    let newest_dropped = all.iter().rposition(|dead| {
        weight += dead.weight;
        weight > limit
    });
    all.truncate(newest_dropped.map_or(0, |at| at + 1));
    all.into_iter().map(|dead| dead.place).collect()
}

/// Marks a filter as unused since `now`. Returns false if it already was.
fn mark_unused(filter: &mut Arc<GroupFilter>, now: TimestampMs) -> bool {
    let was_in_use = !filter.is_dead();
    if was_in_use {
        Arc::make_mut(filter).data.dead_time = now;
    }
    was_in_use
}

enum FilterChange {
    None,
    Put(GroupFilter),
    Remove,
}

impl GroupFilter {
    /// Whether the filter is unused: the group is offline, or no longer subscribes to the topic.
    pub fn is_dead(&self) -> bool {
        self.data.dead_time >= self.data.born_time
    }
}

fn has_expression(subscription: &SubscriptionData) -> bool {
    !subscription.is_tag() && !subscription.sub_string.is_empty()
}
