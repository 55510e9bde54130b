//! Collects the running info of a consumer group's members, and finds problems in it.

use std::collections::{BTreeMap, BTreeSet};

use crate::view::Backlog;
use crate::{Admin, for_all};
use rmq_client::error::Result;
use rmq_protocol::bodies::five::reports::RunningInfo5;
use rmq_protocol::bodies::groups::running_info::{ConsumerRunningInfo, ProcessQueueInfo, property};
use rmq_protocol::bodies::{Body, BodyError};
use rmq_protocol::light::is_light_queue;
use rmq_protocol::names::{ClientId, GroupName, MessageQueue, TopicName};
use rmq_util::clock::TimestampMs;

/// Time in milliseconds after the start of a consumer until its subscriptions are compared with
/// those of other members.
const SETTLING_MS: i64 = 120_000;
/// Time in milliseconds after which a queue counts as blocked if it has messages and none is
/// consumed.
const STANDSTILL_MS: i64 = 60_000;

/// A problem with a queue that a member holds (`ConsumerRunningInfo.analyzeProcessQueue`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// An ordered consumer has not locked the queue for this number of milliseconds.
    NotLocked(i64),
    /// The member has given up the queue, but this number of attempts to unlock it failed.
    NotUnlocked(i64),
    /// The queue has messages, but none was consumed for this number of milliseconds.
    Blocked(i64),
}

/// The response of a member to the request 307.
pub struct RunningReport {
    pub info: ConsumerRunningInfo,
    pub of_5: RunningInfo5,
}

impl RunningReport {
    pub(super) fn decode(body: &[u8]) -> Result<Self, BodyError> {
        Ok(Self { info: ConsumerRunningInfo::decode(body)?, of_5: RunningInfo5::decode(body)? })
    }

    /// Returns the running info, with the queues that the member pops added to those that it pulls.
    pub(super) fn merged(mut self) -> ConsumerRunningInfo {
        for (queue, popped) in self.of_5.mq_pop_table {
            self.info.mq_table.entry(queue).or_insert(ProcessQueueInfo {
                cached_msg_count: popped.wait_ack_count,
                dropped: popped.dropped,
                last_consume_timestamp: popped.last_pop_timestamp,
                last_pull_timestamp: popped.last_pop_timestamp,
                ..ProcessQueueInfo::default()
            });
        }
        self.info
    }
}

fn is_push(info: &ConsumerRunningInfo) -> bool {
    info.properties.get(property::CONSUME_TYPE).is_some_and(|kind| kind == "CONSUME_PASSIVELY")
}

/// Whether all members have the same subscriptions. Like Apache's tools, compares only members of
/// push groups, and not in the first two minutes after the start of the first member.
pub fn subscriptions_agree(
    members: &BTreeMap<ClientId, ConsumerRunningInfo>,
    now: TimestampMs,
) -> bool {
    let Some(first) = members.values().next() else { return true };
    let started = first.properties.get(property::CONSUMER_START_TIMESTAMP);
    let started = started.and_then(|text| text.parse().ok()).map_or(now, TimestampMs);
    if !is_push(first) || now.since(started) <= SETTLING_MS {
        return true;
    }

    let subscriptions_of = |info: &ConsumerRunningInfo| -> BTreeSet<(TopicName, String)> {
        let subscriptions = info.subscription_set.iter();
        subscriptions.map(|data| (data.topic.clone(), data.sub_string.clone())).collect()
    };
    let of_first = subscriptions_of(first);
    !of_first.is_empty() && members.values().all(|info| subscriptions_of(info) == of_first)
}

/// Returns the problems with the queues that a member holds.
pub fn troubles(info: &ConsumerRunningInfo, now: TimestampMs) -> Vec<(&MessageQueue, Trouble)> {
    if !is_push(info) {
        return Vec::new();
    }

    let in_order = info.properties.get(property::CONSUME_ORDERLY).is_some_and(|v| v == "true");
    let found = info.mq_table.iter().filter_map(|(queue, held)| {
        let idle_ms = now.since(held.last_consume_timestamp);
        let trouble = match (in_order, held.locked) {
            (true, false) => Trouble::NotLocked(now.since(held.last_lock_timestamp)),
            (true, true) if held.dropped && held.try_unlock_times > 0 => {
                Trouble::NotUnlocked(held.try_unlock_times)
            }
            (false, _) if idle_ms > STANDSTILL_MS && held.cached_msg_count > 0 => {
                Trouble::Blocked(idle_ms)
            }
            _ => return None,
        };
        Some((queue, trouble))
    });
    found.collect()
}

#[doc(hidden)]
impl Admin {
    /// Returns the running info of each of `members` of `group`, or the error.
    pub async fn running_infos(
        &self,
        group: &GroupName,
        members: Vec<ClientId>,
        with_stacks: bool,
    ) -> Vec<(ClientId, Result<ConsumerRunningInfo>)> {
        let reports = self.running_reports(group, members, with_stacks).await.into_iter();
        reports.map(|(client, report)| (client, report.map(RunningReport::merged))).collect()
    }

    /// Like [`Admin::running_infos`], with the fields of RocketMQ 5 apart.
    pub async fn running_reports(
        &self,
        group: &GroupName,
        members: Vec<ClientId>,
        with_stacks: bool,
    ) -> Vec<(ClientId, Result<RunningReport>)> {
        let infos = for_all(members, |client| {
            let admin = self.clone();
            let group = group.clone();
            async move {
                let info = admin.running_report(&group, &client, with_stacks).await;
                (client, info)
            }
        });
        infos.await
    }

    /// Returns the backlog of `group` in each of its topics. The delay is the largest time between
    /// the last consumed and the last stored message of a queue.
    pub async fn group_backlogs(&self, group: &GroupName) -> Result<Vec<Backlog>> {
        // The result is for `rmq mqadmin`, which shows the lag as the brokers report it.
        let progress = self.with_reported_lag().group_progress(group, None).await?;
        let mut backlogs: BTreeMap<TopicName, Backlog> = BTreeMap::new();
        for row in &progress.queues {
            let entry = backlogs.entry(row.topic.clone());
            let backlog = entry.or_insert_with(|| Backlog {
                topic: row.topic.clone(),
                messages: 0,
                most_of_a_queue: 0,
                delay_ms: 0,
            });
            backlog.messages = backlog.messages.saturating_add(row.diff.max(0));
            backlog.most_of_a_queue = backlog.most_of_a_queue.max(row.diff);
        }

        for backlog in backlogs.values_mut() {
            // A light queue has no route.
            if is_light_queue(&backlog.topic) {
                continue;
            }
            let status = self.topic_status(&backlog.topic).await?;
            let of_topic = progress.queues.iter().filter(|row| row.topic == backlog.topic);
            for row in of_topic {
                let queue = status
                    .queues
                    .iter()
                    .find(|q| q.broker_name == row.broker_name && q.queue_id == row.queue_id);
                if let (Some(consumed), Some(stored)) =
                    (row.last_consumed, queue.and_then(|queue| queue.last_updated))
                {
                    backlog.delay_ms = backlog.delay_ms.max(stored.since(consumed));
                }
            }
        }
        Ok(backlogs.into_values().collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{
        ClientId, ConsumerRunningInfo, TimestampMs, Trouble, subscriptions_agree, troubles,
    };
    use rmq_protocol::bodies::Body;

    const NOW: TimestampMs = TimestampMs(1_000_000);

    /// Creates the running info of a member that started at time 0.
    fn member(kind: &str, in_order: bool, expression: &str, queue: &str) -> ConsumerRunningInfo {
        let body = format!(
            r#"{{"mqTable":{{{{"brokerName":"b","queueId":1,"topic":"T"}}:{queue}}},"properties":{{
                "PROP_CONSUME_TYPE":"{kind}","PROP_CONSUMEORDERLY":"{in_order}",
                "PROP_CONSUMER_START_TIMESTAMP":"0"}},
                "subscriptionSet":[{{"topic":"T","subString":"{expression}"}}]}}"#
        );
        ConsumerRunningInfo::decode(body.as_bytes()).unwrap()
    }

    fn agree(kind: &str, expressions: [&str; 2], now: i64) -> bool {
        let members = expressions.iter().enumerate().map(|(at, expression)| {
            (ClientId::from(at.to_string()), member(kind, false, expression, "{}"))
        });
        subscriptions_agree(&members.collect::<BTreeMap<_, _>>(), TimestampMs(now))
    }

    #[test]
    fn members_that_subscribe_differently_are_found_once_they_have_settled() {
        let push = "CONSUME_PASSIVELY";
        let pull = "CONSUME_ACTIVELY";
        assert!(agree(push, ["a", "a"], 120_001));
        assert!(!agree(push, ["a", "b"], 120_001));
        assert!(agree(push, ["a", "b"], 120_000));
        assert!(agree(pull, ["a", "b"], 120_001));
    }

    #[test]
    fn stalled_queues_are_found() {
        let push = "CONSUME_PASSIVELY";
        for (kind, in_order, queue, expected) in [
            (push, false, r#"{"cachedMsgCount":1,"lastConsumeTimestamp":939999}"#, Some(60_001)),
            (push, false, r#"{"cachedMsgCount":1,"lastConsumeTimestamp":940000}"#, None),
            (push, false, r#"{"cachedMsgCount":0,"lastConsumeTimestamp":1}"#, None),
            ("CONSUME_ACTIVELY", false, r#"{"cachedMsgCount":1}"#, None),
        ] {
            let info = member(kind, in_order, "*", queue);
            let found = troubles(&info, NOW).pop().map(|(_, trouble)| trouble);
            assert_eq!(found, expected.map(Trouble::Blocked), "{queue}");
        }
        for (queue, expected) in [
            (r#"{"locked":false,"lastLockTimestamp":999000}"#, Some(Trouble::NotLocked(1000))),
            (r#"{"locked":true,"droped":true,"tryUnlockTimes":3}"#, Some(Trouble::NotUnlocked(3))),
            (r#"{"locked":true,"droped":false,"tryUnlockTimes":3}"#, None),
            (r#"{"locked":true,"cachedMsgCount":1,"lastConsumeTimestamp":1}"#, None),
        ] {
            let info = member(push, true, "*", queue);
            let found = troubles(&info, NOW).pop().map(|(_, trouble)| trouble);
            assert_eq!(found, expected, "{queue}");
        }
    }
}
