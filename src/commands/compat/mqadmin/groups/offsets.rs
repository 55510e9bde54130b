//! mqadmin's commands that move the offsets of consumer groups.

use crate::mqadmin::call::Call;
use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::groups::moving::OffsetChange;
use rmq_admin::groups::offset::END_OF_QUEUES;
use rmq_admin::groups::reset::{Mover, Reset};
use rmq_admin::view::{OffsetReset, RollbackRow, TargetRow};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::java;
use rmq_cli::output::changes::Conclude;
use rmq_messages::java_text::is_local_time;
use rmq_messages::java_text::{front, parse_time};
use rmq_protocol::names::{GroupName, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;
use rmq_util::time_zone::AmbiguousZone;

/// `cloneGroupOffset`: copies the offsets of one consumer group to another.
pub fn clone(call: &Call<'_>) -> CommandResult {
    let source = GroupName::from(call.required('s')?);
    let target = call.required('d')?;
    let topic = TopicName::from(call.required('t')?);
    let group = GroupName::from(target);
    call.with_admin(async |admin| {
        call.cli.warn_of_clusters(&admin.routed_masters(&topic).await?)?;
        let progress = admin.with_reported_lag().group_progress(&source, Some(&topic)).await?;
        for queue in progress.queues.iter().filter(|queue| queue.topic == topic) {
            let change =
                OffsetChange { queue: queue.queue(), before: None, after: queue.consumer_offset };
            admin.move_offset(&group, &change).await?;
        }
        call.print(format_args!(
            "clone group offset success. srcGroup[{source}], destGroup=[{target}], topic[{topic}]"
        ));
        ResultSummary::of(&progress.failures).conclude("brokers did not tell how far the group is")
    })
}

/// `resetOffsetByTime`: moves the offsets of a group to the messages of a given time.
pub fn reset_to_time(call: &Call<'_>) -> CommandResult {
    let text = call.required('s')?;
    refuse_ambiguous_zone(text)?;
    let time = if text == "now" { Some(END_OF_QUEUES) } else { parse_time(text) };
    let is_finer = |time: &TimestampMs| {
        let now = TimestampMs::now().0;
        [1000, 1_000_000].into_iter().any(|factor| (now / 2..now * 2).contains(&(time.0 / factor)))
    };
    // Microseconds or nanoseconds would skip all messages.
    let time = time.filter(|time| !is_finer(time)).ok_or_else(|| {
        CommandError::usage(format!(
            "-s must be `now`, milliseconds or yyyy-MM-dd#HH:mm:ss:SSS, found `{text}`"
        ))
    })?;

    let shown = if call.is_5() && text == "now" { TimestampMs::now() } else { time };
    let times = format!("timestamp(string)[{text}], timestamp(long)[{shown}]");

    // In mqadmin 4.9, `-c` is a flag without a value.
    let reset = Reset { cpp: call.has('c') && !call.is_5(), ..reset_of(call, time)? };
    if ['b', 'q', 'o'].into_iter().any(|short| call.has(short)) {
        return reset_one_queue(call, &reset, &times);
    }
    let done = call.with_admin(async |admin| reset_all_queues(call, &admin, &reset).await)?;

    // Apache's wording depends on the version, and on whether the offsets were stored for an
    // offline group.
    let (start, last_column) = match (&done, call.is_5()) {
        (OffsetReset::Told(_), false) => ("rollback consumer offset by specified group", ""),
        (OffsetReset::Told(_), true) => ("start reset consumer offset by specified, group", ""),
        (_, false) => ("rollback consumer offset by specified consumerGroup", "#rollbackOffset"),
        (_, true) => ("reset consumer offset by specified consumerGroup", "#resetOffset"),
    };
    let Reset { group, topic, force, .. } = &reset;
    call.line(format_args!("{start}[{group}], topic[{topic}], force[{force}], {times}"));
    print_reset(call, &done, last_column);
    Ok(())
}

/// Refuses a local time if Java reads `TZ` differently, or does not know `user.timezone`. Apache's tool and rmq would then reset the
/// group to different offsets, and one of them would skip messages.
fn refuse_ambiguous_zone(time: &str) -> CommandResult {
    if let Some(zone) = java::unknown_zone().filter(|_| is_local_time(time)) {
        return Err(CommandError::usage(format!("`{time}` needs a time zone"))
            .because(format!("Java knows no zone {zone}"))
            .hint("set user.timezone to a name such as Asia/Shanghai, or to GMT+8"));
    }
    match AmbiguousZone::of_environment() {
        Some(zone) if is_local_time(time) => {
            Err(CommandError::usage(format!("`{time}` needs a time zone")).because(&zone).hint(
                format!(
                    "write -s '{time} {}', or set TZ to a name such as Asia/Shanghai",
                    zone.in_java
                ),
            ))
        }
        _ => Ok(()),
    }
}

/// `skipAccumulatedMessage`: moves the offsets of a group to the end of the queues, so that all
/// waiting messages are skipped.
pub fn skip_waiting(call: &Call<'_>) -> CommandResult {
    let reset = reset_of(call, END_OF_QUEUES)?;
    let done = call.with_admin(async |admin| reset_all_queues(call, &admin, &reset).await)?;
    print_reset(call, &done, "#rollbackOffset");
    Ok(())
}

fn reset_of(call: &Call<'_>, time: TimestampMs) -> CommandResult<Reset> {
    let group = call.required('g')?.into();
    let topic = call.required('t')?.into();
    Ok(Reset { group, topic, time, force: call.boolean('f').unwrap_or(true), cpp: false })
}

async fn reset_all_queues(
    call: &Call<'_>,
    admin: &Admin,
    reset: &Reset,
) -> CommandResult<OffsetReset> {
    let place = call.get('c');
    let mover = if place.is_some() || call.is_5() {
        Mover::Broker { queue: None, offset: None }
    } else {
        Mover::Members
    };
    let masters = admin.brokers_with(&reset.topic, place).await?.masters();
    call.cli.warn_of_clusters(&masters.clone().present())?;
    Ok(admin.reset_on(&masters.present_by_name(), reset, mover).await?)
}

/// Makes the broker of `-b` move the group in the queue of `-q`: to the offset of `-o`, or else to
/// the time of `reset`. `times` is the text about that time for the output.
fn reset_one_queue(call: &Call<'_>, reset: &Reset, times: &str) -> CommandResult {
    let queue = call.parsed::<u16>('q', "the number of a queue")?.map(|id| QueueId(id.into()));
    let (Some(address), Some(queue)) = (call.get('b'), queue) else {
        return Err(CommandError::usage("-b and -q are both needed to reset one queue"));
    };
    let offset = call.parsed::<u64>('o', "an offset")?;
    let offset = offset.map(|at| QueueOffset(at.try_into().unwrap_or(i64::MAX)));

    let moved = call.with_admin(async |admin| {
        if !admin.abilities(address).await?.resets_single_queues {
            return Err(CommandError::failed(format!("{address} cannot reset a single queue"))
                .because("it is of RocketMQ 4, or useServerSideResetOffset is not true")
                .hint("without -b, -q and -o, the command resets all queues"));
        }
        Ok(admin.reset_at(address, reset, Mover::Broker { queue: Some(queue), offset }).await?)
    })?;

    call.line(format_args!(
        "start reset consumer offset by specified, group[{}], topic[{}], queueId[{queue}], broker[{address}], {times}",
        reset.group, reset.topic
    ));
    for TargetRow { offset, .. } in moved {
        call.line(format_args!("reset consumer offset to {offset}"));
    }
    Ok(())
}

/// `last_column` is the head of the new offsets of a group that is offline.
fn print_reset(call: &Call<'_>, done: &OffsetReset, last_column: &str) {
    match done {
        OffsetReset::Told(rows) => print_new_offsets(call, rows),
        OffsetReset::Stored(rows) => print_rollback(call, rows, last_column),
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

fn print_rollback(call: &Call<'_>, rows: &[RollbackRow], last_column: &str) {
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
        last_column,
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
