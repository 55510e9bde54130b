//! The overview, which shows on one screen whether the cluster is well.

use maud::{Markup, html};
use serde_json::Value;

use super::{brokers, findings, lists};
use crate::commands::console::data::fields::{Fields, largest, sum};
use crate::commands::console::data::sources::{BROKERS, DEAD_LETTERS, FINDINGS, GROUPS};
use crate::commands::console::scene::{Data, Scene};
use crate::commands::console::ui::chart::chart;
use crate::commands::console::ui::frame::head;
use crate::commands::console::ui::numbers::{DASH, count, percent, period, rate, relative};
use crate::commands::console::ui::parts::{
    Tone, badge, card, command, empty, figure, link, loaded, results,
};

/// Groups in the table of the largest lags.
const MOST_GROUPS: usize = 5;
/// Groups that fall behind count as a warning from this delay on.
const NOTABLE_DELAY_MS: i64 = 60_000;

pub fn page(s: &Scene) -> Markup {
    let (nodes, found, groups) = (s.ask(BROKERS), s.ask(FINDINGS), s.ask(GROUPS));
    let lags = loaded(s, &groups, || match groups.rows() {
        [] => empty(
            s.say("No consumer groups"),
            s.say("A group appears when its first consumer starts."),
        ),
        rows => lists::lag_table(s, rows).top(MOST_GROUPS),
    });
    let all_groups = html! { a href="/groups" { (s.say("All groups")) } };
    html! {
        (head(s, state(s, &found, &groups), ""))
        div.figures { (rates(s, &nodes)) (largest_lag(s, &groups)) (letters(s)) (disk(s, &nodes)) }
        div.columns.overview {
            div {
                (chart(s, s.say("Traffic"), s.say("Messages per second"), &[(s.say("In"), "in"), (s.say("Out"), "out")]))
                (card(s.say("Groups with the largest lag"), all_groups, html! { (lags) (command(s, &groups)) }))
            }
            div {
                (results(s, s.say("Brokers"), &nodes, || brokers::picture(s, nodes.rows())))
                (findings::all(s, &found))
            }
        }
    }
}

fn state(s: &Scene, found: &Data, groups: &Data) -> Markup {
    let is_slow =
        |row: &Value| row["pace"] == "fallingBehind" && row.int("behindMs") > NOTABLE_DELAY_MS;
    let slow = usize::from(groups.rows().iter().any(is_slow));
    let kinds = |severity| {
        findings::by_kind(found.rows().iter().filter(|f| f["severity"] == severity)).len()
    };
    match (kinds("error"), kinds("warning") + slow) {
        _ if found.is_late() => badge(Tone::Plain, s.say("Checking…")),
        _ if !found.is_known() => badge(Tone::Bad, s.say("No answer")),
        (0, 0) => badge(Tone::Good, s.say("All is well")),
        (0, 1) => badge(Tone::Warning, s.say("Serving, 1 warning")),
        (0, warnings) => badge(Tone::Warning, s.fill("Serving, {0} warnings", &[&warnings])),
        (1, _) => badge(Tone::Bad, s.say("Needs attention: 1 error")),
        (errors, _) => badge(Tone::Bad, s.fill("Needs attention: {0} errors", &[&errors])),
    }
}

fn rates(s: &Scene, nodes: &Data) -> Markup {
    // Slaves count what they copy from their masters.
    let masters = || nodes.rows().iter().filter(|row| row["brokerId"] == 0);
    let today = |total: Option<f64>| {
        total.map(|n| s.fill("{0} today", &[&count(n as i64)])).unwrap_or_default()
    };
    html! {
        (figure(s.say("Messages in"), Tone::Plain, rate(s, sum(masters(), "load.inTps")), today(sum(masters(), "load.inTotalToday"))))
        (figure(s.say("Messages out"), Tone::Plain, rate(s, sum(nodes.rows(), "load.outTps")), today(sum(nodes.rows(), "load.outTotalToday"))))
    }
}

fn largest_lag(s: &Scene, groups: &Data) -> Markup {
    let label = s.say("Largest lag");
    match largest(groups.rows(), "diffTotal").filter(|group| group.int("diffTotal") > 0) {
        Some(group) => {
            let (tone, _) = lists::pace(s, group);
            let remark = html! {
                (link("/groups", group.text("group")))
                @if group.has("behindMs") { " · " (s.fill("{0} behind", &[&period(s, group.int("behindMs"))])) }
            };
            figure(
                label,
                Tone::Warning.when(tone >= Tone::Warning),
                count(group.int("diffTotal")),
                remark,
            )
        }
        None => figure(label, Tone::Plain, if groups.is_known() { "0" } else { DASH }, ""),
    }
}

fn letters(s: &Scene) -> Markup {
    let letters = s.ask(DEAD_LETTERS);
    let total = sum(letters.rows(), "messages").unwrap_or_default() as i64;
    let last = largest(letters.rows(), "last")
        .filter(|_| total > 0)
        .map(|row| relative(s, row.int("last")));
    let remark = html! { @if let Some(last) = last { a href="/dead-letters" { (s.fill("Last one {0}", &[&last])) } } };
    let value = if letters.is_known() { count(total) } else { DASH.to_owned() };
    figure(s.say("Dead letters"), Tone::Warning.when(total > 0), value, remark)
}

fn disk(s: &Scene, nodes: &Data) -> Markup {
    let fullest = largest(nodes.rows(), "load.diskRatio");
    let share = fullest.and_then(|row| row.number("load.diskRatio"));
    let name = fullest.map_or("", |row| row.text("brokerName"));
    figure(s.say("Fullest disk"), brokers::disk_tone(share), percent(share), link("/brokers", name))
}
