//! `rmq topic create --like`: give a topic to the masters that lack it, with its settings on one broker.

use crate::commands::administration::topic::several::{self, TopicChange};
use crate::commands::administration::topic::{state, with_type};
use crate::commands::cli::error::{CommandError, CommandResult};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::output::changes::{ChangeRow, conclude_outcomes};
use crate::engine::admin::Admin;
use crate::engine::admin::servers::BrokerAt;
use crate::engine::protocol::bodies::topic_config::{TopicConfig, TopicType};
use crate::engine::util::text::escaping::quoted;

/// A topic on one master.
struct Placement<'p> {
    master: &'p BrokerAt,
    source: &'p TopicConfig,
    /// The settings that the master has, and keeps.
    existing: Option<TopicConfig>,
}

/// Creates the topics that `words` name on those of `masters` that lack them.
pub(super) async fn create(
    cli: &Cli,
    admin: &Admin,
    words: &[String],
    source: &str,
    masters: &[BrokerAt],
    dry_run: bool,
) -> CommandResult {
    let sources = source_topics(admin, words, source).await?;
    let mut placements = Vec::new();
    for master in masters {
        let mut table = admin.user_topics(&master.address, true).await?.topic_config_table;
        for source in &sources {
            placements.push(Placement {
                master,
                source,
                existing: table.remove(&source.topic_name),
            });
        }
    }
    for source in sources
        .iter()
        .filter(|own| own.order || own.is_lite() || own.message_type() == Some(TopicType::Fifo))
    {
        if placements.iter().any(|own| own.source == source && own.existing.is_none()) {
            let topic = &source.topic_name;
            cli.out.warn(&format!("with more queues, new messages of topic {topic} can overtake unconsumed ones with the same key"));
        }
    }
    let mut rows = Vec::new();
    let mut outcomes = Vec::new();
    for Placement { master, source, existing } in placements {
        let after = summary(existing.as_ref().unwrap_or(source));
        let mut change = ChangeRow::planned(
            &master.name,
            &master.address,
            existing.as_ref().map(summary),
            Some(after),
        );
        if existing.is_none() && !dry_run {
            let created = match admin.topic_copy(source, master).await {
                Ok(created) => created,
                Err(error) => return several::give_up(cli, &rows, error.into()),
            };
            change = created.brokers.iter().fold(change, ChangeRow::with_outcome);
            outcomes.extend(created.brokers);
        }
        rows.push(TopicChange { topic: source.topic_name.clone(), change });
    }
    several::print(cli, words, rows)?;
    conclude_outcomes(&outcomes)
}

/// The settings of the topics that `words` name on the broker `source`.
async fn source_topics(
    admin: &Admin,
    words: &[String],
    source: &str,
) -> CommandResult<Vec<TopicConfig>> {
    let mut topics = Vec::new();
    for broker in TargetArgs::of_broker(source).masters(admin).await? {
        let mut table = admin.user_topics(&broker.address, true).await?.topic_config_table;
        for topic in several::expand(admin, words).await? {
            topics.push(table.remove(&topic).ok_or_else(|| {
                CommandError::not_found(format!("topic `{topic}` does not exist on `{source}`"))
                    .hint(format!("rmq topic route {}", quoted(&topic)))
            })?);
        }
    }
    Ok(topics)
}

fn summary(topic: &TopicConfig) -> String {
    with_type(state(topic.read_queue_nums, topic.write_queue_nums, topic.perm), topic.type_name())
}
