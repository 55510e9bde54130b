//! Collects the changes of settings that the leader has yet to propose to its group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;

use rmq_consensus::local::{Scope, Work};
use rmq_consensus::types::timing::Timing;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::frame::Response;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_protocol::request::responses::ResponseCode;

/// Longest time that a change waits for a majority.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two requests for all settings, whose entry can be large and far ahead in the log.
const REQUEST_PAUSE: Duration = Duration::from_secs(5);

/// The settings that have changed since this broker last proposed any.
#[derive(Default, PartialEq, Eq)]
pub struct Changed {
    /// Topics whose settings have changed, or whose messages were deleted.
    pub topics: BTreeSet<String>,
    pub groups: BTreeSet<String>,
    /// Consumer groups whose offsets were deleted.
    pub without_offsets: BTreeSet<String>,
    pub accounts: bool,
}

/// The progress of clients that has changed since this broker last proposed any.
#[derive(Default, PartialEq, Eq)]
pub struct ChangedProgress {
    /// Whether a member needs all locks and consumers, because it has started.
    pub is_whole: bool,
    /// Whether a member has asked for all settings.
    pub all_settings: bool,
    /// Whether the ledger of losses has changed.
    pub losses: bool,
    /// Consumer groups whose queue locks have other owners.
    pub locks: BTreeSet<GroupName>,
    /// Consumer groups whose members or subscriptions have changed.
    pub consumers: BTreeSet<GroupName>,
    /// Consumer groups that an operator has moved, each with the topic.
    pub offsets: BTreeSet<(TopicName, GroupName)>,
}

/// How well the settings of a member are known to be those of its group.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Completeness {
    /// They come from its files. No entry since the start had all settings.
    #[default]
    Loaded,
    Verified,
    /// An entry after the last one with all settings could not be applied.
    Incomplete,
}

/// Collects changes, and wakes the task that proposes them to the group.
pub struct Changes {
    changed: Mutex<Changed>,
    progress: Mutex<ChangedProgress>,
    work: UnboundedSender<Work>,
    timing: Timing,
    /// The online consumers that the leader knows.
    pub consumers: Mutex<BTreeMap<GroupName, ConsumerConnection>>,
    /// Number of entries with offsets that this member has adopted. Locked while it adopts offsets.
    pub adopted_moves: Mutex<u64>,
    pub completeness: Mutex<Completeness>,
    /// When this member has last requested all settings.
    last_request: Mutex<Option<Instant>>,
}

impl Changes {
    pub fn new(work: UnboundedSender<Work>, timing: Timing) -> Self {
        Self {
            changed: Mutex::default(),
            progress: Mutex::default(),
            work,
            timing,
            consumers: Mutex::default(),
            adopted_moves: Mutex::default(),
            completeness: Mutex::default(),
            last_request: Mutex::default(),
        }
    }

    /// Whether this member should ask the leader for all settings now.
    pub fn asks_for_all(&self) -> bool {
        let mut last_request = self.last_request.lock();
        let is_due = *self.completeness.lock() != Completeness::Verified
            && last_request.is_none_or(|at| at.elapsed() > self.timing.scaled(REQUEST_PAUSE));
        if is_due {
            *last_request = Some(Instant::now());
        }
        is_due
    }

    /// Records a change, and wakes the task that proposes it.
    pub fn record<T>(&self, add: impl FnOnce(&mut Changed) -> T) {
        self.record_in(&self.changed, add);
    }

    /// Like [`Changes::record`], for the progress of clients.
    pub fn record_progress<T>(&self, add: impl FnOnce(&mut ChangedProgress) -> T) {
        self.record_in(&self.progress, add);
    }

    fn record_in<C: Default + PartialEq, T>(
        &self,
        changed: &Mutex<C>,
        add: impl FnOnce(&mut C) -> T,
    ) {
        let mut changed = changed.lock();
        // Otherwise a proposal is due already. Sending fails only after this member has stopped.
        if *changed == C::default() {
            drop(self.work.send(Work::Settings(Scope::Changed)));
        }
        add(&mut changed);
    }

    /// Returns the changes since the last call.
    pub fn take(&self) -> (Changed, ChangedProgress) {
        (std::mem::take(&mut self.changed.lock()), std::mem::take(&mut self.progress.lock()))
    }

    /// Blocks until a majority has the changes.
    pub fn confirm(&self) -> Result<(), Response> {
        let (sender, confirmed) = sync_channel(1);
        // After the timeout, nobody receives the confirmation, so sending may fail.
        let report = Box::new(move || {
            sender.try_send(()).ok();
        });
        drop(self.work.send(Work::Confirm(report)));
        confirmed.recv_timeout(self.timing.scaled(CONFIRM_TIMEOUT)).map_err(|_| {
            let remark = "the group has not confirmed the change: whether it is made is unknown";
            Response::refuse(ResponseCode::ServiceNotAvailable, remark)
        })
    }
}
