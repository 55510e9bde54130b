//! The task that keeps all lite groups of a master going.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::acknowledge::LiteDeliveries;
use super::follow::{read_on, reading_of};
use super::save::commit_and_save;
use crate::engine::broker::Broker;
use crate::engine::util::generics::spawn_blocking;

/// Pause between two looks at the invisible times.
const TICK: Duration = Duration::from_millis(100);
/// Pause between two saves.
const SAVE_PERIOD: Duration = Duration::from_secs(1);

/// Follows the parent topics and saves the progress until `stop` is true. Only for a master.
pub async fn run(broker: Arc<Broker>, mut stop: watch::Receiver<bool>) {
    let (mut released, mut saved) = (Instant::now(), Instant::now());
    let mut saving = None::<tokio::task::JoinHandle<()>>;
    loop {
        let is_used = broker.store.light().is_kept();
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => break,
            () = broker.lite.news.notified() => {}
            () = tokio::time::sleep_until(released + TICK), if is_used => {}
        }
        let is_tick = released.elapsed() >= TICK;
        if is_tick {
            released = Instant::now();
        }
        if saved.elapsed() >= SAVE_PERIOD && saving.as_ref().is_none_or(|task| task.is_finished()) {
            saved = Instant::now();
            let broker = broker.clone();
            saving = Some(spawn_blocking(move || {
                begin_groups(&broker);
                broker.lite.members.lock().expire();
                commit_and_save(&broker);
            }));
        }
        let broker = broker.clone();
        // A panic is already reported.
        drop(spawn_blocking(move || follow_all(&broker, is_tick)).await);
    }
    if let Some(task) = saving {
        drop(task.await);
    }
    broker.pops.is_ready.send_replace(false);
    let closing = spawn_blocking(move || {
        commit_and_save(&broker);
        *broker.lite.journal.lock() = None;
        broker.lite.end(|_| true);
    });
    drop(closing.await);
}

/// Blocks.
fn follow_all(broker: &Broker, is_tick: bool) {
    for reading in broker.lite.all() {
        match read_on(broker, &reading) {
            Ok(true) => broker.lite.news.notify_one(),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(%error, group = %reading.group, "a lite group has to wait")
            }
        }
        if is_tick {
            LiteDeliveries { broker, reading }.release_due();
        }
    }
}

/// Gives a backlog to each lite group with offsets, so that its lag and its losses are known.
fn begin_groups(broker: &Broker) {
    for group in broker.groups.table().select(|group| group.lite_parent().is_some()) {
        let Some(parent) = group.lite_parent().and_then(|parent| broker.topics.get(parent)) else {
            continue;
        };
        let (parent, group) = (&parent.topic_name, &group.group_name);
        if broker.lite.get(parent, group).is_none()
            && !broker.offsets.of_group(group, parent).is_empty()
        {
            reading_of(broker, parent, group);
        }
    }
}
