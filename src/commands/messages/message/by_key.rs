//! `rmq message by-key`: find messages by a key.

use super::find::Finder;
use crate::message_view::MessageView;
use rmq_admin::messages::message::KeyLimit;
use rmq_admin::messages::message::KeyQuery;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::values::time;
use rmq_protocol::names::TopicName;
use rmq_util::clock::TimestampMs;

const DEFAULT_COUNT: i32 = 64;

/// Find messages by key, without reading the whole topic
///
/// Searches the index of each broker that has the topic. The oldest message is printed first. If
/// more than --count messages of a broker match, the broker returns the newest ones. If a broker
/// does not answer, the command fails only if no other broker finds a message.
#[derive(Debug, clap::Args)]
pub struct MessageByKey {
    /// Name of the topic
    topic: String,
    /// Message key, as set by `rmq produce --key`
    key: String,
    /// Maximum number of messages from each broker [default: 64]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    count: Option<i32>,
    /// Earliest store time: 10m (ago), yesterday, a date and time, or epoch ms
    #[arg(long, value_name = "TIME", value_parser = time)]
    from: Option<TimestampMs>,
    /// Latest store time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<TimestampMs>,
}

impl Command for MessageByKey {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq message by-key TopicTest order-17",
        "rmq message by-key TopicTest order-17 --from 1h -o jsonl",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<MessageView>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        // If more messages match than the default limit allows, the result counts as incomplete. A
        // limit that the user has chosen has no such effect.
        let limit = if self.count.is_some() { KeyLimit::Chosen } else { KeyLimit::Own };
        let query = KeyQuery {
            topic: TopicName::from(self.topic.as_str()),
            key: self.key,
            unique: false,
            max: self.count.unwrap_or(DEFAULT_COUNT),
            limit,
            begin: self.from.unwrap_or(TimestampMs(0)),
            end: self.until.unwrap_or(TimestampMs(i64::MAX)),
        };

        let views = cli.inquire(async |admin| {
            let finder = Finder::new(&admin).await?;
            let mut messages = admin.messages_by_key(&query).await?;
            messages.sort_by_key(|message| (message.store_timestamp, message.physical_offset));
            let mut views = Vec::new();
            for message in &messages {
                views.push(finder.view(message).await);
            }
            Ok(views)
        })?;

        if views.is_empty() {
            let headline =
                format!("topic `{}` has no message with key `{}`", query.topic, query.key);
            return Err(CommandError::not_found(headline));
        }
        cli.out.list(&views)
    }
}
