//! `rmq message by-offset`: show the messages of a queue from an offset on.

use std::sync::Arc;

use crate::message_view::MessageView;
use rmq_admin::messages::cursor::Cursor;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::stream::Listing;
use rmq_client::consume::pull::PullConsumer;
use rmq_client::consume::subscription::Filter;
use rmq_protocol::name_rules::TOOLS_GROUP;
use rmq_protocol::names::{MessageQueue, QueueId, QueueOffset};

/// Show the messages of a queue from an offset on
#[derive(Debug, clap::Args)]
pub struct MessageByOffset {
    /// Name of the topic
    topic: String,
    /// Name of the broker
    broker: String,
    /// Id of the queue
    queue: i32,
    /// Offset of the first message
    offset: i64,
    /// Number of messages
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    count: i32,
}

impl Command for MessageByOffset {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq message by-offset TopicTest broker-a 0 0",
        "rmq message by-offset TopicTest broker-a 0 0 --count 10 -o jsonl",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<MessageView>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let queue = MessageQueue {
            topic: self.topic.as_str().into(),
            broker_name: self.broker.as_str().into(),
            queue_id: QueueId(self.queue),
        };
        let config = cli.client_config()?;
        cli.block_on(async {
            let consumer = Arc::new(PullConsumer::start(config, TOOLS_GROUP));
            // Fail early if the broker is absent and has no slave. Through a proxy, the broker can
            // be found only in the route of the topic.
            let admin = cli.read_only_admin()?;
            admin
                .about_topics(std::slice::from_ref(&queue.topic))
                .view()
                .await?
                .named(&self.broker)
                .or_slaves()
                .require_all()?;

            // The cursor would skip to the next existing message, so a single pull checks the
            // offset first.
            let lowest = QueueOffset(self.offset);
            let first = consumer.pull(&queue, lowest, 1, &Filter::All, None).await?;
            if first.messages.is_empty() {
                return Err(self.missing(first.min_offset, first.max_offset));
            }

            let mut cursor = Cursor::forward(&admin, consumer, vec![queue], lowest).await?;
            let mut listing = Listing::new(&cli.out);
            for _ in 0..self.count {
                let Some((queue, message)) = cursor.next().await? else { break };
                listing.push(MessageView::new(&message, &queue), message.body.len())?;
            }
            listing.finish()
        })
    }
}

impl MessageByOffset {
    fn missing(&self, min: QueueOffset, max: QueueOffset) -> CommandError {
        let Self { topic, broker, queue, offset, .. } = self;
        let headline = format!(
            "no message at offset {offset} in queue {queue} of topic `{topic}` on broker `{broker}`"
        );
        let has = match max.plus(-1) {
            last if last < min => "the queue is empty".to_owned(),
            last => format!("the queue has offsets {min} to {last}"),
        };
        CommandError::not_found(headline).because(has)
    }
}
