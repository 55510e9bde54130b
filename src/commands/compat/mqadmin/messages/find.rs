//! mqadmin's commands that find single messages, and show all their fields or their trace.

use std::fmt::Display;
use std::path::PathBuf;

use encoding_rs::Encoding;

use super::send::result_text;
use crate::mqadmin::call::Call;
use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::messages::message::{KeyLimit, KeyQuery};
use rmq_admin::topics::search::Search;
use rmq_admin::view::{TraceKind, TraceRow, TraceStatus};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::output::changes::Conclude;
use rmq_client::consume::pull::{PullConsumer, PullResult};
use rmq_client::consume::subscription::Filter;
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::{Producer, ProducerConfig, QueueChoice};
use rmq_messages::java_text::{ends_of_queue, file_name, object, properties, time, time_ms};
use rmq_protocol::message::properties::ORDER_KEYS;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::message::record::parse_offset_message_id;
use rmq_protocol::name_rules::{TOOLS_GROUP, TRACE_TOPIC};
use rmq_protocol::names::{ClientId, GroupName, MessageQueue, QueueId, QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;
use rmq_util::java_hash::hash_map_order;
use rmq_util::text_file;

/// Directory for the bodies of printed messages, as in Apache's mqadmin.
const BODIES: &str = "/tmp/rocketmq/msgbodys";
/// Default number of messages with a key, and number of messages with an id, from each broker.
const MAX_BY_KEY: u16 = 64;
const MAX_BY_ID: i32 = 32;
const MILLIS_PER_HOUR: i64 = 3_600_000;
/// Group of the producer with which `queryMsgById` sends messages again.
const RESEND_GROUP: &str = "ReSendMsgById";

/// `queryMsgById`: finds messages by offset id, and shows them, sends them again or has them
/// consumed again.
pub fn by_offset_id(call: &Call<'_>) -> CommandResult {
    let ids = call.list('i', ',')?;
    let charset = call.charset('f')?;
    call.with_admin(async |admin| {
        for id in ids {
            let message = if call.has('t') {
                message_with_any_id(call, &admin, id).await?
            } else {
                message_with_offset_id(&admin, id).await?
            };
            if consume_again(call, &admin, &message).await? {
                continue;
            }
            match call.boolean('s') {
                Some(true) => send_again(call, id, &message).await?,
                Some(false) => {}
                None => {
                    let extras = Extras { offset_id: true, charset, ..Extras::default() };
                    print_details(call, &admin, &message, extras).await?;
                }
            }
        }
        Ok(())
    })
}

/// Returns the message with the offset id `id`, which consists of the broker's address and an
/// offset in the commit log.
async fn message_with_offset_id(admin: &Admin, id: &str) -> CommandResult<ReceivedMessage> {
    let (host, offset) = parse_offset_message_id(id).ok_or_else(|| {
        CommandError::usage(format!("`{id}` is no offset id"))
            .because("an offset id is 32 or 56 hex digits: a broker's address and a place in its log")
            .hint("`rmq mqadmin queryMsgByUniqueKey -t TOPIC -i ID` finds a message by the id of its producer")
    })?;
    // The id that a producer gives can have the length of an offset id.
    let hint = "if this is the id that the producer has printed, add -t TOPIC";
    match admin.message_at(host, offset).await {
        Ok(Some(message)) => Ok(message),
        Ok(None) => {
            Err(CommandError::not_found(format!("{host} has no message at {offset}")).hint(hint))
        }
        Err(error) if error.is_refused() => Err(error.into()),
        Err(error) => Err(CommandError::from(error).hint(hint)),
    }
}

/// Returns the message with the offset id `id`, or the first message in the topic of `-t` to which its
/// producer gave `id`. Both kinds of id can have 32 digits, so the address in `id` is never contacted.
async fn message_with_any_id(
    call: &Call<'_>,
    admin: &Admin,
    id: &str,
) -> CommandResult<ReceivedMessage> {
    let brokers = admin.for_auxiliary_query().view().await?.present();
    if let Some(message) = admin.message_by_offset_id(&brokers, id).await? {
        return Ok(message);
    }
    match with_unique_id(admin, &search(call, id, true)?).await {
        Ok(mut messages) => Ok(messages.swap_remove(0)),
        Err(error) => admin.message_of_other_address(&brokers, id).await.ok_or(error),
    }
}

/// Makes the client of `-g` and `-d` consume `message` again, and prints the result. Returns false
/// without these options.
async fn consume_again(
    call: &Call<'_>,
    admin: &Admin,
    message: &ReceivedMessage,
) -> CommandResult<bool> {
    let (Some(group), Some(client)) = (call.get('g'), call.get('d')) else { return Ok(false) };
    let group = GroupName::from(group);
    let client = ClientId::from(client);
    let result = admin.consume_directly(message, &group, &client).await?;
    let text = object(
        "ConsumeMessageDirectlyResult",
        &[
            ("order", &result.order),
            ("autoCommit", &result.auto_commit),
            ("consumeResult", &result.consume_result.map_or("null", |outcome| outcome.name())),
            ("remark", &result.remark.as_deref().unwrap_or("null")),
            ("spentTimeMills", &result.spent_time_mills),
        ],
    );
    call.print(format_args!("{text}"));
    Ok(true)
}

async fn send_again(call: &Call<'_>, id: &str, message: &ReceivedMessage) -> CommandResult {
    call.print(format_args!("prepare resend msg. originalMsgId={id}"));
    let producer = Producer::start(ProducerConfig::new(call.client_config()?, RESEND_GROUP));

    let mut copy = Message::new(message.topic.clone(), message.body.clone());
    copy.flag = message.flag;
    if let Some(tag) = message.tags() {
        copy = copy.with_tag(tag);
    }
    copy = copy.with_keys(message.keys());
    for name in ORDER_KEYS {
        copy = copy.with_system(name, message.property(name).unwrap_or_default());
    }

    let result = producer.send_placed(copy, QueueChoice::Any).await;
    producer.shutdown().await;
    call.print(format_args!("{}", result_text(call, result?)));
    Ok(())
}

/// `queryMsgByKey`: lists the messages with a key or a tag.
pub fn by_key(call: &Call<'_>) -> CommandResult {
    let key = call.required('k')?;
    let mut search = Search { last_key: call.get('l'), ..search(call, key, false)? };
    search.query.max = call.parsed('m', "a number of messages")?.unwrap_or(MAX_BY_KEY).into();
    let (begin, end) = times(call, 'b')?;
    search.query.begin = begin;
    search.query.end = end;
    search.by_tag = match call.get('p') {
        None | Some("K") => false,
        Some("T") => true,
        Some(other) => {
            return Err(CommandError::usage(format!("-p must be K or T, found `{other}`")));
        }
    };

    let (messages, failures) = call.with_admin(async |admin| Ok(admin.search(&search).await?))?;
    let topic = &search.query.topic;
    let kind = search.index_type();
    if messages.is_empty() {
        ResultSummary::of(&failures).conclude("brokers did not search")?;
        let what = if search.by_tag { "tag" } else { "key" };
        let headline = format!("topic {topic} has no message with {what} {key}");
        return Err(CommandError::not_found(headline));
    }

    let row = |id: &str, queue: &dyn Display, offset: &dyn Display, index_key: &str| {
        let index_key = if call.is_5() { format!(" {index_key:<200}") } else { String::new() };
        call.line(format_args!("{id:<50} {queue:>4} {offset:>40}{index_key}"));
    };
    row("#Message ID", &"#QID", &"#Offset", "#IndexKey");
    for message in &messages {
        let id = message.message_id();
        let offset = message.physical_offset;
        // Only mqadmin 5 prints this index key. Its time is the store time, rounded down to the
        // hour.
        let hour = message.store_timestamp.0 / MILLIS_PER_HOUR * MILLIS_PER_HOUR;
        let index_key = format!("{hour}@{topic}@{kind}@{key}@{id}@{offset}");
        row(&id, &message.queue_id, &message.queue_offset, &index_key);
    }

    let outcome = ResultSummary::of(&failures).conclude("brokers did not search");
    outcome.map_err(|error| CommandError { kind: Kind::Partial, ..error })
}

/// `queryMsgByUniqueKey`: finds a message by the id that its producer assigned.
pub fn by_unique_key(call: &Call<'_>) -> CommandResult {
    let mut search = search(call, call.required('i')?, true)?;
    let (begin, end) = times(call, 's')?;
    search.query.begin = begin;
    search.query.end = end;

    call.with_admin(async |admin| {
        let mut messages = with_unique_id(&admin, &search).await?;
        if consume_again(call, &admin, &messages[0]).await? {
            return Ok(());
        }

        if !call.has('a') {
            messages.truncate(1);
        }
        for (at, message) in messages.iter().enumerate() {
            let file_suffix = if at == 0 { String::new() } else { format!("_{at}") };
            let extras = Extras { file_suffix, ..Extras::default() };
            print_details(call, &admin, message, extras).await?;
        }
        Ok(())
    })
}

/// Returns the messages that `search` finds, the oldest first. There is at least one.
async fn with_unique_id(admin: &Admin, search: &Search<'_>) -> CommandResult<Vec<ReceivedMessage>> {
    let (mut messages, failures) = admin.search(search).await?;
    if messages.is_empty() {
        ResultSummary::of(&failures).conclude("brokers did not search")?;
        let KeyQuery { topic, key, .. } = &search.query;
        return Err(CommandError::not_found(format!("topic {topic} has no message {key}")));
    }
    messages.sort_by_key(|message| message.store_timestamp);
    Ok(messages)
}

/// Creates a search for `key` in the topic of `-t` and the cluster of `-c`. `unique` says whether `key`
/// is a unique message id.
fn search<'c>(call: &'c Call<'_>, key: &str, unique: bool) -> CommandResult<Search<'c>> {
    let topic = call.required('t')?.into();
    let key = key.to_owned();
    let begin = TimestampMs(0);
    let end = TimestampMs(i64::MAX);
    // One message with an id is enough. The others are its copies.
    let limit = if unique { KeyLimit::Chosen } else { KeyLimit::Own };
    let query = KeyQuery { topic, key, unique, max: MAX_BY_ID, limit, begin, end };
    Ok(Search { query, by_tag: false, place: call.get('c'), last_key: None })
}

/// Returns the times of the options `begin` and `-e`, or else the earliest and the latest.
fn times(call: &Call<'_>, begin: char) -> CommandResult<(TimestampMs, TimestampMs)> {
    Ok((call.time(begin)?.unwrap_or_default(), call.time('e')?.unwrap_or(TimestampMs(i64::MAX))))
}

/// `queryMsgByOffset`: shows the message at an offset of a queue.
pub fn by_offset(call: &Call<'_>) -> CommandResult {
    let queue = MessageQueue {
        topic: call.required('t')?.into(),
        broker_name: call.required('b')?.into(),
        queue_id: QueueId(call.parsed('i', "the number of a queue")?.unwrap_or_default()),
    };
    let offset = QueueOffset(call.parsed('o', "an offset")?.unwrap_or_default());
    let config = call.client_config()?;
    let charset = call.charset('f')?;
    call.with_admin(async |admin| {
        let consumer = PullConsumer::start(config, TOOLS_GROUP);
        if let Some(parent) = call.get('r') {
            // The consumer learns the address of the broker from this route.
            consumer.queues(&parent.into()).await?;
        }

        let result = consumer.pull(&queue, offset, 1, &Filter::All, None).await;
        consumer.shutdown().await;
        let result = result?;
        let Some(message) = result.messages.first() else {
            let topic = &queue.topic;
            let broker = &queue.broker_name;
            let id = queue.queue_id;
            let headline = format!("queue {id} of {topic} on {broker} has no message at {offset}");
            let min = result.min_offset;
            let max = result.max_offset;
            return Err(CommandError::not_found(headline).because(format!("it has {min} to {max}")));
        };

        let extras =
            Extras { offset_id: true, pulled: Some(&result), charset, ..Extras::default() };
        print_details(call, &admin, message, extras).await
    })
}

/// What [`print_details`] prints only for some commands.
#[derive(Default)]
struct Extras<'p> {
    /// Whether the offset id is printed first.
    offset_id: bool,
    /// Appended to the name of the body's file, to distinguish messages with the same id.
    file_suffix: String,
    /// The pull that returned the message. It adds the ends of the queue to the printed properties,
    /// as Java's client does.
    pulled: Option<&'p PullResult>,
    /// The character set of the body, if the body is printed.
    charset: Option<&'static Encoding>,
}

/// Writes the body of `message` into a file, and prints all other fields and which consumer groups
/// have consumed the message.
async fn print_details(
    call: &Call<'_>,
    admin: &Admin,
    message: &ReceivedMessage,
    extras: Extras<'_>,
) -> CommandResult {
    let body = save_body(message, &extras.file_suffix)?;

    let row = |name: &str, value: &dyn Display| call.line(format_args!("{name:<20} {value}"));
    if extras.offset_id {
        row("OffsetID:", &message.offset_message_id());
    }
    let keys = message.property("KEYS").unwrap_or("null");
    row("Topic:", &message.topic);
    row("Tags:", &format!("[{}]", message.tags().unwrap_or("null")));
    row("Keys:", &format!("[{keys}]"));
    row("Queue ID:", &message.queue_id);
    row("Queue Offset:", &message.queue_offset);
    row("CommitLog Offset:", &message.physical_offset);
    row("Reconsume Times:", &message.reconsume_times);
    row("Born Timestamp:", &time_ms(message.born_timestamp));
    row("Store Timestamp:", &time_ms(message.store_timestamp));
    row("Born Host:", &message.born_host);
    row("Store Host:", &message.store_host);
    row("System Flag:", &message.sys_flag);

    let added = extras.pulled.map(|pulled| ends_of_queue(pulled.min_offset, pulled.max_offset));
    let added = added.as_ref().map_or(&[][..], |added| added);
    // The size of Java's `HashMap` differs between the versions, and determines the order of the
    // properties.
    row("Properties:", &properties(message, added, call.property_buckets()));
    row("Message Body Path:", &body.display());
    if let Some(charset) = extras.charset {
        row("Message Body:", &charset.decode_without_bom_handling(&message.body).0);
    }

    // The broker that stores the message knows which groups have consumed it.
    let tracks = admin.for_auxiliary_query().message_tracks(message).await;
    let Some(tracks) = admin.if_available("who has consumed the message", tracks)? else {
        return Ok(());
    };
    if tracks.is_empty() {
        call.print(format_args!("\n\nWARN: No Consumer"));
        return Ok(());
    }

    call.print(format_args!("\n\n"));
    let end = if extras.offset_id { call.end_of_line_in_5() } else { "" };
    for track in &tracks {
        let remark = track.remark.as_deref().unwrap_or("null");
        call.print(format_args!(
            "MessageTrack [consumerGroup={}, trackType={}, exceptionDesc={remark}]{end}",
            track.group,
            track.track.name()
        ));
    }
    Ok(())
}

/// Writes the body into a file. Returns the path of the file.
fn save_body(message: &ReceivedMessage, suffix: &str) -> CommandResult<PathBuf> {
    let name = file_name(&message.message_id());
    let path = PathBuf::from(BODIES).join(format!("{name}{suffix}"));
    std::fs::create_dir_all(BODIES)
        .and_then(|()| text_file::write_closed(&path, &message.body))
        .map_err(|error| CommandError::io(format!("writing {}", path.display()), &error))?;
    Ok(path)
}

/// `queryMsgTraceById`: shows how a message was produced and consumed, as traced by the clients.
pub fn trace(call: &Call<'_>) -> CommandResult {
    let id = call.required('i')?;
    let topic = TopicName::from(call.get('t').unwrap_or(TRACE_TOPIC));
    let (begin, end) = times(call, 'b')?;
    let max_rows = call.parsed('c', "a number of steps")?.unwrap_or(usize::MAX);

    let mut rows = call.with_admin(async |admin| Ok(admin.message_trace(&topic, id).await?))?;
    rows.retain(|row| {
        row.msg_id == id && matches!(row.kind, TraceKind::Produced | TraceKind::Consumed)
    });
    rows.retain(|row| (begin..=end).contains(&row.time));
    rows.truncate(max_rows);
    if rows.is_empty() {
        return Err(CommandError::not_found(format!("topic {topic} has no trace of {id}")));
    }

    let line = |[kind, group, host, at, cost, status]: [&str; 6]| {
        call.line(format_args!(
            "{kind:<10} {group:<20} {host:<20} {at:<20} {cost:<10} {status:<10}"
        ));
    };
    let row = |kind: &str, row: &TraceRow| {
        let cost = format!("{}ms", row.cost_ms.unwrap_or_default());
        let status = if row.status == TraceStatus::Success { "success" } else { "failed" };
        line([kind, &row.group, &row.client_host, &time(row.time), &cost, status]);
    };

    let of_kind = |kind: TraceKind| rows.iter().filter(move |row| row.kind == kind);
    for produced in of_kind(TraceKind::Produced) {
        line(["#Type", "#ProducerGroup", "#ClientHost", "#SendTime", "#CostTimes", "#Status"]);
        row("Pub", produced);
        call.line(format_args!(""));
    }

    let mut groups: Vec<&str> = Vec::new();
    for consumed in of_kind(TraceKind::Consumed) {
        if !groups.contains(&consumed.group.as_str()) {
            groups.push(&consumed.group);
        }
    }
    // The groups appear in the order of Java's `HashMap`, as in Apache's output.
    for group in hash_map_order(groups, |group| group) {
        line(["#Type", "#ConsumerGroup", "#ClientHost", "#ConsumerTime", "#CostTimes", "#Status"]);
        for consumed in of_kind(TraceKind::Consumed).filter(|row| *row.group == *group) {
            row("Sub", consumed);
        }
        call.line(format_args!(""));
    }
    Ok(())
}
