//! Says which consumer groups lose how many messages by a purge, a retention or the deletion of a topic.

use std::collections::BTreeMap;
use std::time::Duration;

use rmq_admin::Admin;
use rmq_admin::servers::BrokerAt;
use rmq_admin::topics::stranded::Stranding;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::values::counted;
use rmq_client::error::Result;
use rmq_protocol::bodies::policy::parse_retention;
use rmq_protocol::bodies::policy::space::Unread;
use rmq_protocol::headers::rmq_only::PurgeHeader;
use rmq_protocol::names::TopicName;
use rmq_util::clock::TimestampMs;
use rmq_util::text::escaping::one_line;

pub(super) fn warning(master: &BrokerAt, Unread { group, messages, is_kept }: &Unread) -> String {
    let mark = if *is_kept { ", although it is marked to keep them" } else { "" };
    let messages = counted(*messages as usize, "unread message");
    format!("{} loses {messages} on {}{mark}", one_line(group), master.name)
}

/// Warns of the unread and the waiting messages of the topics that `holders` are to delete.
pub(super) async fn warn_of_deletions(
    cli: &Cli,
    admin: &Admin,
    holders: &BTreeMap<TopicName, Vec<BrokerAt>>,
) -> CommandResult {
    let mut waiting = Stranding::default();
    for (topic, masters) in holders {
        for master in masters {
            for unread in unread_before(admin, master, topic, None).await? {
                cli.out.warn(&format!("in topic {topic}, {}", warning(master, &unread)));
            }
            waiting.add_deletion(admin, master, topic).await;
        }
    }
    waiting.losses.iter().for_each(|loss| cli.out.warn(loss));
    if !waiting.risks.is_empty() {
        cli.out.warn(
            "delayed messages and open transactions, which are deleted too, cannot all be counted",
        );
    }
    Ok(())
}

/// Fails if `master` would refuse this `retention` for `topic`. Otherwise returns a warning for each group
/// that loses messages at once.
pub(crate) async fn check_retention(
    admin: &Admin,
    master: &BrokerAt,
    topic: &TopicName,
    retention: &str,
) -> CommandResult<Vec<String>> {
    let retention = parse_retention(retention).map_err(CommandError::usage)?;
    let configs = admin.configs_of(vec![master.clone()]).await;
    let config = BTreeMap::from_iter(configs.into_iter().flat_map(|row| row.config));
    let hours = config.get("fileReservedTime").and_then(|hours| hours.parse::<u32>().ok());
    if let Some(hours) = hours.filter(|hours| retention > Duration::from_hours((*hours).into())) {
        let headline =
            format!("a retention cannot be longer than fileReservedTime, which is {hours} h");
        return Err(CommandError::failed(headline));
    }

    let limit =
        TimestampMs(TimestampMs::now().0.saturating_sub_unsigned(retention.as_millis() as u64));
    let unread = unread_before(admin, master, topic, Some(limit)).await?;
    let lost = unread.iter().filter(|unread| !unread.is_kept);
    Ok(lost.map(|unread| format!("in topic {topic}, {}", warning(master, unread))).collect())
}

/// Empty if the broker does not count them for this account, like those of Apache.
async fn unread_before(
    admin: &Admin,
    master: &BrokerAt,
    topic: &TopicName,
    timestamp: Option<TimestampMs>,
) -> Result<Vec<Unread>> {
    let header = PurgeHeader { topic: topic.clone(), queue_id: None, offset: None, timestamp };
    match admin.preview_purge(master, &header).await {
        Err(error) if error.is_beyond_account_or_version() => Ok(Vec::new()),
        effect => Ok(effect?.unread),
    }
}
