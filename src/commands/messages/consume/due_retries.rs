//! Prints the retries of a consumer group for `rmq consume --group --exit-at-end`.
//!
//! A group has one retry topic for all its topics. Its offset there stays before the first retry of a topic
//! that the command does not name, so the retries after that one are printed again by the next run.

use std::collections::HashSet;
use std::sync::Arc;

use super::Consume;
use super::printer::MessagePrinter;
use super::progress::Progress;
use crate::reading::{Pulls, Reader, Reading, selected_queues};
use rmq_admin::Admin;
use rmq_cli::error::CommandResult;
use rmq_cli::values::Start;
use rmq_client::consume::delivery::waiting_message::restore_topic;
use rmq_client::consume::pull::PullConsumer;
use rmq_client::error::ClientError;
use rmq_client::session::namespace::with_namespace;
use rmq_protocol::names::retry_topic;

impl Consume {
    /// Does nothing unless the command reads its topics to their ends for a group.
    pub(super) async fn print_due_retries(
        &self,
        admin: &Admin,
        consumer: &Arc<PullConsumer>,
        shown: &mut MessagePrinter<'_>,
        progress: &mut Progress<'_>,
    ) -> CommandResult {
        let Some(retries) = self.group.as_deref().map(retry_topic) else { return Ok(()) };
        let namespace = self.namespace.as_deref();
        let full_name = |topic: &str| with_namespace(namespace, topic);
        let topics: HashSet<_> = self.topics.iter().map(|topic| full_name(topic)).collect();
        let reads_part = self.queue.is_some() || self.until.is_some();
        if !self.exit_at_end || reads_part || topics.contains(&full_name(&retries)) {
            return Ok(());
        }

        let reading =
            Reading { resume: true, exit_at_end: true, ..Reading::all(retries, Start::First) };
        let queues = match selected_queues(admin, consumer, &reading).await {
            // The group has never had a retry, or has no queue for them.
            Err(ClientError::NoRoute { .. } | ClientError::NoQueue { .. }) => return Ok(()),
            queues => queues?,
        };

        let mut reader = Reader::of_queues(admin, consumer, &reading, queues, Pulls::OneAtATime);
        while !shown.is_enough()
            && let Some(batch) = reader.next().await
        {
            let mut batch = batch?;
            batch.messages.retain_mut(|message| {
                restore_topic(message, namespace);
                let is_named = topics.contains(&full_name(&message.topic));
                if !is_named {
                    progress.stay_before(&batch.queue, message.queue_offset);
                }
                is_named
            });
            progress.print(batch, shown)?;
            progress.store_if_due().await?;
        }
        Ok(())
    }
}
