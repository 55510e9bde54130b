//! Copies the settings and progress of a master to its slave (Apache's `SlaveSynchronize`). The
//! slave requests four tables: topics (request code 21), consumer offsets (43), progress of delayed
//! messages (45) and consumer groups (201). With ACL 2.0, it also requests the users (3005, 3010).
//!
//! The slave copies the tables every 10 s, and when a replicated message has an unknown topic. If a
//! table cannot be copied, the slave keeps the old version of this table until the next attempt, and
//! still copies the other tables.
//!
//! In a group that elects its master, the slave copies the two tables with progress every second.
//! Topics and consumer groups are entries of the group (`failover/settings.rs`).
//!
//! A slave with messages adopts tables only from a master that has these messages. If the master has lost
//! tables, or has older ones than before, the slave returns its own instead (`report.rs`).
//!
//! Invariant: the slave only adopts the progress of delayed messages and of transaction checks when
//! its own log contains all records that this progress counts. Otherwise, a message could be lost if
//! the slave becomes the master: the progress would count it as delivered or copied, although the
//! slave's log lacks the new record.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::queue_ends;
use super::queue_ends::Page;
use super::report::Report;
use crate::engine::broker::Broker;
use crate::engine::broker::doors::transactions::check::CHECK_GROUP;
use crate::engine::broker::parts::catalog::offsets::{MarkedTable, key_of};
use crate::engine::broker::parts::failover::GroupPlace;
use crate::engine::protocol::bodies::groups::offsets::{ConsumerOffsetTable, DelayOffsetTable};
use crate::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupTable;
use crate::engine::protocol::bodies::health::HealthReport;
use crate::engine::protocol::bodies::lists::KvTable;
use crate::engine::protocol::bodies::topic_config::TopicConfigTable;
use crate::engine::protocol::bodies::users::UserTable;
use crate::engine::protocol::bodies::{Body, BodyError};
use crate::engine::protocol::name_rules::{HALF_TOPIC, OP_HALF_TOPIC};
use crate::engine::protocol::names::PhysicalOffset;
use crate::engine::protocol::request::responses::ResponseCode;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::client::Client;
use crate::engine::remoting::connection::{CallError, NoRequests};
use crate::engine::remoting::frame::{Frame, Request};
use crate::engine::replication::slave_list::Comparison;
use crate::engine::store::Store;
use crate::engine::util::generics::{CollectSorted, spawn_blocking};

/// Pause between two rounds.
const PERIOD: Duration = Duration::from_secs(10);
/// Pause after a round in which a table could not be copied.
const RETRY: Duration = Duration::from_secs(1);
/// Pause between two rounds in a group, where each member may lead a moment later.
const GROUP_PERIOD: Duration = Duration::from_millis(800);
/// Pause between checks whether the logs of master and slave have been compared.
const COMPARISON: Duration = Duration::from_millis(20);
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
    #[error("the master has not shown that it has the log of this slave")]
    OtherLog,
    #[error("the master has lost tables, and is offered those of this slave")]
    MasterLacks,
    #[error("{0}")]
    NotAdopted(String),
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
    /// In a group, the number of adopted moves before the tables were requested.
    moves: Option<u64>,
}

impl DelayProgress {
    fn adopt(self, broker: &Broker) {
        let adopted = broker.group.get().map(|group| group.changes.adopted_moves.lock());
        // A leader that has handed over meanwhile has sent newer progress.
        if adopted.as_deref() == self.moves.as_ref() {
            broker.delay.adopt(self.table);
            broker.offsets.adopt(self.checks);
        }
    }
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
    let is_member = broker.config().enable_dleger_commit_log;
    let trust = if is_member { Trust::Always } else { Trust::wait(broker).await? };
    let moves = broker.group.get().map(|group| *group.changes.adopted_moves.lock());
    let mut results = Vec::new();
    if !is_member {
        results.push(copy_settings(broker, (&client, master), trust).await?);
    }
    let mut offsets = exchange_offsets(broker, (&client, master), trust, false).await?;
    let checks = take_checks(&mut offsets);
    results.push(copy_delay_progress(&client, master, checks, moves, delay_progress).await);
    if !is_member {
        results.push(copy_queue_ends(&broker.store, (&client, master), queue_ends).await);
    }
    client.close().await;
    trust.check(broker).inspect_err(|_| *delay_progress = None)?;
    let log_end = broker.store.max_physical_offset();
    let proven = delay_progress.take_if(|copied| copied.log_end <= log_end);
    let earlier = mem::replace(offset_keys, offsets.offset_table.keys().cloned().collect_sorted());
    let adopting = blocking(broker, move |broker| {
        if let Some(proven) = proven {
            proven.adopt(broker);
        }
        adopt_offsets(broker, offsets, &earlier, moves);
    });
    adopting.await.and(results.into_iter().collect())
}

/// Why a slave may adopt the tables of its master.
#[derive(Clone, Copy)]
enum Trust {
    /// The slave has no messages, or follows an elected leader.
    Always,
    /// The last comparison of the logs had this result. If the replication port was never reached, the
    /// slave judges by the length of the master's log, and reports nothing.
    After(Comparison),
}

impl Trust {
    async fn wait(broker: &Broker) -> Result<Self, NotCopied> {
        let began = Instant::now();
        while broker.store.max_physical_offset().0 > 0 {
            let comparison = broker.acknowledged.master.lock().comparison;
            match (comparison, began.elapsed() > TIMEOUT) {
                (Comparison::Equal(_), _) | (Comparison::Never, true) => {
                    return Ok(Self::After(comparison));
                }
                (Comparison::Doubtful, true) => return Err(NotCopied::OtherLog),
                (_, false) => tokio::time::sleep(COMPARISON).await,
            }
        }
        Ok(Self::Always)
    }

    fn check(self, broker: &Broker) -> Result<(), NotCopied> {
        match self {
            Self::After(then) if broker.acknowledged.master.lock().comparison != then => {
                Err(NotCopied::OtherLog)
            }
            _ => Ok(()),
        }
    }
}

/// Sends the report of this broker, and returns the offsets that the master has afterwards.
async fn exchange_offsets(
    broker: &Arc<Broker>,
    (client, master): (&Client, &str),
    trust: Trust,
    needs_tables: bool,
) -> Result<MarkedTable, NotCopied> {
    let report = match trust {
        Trust::After(Comparison::Never) if needs_tables => return Err(NotCopied::OtherLog),
        Trust::After(Comparison::Never) => Report::default(),
        _ => blocking(broker, move |broker| Report::of(broker, needs_tables)).await?,
    };
    let request = Request::bare(RequestCode::GetAllConsumerOffset).with_body(report.encode());
    trust.check(broker)?;
    let offsets = call(client, master, &request).await?;
    broker.offsets.forget_reported(&report.consumed);
    Ok(offsets)
}

/// Removes the offsets of the transaction checks from `table`, and returns them.
fn take_checks(table: &mut MarkedTable) -> ConsumerOffsetTable {
    let keys = [HALF_TOPIC, OP_HALF_TOPIC].map(|topic| key_of(topic, CHECK_GROUP));
    let entries = keys.iter().filter_map(|key| table.offset_table.remove_entry(key));
    ConsumerOffsetTable { offset_table: entries.collect_sorted() }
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
    let MarkedTable { offset_table, agrees_with_cursors, resets, losses, losses_version, .. } =
        table;
    broker.offsets.adopt_losses(losses, losses_version);
    broker.offsets.retain(&|topic, group| {
        let key = key_of(topic, group);
        let exists = broker.topics.get(topic).is_some() && broker.groups.get(group).is_some();
        exists || offset_table.contains_key(&key) || !earlier.contains(&key)
    });
    broker.offsets.adopt_from_master(ConsumerOffsetTable { offset_table }, resets);
    broker.offsets.file.note_complete();
    broker.offsets.set_agrees_with_cursors(agrees_with_cursors);
    drop(adopted);
    broker.offsets.save_behind(&broker.store);
}

/// Copies topics, consumer groups and users, or returns them to a master that has lost them. After the
/// outer error, no table of this master may be adopted.
async fn copy_settings(
    broker: &Arc<Broker>,
    (client, master): (&Client, &str),
    trust: Trust,
) -> Result<Result<(), NotCopied>, NotCopied> {
    let own_end = broker.store.max_physical_offset();
    let info: KvTable = request(client, master, RequestCode::GetBrokerRuntimeInfo).await?;
    // The replication connection to a machine that was replaced can still look open.
    if log_end_in(&info)? < own_end {
        return Err(NotCopied::OtherLog);
    }
    let topics = request::<TopicConfigTable>(client, master, RequestCode::GetAllTopicConfig).await;
    let code = RequestCode::GetAllSubscriptionGroupConfig;
    let groups = request::<SubscriptionGroupTable>(client, master, code).await;
    let users = request_users(broker.users.is_some(), client, master).await;
    let before = broker.offsets.master_versions();
    let [of_topics, of_groups] = before.unwrap_or_default();
    let versions = [
        topics.as_ref().map_or(of_topics, |table| table.data_version.counter),
        groups.as_ref().map_or(of_groups, |table| table.data_version.counter),
    ];
    let has_lost_tables = !HealthReport::from_figures(&info.table)?.tables_lost.is_empty();
    let has_older_tables = versions[0] < of_topics || versions[1] < of_groups;
    if (has_lost_tables || has_older_tables) && before.is_some() {
        exchange_offsets(broker, (client, master), trust, true).await?;
        broker.offsets.set_master_versions(versions);
        return Err(NotCopied::MasterLacks);
    }
    trust.check(broker)?;
    broker.offsets.set_master_versions(versions);
    let adopting = blocking(broker, move |broker| {
        let topics = topics.map(|table| broker.topics.adopt(table));
        let groups = groups.map(|table| broker.groups.adopt(table));
        if let Some((own, users)) = broker.users.as_ref().zip(users?) {
            own.adopt(&users).map_err(NotCopied::NotAdopted)?;
        }
        if topics? | groups? {
            tracing::info!("topics and consumer groups are those of the master");
        }
        Ok(())
    });
    adopting.await
}

/// Requests the users of ACL 2.0, if this slave `has_users`.
async fn request_users(
    has_users: bool,
    client: &Client,
    master: &str,
) -> Result<Option<UserTable>, NotCopied> {
    if !has_users {
        return Ok(None);
    }
    let all = request_list(client, master, RequestCode::ListUsers).await?;
    Ok(Some(UserTable::join(all, request_list(client, master, RequestCode::ListAcls).await?)))
}

fn log_end_in(info: &KvTable) -> Result<PhysicalOffset, NotCopied> {
    let end = info.table.get("commitLogMaxOffset").and_then(|end| end.parse().ok());
    end.map(PhysicalOffset).ok_or(NotCopied::NoLogEnd)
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
    moves: Option<u64>,
    copied: &mut Option<DelayProgress>,
) -> Result<(), NotCopied> {
    if copied.as_ref().is_some_and(|copied| copied.master == master) {
        return Ok(());
    }
    *copied = None;
    let table = request(client, master, RequestCode::GetAllDelayOffset).await?;
    // Requested after the progress, so that all deliveries that it counts are before this end.
    let info: KvTable = request(client, master, RequestCode::GetBrokerRuntimeInfo).await?;
    let log_end = log_end_in(&info)?;
    *copied = Some(DelayProgress { master: master.to_owned(), table, checks, log_end, moves });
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
        let adopted = spawn_blocking(move || store.continue_queues(&all)).await;
        *ends = match adopted
            .map_err(|panic| panic.to_string())
            .and_then(|done| done.map_err(|error| error.to_string()))
        {
            Ok(()) => QueueEnds::Adopted,
            Err(error) => {
                tracing::warn!(%error, "the ends of the master's queues are not adopted");
                QueueEnds::Missing
            }
        };
    }
    Ok(())
}

async fn blocking<T: Send + 'static>(
    broker: &Arc<Broker>,
    work: impl FnOnce(&Broker) -> T + Send + 'static,
) -> Result<T, NotCopied> {
    let broker = broker.clone();
    let done = spawn_blocking(move || work(&broker)).await;
    done.map_err(|panic| NotCopied::NotAdopted(panic.to_string()))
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
