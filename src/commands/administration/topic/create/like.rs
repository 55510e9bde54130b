//! `rmq topic create --like`: give a topic to the masters that lack it, with its settings on one broker.

use crate::topic::{confirm_stranding, state, with_type};
use rmq_admin::topics::change::TopicUpdate;
use rmq_admin::topics::stranded::Stranding;
use rmq_cli::change::ChangeRun;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::target::TargetArgs;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::TopicName;
use rmq_util::text::escaping::quoted;

/// Copies the settings that `topics` have on the broker `source` into the `updates` that create a topic.
/// Returns a row for each update.
pub(super) async fn plan(
    run: &ChangeRun<'_>,
    source: &str,
    topics: &[TopicName],
    updates: &mut [TopicUpdate],
) -> CommandResult<Vec<ChangeRow>> {
    let broker = TargetArgs::of_broker(source).masters(&run.admin).await?.remove(0);
    let models = run.admin.topic_configs_at(&broker.address, topics).await?;

    let mut rows = Vec::new();
    let mut stranding = Stranding::default();
    for update in updates {
        let topic = &update.new.topic;
        let Some(model) = models.get(topic) else {
            return Err(CommandError::not_found(format!(
                "topic `{topic}` does not exist on `{source}`"
            ))
            .hint(format!("rmq topic route {}", quoted(topic))));
        };

        let before = update.old.as_ref().map(summary);
        let is_missing = match &update.old {
            Some(old) => run.admin.is_unopened(&update.master, old).await?,
            None => true,
        };
        if is_missing {
            update.copy(model);
        }
        if let Some(holders) = &update.holders {
            stranding.add_master(&run.admin, holders, &update.new).await;
        }

        let after = match &before {
            Some(before) if !is_missing => before.clone(),
            Some(_) | None => summary(model),
        };
        rows.push(ChangeRow::planned(
            &update.master.name,
            &update.master.address,
            before,
            Some(after),
        ));
    }

    confirm_stranding(run.cli, &stranding, run.is_preview)?;
    Ok(rows)
}

fn summary(topic: &TopicConfig) -> String {
    with_type(state(topic.read_queue_nums, topic.write_queue_nums, topic.perm), topic.type_name())
}
