//! The picture of the brokers, their list, and the page of one broker.

use maud::{Markup, html};

use super::policies;
use super::{findings, settings};
use crate::data::nodes::{Broker, Node, brokers, is_running};
use crate::data::sources::{BROKER_SPACE, BROKER_STATE, BROKERS, FINDINGS};
use crate::scene::Scene;
use crate::ui::frame::{actions, head, missing, tabs};
use crate::ui::numbers::{DASH, percent, period, rate, relative};
use crate::ui::parts::{Tone, badge, card, dot, empty, link, results, stat_tile};
use crate::ui::table::Table;
use rmq_admin::view::{BrokerLoad, BrokerRow};
use rmq_util::text::size_text;

/// Most brokers in the picture on the overview.
const MAX_PICTURED: usize = 6;

/// With their default settings, brokers delete files early from 85 %, and reject messages from 90 %.
pub fn disk_tone(share: Option<f64>) -> Tone {
    match share.unwrap_or_default() {
        0.9.. => Tone::Bad,
        0.85.. => Tone::Warning,
        _ => Tone::Plain,
    }
}

/// The loads of all nodes, or only of the masters. Slaves also count the messages that they replicate.
pub fn loads(rows: &[BrokerRow], only_masters: bool) -> impl Iterator<Item = &BrokerLoad> {
    rows.iter().filter(move |row| !only_masters || row.broker_id == 0).flat_map(|row| &row.load)
}

/// The messages per second into and out of the nodes.
pub fn rates(s: &Scene, rows: &[BrokerRow]) -> [String; 2] {
    let stored = loads(rows, true).filter_map(|load| load.in_tps).reduce(|a, b| a + b);
    let delivered = loads(rows, false).filter_map(|load| load.out_tps).reduce(|a, b| a + b);
    [rate(s, stored), rate(s, delivered)]
}

fn disk_of(row: &BrokerRow) -> Option<f64> {
    row.load.as_ref()?.disk_ratio
}

/// The used share of the fullest disk, and its broker.
pub fn fullest(rows: &[BrokerRow]) -> (Option<f64>, Option<&str>) {
    let disks = rows.iter().filter_map(|row| Some((disk_of(row)?, row.broker_name.as_str())));
    disks.max_by(|a, b| a.0.total_cmp(&b.0)).unzip()
}

/// The brokers as rows of boxes, those with missing nodes first.
pub fn picture(s: &Scene, rows: &[BrokerRow]) -> Markup {
    let mut all = brokers(rows, &s.viewer.cluster.history, &s.viewer.cluster.monitor.vanished());
    all.retain(|broker| {
        s.get("broker").is_empty() || broker.nodes.iter().any(|node| node.row.is_some())
    });
    all.sort_by_key(|broker| broker.down() == 0);
    let most = if s.page.path == "/" { MAX_PICTURED } else { all.len() };
    html! {
        @if all.is_empty() { (empty(s.say("No broker is registered"), "")) }
        div.brokers { @for broker in all.iter().take(most) { (boxes(s, broker)) } }
        @if all.len() > most { p { a href="/brokers" { (s.fill("All {0} brokers", &[&all.len()])) } } }
    }
}

fn boxes(s: &Scene, broker: &Broker) -> Markup {
    let kind = if broker.has_failover {
        "Group with failover"
    } else if broker.nodes.len() == 1 {
        "Single master"
    } else {
        "Master and slaves"
    };
    html! {
        div.broker {
            p { (link("/brokers", &broker.name)) " " span.dim { (s.say(kind)) } }
            div.nodes { @for node in &broker.nodes { (node_box(s, broker, node)) } }
        }
    }
}

fn role(s: &Scene, has_failover: bool, is_master: bool) -> &'static str {
    if has_failover {
        s.say(if is_master { "Leader" } else { "Follower" })
    } else {
        s.say(if is_master { "Master" } else { "Slave" })
    }
}

/// The box of one node: its role, and the rate of a master or the replication lag of a slave.
fn node_box(s: &Scene, broker: &Broker, node: &Node) -> Markup {
    let row = node.row;
    let role = role(s, broker.has_failover, node.is_master());
    let (tone, state) = match (node.is_up, row.and_then(|row| row.behind_bytes)) {
        (false, _) => (
            Tone::Bad,
            node.last_seen.map_or(s.say("No answer").to_owned(), |time| {
                s.fill("Seen {0}", &[&relative(s, Some(time))])
            }),
        ),
        // A node that is up and has an error has rejected the request.
        _ if row.is_some_and(|row| row.error.is_some()) => {
            (Tone::Warning, s.say("Not permitted").to_owned())
        }
        _ if node.is_master() => {
            (Tone::Good, rate(s, row.and_then(|row| row.load.as_ref()?.in_tps)))
        }
        (_, Some(0)) => (Tone::Good, s.say("Up to date").to_owned()),
        (_, Some(bytes)) => (
            if bytes > 1 << 20 { Tone::Warning } else { Tone::Good },
            s.fill("{0} behind", &[&size_text(bytes)]),
        ),
        (_, None) => (Tone::Warning, s.say("No master").to_owned()),
    };

    html! {
        div.node.down[!node.is_up] {
            (dot(tone))
            @if broker.has_failover { strong { (node.name) } " " @if node.is_up { (role) } } @else { strong { (role) } " " }
            @if !node.is_up { span.bad { (s.say("Down")) } }
            small { (state) }
        }
    }
}

fn table<'t>(s: &'t Scene<'t>, rows: impl IntoIterator<Item = &'t BrokerRow>) -> Markup {
    let node = |row: &BrokerRow| {
        if is_running(row) {
            html! { @if let Some(group) = &row.group { (group.member) } " " (role(s, row.group.is_some(), row.broker_id == 0)) }
        } else {
            badge(Tone::Bad, s.say("Down"))
        }
    };
    let disk = |row: &BrokerRow| {
        let share = disk_of(row);
        html! { span class=(disk_tone(share).class()) { (percent(share)) } }
    };

    Table::new(s, rows)
        .link("Broker", "brokerName", "/brokers", |row| &row.broker_name)
        .column("Role", node)
        .by("brokerId", |row| row.broker_id)
        .text("Address", "address", |row| &row.address)
        .text("Cluster", "cluster", |row| &row.cluster)
        .text("Version", "load.version", |row| {
            row.load.as_ref().and_then(|load| load.version.as_deref()).unwrap_or(DASH)
        })
        .rate("Messages in", "load.inTps", |row| row.load.as_ref()?.in_tps)
        .rate("Messages out", "load.outTps", |row| row.load.as_ref()?.out_tps)
        .number("Replication lag", |row| row.behind_bytes.map_or(DASH.to_owned(), size_text))
        .by("behindBytes", |row| row.behind_bytes)
        .number("Disk", disk)
        .by("load.diskRatio", disk_of)
        .list("", Markup::default())
}

fn state(s: &Scene, all: &[Broker]) -> Markup {
    match all.iter().map(Broker::down).sum::<usize>() {
        _ if all.is_empty() => Markup::default(),
        0 => badge(Tone::Good, s.say("All nodes answer")),
        down => badge(Tone::Bad, s.fill("{0} down", &[&down])),
    }
}

pub fn list(s: &Scene) -> Markup {
    let nodes = s.load(BROKERS);
    html! {
        (head(s, state(s, &brokers(nodes.rows(), &s.viewer.cluster.history, &s.viewer.cluster.monitor.vanished())), ""))
        @if nodes.is_known() { (card(s.say("Replication"), "", picture(s, nodes.rows()))) }
        (results(s, s.say("Nodes"), &nodes, || table(s, nodes.rows())))
    }
}

pub fn page(s: &Scene) -> Markup {
    let name = s.get("broker");
    let nodes = s.require(BROKERS);
    let is_named =
        |row: &&BrokerRow| row.broker_name.as_str() == name || row.address.as_str() == name;
    let rows: Vec<BrokerRow> = nodes.rows().iter().filter(is_named).cloned().collect();
    if nodes.is_known() && rows.is_empty() {
        return missing(s, s.say("No broker with this name is registered"));
    }

    let mut vanished = s.viewer.cluster.monitor.vanished();
    vanished.retain(|absent| *absent.name == *name);
    let named = brokers(&rows, &s.viewer.cluster.history, &vanished);
    let has_failover = named.iter().any(|broker| broker.has_failover);

    let (links, tab) = tabs(
        s,
        &[
            ("nodes", "Nodes", None),
            ("space", "Disk space", None),
            ("settings", "Settings", None),
            ("state", "Runtime figures", None),
        ],
    );

    let [stored, delivered] = rates(s, &rows);
    let (disk, _) = fullest(&rows);
    let kept = loads(&rows, true)
        .find_map(|load| load.retention_hours)
        .map_or(DASH.to_owned(), |hours| period(s, (hours * 3_600_000.0) as i64));

    html! {
        // The numbers are positions in this page's changes in `pages/mod.rs`: change a setting (0),
        // stop sends (1), allow sends (2), transfer the leader (3), and drain (4).
        (head(s, state(s, &named), actions(s, if has_failover { &[0, 3] } else { &[0] }, &[1, 2, 4])))
        div.figures {
            (stat_tile(s.say("Messages in"), Tone::Plain, stored, ""))
            (stat_tile(s.say("Messages out"), Tone::Plain, delivered, ""))
            (stat_tile(s.say("Disk"), disk_tone(disk), percent(disk), ""))
            (stat_tile(s.say("Oldest message"), Tone::Plain, kept, ""))
        }
        (findings::about(s, &s.peek(FINDINGS), "/brokers", name))
        (links)
        @match tab {
            "settings" => (settings::card(s)),
            "space" => (policies::space(s, &s.load(BROKER_SPACE))),
            "state" => (runtime(s)),
            _ => (results(s, s.say("Nodes"), &nodes, || html! { (picture(s, &rows)) (table(s, &rows)) })),
        }
    }
}

fn runtime(s: &Scene) -> Markup {
    let statistics = s.load(BROKER_STATE);
    results(s, s.say("Runtime figures"), &statistics, || {
        Table::new(s, statistics.rows())
            .text("Name", "key", |row| &row.key)
            .text("Value", "value", |row| &row.value)
            .list("", Markup::default())
    })
}
