//! mqadmin's commands for topics.

use serde_json::{Map, Value, json};

use super::call::Call;
use super::succeeded;
use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::namesrv::ORDER_TOPIC_CONFIG;
use rmq_admin::servers::Target;
use rmq_admin::topics::change::{TopicSpec, attribute_changes};
use rmq_admin::view::TopicTraffic;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::output::changes::Conclude;
use rmq_client::assign::averagely;
use rmq_client::session::route::TopicRoute;
use rmq_messages::java_text::{double, front, half_up, map, pretty_json_5, time_ms};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::{ClientId, ClusterName, TopicName};

/// Bits of `topicSysFlag` (Apache's `TopicSysFlag`).
const UNIT: i32 = 1;
const UNIT_SUB: i32 = 2;

/// `updateTopic`: creates or changes a topic. Unlike Apache's command, it keeps the settings that no option
/// names: their defaults could strand the messages of some queues.
pub fn update(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('t')?);
    let number = |short| call.parsed::<i32>(short, "a number");
    let read_queues = number('r')?;
    let write_queues = number('w')?;
    let perm = number('p')?;
    let order = call.boolean('o');
    let change = |spec: &mut TopicSpec| {
        spec.read_queues = read_queues.unwrap_or(spec.read_queues);
        spec.write_queues = write_queues.unwrap_or(spec.write_queues);
        spec.perm = perm.unwrap_or(spec.perm);
        spec.order = order.unwrap_or(spec.order);
        for (short, bit) in [('u', UNIT), ('s', UNIT_SUB)] {
            match call.boolean(short) {
                Some(true) => spec.sys_flag |= bit,
                Some(false) => spec.sys_flag &= !bit,
                None => {}
            }
        }
        spec.attributes = call.get('a').map(str::to_owned);
    };

    let target = call.target()?;
    call.with_admin(async |admin| {
        let (outcomes, spec) = admin.topic_change(&target, &topic, change).await?;
        // Apache prints the order configuration before the results with `-b`, and after them with
        // `-c`.
        if order == Some(true) && matches!(target, Target::Broker(_)) {
            set_order(call, &admin, &spec, &target).await?;
        }
        for address in succeeded(&outcomes) {
            call.line(format_args!("create topic to {address} success."));
        }
        if order == Some(true) && matches!(target, Target::Cluster(_)) {
            set_order(call, &admin, &spec, &target).await?;
        }
        call.print(format_args!("{}{}", topic_config(call, &spec), call.end_of_line_in_5()));
        ResultSummary::of(&outcomes).conclude("brokers did not make the topic")
    })
}

/// Formats the settings like Java's `TopicConfig.toString`.
fn topic_config(call: &Call<'_>, spec: &TopicSpec) -> String {
    let config = TopicConfig {
        read_queue_nums: spec.read_queues,
        write_queue_nums: spec.write_queues,
        perm: spec.perm,
        order: spec.order,
        topic_sys_flag: spec.sys_flag,
        ..TopicConfig::new(spec.topic.clone(), 0)
    };
    if !call.is_5() {
        return config.to_string();
    }
    let attributes = map(attribute_changes(spec.attributes.as_deref().unwrap_or_default()));
    format!("{}, attributes={attributes}]", config.to_string().trim_end_matches(']'))
}

/// Stores at the name servers how many queues the topic has on each broker. For a cluster, this
/// replaces the whole entry of the topic; for a single broker, only the part of this broker.
async fn set_order(
    call: &Call<'_>,
    admin: &Admin,
    spec: &TopicSpec,
    target: &Target,
) -> CommandResult {
    let mut names: Vec<String> = admin
        .view_of_masters(target)
        .await?
        .require_all()?
        .iter()
        .map(|broker| broker.name.to_string())
        .collect();
    names.sort();

    let queues: Vec<String> =
        names.iter().map(|name| format!("{name}:{}", spec.write_queues)).collect();
    let queues = queues.join(";");
    let (kind, all) = match target {
        Target::Cluster(_) => ("cluster", queues.clone()),
        Target::Broker(_) => {
            let before = admin.kv_get(ORDER_TOPIC_CONFIG, &spec.topic).await?.unwrap_or_default();
            let others = before
                .split(';')
                .filter(|part| !part.is_empty())
                .filter(|part| !names.iter().any(|name| part.split(':').next() == Some(name)));
            ("broker", others.chain([queues.as_str()]).collect::<Vec<_>>().join(";"))
        }
    };

    let outcomes = admin.kv_put(ORDER_TOPIC_CONFIG, &spec.topic, &all).await;
    let end = call.end_of_line_in_5();
    call.print(format_args!("set {kind} orderConf. isOrder=true, orderConf=[{queues}]{end}"));
    ResultSummary::of(&outcomes).conclude("name servers did not take the order")
}

/// `updateTopicPerm`: changes the permission of a topic.
pub fn update_permission(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('t')?);
    let perm = call.parsed::<i32>('p', "a number")?.unwrap_or_default();
    let target = call.target()?;
    call.with_admin(async |admin| {
        let having = admin.view_of_topic(&topic).await?;
        let masters = admin.view_of(&target).await?.within(&having).masters().present();
        let mut updates = admin.topic_updates(&masters, std::slice::from_ref(&topic)).await?;
        // Leave out the masters that lack the topic, where an update would create it.
        updates.retain(|update| update.old.is_some());

        let Some(before) = updates.first().map(|update| update.new.perm) else {
            call.line(format_args!(
                "updateTopicPerm error broker not exit or broker is not master!."
            ));
            let headline = format!("topic {topic} has no master there");
            return Err(
                CommandError::not_found(headline).hint("`rmq topic route TOPIC` shows where it is")
            );
        };
        if before == perm && matches!(target, Target::Broker(_)) {
            call.line(format_args!("new perm equals to the old one!"));
            return Ok(());
        }

        updates.iter_mut().for_each(|update| update.new.perm = perm);
        let outcomes = admin.update_topics(&Vec::from_iter(&updates)).await;
        for address in succeeded(&outcomes) {
            call.line(format_args!(
                "update topic perm from {before} to {perm} in {address} success."
            ));
        }

        if matches!(target, Target::Broker(_)) {
            let spec = TopicSpec { order: false, ..updates[0].new.clone() };
            call.line(format_args!("{}.", topic_config(call, &spec)));
        }
        ResultSummary::of(&outcomes).conclude("brokers did not change the topic")
    })
}

/// `deleteTopic`: deletes a topic from a cluster and from the name servers.
pub fn delete(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('t')?);
    let cluster = ClusterName::from(call.required('c')?);
    call.with_admin(async |admin| {
        delete_from_cluster(&admin, &topic, &cluster, |line| call.line(line)).await
    })
}

/// Deletes `topic`, and prints a line after the brokers and after the name servers have deleted it.
pub async fn delete_from_cluster(
    admin: &Admin,
    topic: &TopicName,
    cluster: &ClusterName,
    print: impl Fn(std::fmt::Arguments<'_>),
) -> CommandResult {
    let deleted = admin.topic_delete(topic, Some(cluster)).await?;
    ResultSummary::of(&deleted.brokers).conclude("brokers did not delete the topic")?;
    print(format_args!("delete topic [{topic}] from cluster [{cluster}] success."));
    ResultSummary::of(&deleted.name_servers).conclude("name servers did not delete the topic")?;
    print(format_args!("delete topic [{topic}] from NameServer success."));
    Ok(())
}

/// `updateOrderConf`: shows, sets or deletes the number of queues that an ordered topic has on each
/// broker.
pub fn order(call: &Call<'_>) -> CommandResult {
    let topic = call.required('t')?;
    let method = call.required('m')?;
    call.with_admin(async |admin| match method {
        "get" => {
            let order = admin.kv_get(ORDER_TOPIC_CONFIG, topic).await?;
            let Some(order) = order else {
                let headline = format!("topic {topic} has no order configuration");
                return Err(CommandError::not_found(headline)
                    .hint("-m put -v 'broker-a:4;broker-b:4' makes one"));
            };
            call.print(format_args!(
                "get orderConf success. topic=[{topic}], orderConf=[{order}] "
            ));
            Ok(())
        }
        "put" => {
            let order = call.get('v').filter(|order| !order.is_empty());
            let order = order.ok_or_else(|| CommandError::usage("-m put needs -v"))?;
            let outcomes = admin.kv_put(ORDER_TOPIC_CONFIG, topic, order).await;
            ResultSummary::of(&outcomes).conclude("name servers did not take the order")?;
            call.print(format_args!(
                "update orderConf success. topic=[{topic}], orderConf=[{order}]"
            ));
            Ok(())
        }
        "delete" => {
            let outcomes = admin.kv_delete(ORDER_TOPIC_CONFIG, topic).await;
            ResultSummary::of(&outcomes).conclude("name servers did not delete the order")?;
            call.print(format_args!("delete orderConf success. topic=[{topic}]"));
            Ok(())
        }
        other => {
            Err(CommandError::usage(format!("-m must be get, put or delete, found `{other}`")))
        }
    })
}

/// `topicList`: lists all topics, optionally with cluster and consumer groups.
pub fn list(call: &Call<'_>) -> CommandResult {
    if !call.has('c') {
        let topics = call.with_admin(async |admin| Ok(admin.topic_names().await?))?;
        for topic in topics {
            call.line(format_args!("{topic}"));
        }
        return Ok(());
    }

    let rows = call.with_admin(async |admin| Ok(admin.topic_list_with_groups().await?))?;
    call.line(format_args!("{:<20}  {:<48}  {:<48}", "#Cluster Name", "#Topic", "#Consumer Group"));
    for row in &rows {
        let cluster = front(row.clusters.first().map_or("", |cluster| cluster.as_str()), 20);
        let topic = front(&row.topic, 64);
        let mut groups: Vec<&str> = row.groups.iter().map(|group| front(group, 64)).collect();
        if groups.is_empty() {
            groups.push("");
        }
        for group in groups {
            call.line(format_args!("{cluster:<20}  {topic:<64}  {group:<64}"));
        }
    }
    ResultSummary::of(&rows).conclude("topics were not found or not fully told")
}

/// `topicClusterList`: shows which clusters have a topic.
pub fn clusters(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('t')?);
    for cluster in call.with_admin(async |admin| Ok(admin.topic_clusters(&topic).await?))? {
        call.line(format_args!("{cluster}"));
    }
    Ok(())
}

/// `topicRoute`: shows the brokers and queues of a topic.
pub fn route(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('t')?);
    call.with_admin(async |admin| {
        let mut route = admin.topic_route(&topic).await?;
        // Show the route as clients get it, even if it lacks some brokers.
        call.cli.out.only_warn_of_gaps();
        if call.has('l') {
            print_route(call, &route);
        } else if call.is_5() {
            // The tool of RocketMQ 5 prints the default of a field that the name server has left out.
            for broker in &mut route.broker_datas {
                broker.enable_acting_master.get_or_insert(false);
            }
            call.line(format_args!("{}", pretty_json_5(&route)));
        } else {
            let text = route.for_rocketmq_4().encode_as(Form::Pretty);
            call.line(format_args!("{}", String::from_utf8_lossy(&text)));
        }
        Ok(())
    })
}

fn print_route(call: &Call<'_>, route: &TopicRouteData) {
    let row = |[cluster, broker, addresses, read, write, perm]: [&str; 6]| {
        call.line(format_args!(
            "{cluster:<45} {broker:<32} {addresses:<50} {read:<10} {write:<11} {perm:<5}"
        ));
    };
    row(["#ClusterName", "#BrokerName", "#BrokerAddrs", "#ReadQueue", "#WriteQueue", "#Perm"]);

    let mut reads = 0;
    let mut writes = 0;
    for queues in &route.queue_datas {
        let name = &queues.broker_name;
        let Some(broker) = route.broker(name) else { continue };
        let addresses: Vec<String> =
            broker.broker_addrs.iter().map(|(id, address)| format!("{id}={address}")).collect();
        reads = queues.read_queue_nums.saturating_add(reads);
        writes = queues.write_queue_nums.saturating_add(writes);
        row([
            &broker.cluster,
            name,
            &format!("{{{}}}", addresses.join(", ")),
            &queues.read_queue_nums.to_string(),
            &queues.write_queue_nums.to_string(),
            &queues.perm.to_string(),
        ]);
    }

    call.line(format_args!("{}", "-".repeat(158)));
    let brokers = route.queue_datas.len().to_string();
    row(["Total:", &brokers, "", &reads.to_string(), &writes.to_string(), ""]);
}

/// `topicStatus`: shows the first and last offset of each queue of a topic.
pub fn status(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('t')?);
    let (stats, failures) = call.with_admin(async |admin| {
        let brokers =
            admin.brokers_with(&topic, call.get('c')).await?.or_slaves().present_by_name();
        let (mut stats, failures) = admin.topic_stats_on(brokers, &topic).await;
        // mqadmin 5 also shows the logical queues of a static topic.
        if call.is_5()
            && !call.has('c')
            && let Some(mapped) = admin.topic_if_static(&topic).await?
        {
            let logical = mapped.logical_ends(&stats.offset_table);
            stats.offset_table.extend(logical);
        }
        Ok((stats, failures))
    })?;

    let row = |[broker, queue, min, max, updated]: [&str; 5]| {
        call.line(format_args!("{broker:<32}  {queue:<4}  {min:<20}  {max:<20}    {updated}"));
    };
    row(["#Broker Name", "#QID", "#Min Offset", "#Max Offset", "#Last Updated"]);
    for (queue, ends) in stats.offset_table.iter() {
        let updated = Some(ends.last_update_timestamp).filter(|time| time.0 > 0);
        row([
            front(&queue.broker_name, 32),
            &queue.queue_id.to_string(),
            &ends.min_offset.to_string(),
            &ends.max_offset.to_string(),
            &updated.map(time_ms).unwrap_or_default(),
        ]);
    }

    if call.is_5() {
        call.line(format_args!("\nTopic Put TPS: {}", double(stats.topic_put_tps.unwrap_or(0.0))));
    }
    ResultSummary::of(&failures).conclude("brokers did not tell their queues")
}

/// `statsAll`: shows the message rates of topics, and the backlog of their consumer groups.
pub fn traffic(call: &Call<'_>) -> CommandResult {
    let only = call.get('t').filter(|topic| !topic.is_empty());
    call.line(format_args!(
        "{:<64}  {:<64} {:>12} {:>11} {:>11} {:>14} {:>14}",
        "#Topic",
        "#Consumer Group",
        "#Accumulation",
        "#InTPS",
        "#OutTPS",
        "#InMsg24Hour",
        "#OutMsg24Hour"
    ));

    let topics =
        call.with_admin(async |admin| Ok(admin.with_reported_lag().traffic(only).await?))?;
    let mut responses = ResultSummary::default();
    for (topic, traffic) in topics {
        if let Some(traffic) = responses.take(&topic, traffic) {
            print_traffic(call, &traffic, call.has('a'));
        }
    }
    responses.conclude("topics have no figures")
}

/// Prints a row for each consumer group of the topic, or one row with `NO_CONSUMER`. `active_only`
/// omits rows without messages in the last day.
fn print_traffic(call: &Call<'_>, traffic: &TopicTraffic, active_only: bool) {
    // `half_up` makes the two decimals round as in Java.
    let in_tps = half_up(traffic.in_tps);
    let in_day = traffic.in_day;
    let topic = front(&traffic.topic, 64);
    if traffic.groups.is_empty() && (!active_only || in_day > 0) {
        let none = "";
        let no_consumer = "NO_CONSUMER";
        call.line(format_args!(
            "{topic:<64}  {none:<64} {:>12} {in_tps:>11.2} {none:>11} {in_day:>14} {no_consumer:>14}",
            0
        ));
    }

    for group in &traffic.groups {
        let behind = group.behind;
        let out_tps = half_up(group.out_tps);
        let out_day = group.out_day;
        if active_only && in_day <= 0 && out_day <= 0 {
            continue;
        }
        let name = front(&group.group, 64);
        call.line(format_args!(
            "{topic:<64}  {name:<64} {behind:>12} {in_tps:>11.2} {out_tps:>11.2} {in_day:>14} {out_day:>14}"
        ));
    }
}

/// `allocateMQ`: shows which queues of a topic each of the given consumers would get.
pub fn allocate(call: &Call<'_>) -> CommandResult {
    let topic = TopicName::from(call.required('t')?);
    let members: Vec<ClientId> = call.required('i')?.split(',').map(ClientId::from).collect();
    let route = call.with_admin(async |admin| Ok(admin.topic_route(&topic).await?))?;
    let queues = TopicRoute::new(&topic, route).readable;
    // Clients also sort the members before they divide the queues.
    let mut sorted = members.clone();
    sorted.sort();
    let share = |member| json!(averagely::assign(&queues, &sorted, member));
    let shares: Map<String, Value> =
        members.iter().map(|member| (member.to_string(), share(member))).collect();
    call.line(format_args!("{}", json!({ "result": shares })));
    Ok(())
}
