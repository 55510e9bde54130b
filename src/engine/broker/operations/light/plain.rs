//! Keeps the committed offsets in line with the plain light queues. The functions block.
//!
//! A plain queue stays when its last message is deleted: if its offsets began at 0 again, a reader that has
//! been away would skip messages. Only an operator ends it.

use super::read::{OpenQueue, light_name};
use crate::Broker;
use rmq_protocol::bodies::five::lite::PlainQueues;
use rmq_protocol::light::{LightName, NO_PARENT, is_light_queue, lite_parent};
use rmq_store::StoreError;

/// Queues that are read with one hold of the lock.
const PAGE: usize = 4096;

/// On a master: lowers the offsets that are beyond the ends of their queues, and then accepts messages
/// for plain queues. Does nothing while the index is catching up, or if it is done.
pub fn open(broker: &Broker) {
    let index = broker.store.light();
    if !index.has_plain() {
        return;
    }
    let _guard = broker.lite.plain_upkeep.lock();
    let offsets = &broker.offsets;
    let opened = index.open_plain(|| {
        offsets.light.for_each(&mut |reader, _| {
            offsets.light.limit_to(reader, OpenQueue::as_indexed(broker, reader.queue)?.end());
            Ok::<_, StoreError>(())
        })?;
        offsets.save_behind(&broker.store);
        Ok::<_, StoreError>(())
    });
    if let Err(error) = opened {
        tracing::debug!(%error, "light queues take no messages yet");
    }
}

/// Ends the queues that an operator has deleted, unless they have got a message since.
pub fn forget_deleted(broker: &Broker) {
    for (queue, end) in broker.store.removed_topics() {
        if is_light_queue(&queue)
            && let Ok(Some(head)) = OpenQueue::as_indexed(broker, &queue).map(|open| open.head())
            && head.last_at < end
        {
            broker.store.light().forget(light_name(&queue), &head);
        }
    }
}

/// On a master: ends the plain queues without messages, and drops the offsets in queues that do not exist.
pub fn remove_expired(broker: &Broker) -> Result<(), StoreError> {
    let index = broker.store.light();
    if !index.has_plain() {
        return Ok(());
    }
    let guard = broker.lite.plain_upkeep.lock();
    // A queue that began again before its offsets are dropped would hide messages from their readers.
    index.close_plain();

    let log_min = broker.store.min_physical_offset();
    let mut after = None;
    while let page @ [.., (last, _)] = &index.page(NO_PARENT, after, PAGE)[..] {
        for (digest, head) in page.iter().filter(|(_, head)| head.last_at < log_min) {
            index.forget(LightName { parent: NO_PARENT, digest: *digest }, head);
        }
        after = Some(*last);
    }

    let dropped = drop_offsets(broker, |_| true);
    drop(guard);
    open(broker);
    dropped
}

/// On a master: drops the offsets in lite topics that have expired.
pub fn forget_expired_lite(broker: &Broker) -> Result<(), StoreError> {
    drop_offsets(broker, |queue| lite_parent(queue).is_some())
}

/// Drops the offsets in the selected queues that no longer exist.
fn drop_offsets(broker: &Broker, is_selected: fn(&str) -> bool) -> Result<(), StoreError> {
    let offsets = &broker.offsets.light;
    offsets.for_each(&mut |reader, _| {
        if is_selected(reader.queue)
            && OpenQueue::as_indexed(broker, reader.queue)?.head().is_none()
            && !broker.store.light().exists(light_name(reader.queue))
        {
            offsets.remove(reader);
        }
        Ok(())
    })
}

/// `None` unless the broker has plain queues.
pub fn count(broker: &Broker) -> Result<Option<PlainQueues>, StoreError> {
    let index = broker.store.light();
    if !index.has_plain() {
        return Ok(None);
    }
    // Fails while the index is catching up.
    index.current_queue(light_name("%LMQ%"))?;

    let log_min = broker.store.min_physical_offset();
    let mut counted = PlainQueues { count: index.count_in(NO_PARENT) as u64, readers_behind: 0 };
    broker.offsets.light.for_each(&mut |reader, offset| {
        let head = OpenQueue::as_indexed(broker, reader.queue)?.head();
        let has_unread = head.is_some_and(|head| offset < head.end && head.last_at >= log_min);
        counted.readers_behind += u64::from(has_unread && lite_parent(reader.queue).is_none());
        Ok::<_, StoreError>(())
    })?;
    Ok(Some(counted).filter(|counted| counted.count > 0))
}
