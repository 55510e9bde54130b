//! mqadmin's commands for consumer groups: settings, progress and offsets.

use std::collections::HashMap;
use std::fmt::Display;

use super::call::Call;
use super::{succeeded, topics};
use crate::commands::cli::error::{CommandError, CommandResult};
use crate::commands::compat::java_text::{front, object, parse_time, time};
use crate::commands::output::changes::{conclude, results};
use crate::engine::admin::Admin;
use crate::engine::admin::groups::offset::END_OF_QUEUES;
use crate::engine::admin::groups::reset::Reset;
use crate::engine::admin::servers::Target;
use crate::engine::admin::view::{OffsetReset, RollbackRow, TargetRow};
use crate::engine::protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use crate::engine::protocol::names::{
    GroupName, MessageQueue, TopicName, dead_letter_topic, retry_topic,
};
use crate::engine::protocol::version::version_name;
use crate::engine::util::clock::TimestampMs;

/// `updateSubGroup`: creates or changes a consumer group.
pub fn update(call: &Call<'_>) -> CommandResult {
    let mut group = SubscriptionGroupConfig {
        // These defaults of the command differ from those of brokers.
        consume_broadcast_enable: false,
        consume_from_min_enable: false,
        ..SubscriptionGroupConfig::new(call.required('g')?)
    };
    for (short, switch) in [
        ('s', &mut group.consume_enable),
        ('m', &mut group.consume_from_min_enable),
        ('d', &mut group.consume_broadcast_enable),
        ('a', &mut group.notify_consumer_ids_changed_enable),
    ] {
        *switch = call.boolean(short).unwrap_or(*switch);
    }
    for (short, count) in [('q', &mut group.retry_queue_nums), ('r', &mut group.retry_max_times)] {
        *count = call.parsed(short, "a number")?.unwrap_or(*count);
    }
    for (short, id) in
        [('i', &mut group.broker_id), ('w', &mut group.which_broker_when_consume_slowly)]
    {
        *id = call.parsed(short, "the id of a broker")?.unwrap_or(*id);
    }
    let target = call.target()?;
    let outcomes =
        call.with_admin(async |admin| Ok(admin.group_update(&target, &group).await?))?;
    for address in succeeded(&outcomes) {
        call.line(format_args!("create subscription group to {address} success."));
    }
    call.print(format_args!("{}", object("SubscriptionGroupConfig", &settings(&group))));
    conclude("brokers did not make the group", results(&outcomes))
}

/// Returns names and values of a group's settings, in the order of Apache's class.
fn settings(group: &SubscriptionGroupConfig) -> [(&'static str, &dyn Display); 9] {
    [
        ("groupName", &group.group_name),
        ("consumeEnable", &group.consume_enable),
        ("consumeFromMinEnable", &group.consume_from_min_enable),
        ("consumeBroadcastEnable", &group.consume_broadcast_enable),
        ("retryQueueNums", &group.retry_queue_nums),
        ("retryMaxTimes", &group.retry_max_times),
        ("brokerId", &group.broker_id),
        ("whichBrokerWhenConsumeSlowly", &group.which_broker_when_consume_slowly),
        ("notifyConsumerIdsChangedEnable", &group.notify_consumer_ids_changed_enable),
    ]
}

/// `getConsumerConfig`: shows the settings of a consumer group.
pub fn config(call: &Call<'_>) -> CommandResult {
    let group = GroupName::from(call.required('g')?);
    let rows = call.with_admin(async |admin| Ok(admin.group_configs(&group).await?))?;
    for row in &rows {
        let Some(config) = &row.config else { continue };
        let rule = "=".repeat(29);
        call.line(format_args!("{rule}{}:{}{rule}", row.cluster, row.broker_name));
        for (key, value) in settings(config) {
            call.line(format_args!("{key:<40}=  {value}"));
        }
    }
    let failures = rows.iter().map(|row| (row.address.as_str(), row.error.as_ref()));
    conclude("brokers did not tell their groups", failures)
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
        conclude("brokers did not delete the group", results(&outcomes))?;
        if let Target::Cluster(cluster) = &target {
            for topic in [retry_topic(&group), dead_letter_topic(&group)] {
                topics::delete_from_cluster(call, &admin, &topic, cluster).await?;
            }
        }
        Ok(())
    })
}

/// `consumerProgress`: shows the progress of all consumer groups, or of each queue of one group.
pub fn progress(call: &Call<'_>) -> CommandResult {
    match call.get('g') {
        Some(group) => progress_of_queues(call, &GroupName::from(group)),
        None => progress_of_groups(call),
    }
}

fn progress_of_queues(call: &Call<'_>, group: &GroupName) -> CommandResult {
    let shows_clients = call.boolean('s').unwrap_or(false);
    let (progress, clients) = call.with_admin(async |admin| {
        let progress = admin.group_progress(group, None).await?;
        let clients = match shows_clients {
            true => client_of_each_queue(&admin, group).await,
            false => HashMap::new(),
        };
        Ok((progress, clients))
    })?;
    let row = |[topic, broker, queue, end, offset, client, diff, time]: [&str; 8]| {
        let client = if shows_clients { format!("{client:<20} ") } else { String::new() };
        call.line(format_args!(
            "{topic:<64}  {broker:<32}  {queue:<4}  {end:<20}  {offset:<20}  {client}{diff:<20}  {time}"
        ));
    };
    row([
        "#Topic",
        "#Broker Name",
        "#QID",
        "#Broker Offset",
        "#Consumer Offset",
        "#Client IP",
        "#Diff",
        "#LastTime",
    ]);
    for queue in &progress.queues {
        row([
            front(&queue.topic, 64),
            front(&queue.broker_name, 32),
            &queue.queue_id.to_string(),
            &queue.broker_offset.to_string(),
            &queue.consumer_offset.to_string(),
            clients.get(&queue.queue()).map_or("N/A", String::as_str),
            &queue.diff.to_string(),
            &queue.last_consumed.map_or_else(|| "N/A".to_owned(), time),
        ]);
    }
    call.line(format_args!(
        "\nConsume TPS: {:.2}\nDiff Total: {}",
        progress.consume_tps, progress.diff_total
    ));
    conclude("brokers did not tell how far the group is", results(&progress.failures))
}

/// Returns the address of the client that reads each queue. Queues of clients that do not answer
/// are missing.
async fn client_of_each_queue(admin: &Admin, group: &GroupName) -> HashMap<MessageQueue, String> {
    let mut clients = HashMap::new();
    let Ok(Some(online)) = admin.group_connections(group).await else { return clients };
    for member in online.connection_set {
        let address = member.client_id.split('@').next().unwrap_or_default().to_owned();
        let Ok(info) = admin.running_info(group, &member.client_id, false).await else { continue };
        clients.extend(info.mq_table.keys().map(|queue| (queue.clone(), address.clone())));
    }
    clients
}

fn progress_of_groups(call: &Call<'_>) -> CommandResult {
    let rows = call.with_admin(async |admin| {
        // mqadmin knows a group by its retry topic, which appears when a member first connects.
        let known: std::collections::HashSet<_> = admin.group_names().await?.into_iter().collect();
        let mut rows = admin.group_list().await?;
        rows.retain(|row| known.contains(&row.group));
        Ok(rows)
    })?;
    let row = |[group, count, version, kind, model, tps, diff]: [&str; 7]| {
        call.line(format_args!(
            "{group:<64}  {count:<6}  {version:<24} {kind:<5}  {model:<14}  {tps:<7}  {diff}"
        ));
    };
    row(["#Group", "#Count", "#Version", "#Type", "#Model", "#TPS", "#Diff Total"]);
    for group in &rows {
        let pushes = group.consume_type == Some("PUSH");
        row([
            front(&group.group, 64),
            &group.members.to_string(),
            &group.version.map_or_else(|| "OFFLINE".to_owned(), version_name),
            group.consume_type.unwrap_or_default(),
            group.message_model.filter(|_| pushes).unwrap_or_default(),
            &(group.consume_tps as i64).to_string(),
            &group.diff_total.to_string(),
        ]);
    }
    let failures = rows.iter().map(|row| (row.group.as_str(), row.error.as_ref()));
    conclude("groups are not fully told", failures)
}

/// `cloneGroupOffset`: copies the offsets of one consumer group to another.
pub fn clone_offsets(call: &Call<'_>) -> CommandResult {
    let (source, target) = (GroupName::from(call.required('s')?), call.required('d')?);
    let topic = TopicName::from(call.required('t')?);
    let group = GroupName::from(target);
    call.with_admin(async |admin| {
        let progress = admin.group_progress(&source, Some(&topic)).await?;
        for queue in progress.queues.iter().filter(|queue| queue.topic == topic) {
            admin.session().commit_offset(&group, &queue.queue(), queue.consumer_offset).await?;
        }
        call.print(format_args!(
            "clone group offset success. srcGroup[{source}], destGroup=[{target}], topic[{topic}]"
        ));
        conclude("brokers did not tell how far the group is", results(&progress.failures))
    })
}

/// `resetOffsetByTime`: moves the offsets of a group to the messages of a given time.
pub fn reset_to_time(call: &Call<'_>) -> CommandResult {
    let text = call.required('s')?;
    let time = if text == "now" { Some(END_OF_QUEUES) } else { parse_time(text) };
    let time = time.ok_or_else(|| {
        CommandError::usage(format!(
            "-s must be `now`, milliseconds or yyyy-MM-dd#HH:mm:ss:SSS, found `{text}`"
        ))
    })?;
    let (reset, done) = reset_offsets(call, time)?;
    let group_key = match done {
        OffsetReset::Told(_) => "group",
        OffsetReset::Stored(_) => "consumerGroup",
    };
    call.line(format_args!(
        "rollback consumer offset by specified {group_key}[{}], topic[{}], force[{}], timestamp(string)[{text}], timestamp(long)[{time}]",
        reset.group, reset.topic, reset.force
    ));
    print_reset(call, &done);
    Ok(())
}

/// `skipAccumulatedMessage`: moves the offsets of a group to the end of the queues, so that all
/// waiting messages are skipped.
pub fn skip_waiting(call: &Call<'_>) -> CommandResult {
    let (_, done) = reset_offsets(call, END_OF_QUEUES)?;
    print_reset(call, &done);
    Ok(())
}

fn reset_offsets(call: &Call<'_>, time: TimestampMs) -> CommandResult<(Reset, OffsetReset)> {
    let reset = Reset {
        group: GroupName::from(call.required('g')?),
        topic: TopicName::from(call.required('t')?),
        time,
        force: call.boolean('f').unwrap_or(true),
        cpp: call.has('c'),
    };
    let done = call.with_admin(async |admin| Ok(admin.offsets_reset(&reset).await?))?;
    Ok((reset, done))
}

fn print_reset(call: &Call<'_>, done: &OffsetReset) {
    match done {
        OffsetReset::Told(rows) => print_new_offsets(call, rows),
        OffsetReset::Stored(rows) => print_rollback(call, rows),
    }
}

fn print_new_offsets(call: &Call<'_>, rows: &[TargetRow]) {
    let row = |[broker, queue, offset]: [&str; 3]| {
        call.line(format_args!("{broker:<40}  {queue:<40}  {offset:<40}"));
    };
    row(["#brokerName", "#queueId", "#offset"]);
    for TargetRow { broker_name, queue_id, offset } in rows {
        row([front(broker_name, 32), &queue_id.to_string(), &offset.to_string()]);
    }
}

fn print_rollback(call: &Call<'_>, rows: &[RollbackRow]) {
    let row = |[broker, queue, end, before, of_time, after]: [&str; 6]| {
        call.line(format_args!(
            "{broker:<20}  {queue:<20}  {end:<20}  {before:<20}  {of_time:<20}  {after:<20}"
        ));
    };
    row([
        "#brokerName",
        "#queueId",
        "#brokerOffset",
        "#consumerOffset",
        "#timestampOffset",
        "#rollbackOffset",
    ]);
    for done in rows {
        row([
            front(&done.broker_name, 32),
            &done.queue_id.to_string(),
            &done.broker_offset.to_string(),
            &done.consumer_offset.to_string(),
            &done.offset_of_time.to_string(),
            &done.offset.to_string(),
        ]);
    }
}
