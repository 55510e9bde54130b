//! `rmq topic order`: show, set or delete the number of queues that an ordered topic has on each
//! broker.

use serde::Serialize;

use crate::kv::plan_key;
use rmq_admin::Admin;
use rmq_admin::namesrv::ORDER_TOPIC_CONFIG;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::output::changes::{Way, carry_out};
use rmq_cli::output::view::{Column, View};
use rmq_util::text::escaping::quoted;

/// Show or set how many queues an ordered topic has on each broker
///
/// With these numbers, producers also count the queues of a broker that is down, so that messages
/// with the same key always go to the same queue. The name servers need orderMessageEnable=true
/// for that. Without --set or --delete, the command shows the current numbers.
#[derive(Debug, clap::Args)]
pub struct TopicOrder {
    /// Name of the topic
    topic: String,
    /// Number of queues on each broker
    #[arg(long, value_name = "BROKER:QUEUES;...", value_parser = order)]
    set: Option<String>,
    /// Delete the order configuration
    #[arg(long, conflicts_with = "set")]
    delete: bool,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

/// Checks an order, such as `broker-a:4;broker-b:4`.
fn order(text: &str) -> Result<String, String> {
    let is_part = |part: &str| {
        part.split_once(':').is_some_and(|(broker, queues)| {
            !broker.is_empty() && queues.parse::<u16>().is_ok_and(|queues| queues > 0)
        })
    };
    if text.split(';').all(is_part) {
        Ok(text.to_owned())
    } else {
        Err("expected BROKER:QUEUES;..., such as broker-a:4;broker-b:4".to_owned())
    }
}

impl Command for TopicOrder {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq topic order TopicTest",
        "rmq topic order TopicTest --set 'broker-a:4;broker-b:4'",
        "rmq topic order TopicTest --delete --yes",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable];
    const JSON: &'static [JsonForm] =
        &[JsonForm::one::<OrderRow>(""), JsonForm::rows::<ChangeRow>("with --set or --delete")];

    fn run(self, cli: &Cli) -> CommandResult {
        let Self { topic, set, delete, dry_run } = self;
        cli.with_admin(async |admin| {
            let plan = plan_key(&admin, ORDER_TOPIC_CONFIG, &topic, set.as_deref());
            if let Some(after) = &set {
                let plan = plan.await?;
                report_if_ignored(cli, &admin, dry_run).await;
                let act = async { Ok(admin.kv_put(ORDER_TOPIC_CONFIG, &topic, after).await) };
                return carry_out(cli, plan, Way { dry_run, question: None }, act).await;
            }

            let missing =
                CommandError::not_found(format!("topic `{topic}` has no order configuration"))
                    .hint(format!(
                        "rmq topic order {} --set 'broker-a:4;broker-b:4'",
                        quoted(&topic)
                    ));
            if delete {
                let plan = plan.await?;
                if plan.iter().all(|row| row.before.is_none()) {
                    return Err(missing);
                }
                let question = format!("Delete the order configuration of topic {topic}?");
                let act = async { Ok(admin.kv_delete(ORDER_TOPIC_CONFIG, &topic).await) };
                let options = Way { dry_run, question: Some(&question) };
                return carry_out(cli, plan, options, act).await;
            }

            let order = admin.kv_get(ORDER_TOPIC_CONFIG, &topic).await?.ok_or(missing)?;
            let text = order.clone();
            cli.out.item(&OrderRow { topic: topic.clone(), order }, || text)
        })
    }
}

/// Reports the name servers that store an order configuration, but leave it out of their routes.
async fn report_if_ignored(cli: &Cli, admin: &Admin, is_preview: bool) {
    const FIX: &str = "`rmq namesrv-config set orderMessageEnable=true`";
    let is_off = |(key, value): &(String, String)| key == "orderMessageEnable" && value == "false";
    for server in admin.for_auxiliary_query().namesrv_configs().await {
        if server.config.iter().any(is_off) {
            let text = format!("{} ignores the order", server.address);
            if is_preview {
                cli.out.warn(&format!("{text} until you run {FIX}"));
            } else {
                cli.out
                    .record_gap(&text, &format!("the order is saved, and takes effect with {FIX}"));
            }
        }
    }
}

/// Order configuration of a topic.
#[derive(Serialize, schemars::JsonSchema)]
struct OrderRow {
    /// The topic.
    topic: String,
    /// Number of queues on each broker, as `BROKER:QUEUES;...`.
    order: String,
}

impl View for OrderRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TOPIC", |r: &Self| r.topic.clone()),
            Column::text("ORDER", |r| r.order.clone()),
        ]
    }

    fn name(&self) -> String {
        self.topic.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::order;

    #[test]
    fn an_order_names_brokers_and_queues() {
        assert!(order("broker-a:4").is_ok() && order("a:1;b:2").is_ok());
        for wrong in ["", "broker-a", "broker-a:0", ":4", "a:1;", "a:b"] {
            assert!(order(wrong).is_err(), "{wrong}");
        }
    }
}
