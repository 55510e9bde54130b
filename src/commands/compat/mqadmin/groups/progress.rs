//! `consumerProgress`: shows the progress of all consumer groups, or of each queue of one group.

use std::collections::{BTreeSet, HashMap};

use crate::mqadmin::call::Call;
use rmq_admin::Admin;
use rmq_admin::ResultSummary;
use rmq_admin::servers::Target;
use rmq_admin::servers::outcome::Outcome;
use rmq_admin::topics::reports::total;
use rmq_cli::error::CommandResult;
use rmq_cli::output::changes::Conclude;
use rmq_messages::java_text::{front, half_up, time};
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::names::{GroupName, MessageQueue, TopicName};
use rmq_protocol::version::version_name;

/// Runs the command.
pub fn show(call: &Call<'_>) -> CommandResult {
    match call.get('g') {
        Some(group) => progress_of_queues(call, &GroupName::from(group)),
        None => progress_of_groups(call),
    }
}

/// Prints the offsets and the lag of `group` in each queue. With `-s true`, also prints the client
/// that reads the queue.
fn progress_of_queues(call: &Call<'_>, group: &GroupName) -> CommandResult {
    let shows_clients = call.boolean('s').unwrap_or(false);
    let ((progress, failures), clients) = call.with_admin(async |admin| {
        let progress = selected_progress(call, &admin, group).await?;
        let clients =
            if shows_clients { client_of_each_queue(&admin, group).await } else { HashMap::new() };
        Ok((progress, clients))
    })?;

    let row = |[topic, broker, queue, end, offset, client, diff, open, time]: [&str; 9]| {
        let client = if shows_clients { format!("{client:<20} ") } else { String::new() };
        let open = if !call.is_5() {
            " ".to_owned()
        } else if open.starts_with('#') {
            // The head lacks the blank after this column.
            format!("{open:<20}")
        } else {
            format!("{open:<20} ")
        };
        call.line(format_args!(
            "{topic:<64}  {broker:<32}  {queue:<4}  {end:<20}  {offset:<20}  {client}{diff:<20} {open}{time}"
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
        "#Inflight",
        "#LastTime",
    ]);

    let mut lag = 0_i64;
    let mut in_flight = 0_i64;
    for (queue, at) in progress.offset_table.iter() {
        let diff = at.broker_offset.since(at.consumer_offset);
        lag = lag.saturating_add(diff);
        in_flight = in_flight.saturating_add(at.in_flight());
        row([
            front(&queue.topic, 64),
            front(&queue.broker_name, 32),
            &queue.queue_id.to_string(),
            &at.broker_offset.to_string(),
            &at.consumer_offset.to_string(),
            clients.get(queue).map_or("N/A", String::as_str),
            &diff.to_string(),
            &at.in_flight().to_string(),
            &if at.last_timestamp.0 > 0 { time(at.last_timestamp) } else { "N/A".to_owned() },
        ]);
    }

    call.line(format_args!("\nConsume TPS: {:.2}", half_up(progress.consume_tps)));
    if call.is_5() {
        call.line(format_args!("Consume Diff Total: {lag}\nConsume Inflight Total: {in_flight}"));
    } else {
        call.line(format_args!("Diff Total: {lag}"));
    }
    ResultSummary::of(&failures).conclude("brokers did not tell how far the group is")
}

/// Returns the progress of `group` in the topic of `-t` and the cluster of `-c`, and the brokers that
/// failed.
async fn selected_progress(
    call: &Call<'_>,
    admin: &Admin,
    group: &GroupName,
) -> CommandResult<(ConsumeStats, Vec<Outcome>)> {
    let (mut progress, failures) = match call.get('t').map(TopicName::from) {
        Some(topic) => {
            let brokers =
                admin.brokers_with(&topic, call.get('c')).await?.for_progress().present_by_name();
            total(admin.group_stats_on(brokers, group, Some(&topic)).await)
        }
        None => admin.group_stats(group, None).await?,
    };

    if !call.has('t')
        && let Some(cluster) = call.get('c')
    {
        let brokers = admin.view_of(&Target::Cluster(cluster.into())).await?.present();
        progress
            .offset_table
            .retain(|queue, _| brokers.iter().any(|b| b.name == queue.broker_name));
    }

    // mqadmin 5 shows the logical queues of static topics.
    if call.is_5() && !call.has('c') {
        let topics = progress.offset_table.keys().map(|queue| queue.topic.clone());
        for topic in topics.collect::<BTreeSet<_>>() {
            if let Some(mapped) = admin.topic_if_static(&topic).await? {
                let logical = mapped.logical_progress(&progress.offset_table);
                progress.offset_table.retain(|queue, _| queue.topic != topic);
                progress.offset_table.extend(logical);
            }
        }
    }
    // mqadmin subtracts the two offsets to get the lag, so the end of each queue is lowered by the
    // messages that are already finished.
    Ok((progress.for_apache_tools(), failures))
}

/// Returns the address of the client that reads each queue. Queues of clients that do not respond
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

/// Returns the groups to list. mqadmin knows a group by its retry topic, which appears when a member
/// first connects.
async fn listed_groups(call: &Call<'_>, admin: &Admin) -> CommandResult<BTreeSet<GroupName>> {
    let mut groups: BTreeSet<_> = match call.get('t') {
        Some(topic) => admin.groups_of(&topic.into()).await?,
        None => admin.groups_with_retry_topic().await?,
    }
    .into_iter()
    .collect();
    if let Some(cluster) = call.get('c') {
        let mut of_cluster = BTreeSet::new();
        for master in admin.view_of_masters(&Target::Cluster(cluster.into())).await?.present() {
            let table = admin.user_groups(&master.address).await?.subscription_group_table;
            of_cluster.extend(table.into_keys());
        }
        groups.retain(|group| of_cluster.contains(group));
    }
    Ok(groups)
}

/// Prints a row for each consumer group, with its members, rate and total lag.
fn progress_of_groups(call: &Call<'_>) -> CommandResult {
    let rows = call.with_admin(async |admin| {
        let known = listed_groups(call, &admin).await?;
        // Like mqadmin, show the lag as the brokers report it, and the rate of received instead of
        // finished messages.
        let mut rows = admin.with_reported_lag().group_list().await?;
        rows.retain(|row| known.contains(&row.group));
        Ok(admin.with_received_rates(rows).await)
    })?;

    let row = |[group, count, version, kind, model, tps, diff]: [&str; 7]| {
        call.line(format_args!(
            "{group:<64}  {count:<6}  {version:<24} {kind:<5}  {model:<14}  {tps:<7}  {diff}"
        ));
    };
    row(["#Group", "#Count", "#Version", "#Type", "#Model", "#TPS", "#Diff Total"]);
    for group in &rows {
        let is_push = group.consume_type == Some("PUSH");
        let model = if is_push { group.message_model } else { None };
        row([
            front(&group.group, 64),
            &group.members.to_string(),
            &group.version.map_or_else(|| "OFFLINE".to_owned(), version_name),
            group.consume_type.unwrap_or_default(),
            model.unwrap_or_default(),
            &(group.consume_tps as i64).to_string(),
            &group.diff_total.to_string(),
        ]);
    }
    ResultSummary::of(&rows).conclude("groups are not fully told")
}
