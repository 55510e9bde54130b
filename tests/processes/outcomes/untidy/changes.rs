//! Checks that a change names what it leaves out, and that its undo restores the state before it.

use std::fs;

use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode::{GetBrokerConfig, PullMessage};

use super::questions::sum;
use super::truth::{QUEUES, Truth};
use crate::outcomes::cluster::RelayedCluster;
use crate::outcomes::findings::Verdict;
use crate::outcomes::irregularity::Irregularity::*;
use crate::outcomes::relay::Handling;
use crate::outcomes::running::Ending;
use crate::support::requests::purge;

type Check = fn(&mut RelayedCluster, &Truth) -> Verdict;

/// The last check deletes messages.
pub const ALL: [(&str, Check); 5] = [
    ("offset skip", the_printed_undo_restores_the_lag),
    ("offset reset --from-file", saved_offsets_restore_the_lag),
    ("broker add-write", add_write_reverts_wipe_write),
    ("broker config set", a_slave_gets_the_value_too),
    ("consume during a purge", deleted_messages_are_reported),
];

fn succeed(cluster: &mut RelayedCluster, line: &str) -> Result<Ending, String> {
    let ending = cluster.run(line);
    if ending.is_success() { Ok(ending) } else { Err(format!("`{line}` has failed: {ending}")) }
}

fn check_lag(cluster: &mut RelayedCluster, group: &str, expected: usize, moment: &str) -> Verdict {
    let ending = succeed(cluster, &format!("group lag {group} -o json"))?;
    let lag = sum(&serde_json::from_str(&ending.stdout).unwrap(), "diffTotal");
    if lag != expected as i64 {
        return Err(format!("{group} has the lag {lag} instead of {expected} {moment}"));
    }
    Ok(())
}

/// The group with the fewest offsets.
fn group_to_move(truth: &Truth) -> &str {
    truth.groups.iter().min_by_key(|(_, group)| group.offsets.len()).unwrap().0
}

fn the_printed_undo_restores_the_lag(cluster: &mut RelayedCluster, truth: &Truth) -> Verdict {
    let group = group_to_move(truth);
    let skipped = succeed(cluster, &format!("offset skip {group} {}", truth.topic))?;
    check_lag(cluster, group, 0, "after the skip")?;

    let (_, undo) = skipped.stderr.split_once("To undo").ok_or("no undo was printed")?;
    for command in undo.split('`').filter_map(|part| part.strip_prefix("rmq ")) {
        succeed(cluster, command)?;
    }
    check_lag(cluster, group, truth.lag(&truth.groups[group]), "after the undo")
}

fn saved_offsets_restore_the_lag(cluster: &mut RelayedCluster, truth: &Truth) -> Verdict {
    // The previous check has left the first such group with offsets in all queues.
    let fewest = truth.groups.iter().rev().min_by_key(|(_, group)| group.offsets.len());
    let (name, group) = fewest.unwrap();
    let saved = succeed(cluster, &format!("offset show {name} -o json"))?;
    fs::write(cluster.directory().join("offsets.json"), saved.stdout).unwrap();

    succeed(cluster, &format!("offset reset {name} {} --to last", truth.topic))?;
    succeed(cluster, &format!("offset reset {name} --from-file offsets.json"))?;
    check_lag(cluster, name, truth.lag(group), "after the restore")
}

fn add_write_reverts_wipe_write(cluster: &mut RelayedCluster, truth: &Truth) -> Verdict {
    if cluster.setup.has_any(&[DeadNameServer, WipedWritePermission]) {
        return Ok(());
    }
    let before = truth.route_on(cluster, "broker-b");
    succeed(cluster, "broker wipe-write broker-b")?;
    let ending = succeed(cluster, "broker add-write broker-b")?;

    let after = truth.route_on(cluster, "broker-b");
    // Only the name servers of rmq remember what they have closed.
    let is_named = cluster.setup.apache.is_some() && ending.stderr.contains(&truth.topic);
    if after != before && !is_named {
        return Err(format!("the route was {before}, and is {after}; {ending}"));
    }
    Ok(())
}

fn a_slave_gets_the_value_too(cluster: &mut RelayedCluster, _: &Truth) -> Verdict {
    if !cluster.setup.has_any(&[Slave, NewSlave, SlaveBehind]) {
        return Ok(());
    }
    succeed(cluster, "broker config set fileReservedTime=90")?;
    let settings = cluster.peer("slave-b").ask(&Request::of(GetBrokerConfig));
    if !str::from_utf8(settings.body()).unwrap().contains("fileReservedTime=90") {
        return Err("the slave has the old value".to_owned());
    }
    Ok(())
}

fn deleted_messages_are_reported(cluster: &mut RelayedCluster, truth: &Truth) -> Verdict {
    if !cluster.setup.has(CleaningDuringRead) || cluster.setup.has(WriteOnlyTopic) {
        return Ok(());
    }
    let topic = &truth.topic;
    let lines = [
        format!("consume {topic} --exit-at-end"),
        format!("message list {topic} --count 500"),
        format!("consume {topic} --tail 500"),
        format!("backup create during.rmq -t {topic}"),
    ];
    for (line, before) in lines.iter().zip([3, 6, 9, 12]) {
        let mut master = cluster.peer("broker-b");
        let deletions = Vec::from_iter(
            (0..QUEUES).map(|id| purge(&format!("topic={topic},queueId={id},offset={before}"))),
        );
        let mut deletions = Some(deletions);
        let ending = cluster.run_scripted(line, move |call, _| {
            let is_pull = call.server == "broker-b" && call.code == PullMessage;
            if is_pull && let Some(deletions) = deletions.take() {
                master.ask_at_once(&deletions);
            }
            Handling::Forward
        });
        let is_reported = ending.stderr.contains("deleted") || ending.stderr.contains("purge");
        // Only a backup includes closed queues.
        let is_partial = cluster.setup.has(FewerReadQueues) && !line.starts_with("backup");
        if ending.code != Some(if is_partial { 4 } else { 0 }) || !is_reported {
            return Err(format!("`{line}` does not report the deleted messages: {ending}"));
        }
    }
    Ok(())
}
