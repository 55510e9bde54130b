//! The lists of topics, consumer groups and clients.

use maud::{Markup, html};
use serde_json::Value;

use crate::commands::console::data::fields::Fields;
use crate::commands::console::data::sources::{CLIENTS, GROUPS, TOPICS};
use crate::commands::console::scene::{Data, Scene};
use crate::commands::console::ui::chart::sparkline;
use crate::commands::console::ui::frame::{actions, head};
use crate::commands::console::ui::numbers::{DASH, count, period};
use crate::commands::console::ui::parts::{
    Tone, badge, command, empty, internal_switch, link, loaded,
};
use crate::commands::console::ui::table::Table;

/// A page that consists of one list.
fn list_page(s: &Scene, data: &Data, buttons: &[usize], list: impl FnOnce() -> Markup) -> Markup {
    let total =
        html! { @if data.is_known() { (badge(Tone::Plain, count(data.rows().len() as i64))) } };
    html! {
        (head(s, total, actions(s, buttons, &[])))
        section.card { (loaded(s, data, list)) (command(s, data)) }
    }
}

/// A link to the page of a topic or group, with a badge if it is internal.
fn name(s: &Scene, parent: &str, row: &Value, key: &str) -> Markup {
    html! {
        (link(parent, row.text(key)))
        @if row["internal"] == true { " " (badge(Tone::Plain, s.say("Internal"))) }
    }
}

pub fn topics(s: &Scene) -> Markup {
    let topics = s.ask(TOPICS);
    let nothing =
        empty(s.say("No topics"), s.say("Topics appear here as soon as they are created."));
    list_page(s, &topics, &[0], || {
        Table::new(s, topics.rows())
            .sorted_by("topic")
            .column("Topic", "topic", |row| name(s, "/topics", row, "topic"))
            .column("Last 15 min", "", |row| {
                sparkline(s, &format!("in of {}", row.text("topic")), 1.0, Tone::Plain)
            })
            .rate("Messages in", "inTps")
            .count("Stored messages", "messages")
            .count("Queues", "queues")
            .count("Groups", "groups")
            .count("Largest lag", "largestLag")
            .link("Slowest group", "slowestGroup", "/groups")
            .list(internal_switch(s), nothing)
    })
}

/// Whether a row of `rmq group lag` keeps up, and when it catches up.
pub fn pace(s: &Scene, group: &Value) -> (Tone, String) {
    match group.text("pace") {
        "upToDate" => (Tone::Good, s.say("Up to date").to_owned()),
        "catchingUp" => (Tone::Plain, s.fill("In {0}", &[&period(s, group.int("catchUpMs"))])),
        "fallingBehind" => (Tone::Warning, s.say("Not at this rate").to_owned()),
        "offline" => (Tone::Warning, s.say("No members").to_owned()),
        _ => (Tone::Plain, DASH.to_owned()),
    }
}

/// How old the last message is that a group has consumed.
pub fn behind(s: &Scene, group: &Value) -> String {
    group.field("behindMs").as_i64().map_or(DASH.to_owned(), |ms| period(s, ms))
}

/// The groups with their lag, the largest one first.
pub fn lag_table<'t>(s: &'t Scene<'t>, groups: &'t [Value]) -> Table<'t> {
    let trend = |row: &Value| {
        let tone = Tone::Warning.when(pace(s, row).0 == Tone::Warning);
        // The lag of a few seconds is noise.
        let minute = row.number("consumeTps").unwrap_or_default() * 60.0;
        sparkline(s, &format!("lag of {}", row.text("group")), minute, tone)
    };
    Table::new(s, groups)
        .sorted_by("-diffTotal")
        .column("Group", "group", |row| name(s, "/groups", row, "group"))
        .column("Trend", "", trend)
        .count("Lag", "diffTotal")
        .number("Behind", "behindMs", |row| behind(s, row))
        .number("Catches up", "catchUpMs", |row| {
            let (tone, text) = pace(s, row);
            badge(tone, text)
        })
}

pub fn groups(s: &Scene) -> Markup {
    let groups = s.ask(GROUPS);
    let nothing = empty(
        s.say("No consumer groups"),
        s.say("A group appears when its first consumer starts."),
    );
    list_page(s, &groups, &[0], || {
        lag_table(s, groups.rows())
            .rate("Consumed", "consumeTps")
            .count("Members", "members")
            .list(internal_switch(s), nothing)
    })
}

pub fn clients(s: &Scene) -> Markup {
    let clients = s.ask(CLIENTS);
    let is_consumer = |row: &Value| row["kind"] == "consumer";
    let nothing = empty(s.say("No clients"), s.say("No producer or consumer is connected."));
    list_page(s, &clients, &[], || {
        Table::new(s, clients.rows())
            .text("Client", "clientId")
            .column("Kind", "kind", |row| {
                badge(Tone::Plain, s.say(if is_consumer(row) { "Consumer" } else { "Producer" }))
            })
            .column("Group", "group", |row| match is_consumer(row) {
                true => link("/groups", row.text("group")),
                false => html! { (row.text("group")) },
            })
            .text("Address", "address")
            .text("Language", "language")
            .text("Version", "version")
            .list("", nothing)
    })
}
