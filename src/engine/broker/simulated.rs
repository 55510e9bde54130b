//! The tables of a member of a failover group without a broker, for the simulation of consensus.
//!
//! A broker has threads and sockets, with which no history could be repeated. This type calls the same
//! registry as a broker does, on the thread of its caller.

use std::sync::Arc;

use tokio::sync::mpsc::UnboundedSender;

use super::acl::{Acl, UserEditor};
use super::config::start_error::StartError;
use super::state::catalog::Topics;
use super::state::catalog::groups::Groups;
use super::state::catalog::offsets::Offsets;
use super::state::failover::changes::Changes;
use super::state::failover::group_timing;
use super::state::tables::entry::{Entry, Selection};
use super::state::tables::master_copy::CopiedProgress;
use super::state::tables::opening::OpenedTables;
use super::state::tables::sharing::{SharedTables, Watcher};
use super::state::tables::{FlushLog, Table, Tables};
use crate::config::keys::BrokerConfig;
use rmq_consensus::local::{Scope, Work};
use rmq_protocol::bodies::snapshots::{Loss, LossCause};
use rmq_protocol::bodies::users::UserInfo;
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};
use rmq_store::Disk;
use rmq_util::clock::TimestampMs;

/// Topic, queue and the offset after its last message.
pub type QueueEnds = Vec<(TopicName, QueueId, QueueOffset)>;

/// The queue in which consumer groups are moved and lose messages.
const TOPIC: &str = "T";
const QUEUE: QueueId = QueueId(0);
const OPERATOR: UserEditor = UserEditor { is_super: true, may_repeat: false };

pub struct MemberTables {
    opened: OpenedTables,
    changes: Arc<Changes>,
}

/// The simulated offsets count no records.
struct NoLog;

impl FlushLog for NoLog {
    fn flush_log(&self) -> bool {
        true
    }
}

/// The steps of the broker and of its tasks.
impl MemberTables {
    pub fn open(
        disk: &dyn Disk,
        settings: &BrokerConfig,
        to_do: UnboundedSender<Work>,
    ) -> Result<Self, StartError> {
        let opened = OpenedTables::open(disk, settings)?;
        Ok(Self { opened, changes: Arc::new(Changes::new(to_do, group_timing(settings))) })
    }

    /// Repairs the files, and reports all later changes.
    pub fn check(&self, was_used: bool) {
        self.tables().check(was_used);
        let on_new_accounts = Arc::new(|| {});
        self.tables().watch(&Watcher { changes: self.changes.clone(), on_new_accounts });
    }

    fn tables(&self) -> Tables<'_> {
        let OpenedTables { topics, groups, offsets, delay, filters, users, acl, .. } = &self.opened;
        let users = users.as_deref();
        let accounts = acl.as_deref().filter(|acl| acl.confirmed_file().is_some());
        Tables { topics, groups, offsets, delay, filters, users, accounts, log: &NoLog }
    }

    fn shared(&self) -> SharedTables<'_> {
        SharedTables { tables: self.tables(), changes: &self.changes }
    }

    /// An entry with all settings also gets `queue_ends`.
    pub fn encode(&self, scope: Scope, queue_ends: QueueEnds) -> Vec<u8> {
        let selection = Selection::take(&self.changes, scope);
        let mut entry = self.shared().write_entry(&selection);
        if selection.scope == Scope::All {
            entry.added.queue_ends = queue_ends;
        }
        entry.encode()
    }

    pub fn adopt(&self, entry: &[u8], continue_queues: &dyn Fn(&QueueEnds)) {
        self.shared().apply_entry(entry, &|entry| {
            continue_queues(&entry.added.queue_ends);
            Ok(())
        });
    }

    pub fn note_missed_entries(&self) {
        self.shared().note_missed_entries();
    }

    pub fn has_all_settings(entry: &[u8]) -> bool {
        Entry::has_all_settings(entry)
    }

    /// Reports to the leader and copies its offsets, as a follower does every second.
    pub fn copy_offsets(&self, leader: &Self) {
        if let Some((own, of_leader)) = self.tables().accounts.zip(leader.tables().accounts) {
            of_leader.compare_with_follower(own.confirmed_version());
        }
        let copying = self.offsets().copying().expect("slaves copy the offsets");
        let copy =
            (copying.decode)(&[leader.offsets().to_response_body().into()]).expect("a valid table");
        let moves = Some(*self.changes.adopted_moves.lock());
        let copied = CopiedProgress { adoptions: Vec::from_iter(copy.at_once), moves };
        self.tables().adopt_progress(copied, Some(&self.changes)).expect("offsets are adopted");
        self.tables().save_copied_progress();
    }

    /// The periodic save.
    pub fn save(&self) {
        self.tables().save_confirmed();
    }

    /// The check before a change is confirmed to an operator.
    pub fn may_confirm(&self) -> bool {
        self.tables().check_saved().is_ok()
    }

    pub fn is_saved(&self) -> bool {
        self.shared().is_saved()
    }

    pub fn is_complete(&self) -> bool {
        self.shared().is_complete()
    }
}

/// The reads and changes of operators.
impl MemberTables {
    pub fn topics(&self) -> &Topics {
        &self.opened.topics
    }

    pub fn groups(&self) -> &Groups {
        &self.opened.groups
    }

    pub fn offsets(&self) -> &Offsets {
        &self.opened.offsets
    }

    pub fn accounts(&self) -> Option<&Acl> {
        self.tables().accounts
    }

    pub fn users(&self) -> Vec<String> {
        let users = self.opened.users.iter().flat_map(|users| users.all());
        users.map(|user| user.name().to_owned()).collect()
    }

    /// Creates or deletes a user, unless that cannot be saved.
    pub fn set_user(&self, name: &str, exists: bool) {
        let Some(users) = &self.opened.users else { return };
        let user =
            UserInfo { username: name.into(), password: Some(name.into()), ..UserInfo::default() };
        drop(if exists { users.create(&user, OPERATOR) } else { users.delete(name, OPERATOR) });
    }

    /// Gives a consumer group an offset.
    pub fn move_group(&self, group: &str) {
        self.offsets().commit(group, TOPIC, QUEUE, QueueOffset(0));
        self.tables().save_confirmed();
        self.changes
            .record_progress(|changed| changed.offsets.insert((TOPIC.into(), group.into())));
    }

    /// Adds a lost message of a consumer group to the ledger.
    pub fn count_loss(&self, group: &str) {
        let loss = Loss {
            cause: LossCause::Purged,
            offsets: QueueOffset(0)..QueueOffset(1),
            messages: 1,
            time: TimestampMs(0),
            acknowledged: false,
        };
        self.offsets().losses.add((group, TOPIC, QUEUE), &loss, |_| 1);
        self.offsets().touch();
        self.tables().save_confirmed();
        self.changes.record_progress(|changed| changed.losses = true);
    }

    pub fn groups_with_losses(&self) -> Vec<GroupName> {
        self.offsets().losses.to_list().into_iter().map(|((group, ..), _)| group).collect()
    }
}
