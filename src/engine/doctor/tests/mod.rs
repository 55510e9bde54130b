//! Tests the rules of `rmq doctor` with constructed facts about clusters. Each rule must find the
//! problem that it describes, and no rule may find a problem in a healthy cluster.

mod advice;
mod expectations;
mod gaps;
mod groups;
mod masters;
mod pairs;
mod policies;

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{
    Broker, BrokerReport, ClusterFacts, Group, NameServer, NamesrvReport, Replica, RuntimeInfo,
};
use super::rule::Severity::{self, Error, Note, Warning};
use super::{RULES, findings};
use rmq_admin::groups::snapshot::GroupState;
use rmq_admin::messages::waiting::{Delay, Half};
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::outcome::Failure;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::running_info::ConsumerRunningInfo;
use rmq_protocol::bodies::snapshots::AbsentBroker;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::{QueueOffset, TopicName};
use rmq_util::clock::TimestampMs;

const NOW: i64 = 1_763_700_000_000;

fn at(name: &str, id: i64, address: &str) -> BrokerAt {
    BrokerAt { cluster: "C".into(), name: name.into(), id, address: address.to_owned() }
}

/// A broker that has run for 1 day, 1 hour, 1 minute and 1 second, asked at `NOW`.
fn broker(at: BrokerAt) -> Broker {
    let started = (NOW - 90_061_000).to_string();
    let figures = [
        ("bootTimestamp", started.as_str()),
        ("runtime", "[ 1 days, 1 hours, 1 minutes, 1 seconds ]"),
        ("commitLogDiskRatio", "0.5"),
        ("consumeQueueDiskRatio", "-1.0"),
        ("dispatchBehindBytes", "0"),
    ];
    let figures = figures.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let config = [("brokerPermission", "6"), ("brokerRole", "ASYNC_MASTER")];
    let report = BrokerReport {
        figures: RuntimeInfo(figures.into()),
        asked: (TimestampMs(NOW), TimestampMs(NOW + 10)),
        config: config.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        topics: [(TopicName::from("T"), TopicConfig::new("T", 4))].into(),
        groups: [rmq_protocol::names::GroupName::from("g")].into(),
        ..BrokerReport::default()
    };
    Broker { at, told: Ok(report) }
}

fn name_server(address: &str, brokers: &[BrokerAt], topics: &[&str]) -> NameServer {
    let known = NamesrvReport {
        is_here: false,
        brokers: brokers.iter().cloned().collect(),
        topics: topics.iter().map(|topic| TopicName::from(*topic)).collect(),
        unwritable: BTreeSet::new(),
    };
    NameServer { address: address.to_owned(), known: Ok(known) }
}

fn silent(message: &str) -> Failure {
    Failure { unreachable: true, ..Failure::because(message) }
}

/// Two masters and a slave, known to two name servers elsewhere.
fn healthy() -> ClusterFacts {
    let brokers =
        [at("a", 0, "10.0.0.1:10911"), at("a", 1, "10.0.0.2:10911"), at("b", 0, "10.0.0.3:10911")];
    ClusterFacts {
        name_servers: vec![
            name_server("10.0.1.1:9876", &brokers, &["T"]),
            name_server("10.0.1.2:9876", &brokers, &["T"]),
        ],
        brokers: brokers.into_iter().map(broker).collect(),
        groups: vec![group(&["{}", "{}"], "T:10:10")],
        ..ClusterFacts::default()
    }
}

fn report_of(facts: &mut ClusterFacts, at: usize) -> &mut BrokerReport {
    facts.brokers[at].told.as_mut().unwrap()
}

fn set_statistic(facts: &mut ClusterFacts, at: usize, key: &str, value: &str) {
    report_of(facts, at).figures.0.insert(key.to_owned(), value.to_owned());
}

/// Creates a group. `members` contains the running information of each member, and `queue` the
/// offsets `topic:consumer:broker` of queue 0 on broker a.
fn group(members: &[&str], queue: &str) -> Group {
    let ids = ["one", "two", "three"];
    let connections: Vec<String> = members
        .iter()
        .zip(ids)
        .map(|(_, id)| {
            format!(r#"{{"clientId":"{id}","clientAddr":"x:1","language":"JAVA","version":407}}"#)
        })
        .collect();
    let online = format!(
        r#"{{"connectionSet":[{}],"consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING",
            "subscriptionTable":{{"T":{{"topic":"T","subString":"*"}}}}}}"#,
        connections.join(",")
    );
    let infos = members.iter().zip(ids).map(|(extra, id)| {
        let mut info = ConsumerRunningInfo::decode(extra.as_bytes()).unwrap();
        info.properties.insert("PROP_CONSUME_TYPE".into(), "CONSUME_PASSIVELY".into());
        (id.into(), Ok(info))
    });
    let parts: Vec<&str> = queue.split(':').collect();
    let stats = format!(
        r#"{{"offsetTable":{{{{"brokerName":"a","queueId":0,"topic":"{}"}}:
            {{"brokerOffset":{},"consumerOffset":{},"lastTimestamp":1}}}}}}"#,
        parts[0], parts[2], parts[1]
    );
    let stats = rmq_protocol::bodies::stats::ConsumeStats::decode(stats.as_bytes()).unwrap();
    let online = (!members.is_empty()).then(|| ConsumerConnection::decode(online.as_bytes()));
    Group {
        group: "g".into(),
        online: online.map(Result::unwrap),
        members: infos.collect(),
        queues: stats.offset_table.0,
    }
}

/// Returns code, severity and place of all findings.
fn found(facts: &ClusterFacts) -> Vec<(&'static str, Severity, String)> {
    findings(facts, |_| true).into_iter().map(|f| (f.code, f.severity, f.place)).collect()
}

#[track_caller]
fn finds(facts: &ClusterFacts, code: &str, severity: Severity, place: &str) {
    let found = found(facts);
    assert!(
        found.iter().any(|(c, s, p)| *c == code && *s == severity && p == place),
        "{code} at {place} is not in {found:?}"
    );
}

#[test]
fn a_healthy_cluster_has_no_findings() {
    assert_eq!(found(&healthy()), []);
    assert_eq!(healthy().counts(), [2, 3, 1, 1]);
}

#[test]
fn the_most_severe_finding_is_first_and_its_fix_has_the_names() {
    let mut facts = healthy();
    report_of(&mut facts, 0).topics.insert("Only".into(), TopicConfig::new("Only", 4));
    for server in &mut facts.name_servers {
        server.known.as_mut().unwrap().topics.insert("Only".into());
    }
    report_of(&mut facts, 2).config.insert("brokerPermission".into(), "4".into());
    let found = findings(&facts, |_| true);
    let codes: Vec<&str> = found.iter().map(|f| f.code).collect();
    assert_eq!(codes, ["broker-not-writable", "topic-one-broker"]);
    assert!(found[0].fix.contains("rmq broker add-write b`"), "{}", found[0].fix);
    assert_eq!(found[1].fix, "`rmq topic create Only --like a --cluster C`");
    assert!(findings(&facts, |rule| rule.code == "disk").is_empty());
}

#[test]
fn name_servers_that_differ() {
    let mut facts = healthy();
    facts.name_servers[0].known = Err(silent("no answer"));
    finds(&facts, "namesrv-silent", Error, "10.0.1.1:9876");
    let mut facts = healthy();
    let second = facts.name_servers[1].known.as_mut().unwrap();
    second.brokers.pop_last();
    second.topics.clear();
    finds(&facts, "namesrv-brokers-differ", Error, "10.0.1.2:9876");
    finds(&facts, "namesrv-topics-differ", Error, "10.0.1.2:9876");
    finds(&facts, "topic-unrouted", Error, "a");
    let nobody = ClusterFacts {
        name_servers: vec![name_server("10.0.1.1:9876", &[], &[])],
        ..ClusterFacts::default()
    };
    finds(&nobody, "no-broker", Error, "10.0.1.1:9876");
}

#[test]
fn a_name_server_that_a_broker_cannot_reach_is_named_once() {
    let mut facts = healthy();
    set_statistic(&mut facts, 2, "namesrvUnreached", "10.0.1.2:9876");
    assert_eq!(found(&facts), [("namesrv-unreached", Warning, "10.0.1.2:9876".to_owned())]);
    facts.name_servers[1].known = Err(silent("no answer"));
    assert_eq!(found(&facts), [("namesrv-silent", Error, "10.0.1.2:9876".to_owned())]);
}

#[test]
fn refused_clients_and_open_files_are_named_with_the_way_out() {
    for (key, value, rule, way_out) in [
        (
            "refusedStrangers",
            "203.0.113.7;203.0.113.8",
            "strangers-refused",
            "trustedNetworks=203.0.113.7",
        ),
        ("activeFaults", "send close", "faults-active", "rmq fault clear"),
        ("pathsOpenToOthers", "/store/commitlog", "files-open", "chmod -R o-rwx /store/commitlog"),
        (
            "heldInNamespaces",
            "Orders@billing",
            "namespace-blocked",
            "reset billing Orders --to last",
        ),
    ] {
        let mut facts = healthy();
        set_statistic(&mut facts, 0, key, value);
        let [finding] = &findings(&facts, |_| true)[..] else { panic!("one finding for {key}") };
        assert!(finding.code == rule && finding.fix.contains(way_out), "{}", finding.fix);
    }
}

#[test]
fn brokers_that_clients_cannot_use() {
    let mut facts = healthy();
    facts.brokers[2].told = Err(silent("no answer"));
    finds(&facts, "broker-silent", Error, "b");
    facts.brokers[2].told = Err(Failure { code: Some(1), unreachable: false, ..silent("no") });
    finds(&facts, "broker-refuses", Error, "b");
    for (address, severity) in [
        ("127.0.0.1:1", Error),
        ("localhost:1", Error),
        ("0.0.0.0:1", Error),
        ("169.254.3.4:1", Error),
        ("172.17.0.2:1", Warning),
    ] {
        let mut facts = healthy();
        facts.brokers[2].at.address = address.to_owned();
        finds(&facts, "broker-address", severity, "b");
    }
    let local = at("a", 0, "127.0.0.1:10911");
    let mut here = name_server("127.0.0.1:9876", std::slice::from_ref(&local), &["T"]);
    here.known.as_mut().unwrap().is_here = true;
    let facts = ClusterFacts {
        name_servers: vec![here],
        brokers: vec![broker(local)],
        ..ClusterFacts::default()
    };
    assert_eq!(found(&facts), [], "on one machine the loopback is an address");
    let mut facts = healthy();
    facts.brokers.remove(0);
    finds(&facts, "broker-no-master", Error, "a");
    let mut facts = healthy();
    facts.name_servers[1].known.as_mut().unwrap().unwritable.insert("b".into());
    finds(&facts, "broker-not-writable", Error, "b");
}

#[test]
fn a_broker_that_is_being_emptied_says_what_it_still_holds() {
    let mut facts = healthy();
    facts.name_servers[0].known.as_mut().unwrap().unwritable = ["a".into(), "b".into()].into();
    facts.groups = vec![group(&["{}"], "T:3:10")];
    let next = QueueOffset(5);
    let max = QueueOffset(9);
    report_of(&mut facts, 0).delays = vec![Delay { level: 3, next, max, due: None }];
    report_of(&mut facts, 0).figures.0.insert("timerMessages".into(), "2".into());
    let mut all = findings(&facts, |_| true);
    all.retain(|finding| finding.code == "broker-not-writable");
    let held: Vec<&str> = all.iter().map(|f| f.found.split_once("; ").unwrap().1).collect();
    let on_a = "it still holds messages: 4 with a delay level, 2 with a delivery time, 7 for g";
    assert_eq!(held, [on_a, "no group was found to be behind"]);
}

#[test]
fn clocks_that_differ() {
    // Neither the fraction of a second that the broker omits nor the response time is a difference.
    for (boot, expected) in [
        (0, None),
        (-2_900, None),
        (2_000, None),
        (-4_000, Some(Warning)),
        (4_000, Some(Warning)),
        (3_600_000, Some(Error)),
    ] {
        let mut facts = healthy();
        set_statistic(&mut facts, 1, "bootTimestamp", &(NOW - 90_061_000 + boot).to_string());
        let hit = |severity| ("clock-skew", severity, "a:1".to_owned());
        assert_eq!(found(&facts), Vec::from_iter(expected.map(hit)), "{boot}");
    }
    let mut facts = healthy();
    set_statistic(
        &mut facts,
        1,
        "runtime",
        "[ 99999999999999999 days, 1 hours, 1 minutes, 1 seconds ]",
    );
    assert_eq!(found(&facts), [], "nonsense is no clock");
}

#[test]
fn disks_and_dispatch() {
    for (used, severity) in [("0.76", Note), ("0.86", Warning), ("0.905", Error)] {
        let mut facts = healthy();
        set_statistic(&mut facts, 0, "commitLogDiskRatio", used);
        finds(&facts, "disk", severity, "a");
    }
    let mut facts = healthy();
    set_statistic(&mut facts, 0, "commitLogDiskRatio", "0.86");
    report_of(&mut facts, 0).config.insert("diskSpaceWarningLevelRatio".into(), "80".into());
    finds(&facts, "disk", Error, "a");
    let mut two_disks = healthy();
    set_statistic(&mut two_disks, 0, "commitLogDiskRatio", "0.76");
    set_statistic(&mut two_disks, 0, "consumeQueueDiskRatio", "0.95");
    finds(&two_disks, "disk", Error, "a");
    for (behind, severity) in [("20000000", Warning), ("300000000", Error)] {
        let mut facts = healthy();
        set_statistic(&mut facts, 1, "dispatchBehindBytes", behind);
        finds(&facts, "dispatch-behind", severity, "a:1");
    }
}

#[test]
fn a_disk_that_unread_messages_fill() {
    let mut facts = healthy();
    set_statistic(&mut facts, 0, "commitLogDiskRatio", "0.86");
    set_statistic(&mut facts, 0, "logHeldForTopic", "Orders");
    set_statistic(&mut facts, 0, "logHeldForGroup", "billing");
    let hits = crate::checks::brokers::disk(&facts);
    assert!(format!("{hits:?}").contains("Orders that the consumer group billing has not read"));
}

#[test]
fn a_slave_that_began_later_is_named_until_the_older_messages_expire() {
    let mut facts = healthy();
    let hours_ago = |hours: i64| (TimestampMs::now().0 - hours * 3_600_000).to_string();
    set_statistic(&mut facts, 0, "commitLogMinOffset", "0");
    set_statistic(&mut facts, 1, "commitLogMinOffset", "4096");
    set_statistic(&mut facts, 0, "earliestMessageTimeStamp", &hours_ago(1));
    finds(&facts, "slave-began-later", Warning, "a:1");
    set_statistic(&mut facts, 0, "earliestMessageTimeStamp", &hours_ago(73));
    assert_eq!(found(&facts), []);
}

#[test]
fn slaves_that_are_not_in_step() {
    for (master, slave, code, severity) in [
        (1000, 900, "slave-behind", Warning),
        (1 << 30, 900, "slave-behind", Error),
        (900, 1000, "slave-ahead", Error),
    ] {
        let mut facts = healthy();
        report_of(&mut facts, 1).replica = Some(Replica { master, slave });
        finds(&facts, code, severity, "a:1");
    }
    let mut facts = healthy();
    report_of(&mut facts, 0).config.insert("brokerRole".into(), "SYNC_MASTER".into());
    assert_eq!(found(&facts), [], "it has a slave");
    facts.brokers[1].told = Err(silent("down"));
    finds(&facts, "slave-missing", Error, "a");
}

#[test]
fn members_of_a_group_that_do_not_answer() {
    let mut facts = healthy();
    report_of(&mut facts, 0).config.insert("brokerRole".into(), "SYNC_MASTER".into());
    for (key, value) in
        [("groupMember", "n0"), ("groupTerm", "7"), ("groupMembers", "n0,n1,n2,n3,n4")]
    {
        set_statistic(&mut facts, 0, key, value);
    }
    facts.brokers[1].told = Err(silent("down"));
    assert!(found(&facts).iter().all(|(code, ..)| *code != "slave-missing"), "it has a majority");
    set_statistic(&mut facts, 0, "groupMembersSilent", "n1");
    finds(&facts, "member-gone", Warning, "a");
    set_statistic(&mut facts, 0, "groupMembersSilent", "n1,n2");
    finds(&facts, "member-gone", Error, "a");
    set_statistic(&mut facts, 0, "groupAbstains", "entry 50 of the journal is damaged");
    finds(&facts, "member-abstains", Warning, "a");
}

#[test]
fn a_group_without_a_leader() {
    let mut facts = healthy();
    facts.brokers[0].told = Err(silent("down"));
    facts.brokers.push(broker(at("a", 3, "10.0.0.9:10911")));
    for (place, member) in [(1, "n1"), (3, "n2")] {
        set_statistic(&mut facts, place, "groupMember", member);
        set_statistic(&mut facts, place, "groupTerm", "2");
        set_statistic(&mut facts, place, "groupMembers", "n0,n1,n2");
    }
    let of_groups = |facts: &ClusterFacts| {
        let mut all = findings(facts, |_| true);
        all.retain(|finding| finding.code.starts_with("group-no-"));
        all
    };
    let [waiting] = &of_groups(&facts)[..] else { panic!("one finding") };
    assert_eq!(waiting.code, "group-no-leader");
    assert!(waiting.fix.contains("check that the members reach each other"), "{waiting:?}");
    assert!(!waiting.fix.contains("recover"), "{waiting:?}");

    // After a power cut, the running members wait for the missing one.
    set_statistic(&mut facts, 1, "groupAbstains", "it is new, or may have lost entries");
    assert!(of_groups(&facts)[0].fix.contains("`rmq cluster recover a`"));

    set_statistic(&mut facts, 1, "groupFormerVoters", "n0,n1");
    let open = of_groups(&facts).remove(0);
    assert_eq!(open.found, "a change of the members is open, and needs a majority of n0, n1 too");
    assert!(!open.fix.contains("recover"), "{open:?}");
    set_statistic(&mut facts, 1, "groupFormerVoters", "n1");

    facts.brokers.pop();
    let [lost] = &of_groups(&facts)[..] else { panic!("one finding") };
    assert_eq!(lost.code, "group-no-majority");
    assert_eq!(lost.found, "1 of 3 members answer, and none of them leads");
}

#[test]
fn topics_with_odd_queues() {
    let odd = |read, write| {
        let mut facts = healthy();
        let topic = report_of(&mut facts, 0).topics.get_mut("T").unwrap();
        topic.read_queue_nums = read;
        topic.write_queue_nums = write;
        facts
    };
    finds(&odd(4, 8), "topic-queues-differ", Error, "T");
    finds(&odd(8, 4), "topic-queues-differ", Note, "T");
    let fix = findings(&odd(8, 4), |_| true).remove(0).fix;
    assert!(fix.starts_with("`rmq topic update T --read-queues 4 --broker a`"), "{fix}");
}

#[test]
fn stuck_messages_are_found() {
    let mut facts = healthy();
    report_of(&mut facts, 0).stranded =
        [("%DLQ%g".into(), 3), ("TRANS_CHECK_MAX_TIME_TOPIC".into(), 1)].into();
    finds(&facts, "dead-letters", Warning, "%DLQ%g");
    finds(&facts, "transaction-given-up", Warning, "a");
    let half = |born: i64, stored: i64, checks| {
        let mut facts = healthy();
        let born = TimestampMs(NOW - born);
        let stored = TimestampMs(NOW - stored);
        report_of(&mut facts, 0).half = Some(Half { waiting: 2, born, stored, checks });
        facts
    };
    finds(&half(600_000, 600_000, 0), "transaction-stuck", Error, "a");
    finds(&half(600_000, 30_000, 5), "transaction-undecided", Warning, "a");
    assert_eq!(found(&half(30_000, 30_000, 0)), [], "its time has not come");
    let delay = |next, max, late: Option<i64>| {
        let mut facts = healthy();
        let due = late.map(|late| TimestampMs(NOW - late));
        let next = QueueOffset(next);
        let max = QueueOffset(max);
        report_of(&mut facts, 0).delays = vec![Delay { level: 3, next, max, due }];
        facts
    };
    finds(&delay(5, 9, Some(10_000)), "delay-stuck", Warning, "a");
    finds(&delay(5, 9, Some(100_000)), "delay-stuck", Error, "a");
    finds(&delay(9, 5, None), "delay-stuck", Error, "a");
    assert_eq!(found(&delay(5, 9, Some(-10_000))), [], "it is not due");
    let fix = findings(&delay(9, 5, None), |_| true).remove(0).fix;
    assert!(fix.contains("scheduleMessageOffset_3 --broker 10.0.0.1:10911"), "{fix}");
}

fn with_group(members: &[&str], queue: &str) -> ClusterFacts {
    ClusterFacts { groups: vec![group(members, queue)], ..healthy() }
}

#[test]
fn groups_that_are_offline_or_whose_members_report_something() {
    finds(&with_group(&[], "T:1:9"), "group-offline", Warning, "g");
    assert_eq!(found(&with_group(&[], "T:9:9")), [], "there is nothing to consume");
    let full =
        r#"{"mqTable":{{"brokerName":"a","queueId":0,"topic":"T"}:{"cachedMsgCount":1000}}}"#;
    finds(&with_group(&[full, "{}"], "T:1:9"), "member-full", Note, "g");
    let mut facts = with_group(&["{}", "{}"], "T:1:9");
    facts.groups[0].members.insert("two".into(), Err(silent("no answer")));
    finds(&facts, "member-silent", Note, "g");
    facts.groups[0].online.as_mut().unwrap().connection_set[0].version = 300;
    finds(&facts, "group-clients-differ", Note, "g");
}

#[test]
fn every_rule_has_a_test() {
    let source = concat!(
        include_str!("mod.rs"),
        include_str!("advice.rs"),
        include_str!("expectations.rs"),
        include_str!("groups.rs"),
        include_str!("masters.rs"),
        include_str!("pairs.rs"),
        include_str!("policies.rs"),
    );
    let untried: Vec<&str> = RULES
        .iter()
        .map(|rule| rule.code)
        .filter(|code| !source.contains(&format!("\"{code}\"")))
        .collect();
    assert_eq!(untried, [] as [&str; 0]);
}

#[test]
fn a_clock_is_read_as_apache_writes_it() {
    let clock = |runtime: &str| {
        let figures = [("bootTimestamp", "1000"), ("runtime", runtime)];
        let figures: BTreeMap<String, String> =
            figures.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        RuntimeInfo(figures).clock()
    };
    assert_eq!(clock("[ 0 days, 0 hours, 4 minutes, 20 seconds ]"), Some(TimestampMs(261_000)));
    assert_eq!(
        clock("[ 1,200 days, 1 hours, 1 minutes, 1 seconds ]"),
        Some(TimestampMs(103_683_662_000))
    );
    assert_eq!(clock("[ 0 days, 0 hours, -1 minutes, -1 seconds ]"), Some(TimestampMs(-60_000)));
    assert_eq!(clock("a while"), None);
}

#[test]
fn damage_is_reported_until_and_after_its_repair() {
    let with = |key, value| {
        let mut facts = healthy();
        set_statistic(&mut facts, 1, key, value);
        facts
    };
    assert_eq!(found(&with("damagedBytes", "0")), []);
    finds(&with("damagedBytes", "120"), "damage-waits", Severity::Error, "a:1");
    finds(&with("lostMessages", "1"), "messages-lost", Severity::Error, "a:1");
    finds(&with("repairedBytes", "120"), "damage-repaired", Severity::Warning, "a:1");
    finds(&with("tablesUnsaved", "topics.json"), "tables-damaged", Severity::Error, "a:1");
}

#[test]
fn a_broadcast_that_can_be_ahead_of_the_log_is_reported() {
    let mut facts = healthy();
    set_statistic(&mut facts, 0, "logShortenedAt", "1767225600000");
    set_statistic(&mut facts, 0, "broadcastsAhead", "Orders@cache");
    finds(&facts, "log-shortened", Severity::Note, "a");
}

#[test]
fn a_broker_that_checks_rights_is_advised_to_check_lists_too() {
    let with = |checks: &str, is_strict: &str| {
        let mut facts = healthy();
        report_of(&mut facts, 1).config.insert("authorizationEnabled".into(), checks.into());
        report_of(&mut facts, 1).config.insert("strictAuthorization".into(), is_strict.into());
        facts
    };
    finds(&with("true", "false"), "lists-open", Severity::Note, "a:1");
    assert_eq!(found(&with("true", "true")), []);
    assert_eq!(found(&with("false", "false")), []);
}

/// The findings with the code `rule`, each as its severity and its details.
fn details(facts: &ClusterFacts, rule: &str) -> Vec<String> {
    let found = findings(facts, |candidate| candidate.code == rule);
    found
        .iter()
        .map(|finding| format!("{} {}: {}", finding.severity, finding.place, finding.found))
        .collect()
}

/// The group `g` with a lag, these further fields of its queue, and these losses.
fn with_group_state(queue: &str, losses: &[(&str, bool)]) -> ClusterFacts {
    let loss = |(cause, known): &(&str, bool)| {
        format!(
            r#"["T",5,{{"cause":"{cause}","offsets":{{"start":0,"end":7}},"messages":7,"time":1,"acknowledged":{known}}}]"#
        )
    };
    let losses = losses.iter().map(loss).collect::<Vec<_>>().join(",");
    let part = format!(
        r#"{{"group":"g","topics":[{{"topic":"T","queues":[{{"next":1,"end":9{queue}}}]}}],"losses":[{losses}]}}"#
    );
    let parts = vec![(healthy().brokers.remove(0).at, serde_json::from_str(&part).unwrap())];
    ClusterFacts {
        group_states: [("g".into(), GroupState { parts, ..GroupState::default() })].into(),
        ..healthy()
    }
}

#[test]
fn losses_are_announced_and_stay_errors_until_they_are_acknowledged() {
    let mut facts = healthy();
    let lost = with_group_state(
        "",
        &[("expired", false), ("expired", false), ("damaged", true), ("stranded", false)],
    );
    assert_eq!(
        details(&lost, "group-lost"),
        ["error g: 14 messages of T on a were deleted unread"]
    );
    assert!(
        findings(&lost, |rule| rule.code == "queue-stranded")[0]
            .fix
            .contains("T --read-queues 6 --broker a`")
    );
    let aged = |facts: &ClusterFacts, hours: i64| {
        let with_group_state =
            with_group_state(&format!(r#","behindMs":{}"#, hours * 3_600_000), &[]);
        details(
            &ClusterFacts { brokers: facts.brokers.clone(), ..with_group_state },
            "group-expiring",
        )
    };
    assert!(aged(&facts, 47).is_empty());
    assert_eq!(aged(&facts, 60), ["warning g: unread messages of T on a expire in 12 h"]);
    set_statistic(&mut facts, 0, "commitLogDiskRatio", "0.82");
    assert!(aged(&facts, 1)[0].ends_with("85 % full; it is at 82 %"));
}

#[test]
fn filtered_messages_come_with_the_command_that_replays_them() {
    let mut facts = with_group_state("", &[("filtered", false), ("filtered", true)]);
    let part = &mut facts.group_states.values_mut().next().unwrap().parts[0].1;
    part.filtered_since.insert("T".into(), TimestampMs(1_700_000_000_001));
    assert!(details(&facts, "group-lost").is_empty());
    assert_eq!(
        details(&facts, "group-filtered"),
        ["error g: 7 messages of T have reached no member that wanted them"]
    );
    let fix = &findings(&facts, |rule| rule.code == "group-filtered")[0].fix;
    assert!(fix.contains("`rmq offset reset g T --to 1700000000000 --backward-only`"), "{fix}");
}

#[test]
fn a_stopped_master_is_a_warning_and_a_vanished_one_an_error() {
    let mut facts = healthy();
    let BrokerAt { cluster, name, id, address } = facts.brokers.remove(0).at;
    let absent = vec![AbsentBroker { cluster, name, id, address, since: TimestampMs(NOW) }];
    let stopped =
        ClusterFacts { stopped: absent.clone(), brokers: facts.brokers.clone(), ..healthy() };
    assert_eq!(details(&stopped, "broker-no-master"), ["warning a: only slaves are registered"]);
    let facts = ClusterFacts {
        vanished: absent,
        gaps: ["refused".to_owned()].into(),
        certificates: vec![("old".into(), TimestampMs(1)), ("new".into(), TimestampMs(i64::MAX))],
        ..facts
    };
    for (rule, start) in [
        ("broker-no-master", "error a"),
        ("broker-vanished", "error a: last seen at 10.0.0.1"),
        ("not-checked", "warning"),
        ("certificate-expires", "error old"),
    ] {
        assert!(matches!(&details(&facts, rule)[..], [only] if only.starts_with(start)), "{rule}");
    }
}
