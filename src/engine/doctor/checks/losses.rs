//! Finds the messages that consumer groups have lost, or will lose.

use std::collections::BTreeMap;

use crate::checks::{MS_PER_HOUR, NOTABLE_AGE_MS, duration_text, group_hit, policies};
use crate::facts::ClusterFacts;
use crate::rule::{Hit, Severity};
use rmq_admin::groups::snapshot::GroupState;
use rmq_admin::groups::trouble::LossRow;
use rmq_admin::servers::retention::Retention;
use rmq_protocol::bodies::groups::offsets::TOPIC_GROUP_SEPARATOR;
use rmq_protocol::bodies::policy::{OwnerKind, retention_of};
use rmq_protocol::bodies::snapshots::LossCause;

/// Unread messages are reported when the disk is this close to the mark for deleting early, in percent.
const NEAR_MARK: i64 = 5;

pub(crate) fn lost(facts: &ClusterFacts) -> Vec<Hit> {
    let rows =
        facts.group_states.values().flat_map(GroupState::losses).filter(|row| !row.acknowledged);
    let mut hits = Vec::new();
    for row in rows {
        let LossRow { group, topic, broker_name: broker, cause, messages, .. } = row;
        let found = match cause {
            // These causes have their own rules.
            LossCause::Stranded | LossCause::Filtered => continue,
            LossCause::Damaged => {
                format!("{messages} messages of {topic} on {broker} were damaged")
            }
            _ => format!("{messages} messages of {topic} on {broker} were deleted unread"),
        };
        let hit = group_hit(Severity::Error, &group, found).with("TOPIC", topic);
        hits.push(hit.with("BROKER", broker).with("CAUSE", cause.name()));
    }
    hits
}

pub(crate) fn broadcasts_ahead(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (broker, health) in facts.health() {
        let Some(time) = health.log_shortened_at else { continue };
        for key in &health.broadcasts_ahead {
            let Some((topic, group)) = key.split_once(TOPIC_GROUP_SEPARATOR) else { continue };
            let found =
                format!("broadcasting members of {group} can be ahead of the log in {topic}");
            let hit = Hit::new(Severity::Note, broker.label(), found)
                .with("GROUP", group)
                .with("TOPIC", topic);
            hits.push(hit.with("BROKER", &broker.at.name).with("TIME", time.0));
        }
    }
    hits
}

/// One finding for each topic of a group, because one reset replays the messages of all brokers.
pub(crate) fn filtered(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (group, state) in &facts.group_states {
        let mut by_topic = BTreeMap::new();
        for row in state.losses() {
            if row.cause == LossCause::Filtered && !row.acknowledged {
                *by_topic.entry(row.topic).or_insert(0) += row.messages;
            }
        }
        for (topic, messages) in by_topic {
            let times = state.parts.iter().filter_map(|(_, part)| part.filtered_since.get(&topic));
            // Members that are online move to the message that is nearest to the time.
            let before_first = times.min().map_or(0, |first| (first.0 - 1).max(0));
            let time =
                if before_first == 0 { "first".to_owned() } else { before_first.to_string() };

            let found =
                format!("{messages} messages of {topic} have reached no member that wanted them");
            hits.push(
                group_hit(Severity::Error, group, found).with("TOPIC", topic).with("TIME", time),
            );
        }
    }
    hits
}

/// Finds unread messages in queues that were removed from their topic, unless an operator has
/// acknowledged the loss.
pub(crate) fn stranded(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for state in facts.group_states.values() {
        for row in state
            .losses()
            .into_iter()
            .filter(|row| !row.acknowledged && row.cause == LossCause::Stranded)
        {
            let queues = state
                .parts
                .iter()
                .filter(|(broker, _)| broker.name == row.broker_name)
                .flat_map(|(_, part)| &part.losses)
                .filter(|(topic, ..)| *topic == row.topic);
            // The fix sets `--read-queues` to this number, which includes the highest affected
            // queue.
            let count = queues.map(|(_, queue, _)| queue.0.saturating_add(1)).max().unwrap_or(1);

            let found = format!(
                "{} messages of {} on {} are in removed queues",
                row.messages, row.topic, row.broker_name
            );
            hits.push(
                group_hit(Severity::Error, &row.group, found)
                    .with("TOPIC", &row.topic)
                    .with("BROKER", &row.broker_name)
                    .with("COUNT", count),
            );
        }
    }
    hits
}

/// Finds unread messages that a broker may delete soon: at most a third of their retention is left,
/// or the disk is near the usage at which files are deleted early.
pub(crate) fn expiring(facts: &ClusterFacts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (group, state) in &facts.group_states {
        for (at, progress) in state.topics() {
            let topic = &progress.topic;
            // A mark on the group keeps its unread messages from expiring.
            let marked = policies::of(facts, at, OwnerKind::Group, group);
            if marked.is_some_and(|marked| marked.holds.iter().any(|hold| hold.topic == *topic)) {
                continue;
            }
            let oldest = progress.queues.iter().filter_map(|queue| queue.behind_ms).max();
            let Some(age_ms) = oldest.filter(|age| *age >= NOTABLE_AGE_MS) else { continue };
            let Some((_, report)) = facts.reports().find(|(broker, _)| broker.at == *at) else {
                continue;
            };

            let percent =
                (report.figures.disk_use("commitLogDiskRatio").unwrap_or(0.0) * 100.0) as i64;
            let of_broker = Retention::of(&report.config);
            let hours = of_broker.hours_for_unread(percent);
            let mark = of_broker.forcible_percent;
            let retention = policies::of(facts, at, OwnerKind::Topic, topic)
                .and_then(|of_topic| retention_of(&of_topic.policies));
            let kept_ms = hours
                .saturating_mul(MS_PER_HOUR)
                .min(retention.map_or(i64::MAX, |time| time.as_millis() as i64));

            let broker = &at.name;
            let found = match kept_ms.saturating_sub(age_ms) {
                ..=0 => {
                    format!("unread messages of {topic} on {broker} can be deleted at any time")
                }
                _ if percent >= mark.saturating_sub(NEAR_MARK)
                    && of_broker.deletes_unread_early =>
                {
                    format!(
                        "unread messages of {topic} on {broker} are deleted when the disk is {mark} % full; it is at {percent} %"
                    )
                }
                left if left <= kept_ms / 3 => {
                    format!(
                        "unread messages of {topic} on {broker} expire in {}",
                        duration_text(left)
                    )
                }
                _ => continue,
            };
            // `HOURS` is the `fileReservedTime` that the fix suggests.
            hits.push(
                group_hit(Severity::Warning, group, found)
                    .with("BROKER", broker)
                    .with("HOURS", hours.max(age_ms / MS_PER_HOUR).saturating_mul(2).max(24)),
            );
        }
    }
    hits
}
