//! mqadmin's commands for consumer groups. This file has the commands for their settings.

pub mod offsets;
pub mod progress;

use std::fmt::Display;

use super::call::Call;
use super::succeeded;
use super::topics::delete_from_cluster;
use rmq_admin::ResultSummary;
use rmq_admin::servers::Target;
use rmq_admin::topics::change::attribute_changes;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::output::changes::Conclude;
use rmq_messages::java_text::{list, map, object, object_5, or_null};
use rmq_protocol::bodies::groups::retry_policy::{GroupRetryPolicy, RetryPolicyType};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::json::fastjson::read;
use rmq_protocol::names::{GroupName, dead_letter_topic, retry_topic};

/// Default of `consumeTimeoutMinute`.
pub const CONSUME_TIMEOUT_MINUTES: i32 = 15;
/// A setting of RocketMQ 5 that no broker uses. It is always null.
const SUBSCRIPTIONS: &str = "subscriptionDataSet";

/// `updateSubGroup`: creates or changes a consumer group. Unlike Apache's command, it keeps the settings
/// that no option names.
pub fn update(call: &Call<'_>) -> CommandResult {
    let new = SubscriptionGroupConfig {
        // These defaults of the command differ from those of brokers.
        consume_broadcast_enable: false,
        consume_from_min_enable: false,
        ..SubscriptionGroupConfig::new(call.required('g')?)
    };
    let apply_options = options(call)?;
    let target = call.target()?;
    let change = |before: Option<_>| apply_options(before.unwrap_or_else(|| new.clone()));
    let (outcomes, group) = call.with_admin(async |admin| {
        Ok(admin.group_change(&target, &new.group_name, change).await?)
    })?;

    for address in succeeded(&outcomes) {
        call.line(format_args!("create subscription group to {address} success."));
    }
    let settings = settings(call, &group);
    let fields: Vec<_> =
        settings.iter().map(|(key, value)| (*key, value as &dyn Display)).collect();
    let format = if call.is_5() { object_5 } else { object };
    call.print(format_args!("{}", format("SubscriptionGroupConfig", &fields)));
    ResultSummary::of(&outcomes).conclude("brokers did not make the group")
}

/// Parses the options of `updateSubGroup`, and returns a function that applies them to a group.
fn options(
    call: &Call<'_>,
) -> CommandResult<impl Fn(SubscriptionGroupConfig) -> SubscriptionGroupConfig> {
    let retry_queues = call.parsed('q', "a number")?;
    let max_retries = call.parsed('r', "a number")?;
    let broker_id = call.parsed('i', "the id of a broker")?;
    let slow_broker_id = call.parsed('w', "the id of a broker")?;

    let invalid = |error| CommandError::usage("-p must be a retry policy in JSON").because(error);
    let policy = call.get('p').map(|policy| read(policy.as_bytes()).map_err(invalid));
    let policy: Option<GroupRetryPolicy> = policy.transpose()?;

    let mut attributes = Vec::new();
    for (name, value) in attribute_changes(call.get('A').unwrap_or_default()) {
        if !name.starts_with(if value.is_empty() { '-' } else { '+' }) {
            let headline = format!("--attributes must be +NAME=VALUE or -NAME, found `{name}`");
            return Err(CommandError::usage(headline));
        }
        attributes.push((name.to_owned(), value.to_owned()));
    }

    Ok(move |mut group: SubscriptionGroupConfig| {
        for (short, switch) in [
            ('s', &mut group.consume_enable),
            ('m', &mut group.consume_from_min_enable),
            ('d', &mut group.consume_broadcast_enable),
            ('a', &mut group.notify_consumer_ids_changed_enable),
            ('o', &mut group.consume_message_orderly),
        ] {
            *switch = call.boolean(short).unwrap_or(*switch);
        }
        SubscriptionGroupConfig {
            retry_queue_nums: retry_queues.unwrap_or(group.retry_queue_nums),
            retry_max_times: max_retries.unwrap_or(group.retry_max_times),
            broker_id: broker_id.unwrap_or(group.broker_id),
            which_broker_when_consume_slowly: slow_broker_id
                .unwrap_or(group.which_broker_when_consume_slowly),
            group_retry_policy: policy.clone().or(group.group_retry_policy),
            // A request lists only the attributes that change.
            attributes: attributes.iter().cloned().collect(),
            ..group
        }
    })
}

/// Returns names and values of a group's settings, in the order of Apache's class.
fn settings(call: &Call<'_>, group: &SubscriptionGroupConfig) -> Vec<(&'static str, String)> {
    let policy = policy_text(&group.group_retry_policy.clone().unwrap_or_default());
    let attributes = map(group.attributes.iter().map(|(name, value)| (&**name, &**value)));
    let timeout = group.consume_timeout_minute.unwrap_or(CONSUME_TIMEOUT_MINUTES);
    // Each setting with the version that has added it.
    let all: [(_, &dyn Display, _); 15] = [
        ("groupName", &group.group_name, 4),
        ("consumeEnable", &group.consume_enable, 4),
        ("consumeFromMinEnable", &group.consume_from_min_enable, 4),
        ("consumeBroadcastEnable", &group.consume_broadcast_enable, 4),
        ("consumeMessageOrderly", &group.consume_message_orderly, 5),
        ("retryQueueNums", &group.retry_queue_nums, 4),
        ("retryMaxTimes", &group.retry_max_times, 4),
        ("groupRetryPolicy", &policy, 5),
        ("brokerId", &group.broker_id, 4),
        ("whichBrokerWhenConsumeSlowly", &group.which_broker_when_consume_slowly, 4),
        ("notifyConsumerIdsChangedEnable", &group.notify_consumer_ids_changed_enable, 4),
        ("groupSysFlag", &group.group_sys_flag.unwrap_or_default(), 5),
        ("consumeTimeoutMinute", &timeout, 5),
        (SUBSCRIPTIONS, &"null", 5),
        ("attributes", &attributes, 5),
    ];
    let shown = all.into_iter().filter(|(_, _, version)| *version == 4 || call.is_5());
    shown.map(|(key, value, _)| (key, value.to_string())).collect()
}

fn policy_text(policy: &GroupRetryPolicy) -> String {
    let kind =
        if policy.kind == RetryPolicyType::Exponential { "EXPONENTIAL" } else { "CUSTOMIZED" };
    let growing = policy.exponential_retry_policy.map(|pauses| {
        let initial = &pauses.initial;
        let max = &pauses.max;
        let multiplier = &pauses.multiplier;
        let fields =
            [("initial", initial as _), ("max", max as _), ("multiplier", multiplier as _)];
        object_5("ExponentialRetryPolicy", &fields)
    });
    let listed = policy.customized_retry_policy.as_ref();
    let listed =
        listed.map(|pauses| object_5("CustomizedRetryPolicy", &[("next", &list(&pauses.next))]));
    object_5(
        "GroupRetryPolicy",
        &[
            ("type", &kind),
            ("exponentialRetryPolicy", &or_null(growing)),
            ("customizedRetryPolicy", &or_null(listed)),
        ],
    )
}

/// `getConsumerConfig`: shows the settings of a consumer group.
pub fn config(call: &Call<'_>) -> CommandResult {
    let group = GroupName::from(call.required('g')?);
    let rows = call.with_admin(async |admin| {
        let mut rows = admin.group_configs(&group).await?;
        // Apache's tool requests the group by name, without checking first that it exists.
        if rows.iter().any(|row| row.error.is_some())
            && admin.for_auxiliary_query().group_connections(&group).await.is_ok()
        {
            admin.complete_group_configs(&group, &mut rows).await;
        }
        Ok(rows)
    })?;

    for row in &rows {
        let Some(config) = &row.config else { continue };
        let rule = "=".repeat(29);
        call.line(format_args!("{rule}{}:{}{rule}", row.cluster, row.broker_name));
        for (key, value) in settings(call, config) {
            let value = if key == SUBSCRIPTIONS { "" } else { &value };
            call.line(format_args!("{key:<40}=  {value}"));
        }
    }
    ResultSummary::of(&rows).conclude("brokers did not tell their groups")
}

/// `deleteSubGroup`: deletes a consumer group.
pub fn delete(call: &Call<'_>) -> CommandResult {
    let group = GroupName::from(call.required('g')?);
    let remove_offset = call.boolean('r').unwrap_or(false);
    let target = call.target()?;

    let place = match &target {
        Target::Broker(_) => String::new(),
        Target::Cluster(cluster) => format!(" in cluster [{cluster}]"),
    };
    call.with_admin(async |admin| {
        let outcomes = admin.group_delete(&target, &group, remove_offset).await?;
        for address in succeeded(&outcomes) {
            call.line(format_args!(
                "delete subscription group [{group}] from broker [{address}]{place} success."
            ));
        }
        ResultSummary::of(&outcomes).conclude("brokers did not delete the group")?;
        // With `-c`, Apache's command also deletes the retry and dead-letter topics. Only mqadmin
        // 4.9 prints lines about them.
        if let Target::Cluster(cluster) = &target {
            let print = |line: std::fmt::Arguments<'_>| {
                if !call.is_5() {
                    call.line(line);
                }
            };
            for topic in [retry_topic(&group), dead_letter_topic(&group)] {
                delete_from_cluster(&admin, &topic, cluster, print).await?;
            }
        }
        Ok(())
    })
}
