//! `rmq consume --exactly` and `--count --within`: fail unless the expected number of messages has arrived.

use std::sync::Arc;

use super::Consume;
use crate::reading::{Reading, selected_queues};
use rmq_admin::messages::cursor::{Cursor, Origin};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::values::{SHOWN_MESSAGES, counted, message_lines};
use rmq_client::consume::pull::PullConsumer;
use rmq_client::consume::subscription::Filter;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::QueueOffset;

impl Consume {
    /// The number of messages after which the command ends. One more than `--exactly` decides its result.
    pub(super) fn last_wanted(&self) -> Option<u64> {
        self.count.or(self.exactly.map(|count| u64::from(count) + 1))
    }

    /// Fails unless the number of messages that have `arrived` is the expected one.
    pub(super) async fn check_expectation(&self, cli: &Cli, arrived: u64) -> CommandResult {
        let Some(expected) = self.exactly.map(u64::from).or(self.within.and(self.count)) else {
            return Ok(());
        };
        if arrived == expected {
            return Ok(());
        }
        if arrived > expected {
            let headline = match expected {
                0 => "a message has arrived, and none was expected".to_owned(),
                _ => format!("more than the expected {} arrived", counted(expected, "message")),
            };
            return Err(CommandError::failed(headline));
        }

        let time = self.within.map(|time| format!(" within {time:?}")).unwrap_or_default();
        let found = match self.newest_messages(cli).await {
            Ok(messages) if messages.is_empty() => "no message is stored".to_owned(),
            Ok(messages) => format!(
                "the newest stored messages, matching or not:\n{}",
                message_lines(&messages)
            ),
            Err(error) => format!("the stored messages are unknown: {}", error.headline),
        };
        Err(CommandError::failed(format!(
            "{arrived} of {expected} expected messages arrived{time}"
        ))
        .because(found))
    }

    /// The last messages of the topics, whatever the options select, the oldest first.
    async fn newest_messages(&self, cli: &Cli) -> CommandResult<Vec<ReceivedMessage>> {
        let admin = cli.read_only_admin()?.for_auxiliary_query();
        let consumer = Arc::new(PullConsumer::start(self.client_config(cli)?, TOOLS_GROUP));
        let reading = Reading { queue: None, ..self.reading(&Filter::All, &[]) };
        let queues = selected_queues(&admin, &consumer, &reading).await?;
        let origin = Origin { position: None, lowest: QueueOffset(0), is_forward: false };
        let (mut cursor, failure) = Cursor::open(&admin, consumer, queues, &origin).await;
        failure.map_or(Ok(()), Err)?;

        let mut messages = Vec::new();
        while messages.len() < SHOWN_MESSAGES
            && let Some((_, message)) = cursor.next().await?
        {
            messages.insert(0, message);
        }
        Ok(messages)
    }
}
