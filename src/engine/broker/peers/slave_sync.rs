//! Copies the settings and progress of a master to its slave (Apache's `SlaveSynchronize`). The
//! slave requests four tables: topics (request code 21), consumer offsets (43), progress of delayed
//! messages (45) and consumer groups (201).
//!
//! The slave copies the tables every 10 s, and when a replicated message has an unknown topic. If a
//! table cannot be copied, the slave keeps the old version of this table until the next attempt, and
//! still copies the other tables.
//!
//! In a group that elects its master, the slave copies the two tables with progress every second.
//! Topics and consumer groups are entries of the group (`group/settings.rs`).
//!
//! Invariant: the slave only adopts the progress of delayed messages and of transaction checks when
//! its own log contains all records that this progress counts. Otherwise, a message could be lost if
//! the slave becomes the master: the progress would count it as delivered or copied, although the
//! slave's log lacks the new record.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::engine::broker::Broker;
use crate::engine::broker::delivery::transaction_check::CHECK_GROUP;
use crate::engine::broker::operations::lifecycle;
use crate::engine::broker::topics::offsets::MarkedTable;
use crate::engine::protocol::bodies::groups::offsets::{
    ConsumerOffsetTable, DelayOffsetTable, TOPIC_GROUP_SEPARATOR,
};
use crate::engine::protocol::bodies::lists::KvTable;
use crate::engine::protocol::bodies::{Body, BodyError};
use crate::engine::protocol::name_rules::{HALF_TOPIC, OP_HALF_TOPIC};
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::client::Client;
use crate::engine::remoting::connection::{CallError, NoRequests};
use crate::engine::remoting::frame::Request;
use crate::engine::util::generics::{CollectSorted, spawn_blocking};

/// Pause between two rounds.
const PERIOD: Duration = Duration::from_secs(10);
/// Pause after a round in which a table could not be copied.
const RETRY: Duration = Duration::from_secs(1);
/// Pause between two rounds in a group, where each member may lead a moment later.
const GROUP_PERIOD: Duration = Duration::from_millis(800);
/// Timeout for each table.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Why a table was not copied.
#[derive(Debug, thiserror::Error)]
enum NotCopied {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("refused with {code}: {remark}")]
    Refused { code: ResponseCode, remark: String },
    #[error("not readable: {0}")]
    Body(#[from] BodyError),
    #[error("the master does not report the end of its log")]
    NoLogEnd,
}

/// Progress of delayed messages that the slave has copied, but not adopted yet.
struct DelayProgress {
    /// Address of the master.
    master: String,
    table: DelayOffsetTable,
    /// The offsets of the transaction checks.
    checks: ConsumerOffsetTable,
    /// An end of the master's log behind all deliveries that `table` counts.
    log_end: PhysicalOffset,
}

/// Copies the master's tables until `stop` is true.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let mut master = broker.registration.master();
    let mut told = None;
    let (mut delay_progress, mut offset_keys) = (None, BTreeSet::new());
    loop {
        let address = master.borrow_and_update().clone();
        let mut pause = PERIOD;
        if let Some(address) = address {
            let round = tokio::select! {
                round = copy_all(&broker, &address, &mut delay_progress, &mut offset_keys) => round,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            if broker.config().enable_dleger_commit_log {
                pause = GROUP_PERIOD;
            } else if round.is_err() {
                pause = RETRY;
            }
            let words = round.err().map(|error| error.to_string());
            if let Some(error) = words.as_ref().filter(|_| words != told) {
                tracing::warn!(master = address, error, "the master's tables are not copied");
            }
            told = words;
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = broker.new_topics.until_unknown(&broker.topics) => {}
            changed = master.changed() => if changed.is_err() { return },
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// Copies all tables. Returns the first error.
async fn copy_all(
    broker: &Arc<Broker>,
    master: &str,
    delay_progress: &mut Option<DelayProgress>,
    offset_keys: &mut BTreeSet<String>,
) -> Result<(), NotCopied> {
    // Read in every round, because the accounts may have changed.
    let credentials = broker.acl.as_ref().and_then(|acl| acl.own_credentials());
    let tls = broker.registration.tls();
    let client = Client::secured(Arc::new(NoRequests), credentials, tls);
    let mut offsets =
        request::<MarkedTable>(&client, master, RequestCode::GetAllConsumerOffset).await;
    let checks = offsets.as_mut().map(take_checks).unwrap_or_default();
    // Copied early, so that the log can catch up while the other tables are copied.
    let mut results = vec![copy_delay_progress(&client, master, checks, delay_progress).await];
    if !broker.config().enable_dleger_commit_log {
        results.extend(copy_settings(broker, &client, master).await);
    }
    client.close().await;
    let log_end = broker.store.max_physical_offset();
    if let Some(proven) = delay_progress.take_if(|copied| copied.log_end <= log_end) {
        broker.delay.adopt(proven.table);
        broker.offsets.adopt(proven.checks);
    }
    let (broker, offsets) = (broker.clone(), offsets?);
    let earlier = mem::replace(offset_keys, offsets.offset_table.keys().cloned().collect_sorted());
    // A panic is already reported, and the next round tries again.
    drop(spawn_blocking(move || adopt_offsets(&broker, offsets, &earlier)).await);
    results.into_iter().collect()
}

/// Removes the offsets of the transaction checks from `table`, and returns them.
fn take_checks(table: &mut MarkedTable) -> ConsumerOffsetTable {
    let keys = [HALF_TOPIC, OP_HALF_TOPIC].map(|topic| offset_key(topic, CHECK_GROUP));
    let entries = keys.iter().filter_map(|key| table.offset_table.remove_entry(key));
    ConsumerOffsetTable { offset_table: entries.collect_sorted() }
}

fn offset_key(topic: &str, group: &str) -> String {
    format!("{topic}{TOPIC_GROUP_SEPARATOR}{group}")
}

/// Adopts the offsets of the master, and drops those of topics and groups that it has deleted. Keeps
/// those that it did not list in the previous round (`earlier`): the group consumes here only. Blocks.
fn adopt_offsets(broker: &Broker, table: MarkedTable, earlier: &BTreeSet<String>) {
    let MarkedTable { offset_table, agrees_with_cursors } = table;
    broker.offsets.retain(&|topic, group| {
        let key = offset_key(topic, group);
        let exists = broker.topics.get(topic).is_some() && broker.groups.get(group).is_some();
        exists || offset_table.contains_key(&key) || !earlier.contains(&key)
    });
    broker.offsets.adopt(ConsumerOffsetTable { offset_table });
    broker.offsets.set_agrees_with_cursors(agrees_with_cursors);
    lifecycle::save_offsets(broker);
}

/// Copies topics and consumer groups.
async fn copy_settings(
    broker: &Arc<Broker>,
    client: &Client,
    master: &str,
) -> [Result<(), NotCopied>; 2] {
    let topics = copy(broker, client, (master, RequestCode::GetAllTopicConfig), |broker, table| {
        if broker.topics.adopt(table) {
            tracing::info!("topics are those of the master");
        }
    });
    let code = RequestCode::GetAllSubscriptionGroupConfig;
    let groups = copy(broker, client, (master, code), |broker, table| {
        if broker.groups.adopt(table) {
            tracing::info!("consumer groups are those of the master");
        }
    });
    [topics.await, groups.await]
}

/// Copies the progress of delayed messages, unless earlier progress of this master still waits to
/// be adopted.
async fn copy_delay_progress(
    client: &Client,
    master: &str,
    checks: ConsumerOffsetTable,
    copied: &mut Option<DelayProgress>,
) -> Result<(), NotCopied> {
    if copied.as_ref().is_some_and(|copied| copied.master == master) {
        return Ok(());
    }
    *copied = None;
    let table = request(client, master, RequestCode::GetAllDelayOffset).await?;
    // Requested after the progress, so that all deliveries that it counts are before this end.
    let info: KvTable = request(client, master, RequestCode::GetBrokerRuntimeInfo).await?;
    let log_end = info.table.get("commitLogMaxOffset").and_then(|end| end.parse().ok());
    let log_end = PhysicalOffset(log_end.ok_or(NotCopied::NoLogEnd)?);
    *copied = Some(DelayProgress { master: master.to_owned(), table, checks, log_end });
    Ok(())
}

/// Requests one table from `master`, and passes it to `use_table` on a blocking thread.
async fn copy<T: Body + Send + 'static>(
    broker: &Arc<Broker>,
    client: &Client,
    (master, code): (&str, RequestCode),
    use_table: impl FnOnce(&Broker, T) + Send + 'static,
) -> Result<(), NotCopied> {
    let table = request(client, master, code).await?;
    let broker = broker.clone();
    // If `use_table` panics, the panic is already reported, and the next round tries again.
    drop(spawn_blocking(move || use_table(&broker, table)).await);
    Ok(())
}

/// Requests one table from `master`.
async fn request<T: Body>(
    client: &Client,
    master: &str,
    code: RequestCode,
) -> Result<T, NotCopied> {
    let answer = client.call(master, &Request::bare(code), TIMEOUT).await?;
    if answer.response_code() != ResponseCode::Success {
        let (code, remark) = (answer.response_code(), answer.remark.clone().unwrap_or_default());
        return Err(NotCopied::Refused { code, remark });
    }
    Ok(T::decode(answer.body())?)
}
