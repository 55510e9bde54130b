//! Copies the settings and progress of a master to its slave (Apache's `SlaveSynchronize`). Each table
//! of the registry names its requests (`state/tables/master_copy.rs`).
//!
//! The slave copies the tables every 10 s, and when a replicated message has an unknown topic. If a
//! table cannot be copied, the slave keeps the old version of this table until the next attempt, and
//! still copies the other settings. It also copies the changes of the master's configuration
//! (`config/saved.rs`).
//!
//! In a group that elects its master, the slave copies the tables with progress every second.
//! The settings are entries of the group (`failover/settings.rs`).
//!
//! A slave with messages adopts tables only from a master that has these messages. If the master has lost
//! tables, or has older ones than before, the slave sends its own tables to the master instead (`report.rs`).
//!
//! Invariant: the slave only adopts the progress of delayed messages and of transaction checks when
//! its own log contains all records that this progress counts. Otherwise, a message could be lost if
//! the slave becomes the master: the progress would count it as delivered or copied, although the
//! slave's log lacks the new record.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::watch;

use super::queue_ends;
use super::queue_ends::Page;
use super::report::Report;
use crate::Broker;
use crate::config::live::ChangeError;
use crate::handlers::admin::config;
use crate::operations::lifecycle::removals;
use crate::operations::state_logs;
use crate::state::catalog::slave_progress::FirstPull;
use crate::state::tables::master_copy::{CopiedProgress, Copying, MasterCopy};
use crate::state::tables::{Kind, NotApplied};
use rmq_protocol::bodies::health::HealthReport;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::{Body, BodyError};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::rmq_only::{CHANGED_SETTINGS, WITH_AGES};
use rmq_protocol::names::{PhysicalOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::{CallError, NoRequests};
use rmq_replication::slave_list::Comparison;
use rmq_util::tasks::spawn_blocking;

/// Pause between two rounds.
const PERIOD: Duration = Duration::from_secs(10);
/// Pause after a round in which a table could not be copied.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Pause between two rounds in a group, where each member may lead a moment later.
const GROUP_PERIOD: Duration = Duration::from_millis(800);
/// Pause between checks whether the logs of master and slave have been compared.
const COMPARISON_CHECK: Duration = Duration::from_millis(20);
/// Timeout for each table.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Why a table was not copied.
#[derive(Debug, thiserror::Error)]
enum CopyError {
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
    NotAdopted(NotApplied),
    #[error("a changed setting of the master does not apply: {0}")]
    Setting(#[from] ChangeError),
}

/// Progress that the slave has copied, and that waits until the log has the records that it counts.
struct WaitingProgress {
    /// Address of the master.
    master: String,
    progress: CopiedProgress,
    /// A position in the master's log after all these records.
    log_end: PhysicalOffset,
}

/// What a slave remembers from one round to the next.
#[derive(Default)]
struct SyncState {
    waiting: Option<WaitingProgress>,
    queue_ends: QueueEnds,
}

/// The progress of copying the ends of the master's queues, which a slave needs once.
#[derive(Default)]
enum QueueEnds {
    #[default]
    Missing,
    /// The ends are adopted when the local log has reached their `log_end`.
    Copied(Page),
    Adopted,
}

/// Copies the master's tables until `stop` is true.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let mut master = broker.registration.master();
    let mut last_logged = None;
    let mut copied = SyncState::default();
    loop {
        let registered = master.borrow_and_update().clone();
        let is_member = broker.config().enable_dleger_commit_log;
        // The name servers can still name a former leader, which lacks the latest entries.
        let address = if is_member { serving_leader(&broker) } else { registered };
        let mut pause = if is_member { GROUP_PERIOD } else { PERIOD };

        if let Some(address) = address {
            let round = tokio::select! {
                round = copy_all(&broker, &address, &mut copied) => round,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            if !is_member && (round.is_err() || !matches!(copied.queue_ends, QueueEnds::Adopted)) {
                pause = RETRY_PAUSE;
            }

            let problem = round.err().map(|error| error.to_string());
            if problem != last_logged
                && let Some(error) = &problem
            {
                tracing::warn!(master = address, error, "the master's tables are not copied");
            }
            last_logged = problem;
        }

        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = broker.new_topics.until_unknown(&broker.topics) => {}
            changed = master.changed() => if changed.is_err() { return },
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// The address of the member that serves as the master in the current term.
fn serving_leader(broker: &Broker) -> Option<String> {
    broker.group.get()?.master.borrow().address().map(str::to_owned)
}

/// Copies all tables. Returns the first error.
async fn copy_all(
    broker: &Arc<Broker>,
    master: &str,
    copied: &mut SyncState,
) -> Result<(), CopyError> {
    // Read in every round, because the accounts may have changed.
    let credentials = broker.acl.as_ref().and_then(|acl| acl.own_credentials());
    let client = Client::secured(Arc::new(NoRequests), credentials, broker.registration.tls());
    let is_member = broker.config().enable_dleger_commit_log;
    let trust = if is_member { Trust::Always } else { Trust::wait(broker).await? };
    let mut round = Round { broker, client: &client, master, trust, first_error: None };
    let result = round.copy(is_member, copied).await;
    client.close().await;
    result.and(round.first_error.map_or(Ok(()), Err))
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
    /// Waits until replication has compared the logs of master and slave, for at most [`TIMEOUT`].
    async fn wait(broker: &Broker) -> Result<Self, CopyError> {
        let began = Instant::now();
        while broker.store.max_physical_offset().0 > 0 {
            let comparison = broker.acknowledged.master.lock().comparison;
            let has_timed_out = began.elapsed() > TIMEOUT;
            match comparison {
                Comparison::Equal(_) => return Ok(Self::After(comparison)),
                Comparison::Never if has_timed_out => return Ok(Self::After(comparison)),
                Comparison::Doubtful if has_timed_out => return Err(CopyError::OtherLog),
                Comparison::Never | Comparison::Doubtful => {
                    tokio::time::sleep(COMPARISON_CHECK).await
                }
            }
        }
        Ok(Self::Always)
    }

    /// Fails if the result of the comparison has changed since the round began.
    fn check(self, broker: &Broker) -> Result<(), CopyError> {
        match self {
            Self::After(earlier) if broker.acknowledged.master.lock().comparison != earlier => {
                Err(CopyError::OtherLog)
            }
            _ => Ok(()),
        }
    }
}

/// One attempt to copy all tables. A method returns an error if the round cannot continue.
struct Round<'r> {
    broker: &'r Arc<Broker>,
    client: &'r Client,
    /// Address of the master.
    master: &'r str,
    trust: Trust,
    /// The first error after which the round has continued.
    first_error: Option<CopyError>,
}

impl Round<'_> {
    async fn copy(&mut self, is_member: bool, copied: &mut SyncState) -> Result<(), CopyError> {
        if is_member {
            return self.copy_progress(&mut copied.waiting).await;
        }
        self.copy_settings().await?;
        self.copy_progress(&mut copied.waiting).await?;
        self.copy_queue_ends(&mut copied.queue_ends).await
    }

    fn ok_or_record<T>(&mut self, result: Result<T, CopyError>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.first_error.get_or_insert(error);
                None
            }
        }
    }

    fn tables_to_copy(&self, kind: Kind) -> Vec<Copying> {
        self.broker.tables().of_kind(kind).filter_map(|table| table.copying()).collect()
    }

    /// Copies the settings, or returns them to a master that has lost them.
    async fn copy_settings(&mut self) -> Result<(), CopyError> {
        let offsets = &self.broker.offsets;
        let local_end = self.broker.store.max_physical_offset();
        let info = self.runtime_info().await?;
        // The replication connection to a machine that was replaced can still look open.
        if log_end_in(&info)? < local_end {
            return Err(CopyError::OtherLog);
        }

        // The versions of the master's tables at the last copy. A lower version now shows that the
        // master has an older table.
        let before = offsets.master_versions();
        let mut versions = before.unwrap_or_default();
        let mut adoptions = Vec::new();
        let mut deleted_topics = BTreeMap::new();
        for table in self.tables_to_copy(Kind::Settings) {
            let copy = self.request_table(table).await;
            let Some(copy) = self.ok_or_record(copy) else { continue };
            if let Some(version) = &copy.version {
                version.record_in(&mut versions);
            }
            adoptions.extend(copy.at_once);
            deleted_topics.extend(copy.deleted_topics);
        }

        let has_lost_tables = !HealthReport::from_runtime_info(&info.table)?.tables_lost.is_empty();
        if before.is_some_and(|before| has_lost_tables || versions.has_older_table_than(before)) {
            // `true`: the report carries the tables of this slave.
            self.report(true).await?;
            offsets.set_master_versions(versions);
            return Err(CopyError::MasterLacks);
        }

        self.trust.check(self.broker)?;
        offsets.set_master_versions(versions);
        // First, so that a topic that was created again does not appear with its old messages.
        let deleted = self.delete_messages(deleted_topics).await;
        self.ok_or_record(deleted);
        let adopted = self.blocking(move |broker| broker.tables().adopt(adoptions)).await?;
        self.ok_or_record(adopted.map_err(CopyError::NotAdopted));
        Ok(())
    }

    /// Removes the queues that the master has removed, and the progress in them.
    async fn delete_messages(
        &self,
        deleted_topics: BTreeMap<TopicName, PhysicalOffset>,
    ) -> Result<(), CopyError> {
        // An offset of the master says nothing about a log that was not compared with its log.
        if matches!(self.trust, Trust::After(Comparison::Never)) {
            return Ok(());
        }
        let deleting = self.blocking(move |broker| {
            // A deletion beyond the end of the log waits, or it could cover the records of another master.
            let local_end = broker.store.max_physical_offset();
            let reached = deleted_topics.iter().filter(|(_, end)| **end <= local_end);
            let deletions = Vec::from_iter(reached.map(|(topic, end)| (topic.as_str(), *end)));
            removals::follow_master(broker, &deletions)
        });
        deleting.await?.map_err(|error| CopyError::NotAdopted(error.into()))
    }

    /// Copies the progress. The progress that counts records of the log is stored in `waiting`, unless earlier
    /// progress of this master still waits: a slave that always lags would otherwise never adopt any.
    async fn copy_progress(
        &mut self,
        waiting: &mut Option<WaitingProgress>,
    ) -> Result<(), CopyError> {
        // Counted before the requests. If an entry of the group brings offsets meanwhile, this copy
        // is not adopted, because it could undo a confirmed move.
        let moves = self.broker.group.get().map(|group| *group.changes.adopted_moves.lock());
        let mut at_once = CopiedProgress { adoptions: Vec::new(), moves };
        let mut behind_log = CopiedProgress { adoptions: Vec::new(), moves };

        let mut info = None;
        let requesting = async {
            for table in self.tables_to_copy(Kind::Progress) {
                let copy = self.request_table(table).await?;
                at_once.adoptions.extend(copy.at_once);
                behind_log.adoptions.extend(copy.behind_log);
            }
            if waiting.as_ref().is_none_or(|waiting| waiting.master != self.master) {
                // Requested after the progress, so that all records that it counts are before this end.
                let log_end = log_end_in(info.insert(self.runtime_info().await?))?;
                let master = self.master.to_owned();
                *waiting = Some(WaitingProgress { master, progress: behind_log, log_end });
            }
            Ok(())
        };
        // A failed request is reported last, so that the tables copied before it are still adopted.
        let requested = requesting.await;

        waiting.take_if(|waiting| waiting.master != self.master);
        self.trust.check(self.broker).inspect_err(|_| *waiting = None)?;
        let local_end = self.broker.store.max_physical_offset();
        let ready = waiting.take_if(|waiting| waiting.log_end <= local_end);

        let adopting = self.blocking(move |broker| {
            let tables = broker.tables();
            let changes = broker.group.get().map(|group| &*group.changes);
            if let Some(ready) = ready {
                tables.adopt_progress(ready.progress, changes)?;
            }
            tables.adopt_progress(at_once, changes)?;
            state_logs::moves::follow(broker);
            tables.save_copied_progress();
            Ok(())
        });
        adopting.await?.map_err(CopyError::NotAdopted)?;
        if let Some(info) = info {
            let copied = self.copy_configuration(&info).await;
            self.ok_or_record(copied);
        }
        requested
    }

    /// Copies the ends of the queues, and adopts them when the log has caught up.
    async fn copy_queue_ends(&self, ends: &mut QueueEnds) -> Result<(), CopyError> {
        if matches!(ends, QueueEnds::Missing) {
            *ends = QueueEnds::Copied(self.request_queue_ends().await?);
        }
        if let QueueEnds::Copied(all) = ends
            && all.log_end <= self.broker.store.max_physical_offset()
        {
            let Page { queue_ends, deletions, .. } = mem::take(all);
            *ends = QueueEnds::Missing;
            let adopting = self.blocking(move |broker| {
                broker.store.continue_queues(&queue_ends)?;
                broker.store.adopt_deletions(deletions)
            });
            match adopting.await? {
                Ok(()) => *ends = QueueEnds::Adopted,
                Err(error) => {
                    tracing::warn!(%error, "the ends of the master's queues are not adopted")
                }
            }
        }
        Ok(())
    }

    async fn request_queue_ends(&self) -> Result<Page, CopyError> {
        let mut all = Page { has_more: true, ..Page::default() };
        while all.has_more {
            let mut request = Request::of(RequestCode::GetAllConsumerOffset);
            request.fields.set(queue_ends::FIELD, all.queue_ends.len().to_string());
            let page = Page::decode(&self.call(&request).await?)?;
            all.log_end = page.log_end;
            all.has_more = page.has_more && !page.queue_ends.is_empty();
            all.queue_ends.extend(page.queue_ends);
            all.deletions.extend(page.deletions);
        }
        Ok(all)
    }

    async fn request_table(&self, table: Copying) -> Result<MasterCopy, CopyError> {
        let mut responses = Vec::new();
        for code in table.requests {
            responses.push(match code {
                RequestCode::GetAllConsumerOffset => self.report(false).await?,
                RequestCode::GetAllTopicConfig | RequestCode::GetAllSubscriptionGroupConfig => {
                    let mut request = Request::of(*code);
                    request.fields.set(WITH_AGES, true.to_string());
                    self.call(&request).await?
                }
                _ => self.call(&Request::of(*code)).await?,
            });
        }
        Ok((table.decode)(&responses)?)
    }

    /// Sends the report of this broker, and returns the offsets that the master has afterwards.
    async fn report(&self, needs_tables: bool) -> Result<Bytes, CopyError> {
        let report = match self.trust {
            Trust::After(Comparison::Never) if needs_tables => return Err(CopyError::OtherLog),
            Trust::After(Comparison::Never) => Report::default(),
            _ => self.blocking(move |broker| Report::of(broker, needs_tables)).await?,
        };

        let request = Request::of(RequestCode::GetAllConsumerOffset).with_body(report.encode());
        self.trust.check(self.broker)?;
        let offsets = self.call(&request).await?;
        self.broker.offsets.forget_reported(&report.consumed);
        for FirstPull { place: (group, topic, queue), .. } in &report.first_pulls {
            self.broker.offsets.forget_pull_on_slave((group, topic, *queue));
        }
        Ok(offsets)
    }

    async fn runtime_info(&self) -> Result<KvTable, CopyError> {
        let mut request = Request::of(RequestCode::GetBrokerRuntimeInfo);
        request.fields.set(CHANGED_SETTINGS, true.to_string());
        Ok(KvTable::decode(&self.call(&request).await?)?)
    }

    /// Applies the changes of the configuration that a master of rmq has listed in its runtime `info`.
    async fn copy_configuration(&self, info: &KvTable) -> Result<(), CopyError> {
        let Some(changes) = info.table.get(CHANGED_SETTINGS) else { return Ok(()) };
        let changes: BTreeMap<_, _> = serde_json::from_str(changes)
            .map_err(|error| BodyError::new::<KvTable>(error.to_string()))?;
        if !changes.is_empty() {
            self.blocking(move |broker| config::copy(broker, changes)).await??;
        }
        Ok(())
    }

    /// Sends `request` to the master, and returns the body of the response.
    async fn call(&self, request: &Request) -> Result<Bytes, CopyError> {
        let response = self.client.call(self.master, request, TIMEOUT).await?;
        match response.response_code() {
            ResponseCode::Success => Ok(response.body_bytes()),
            code => Err(CopyError::Refused {
                code,
                remark: response.remark.clone().unwrap_or_default(),
            }),
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Broker) -> T + Send + 'static,
    ) -> Result<T, CopyError> {
        let broker = self.broker.clone();
        let done = spawn_blocking(move || work(&broker)).await;
        done.map_err(|panic| CopyError::NotAdopted(panic.to_string().into()))
    }
}

fn log_end_in(info: &KvTable) -> Result<PhysicalOffset, CopyError> {
    let end = info.table.get("commitLogMaxOffset").and_then(|end| end.parse().ok());
    end.map(PhysicalOffset).ok_or(CopyError::NoLogEnd)
}
