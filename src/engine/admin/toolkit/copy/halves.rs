//! Copies the half messages of open transactions, so that the target asks their producers to decide.
//!
//! A message is not sent if its transaction is open in the target, or if the target has it in its queue.

use std::collections::{BTreeMap, HashSet};

use super::names::Names;
use super::origin::content;
use super::placement::Placement;
use super::send::{Content, request, send, write_properties};
use super::writer::Writer;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::error::Result;
use crate::toolkit::transfer::reading::records;
use crate::toolkit::transfer::waiting::Waiting;
use rmq_protocol::message::properties::{property, with_properties};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{MessageQueue, TopicName};

/// Sends half messages to a target, and counts them.
pub(crate) struct Halves<'h> {
    target: &'h ClusterHandle,
    placement: &'h Placement,
    names: &'h Names,
    /// The topic and the content of each open transaction in the target. `None` until the first message.
    open: Option<HashSet<(TopicName, u64)>>,
    pub(crate) sent: u64,
}

impl<'h> Halves<'h> {
    pub(crate) fn new(
        target: &'h ClusterHandle,
        placement: &'h Placement,
        names: &'h Names,
    ) -> Self {
        Self { target, placement, names, open: None, sent: 0 }
    }

    /// Sends those of `halves` whose topics are copied. `writers` has the writer of each queue in the target.
    pub(crate) async fn send(
        &mut self,
        halves: &[Waiting],
        writers: &mut BTreeMap<MessageQueue, Writer>,
    ) -> Result<()> {
        let open = match &mut self.open {
            Some(open) => open,
            none => none.insert(open_in(self.target).await?),
        };
        let mut queues = BTreeMap::<_, Vec<_>>::new();
        for half in halves {
            let Some(queue) = self.placement.for_delayed(&half.queue) else { continue };
            for (record, _) in records(&half.record) {
                if open.insert((queue.topic.clone(), content(&record))) {
                    queues.entry(queue).or_default().push((record, ()));
                }
            }
        }

        for (queue, mut halves) in queues {
            if let Some(writer) = writers.get_mut(queue) {
                writer.target_queue.remove_delivered(&mut halves).await?;
            }
            for (half, ()) in halves {
                self.send_one(queue, &half).await?;
                self.sent += 1;
            }
        }
        Ok(())
    }

    async fn send_one(&self, queue: &MessageQueue, half: &Record<'_>) -> Result<()> {
        let mut text = String::new();
        write_properties(&mut text, half, self.names);
        // The value of `RMQ_ORIGIN`, which `write_properties` leaves to its caller.
        text.push_str("half");
        // The checks begin again.
        let changes = [
            (property::TRANSACTION_PREPARED, Some("true")),
            (property::TRANSACTION_CHECK_TIMES, None),
            (property::PREPARED_QUEUE_OFFSET, None),
        ];
        let request = &request(queue, half, Content::Half(&with_properties(&text, &changes)));
        let attempt = |at: String| async move { send(self.target, &at, request).await };
        self.target.with_retry(&queue.broker_name, attempt).await?;
        Ok(())
    }
}

async fn open_in(target: &ClusterHandle) -> Result<HashSet<(TopicName, u64)>> {
    let mut open = HashSet::new();
    for broker in target.brokers() {
        let mut halves = target.open_halves(&broker).await?;
        while let Some(part) = halves.next().await? {
            for Waiting { record, queue, .. } in part {
                open.extend(
                    records(&record).map(|(half, _)| (queue.topic.clone(), content(&half))),
                );
            }
        }
    }
    // A transaction that has just been committed must be in its queue.
    target.until_all_dispatched().await?;
    Ok(open)
}
