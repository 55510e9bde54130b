//! Copies the settings and progress of a master to its slave (Apache's `SlaveSynchronize`). The
//! slave requests four tables: topics (request code 21), consumer offsets (43), progress of delayed
//! messages (45) and consumer groups (201). With ACL 2.0, it also requests the users (3005, 3010).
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

use super::queue_ends;
use super::queue_ends::Page;
use crate::engine::broker::Broker;
use crate::engine::broker::acl::Users;
use crate::engine::broker::delivery::transaction_check::CHECK_GROUP;
use crate::engine::broker::parts::catalog::offsets::MarkedTable;
use crate::engine::broker::parts::membership::GroupPlace;
use crate::engine::protocol::bodies::groups::offsets::{
    ConsumerOffsetTable, DelayOffsetTable, TOPIC_GROUP_SEPARATOR,
};
use crate::engine::protocol::bodies::lists::KvTable;
use crate::engine::protocol::bodies::users::UserTable;
use crate::engine::protocol::bodies::{Body, BodyError};
use crate::engine::protocol::name_rules::{HALF_TOPIC, OP_HALF_TOPIC};
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::client::Client;
use crate::engine::remoting::connection::{CallError, NoRequests};
use crate::engine::remoting::frame::{Frame, Request};
use crate::engine::store::Store;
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

/// What a slave remembers from one round to the next.
#[derive(Default)]
struct Copied {
    delay_progress: Option<DelayProgress>,
    /// The keys in the table of offsets.
    offset_keys: BTreeSet<String>,
    queue_ends: QueueEnds,
}

/// How far a slave is with the ends of the master's queues, which it needs once.
#[derive(Default)]
enum QueueEnds {
    #[default]
    Missing,
    /// They wait until the log has reached their point.
    Copied(Page),
    Adopted,
}

/// Copies the master's tables until `stop` is true.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let mut master = broker.registration.master();
    let mut told = None;
    let mut copied = Copied::default();
    loop {
        let registered = master.borrow_and_update().clone();
        let leader = |group: &GroupPlace| group.master.borrow().address().map(str::to_owned);
        let address = broker.group.get().and_then(leader).or(registered);
        let is_member = broker.config().enable_dleger_commit_log;
        let mut pause = if is_member { GROUP_PERIOD } else { PERIOD };
        if let Some(address) = address {
            let round = tokio::select! {
                round = copy_all(&broker, &address, &mut copied) => round,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            if !is_member && (round.is_err() || !matches!(copied.queue_ends, QueueEnds::Adopted)) {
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
    Copied { delay_progress, offset_keys, queue_ends }: &mut Copied,
) -> Result<(), NotCopied> {
    // Read in every round, because the accounts may have changed.
    let credentials = broker.acl.as_ref().and_then(|acl| acl.own_credentials());
    let tls = broker.registration.tls();
    let client = Client::secured(Arc::new(NoRequests), credentials, tls);
    let moves = broker.group.get().map(|group| *group.changes.adopted_moves.lock());
    let mut offsets =
        request::<MarkedTable>(&client, master, RequestCode::GetAllConsumerOffset).await;
    let checks = offsets.as_mut().map(take_checks).unwrap_or_default();
    // Copied early, so that the log can catch up while the other tables are copied.
    let mut results = vec![copy_delay_progress(&client, master, checks, delay_progress).await];
    if !broker.config().enable_dleger_commit_log {
        results.extend(copy_settings(broker, &client, master).await);
        results.push(copy_users(broker.users.clone(), &client, master).await);
        results.push(copy_queue_ends(&broker.store, (&client, master), queue_ends).await);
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
    drop(spawn_blocking(move || adopt_offsets(&broker, offsets, &earlier, moves)).await);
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
/// those that it did not list in the previous round (`earlier`): the group consumes here only. In
/// a group, `moves` is the number of adopted moves before the table was requested. Blocks.
fn adopt_offsets(
    broker: &Broker,
    table: MarkedTable,
    earlier: &BTreeSet<String>,
    moves: Option<u64>,
) {
    let adopted = broker.group.get().map(|group| group.changes.adopted_moves.lock());
    if adopted.as_deref() != moves.as_ref() {
        // The table may be older than a move that the group has confirmed.
        return;
    }
    let MarkedTable { offset_table, agrees_with_cursors } = table;
    broker.offsets.retain(&|topic, group| {
        let key = offset_key(topic, group);
        let exists = broker.topics.get(topic).is_some() && broker.groups.get(group).is_some();
        exists || offset_table.contains_key(&key) || !earlier.contains(&key)
    });
    broker.offsets.adopt(ConsumerOffsetTable { offset_table });
    broker.offsets.set_agrees_with_cursors(agrees_with_cursors);
    drop(adopted);
    broker.offsets.save_behind(&broker.store);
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

/// Copies the users of ACL 2.0, if this slave has any.
async fn copy_users(
    users: Option<Arc<Users>>,
    client: &Client,
    master: &str,
) -> Result<(), NotCopied> {
    let Some(users) = users else { return Ok(()) };
    let all = request_list(client, master, RequestCode::ListUsers).await?;
    let table = UserTable::join(all, request_list(client, master, RequestCode::ListAcls).await?);
    // A panic is already reported, and the next round tries again.
    drop(spawn_blocking(move || users.adopt(&table)).await);
    Ok(())
}

/// Requests a list whose answer has no body if it is empty.
async fn request_list<T>(
    client: &Client,
    master: &str,
    code: RequestCode,
) -> Result<Vec<T>, NotCopied>
where
    Vec<T>: Body,
{
    let answer = ask(client, master, &Request::bare(code)).await?;
    Ok(if answer.body().is_empty() { Vec::new() } else { Body::decode(answer.body())? })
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

/// Copies the ends of the queues, and adopts them when the log has caught up.
async fn copy_queue_ends(
    store: &Arc<Store>,
    (client, master): (&Client, &str),
    ends: &mut QueueEnds,
) -> Result<(), NotCopied> {
    if matches!(ends, QueueEnds::Missing) {
        let mut all = Page { has_more: true, ..Page::default() };
        while all.has_more {
            let mut asked = Request::bare(RequestCode::GetAllConsumerOffset);
            asked.fields.set(queue_ends::FIELD, all.queue_ends.len().to_string());
            let page: Page = call(client, master, &asked).await?;
            (all.log_end, all.has_more) =
                (page.log_end, page.has_more && !page.queue_ends.is_empty());
            all.queue_ends.extend(page.queue_ends);
        }
        *ends = QueueEnds::Copied(all);
    }
    if let QueueEnds::Copied(all) = ends
        && all.log_end <= store.max_physical_offset()
    {
        let (store, all) = (store.clone(), mem::take(&mut all.queue_ends));
        *ends = match spawn_blocking(move || store.continue_queues(&all)).await {
            Ok(Ok(())) => QueueEnds::Adopted,
            failed => {
                tracing::warn!(?failed, "the ends of the master's queues are not adopted");
                QueueEnds::Missing
            }
        };
    }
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
    call(client, master, &Request::bare(code)).await
}

async fn call<T: Body>(client: &Client, master: &str, request: &Request) -> Result<T, NotCopied> {
    Ok(T::decode(ask(client, master, request).await?.body())?)
}

async fn ask(client: &Client, master: &str, request: &Request) -> Result<Frame, NotCopied> {
    let answer = client.call(master, request, TIMEOUT).await?;
    if answer.response_code() != ResponseCode::Success {
        let (code, remark) = (answer.response_code(), answer.remark.clone().unwrap_or_default());
        return Err(NotCopied::Refused { code, remark });
    }
    Ok(answer)
}
