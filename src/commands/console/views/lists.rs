//! The lists of topics, consumer groups and clients.

use maud::{Markup, html};

use crate::data::sources::{CLIENTS, GROUPS, TOPICS};
use crate::scene::{Data, Fetched, Scene};
use crate::ui::chart::sparkline;
use crate::ui::figure::Figure;
use crate::ui::frame::{actions, head};
use crate::ui::numbers::{DASH, period};
use crate::ui::parts::{Tone, badge, command, empty, internal_switch, link, loaded};
use crate::ui::table::Table;
use rmq_admin::groups::forecast::{GroupForecast, Pace};
use rmq_admin::view::ClientRow;

/// A page that consists of one list.
fn list_page<T: 'static>(
    s: &Scene,
    data: &Data<Vec<T>>,
    buttons: &[usize],
    list: impl FnOnce() -> Markup,
) -> Markup {
    let total = html! { @if data.is_known() { (badge(Tone::Plain, data.sum(|_| 1).counted())) } };
    html! {
        (head(s, total, actions(s, buttons, &[])))
        section.card { (loaded(s, data, list)) (command(s, data)) }
    }
}

/// A link to the page of a topic or group, with a badge if it is internal.
fn name(s: &Scene, parent: &str, name: &str, is_internal: bool) -> Markup {
    html! {
        (link(parent, name))
        @if is_internal { " " (badge(Tone::Plain, s.say("Internal"))) }
    }
}

pub fn topics(s: &Scene) -> Markup {
    let topics = s.load(TOPICS);
    let nothing =
        empty(s.say("No topics"), s.say("Topics appear here as soon as they are created."));
    list_page(s, &topics, &[0], || {
        Table::new(s, topics.rows())
            .sorted_by("topic")
            .column("Topic", |row| name(s, "/topics", &row.topic, row.internal))
            .by("topic", |row| row.topic.as_str())
            .column("Last 15 min", |row| {
                sparkline(s, &format!("in of {}", row.topic), 1.0, Tone::Plain)
            })
            .number("Messages in", |row| topics.figure_of(row, row.in_tps).per_second(s))
            .by("inTps", |row| row.in_tps)
            .figures("Stored messages", "messages", &topics, |row| row.messages)
            .figures("Queues", "queues", &topics, |row| row.queues as i64)
            .figures("Groups", "groups", &topics, |row| row.groups as i64)
            .figures("Largest lag", "largestLag", &topics, |row| row.largest_lag)
            .link("Slowest group", "slowestGroup", "/groups", |row| {
                row.slowest_group.as_deref().unwrap_or_default()
            })
            .list(internal_switch(s), nothing)
    })
}

/// Whether a row of `rmq group lag` keeps up, and when it catches up.
pub fn pace(s: &Scene, groups: &Fetched, group: &GroupForecast) -> (Tone, String) {
    if group.paused == Some(true) {
        return (Tone::Warning, s.say("Paused").to_owned());
    }
    match if groups.is_whole(group) { group.pace } else { Pace::Unknown } {
        Pace::UpToDate => (Tone::Good, s.say("Up to date").to_owned()),
        Pace::CatchingUp => {
            (Tone::Plain, s.fill("In {0}", &[&period(s, group.catch_up_ms.unwrap_or_default())]))
        }
        Pace::FallingBehind => (Tone::Warning, s.say("Not at this rate").to_owned()),
        Pace::Blocked => (Tone::Bad, s.say("Blocked").to_owned()),
        Pace::Offline => (Tone::Warning, s.say("No members").to_owned()),
        Pace::NotStarted => (Tone::Plain, s.say("Not started").to_owned()),
        Pace::Unknown => (Tone::Plain, DASH.to_owned()),
    }
}

/// How old the last message is that a group has consumed.
pub fn behind(s: &Scene, groups: &Fetched, group: &GroupForecast) -> Figure<String> {
    Figure::new(group.row.behind_ms, groups.is_whole(group)).map(|ms| period(s, ms))
}

/// The groups with their lag, the largest one first.
pub fn lag_table<'t>(
    s: &'t Scene<'t>,
    groups: &'t Data<Vec<GroupForecast>>,
) -> Table<'t, GroupForecast> {
    let trend = |row: &GroupForecast| {
        let tone = Tone::Warning.when(pace(s, groups, row).0 >= Tone::Warning);
        // The lag of a few seconds is noise.
        let minute = row.row.consume_tps * 60.0;
        sparkline(s, &format!("lag of {}", row.row.group), minute, tone)
    };
    Table::new(s, groups.rows())
        .sorted_by("-diffTotal")
        .column("Group", |row| name(s, "/groups", &row.row.group, row.internal))
        .by("group", |row| row.row.group.as_str())
        .column("Trend", trend)
        .figures("Lag", "diffTotal", groups, |row| row.row.diff_total)
        .number("Behind", |row| behind(s, groups, row))
        .by("behindMs", |row| row.row.behind_ms)
        .number("Catches up", |row| {
            let (tone, text) = pace(s, groups, row);
            badge(tone, text)
        })
        .by("catchUpMs", |row| row.catch_up_ms)
}

pub fn groups(s: &Scene) -> Markup {
    let groups = s.load(GROUPS);
    let nothing = empty(
        s.say("No consumer groups"),
        s.say("A group appears when its first consumer starts."),
    );
    list_page(s, &groups, &[0], || {
        lag_table(s, &groups)
            .number("Consumed", |row| groups.figure_of(row, row.row.consume_tps).per_second(s))
            .by("consumeTps", |row| row.row.consume_tps)
            .figures("Members", "members", &groups, |row| row.row.members as i64)
            .list(internal_switch(s), nothing)
    })
}

pub fn clients(s: &Scene) -> Markup {
    let clients = s.load(CLIENTS);
    let is_consumer = |row: &ClientRow| row.kind == "consumer";
    let nothing = empty(s.say("No clients"), s.say("No producer or consumer is connected."));
    list_page(s, &clients, &[], || {
        Table::new(s, clients.rows())
            .text("Client", "clientId", |row| &row.client_id)
            .column("Kind", |row| {
                badge(Tone::Plain, s.say(if is_consumer(row) { "Consumer" } else { "Producer" }))
            })
            .by("kind", |row| row.kind)
            .column("Group", |row| {
                if is_consumer(row) {
                    link("/groups", row.group.as_str())
                } else {
                    html! { (row.group) }
                }
            })
            .by("group", |row| row.group.as_str())
            .text("Address", "address", |row| &row.address)
            .text("Language", "language", |row| row.language)
            .text("Version", "version", |row| &row.version)
            .list("", nothing)
    })
}
