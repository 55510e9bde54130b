//! The picture of the brokers, their list, and the page of one broker.

use maud::{Markup, html};

use super::policies;
use super::{findings, settings};
use crate::data::nodes::{Broker, Node, brokers, is_running};
use crate::data::sources::{BROKER_SPACE, BROKER_STATE, BROKERS, FINDINGS};
use crate::scene::Scene;
use crate::ui::figure::Figure;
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
pub fn rates(rows: &[BrokerRow]) -> [Option<f64>; 2] {
    let stored = loads(rows, true).filter_map(|load| load.in_tps).reduce(|a, b| a + b);
    let delivered = loads(rows, false).filter_map(|load| load.out_tps).reduce(|a, b| a + b);
    [stored, delivered]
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
        .link("Address", "address", "/brokers", |row| &row.address)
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
    // A page with an address is about one node of its broker.
    let broker_name = rows.first().map_or(name, |row| &row.broker_name);
    let siblings =
        Vec::from_iter(nodes.rows().iter().filter(|row| *row.broker_name == *broker_name).cloned());
    let mut vanished = s.viewer.cluster.monitor.vanished();
    vanished.retain(|absent| *absent.name == *broker_name);
    if nodes.has_all_servers() && rows.is_empty() && vanished.is_empty() {
        return missing(s, s.say("No broker with this name is registered"));
    }

    let named = brokers(&siblings, &s.viewer.cluster.history, &vanished);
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

    let is_whole =
        rows.iter().all(|row| row.load.is_some()) && named.iter().all(|broker| broker.down() == 0);
    let [stored, delivered] = rates(&rows).map(|rate| Figure::new(rate, is_whole).per_second(s));
    let (disk, _) = fullest(&rows);
    let hours = loads(&rows, true).find_map(|load| load.retention_hours);
    let kept = Figure::new(hours, true).map(|hours| period(s, (hours * 3_600_000.0) as i64));

    // The numbers are positions in this page's changes in `pages/mod.rs`: change a setting (0),
    // stop sends (1), allow sends (2), transfer the leader (3), and drain (4).
    let buttons = if broker_name == name {
        actions(s, if has_failover { &[0, 3] } else { &[0] }, &[1, 2, 4])
    } else {
        actions(s, &[0], &[])
    };
    html! {
        (head(s, state(s, &named), buttons))
        div.figures {
            (stat_tile(s, "Messages in", Tone::Plain, stored, ""))
            (stat_tile(s, "Messages out", Tone::Plain, delivered, ""))
            (stat_tile(s, "Disk", disk_tone(disk), Figure::new(disk, is_whole).map(|disk| percent(Some(disk))), ""))
            (stat_tile(s, "Oldest message", Tone::Plain, kept, ""))
        }
        (findings::about(s, &s.peek(FINDINGS), "/brokers", name))
        (links)
        @match tab {
            "settings" => (settings::card(s)),
            "space" => (policies::space(s, &s.load(BROKER_SPACE))),
            "state" => (runtime(s)),
            _ => (results(s, s.say("Nodes"), &nodes, || html! { div.brokers { @for broker in &named { (boxes(s, broker)) } } @if !rows.is_empty() { (table(s, &rows)) } })),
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
