//! mqadmin's commands for Apache's lite topics.

use std::cell::RefCell;
use std::cmp::Reverse;

use serde_json::json;

use crate::mqadmin::call::Call;
use rmq_admin::Admin;
use rmq_admin::servers::BrokerAt;
use rmq_admin::topics::lite::LiteReport;
use rmq_cli::error::CommandResult;
use rmq_client::error::ClientError;
use rmq_messages::java_text::{front, list, or_null, time_ms};
use rmq_protocol::bodies::five::lite::{
    LiteBroker, LiteClient, LiteGroup, LiteLag, LiteTopic, ParentTopic,
};
use rmq_protocol::bodies::stats::QueueProgress;
use rmq_protocol::headers::five::LiteHeader;
use rmq_protocol::light::lite_queue;
use rmq_util::clock::TimestampMs;

/// Default number of lite topics that `getLiteGroupInfo` requests from each broker.
const TOP: u16 = 20;

/// Fetches a report from each of `brokers`, and passes it to `print`.
async fn reports<R: LiteReport>(
    call: &Call<'_>,
    admin: &Admin,
    brokers: &[BrokerAt],
    header: &LiteHeader,
    print: impl Fn(&BrokerAt, R),
) -> CommandResult {
    call.for_each(brokers, "brokers did not describe their lite topics", async |broker| {
        let report = admin.lite_report(&broker.address, header).await;
        if report.is_err() {
            call.line(format_args!("[{}] error.", broker.name));
        }
        report.map(|report| print(broker, report))
    })
    .await
}

/// Prints `head`, and then the report of each master of the parent topic of `-p`.
fn reports_of_parent<R: LiteReport>(
    call: &Call<'_>,
    header: &LiteHeader,
    head: impl FnOnce(),
    print: impl Fn(&BrokerAt, R),
) -> CommandResult {
    let parent = call.required('p')?.into();
    call.with_admin(async |admin| {
        let masters = admin.view_of_topic(&parent).await?.masters().present();
        head();
        reports(call, &admin, &masters, header, print).await
    })
}

/// Formats a time, or returns `none` for one that is not positive.
fn time_or(time: TimestampMs, none: &str) -> String {
    if time.0 > 0 { time_ms(time) } else { none.to_owned() }
}

/// `getBrokerLiteInfo`: shows how many lite topics brokers have.
pub fn brokers(call: &Call<'_>) -> CommandResult {
    let target = call.target()?;
    let row = |broker: &str, store: &str, [a, b, c, d, e, f, g]: [String; 7]| {
        call.line(format_args!(
            "{broker:<30} {store:<17} {a:<10} {b:<14} {c:<20} {d:<17} {e:<15} {f:<18} {g:<15}"
        ));
    };
    let heads = [
        "#Max LMQ",
        "#Current LMQ",
        "#SubscriptionCount",
        "#OrderInfoCount",
        "#CQTableSize",
        "#OffsetTableSize",
        "#eventMapSize",
    ];

    let print = |broker: &BrokerAt, lite: LiteBroker| {
        let counts = [
            lite.max_lmq_num,
            lite.current_lmq_num,
            lite.lite_subscription_count,
            lite.order_info_count,
            lite.cq_table_size,
            lite.offset_table_size,
            lite.event_map_size,
        ];
        row(&broker.address, &lite.store_type, counts.map(|count| count.to_string()));
        if call.has('d') {
            call.line(format_args!("Topic Meta: {}", json!(lite.topic_meta)));
            call.line(format_args!("Group Meta: {}\n", json!(lite.group_meta)));
        }
    };

    call.with_admin(async |admin| {
        let masters = admin.view_of_masters(&target).await?.present();
        row("#Broker", "#Store Type", heads.map(str::to_owned));
        reports(call, &admin, &masters, &LiteHeader::default(), print).await
    })
}

/// `getParentTopicInfo`: shows a parent topic on each of its brokers.
pub fn parent(call: &Call<'_>) -> CommandResult {
    let parent = call.required('p')?;
    let row = |[broker, ttl, topics, queues, groups]: [&str; 5]| {
        call.line(format_args!("{broker:<50} {ttl:<8} {topics:<14} {queues:<14} {groups:<100} "));
    };
    let head = || {
        call.line(format_args!("Parent Topic Info: [{parent}]"));
        row(["#Broker Name", "#TTL", "#Lite Count", "#LMQ NUM", "#GROUPS"]);
    };

    let header = LiteHeader { topic: Some(parent.into()), ..LiteHeader::default() };
    reports_of_parent(call, &header, head, |broker, topic: ParentTopic| {
        row([
            front(&broker.name, 40),
            &topic.ttl.to_string(),
            &topic.lite_topic_count.to_string(),
            &topic.lmq_num.to_string(),
            &or_null(topic.groups.map(list)),
        ]);
    })
}

/// `getLiteTopicInfo`: shows the offsets and the subscribers of a lite topic.
pub fn topic(call: &Call<'_>) -> CommandResult {
    let parent = call.required('p')?;
    let name = call.required('l')?;
    let row = |[broker, min, max, updated, chosen, clients]: [&str; 6]| {
        call.line(format_args!(
            "{broker:<50} {min:<14} {max:<14} {updated:<30} {chosen:<12} {clients:<18} "
        ));
    };
    let head = || {
        let queue = lite_queue(parent, name);
        call.line(format_args!("Lite Topic Info: [{parent}] [{name}] [{queue}]"));
        row([
            "#Broker Name",
            "#MinOffset",
            "#MaxOffset",
            "#LastUpdate",
            "#Sharding",
            "#SubClientCount",
        ]);
    };

    let parent_topic = Some(parent.into());
    let lite_topic = Some(name.to_owned());
    let header = LiteHeader { parent_topic, lite_topic, ..LiteHeader::default() };
    reports_of_parent(call, &header, head, |broker, topic: LiteTopic| {
        row([
            front(&broker.name, 40),
            &topic.topic_offset.min_offset.to_string(),
            &topic.topic_offset.max_offset.to_string(),
            &time_or(topic.topic_offset.last_update_timestamp, "-"),
            &topic.sharding_to_broker.to_string(),
            &topic.subscriber.len().to_string(),
        ]);
        if call.has('s') {
            let clients = topic.subscriber.iter().map(|s| format!("{}@{}", s.client_id, s.group));
            call.line(format_args!("{}", list(clients)));
        }
    })
}

/// `getLiteClientInfo`: shows a consumer of lite topics.
pub fn client(call: &Call<'_>) -> CommandResult {
    let parent = call.required('p')?;
    let group = call.required('g')?;
    let id = call.required('c')?;
    let row = |[broker, topics, seen, consumed]: [&str; 4]| {
        call.line(format_args!("{broker:<30} {topics:<20} {seen:<30} {consumed:<30} "));
    };
    let head = || {
        call.line(format_args!("Lite Client Info: [{parent}] [{group}] [{id}]"));
        row(["#Broker", "#LiteTopicCount", "#LastAccessTime", "#LastConsumeTime"]);
    };

    let header = LiteHeader {
        parent_topic: Some(parent.into()),
        group: Some(group.into()),
        client_id: Some(id.into()),
        ..LiteHeader::default()
    };
    reports_of_parent(call, &header, head, |broker, client: LiteClient| {
        let count = client.lite_topic_count;
        row([
            &broker.name,
            &if count > 0 { count.to_string() } else { "N/A".to_owned() },
            &time_or(client.last_access_time, "N/A"),
            &time_or(client.last_consume_time, "N/A"),
        ]);
        if call.has('s')
            && let Some(topics) = client.lite_topic_set
        {
            call.line(format_args!("Lite Topics: {}\n", list(topics)));
        }
    })
}

/// `getLiteGroupInfo`: shows the lag of a group in all lite topics of a parent, or in one.
pub fn group(call: &Call<'_>) -> CommandResult {
    let parent = call.required('p')?;
    let group = call.required('g')?;
    let only = call.get('l').filter(|name| !name.is_empty());
    let header = LiteHeader {
        group: Some(group.into()),
        lite_topic: only.map(str::to_owned),
        top: Some(call.parsed('k', "a number of lite topics")?.unwrap_or(TOP).into()),
        ..LiteHeader::default()
    };

    let row = |broker: &str, [end, offset, lag, updated]: [String; 4]| {
        if only.is_some() {
            call.line(format_args!("{broker:<50} {end:<16} {offset:<16} {lag:<16} {updated:<30}"));
        }
    };
    let head = || {
        call.line(format_args!("Lite Group Info: [{group}] [{parent}]"));
        let heads = ["#BrokerOffset", "#ConsumeOffset", "#LagCount", "#LastUpdate"];
        row("#Broker Name", heads.map(str::to_owned));
    };

    let parts = RefCell::new(Vec::new());
    let outcome = reports_of_parent(call, &header, head, |broker, part: LiteGroup| {
        let unknown = || ["-"; 4].map(str::to_owned);
        row(&broker.name, part.lite_topic_offset_wrapper.map_or_else(unknown, progress_cells));
        parts.borrow_mut().push(part);
    });
    let parts = parts.into_inner();
    if !parts.is_empty() {
        print_lag(call, &parts, only.is_none());
    }
    outcome
}

fn progress_cells(progress: QueueProgress) -> [String; 4] {
    let QueueProgress { broker_offset: end, consumer_offset: offset, last_timestamp, .. } =
        progress;
    [
        end.to_string(),
        offset.to_string(),
        end.since(offset).to_string(),
        time_or(last_timestamp, "-"),
    ]
}

fn print_lag(call: &Call<'_>, parts: &[LiteGroup], with_rankings: bool) {
    let now = TimestampMs::now();
    let lag = parts.iter().map(|part| part.total_lag_count.max(0)).fold(0, i64::saturating_add);
    let times = parts.iter().map(|part| part.earliest_unconsumed_timestamp);
    let oldest = times.filter(|time| time.0 > 0).fold(now, TimestampMs::min);
    let age = now.since(oldest) / 1000;
    call.line(format_args!("Total Lag Count: {lag}"));
    call.line(format_args!("Min Unconsumed Timestamp: {oldest} ({age} s ago)\n"));

    if with_rankings {
        let mut most: Vec<_> = parts.iter().flat_map(|part| &part.lag_count_top_k).collect();
        most.sort_by_key(|topic| Reverse(topic.lag_count));
        print_ranking(call, "------TopK by lag count-----", &most);
        let mut oldest: Vec<_> = parts.iter().flat_map(|part| &part.lag_timestamp_top_k).collect();
        oldest.sort_by_key(|topic| topic.earliest_unconsumed_timestamp);
        print_ranking(call, "\n------TopK by lag time------", &oldest);
    }
}

fn print_ranking(call: &Call<'_>, title: &str, topics: &[&LiteLag]) {
    let row = |[rank, topic, lag, time]: [&str; 4]| {
        call.line(format_args!("{rank:<6} {topic:<40} {lag:<12} {time:<30}"));
    };
    call.line(format_args!("{title}"));
    row(["NO", "Lite Topic", "Lag Count", "UnconsumedTimestamp"]);
    for (rank, topic) in (1_usize..).zip(topics) {
        let time = time_or(topic.earliest_unconsumed_timestamp, "-");
        row([&rank.to_string(), &topic.lite_topic, &topic.lag_count.to_string(), &time]);
    }
}

/// `triggerLiteDispatch`: makes brokers offer all waiting lite topics to a group.
pub fn dispatch(call: &Call<'_>) -> CommandResult {
    let parent = call.required('p')?;
    let group = call.required('g')?;
    let client_id = call.get('c').map(Into::into);
    let header = LiteHeader { group: Some(group.into()), client_id, ..LiteHeader::default() };
    call.with_admin(async |admin| {
        let mut masters = admin.view_of_topic(&parent.into()).await?.masters().present();
        if let Some(name) = call.get('b') {
            masters.retain(|master| master.name.as_str() == name);
            if masters.is_empty() {
                return Err(ClientError::NoBroker { broker: name.into() }.into());
            }
        }

        call.line(format_args!("Group And Topic Info: [{group}] [{parent}]\n"));
        call.for_each(&masters, "brokers did not dispatch", async |master| {
            let done = admin.dispatch_lite_topics(&master.address, &header).await;
            let result = if done.is_ok() { "dispatched" } else { "error" };
            call.line(format_args!("{:<30} {result:<12}", master.name));
            done
        })
        .await
    })
}
