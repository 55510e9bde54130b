//! Runs the periodic work of the broker: updates statistics, removes expired clients and queue
//! locks, and saves tables to files.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use crate::Broker;
use crate::handlers::clients;
use crate::handlers::failover::shared;
use crate::operations::lifecycle::{deletions, new_queues};
use crate::operations::policies::limits;
use crate::operations::policies::purge;
use crate::operations::progress::activity::sample_readers;
use crate::operations::progress::sample_paces;
use crate::operations::state_logs;
use rmq_util::tasks::spawn_blocking;
use rmq_util::time_zone;

/// Period of the counters.
const SECOND: Duration = Duration::from_secs(1);
/// Seconds between two checks for expired clients and queue locks.
const EXPIRY_PERIOD_S: u64 = 10;
/// Seconds between two checks whether filters must be saved.
const FILTER_PERIOD_S: u64 = 10;

/// Seconds between two samples of the progress of all consumer groups.
const PROGRESS_PERIOD_S: u64 = 5;

/// Seconds between two searches for the queues of topics that were deleted long ago.
const DELETION_PERIOD_S: u64 = 60;

/// First and longest pause before other brokers are asked again for the groups of a new topic.
const READERS_PAUSE: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(60);

/// Runs until `stop` is true.
pub(super) async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(SECOND);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut today = time_zone::now().date();
    let mut unsaved = Duration::ZERO;
    let mut seconds: u64 = 0;
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }

        seconds += 1;
        let now = Instant::now();
        broker.stats.tick(now);
        if seconds.is_multiple_of(EXPIRY_PERIOD_S) {
            clients::expire(&broker, now);
            broker.announcer().expire_routes();
            limits::forget_removed(&broker);
        }
        // On the leader of a failover group, replicates the changes of its consumers. Also removes
        // expired queue locks.
        shared::record_client_changes(&broker, now, seconds.is_multiple_of(EXPIRY_PERIOD_S));

        let is_due = seconds.is_multiple_of(PROGRESS_PERIOD_S);
        if is_due || broker.offsets.losses.has_news() {
            let broker = broker.clone();
            drop(spawn_blocking(move || update_progress_and_losses(&broker, now)).await);
        }

        let date = time_zone::now().date();
        // Setting the clock back to the previous day does not count as midnight.
        if std::mem::replace(&mut today, date) < date {
            broker.stats.midnight();
        }

        unsaved += SECOND;
        let period = broker.config().flush_consumer_offset_interval.max(1).unsigned_abs();
        if unsaved >= Duration::from_millis(period.into()) {
            unsaved = Duration::ZERO;
            let saver = broker.clone();
            // A panic while saving is already reported. The next round tries again.
            drop(spawn_blocking(move || saver.tables().save_confirmed()).await);
        } else if broker.tables().has_overdue() {
            let saver = broker.clone();
            drop(spawn_blocking(move || saver.tables().save_overdue()).await);
        }

        // Cleaning rescues waiting timer, delayed and half messages from old log files, and needs
        // disk space for them.
        let store = broker.store.clone();
        if !store.rescued().has_reserve() && broker.rescue().hides_any() {
            // Without the reserve, cleaning still works unless the disk is full to the last byte.
            drop(spawn_blocking(move || store.rescued().keep_reserve(store.log_file_size())).await);
        }
        if seconds.is_multiple_of(FILTER_PERIOD_S) {
            let saver = broker.clone();
            drop(spawn_blocking(move || saver.save_filters()).await);
        }
        if seconds.is_multiple_of(DELETION_PERIOD_S) {
            let broker = broker.clone();
            if let Ok(Err(error)) = spawn_blocking(move || deletions::end_old(&broker)).await {
                tracing::warn!(%error, "the queues of deleted topics are not removed yet");
            }
        }
    }
}

/// Lets a master learn the groups of its new topics from the brokers that have not responded yet.
pub(super) async fn ask_for_readers(broker: Arc<Broker>) {
    let mut pause = READERS_PAUSE.start;
    loop {
        tokio::time::sleep(pause).await;
        let topics = broker.topics.ages.lacking_readers();
        if topics.is_empty() || !*broker.pops.is_ready.borrow() {
            pause = READERS_PAUSE.start;
            continue;
        }
        pause = READERS_PAUSE.end.min(pause * 2);
        let broker = broker.clone();
        // A panic is already reported. The next round tries again.
        drop(spawn_blocking(move || new_queues::complete(&broker, topics)).await);
    }
}

/// Lets a master apply the retention of topics, and every broker follow the purges and moves in its log.
pub(super) async fn purge_regularly(broker: Arc<Broker>) {
    for second in 1..=u64::MAX {
        tokio::time::sleep(SECOND).await;
        if broker.config().is_slave() && state_logs::moves::has_new(&broker) {
            let broker = broker.clone();
            drop(spawn_blocking(move || state_logs::moves::follow(&broker)).await);
        }
        let expires = second.is_multiple_of(PROGRESS_PERIOD_S) && *broker.pops.is_ready.borrow();
        if expires || broker.store.has_new_purges() {
            let broker = broker.clone();
            let round = if expires { purge::retention::expire } else { purge::follow_or_warn };
            // A panic is already reported. The next round tries again.
            drop(spawn_blocking(move || round(&broker)).await);
        }
    }
}

/// Updates the statistics of progress and the ledger of losses, and writes the audit log. Blocks.
fn update_progress_and_losses(broker: &Broker, now: Instant) {
    if broker.config().is_slave() {
        broker.paces.forget_older(now);
        state_logs::marks::follow_or_log(broker);
    } else {
        sample_paces(broker, now);
        broker.loss_counter().check_queues();
        broker.offsets.losses.remove_old(broker.store.now());
    }
    sample_readers(broker);
    broker.loss_counter().publish();
    broker.audit.write();
}
