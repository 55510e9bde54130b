//! `rmq consume --tail`: print the newest messages of all queues together.

use std::collections::HashMap;
use std::sync::Arc;

use super::Consume;
use super::printer::MessagePrinter;
use crate::message_view::has_key;
use crate::reading::Batch;
use rmq_admin::Admin;
use rmq_admin::messages::cursor::{Cursor, Origin};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_client::consume::pull::PullConsumer;
use rmq_client::consume::subscription::Filter;
use rmq_protocol::names::{MessageQueue, QueueOffset};
use rmq_util::clock::TimestampMs;

/// The messages wait in memory until the oldest one is found.
pub(super) const MAX_MESSAGES: i64 = 100_000;
const MAX_BYTES: usize = 256 << 20;

/// The offset of the last printed message in each queue.
#[derive(Default)]
pub(super) struct Printed(HashMap<MessageQueue, QueueOffset>);

impl Printed {
    pub(super) fn removed_from(&self, mut batch: Batch) -> Batch {
        if let Some(last) = self.0.get(&batch.queue) {
            batch.messages.retain(|message| message.queue_offset > *last);
        }
        batch
    }
}

impl Consume {
    /// Prints the last `count` messages that match, in the order in which they were stored.
    pub(super) async fn print_tail(
        &self,
        admin: &Admin,
        consumer: &Arc<PullConsumer>,
        queues: Vec<MessageQueue>,
        filter: &Filter,
        count: u32,
        shown: &mut MessagePrinter<'_>,
    ) -> CommandResult<Printed> {
        // Read backwards from the ends of the queues, the newest message first.
        let origin = Origin { position: None, lowest: QueueOffset(0), is_forward: false };
        let (mut cursor, failure) = Cursor::open(admin, consumer.clone(), queues, &origin).await;
        if let Some(error) = failure {
            return Err(error.into());
        }

        let mut found = Vec::new();
        let mut bytes = 0;
        let mut oldest_time = TimestampMs(i64::MAX);
        while let Some((queue, message)) = cursor.next().await? {
            // The cursor orders the messages of one millisecond by queue, so all of them are needed.
            if found.len() >= count as usize && message.store_timestamp != oldest_time {
                break;
            }

            // `accept` replaces a protobuf body by its JSON. It gets a copy, because `show`
            // converts the body later.
            let matches = filter.wants(&message)
                && has_key(&message, self.key.as_deref())
                && (!shown.content.has_condition()
                    || shown.content.accept(&mut message.clone(), &queue)?);
            if !matches {
                shown.pass_over();
                continue;
            }

            bytes += message.body.len();
            if bytes > MAX_BYTES {
                return Err(CommandError::failed(format!("the last {count} messages have more than {} MiB", MAX_BYTES >> 20))
                    .hint("--from -N starts N messages before the end of each queue, and has no such limit"));
            }
            oldest_time = message.store_timestamp;
            found.push((queue, message));
        }

        found.sort_by_key(|(queue, message)| {
            (message.store_timestamp, queue.broker_name.clone(), message.physical_offset)
        });
        let surplus = found.len().saturating_sub(count as usize);

        let mut printed = Printed::default();
        for (queue, mut message) in found.into_iter().skip(surplus) {
            if shown.is_enough() {
                break;
            }
            shown.show(&mut message, &queue)?;
            let last = printed.0.entry(queue).or_insert(message.queue_offset);
            *last = message.queue_offset.max(*last);
        }
        Ok(printed)
    }
}
