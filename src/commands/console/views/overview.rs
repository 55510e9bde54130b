//! The overview, which shows on one screen whether the cluster is healthy.

use std::time::Duration;

use maud::{Markup, html};

use super::{brokers, findings, lists};
use crate::data::sources::{BROKERS, DEAD_LETTERS, FINDINGS, GROUPS};
use crate::scene::{Data, Scene};
use crate::ui::chart::chart;
use crate::ui::frame::head;
use crate::ui::numbers::{DASH, count, percent, period, relative, sum};
use crate::ui::parts::{Tone, badge, card, command, empty, link, loaded, results, stat_tile};
use rmq_admin::groups::forecast::{GroupForecast, Pace};
use rmq_admin::view::BrokerRow;
use rmq_diagnosis::doctor::NOT_CHECKED;
use rmq_doctor::finding::Finding;
use rmq_doctor::rule::Severity;

/// Groups in the table of the largest lags.
const MAX_GROUPS: usize = 5;
/// Groups that fall behind count as a warning from this delay on.
const NOTABLE_DELAY_MS: i64 = 60_000;

/// Findings older than this do not prove that the cluster is healthy now.
const OUTDATED: Duration = Duration::from_secs(20);

pub fn page(s: &Scene) -> Markup {
    let nodes = s.load(BROKERS);
    let found = s.load(FINDINGS);
    let groups = s.load(GROUPS);

    let lags = loaded(s, &groups, || match groups.rows() {
        [] => empty(
            s.say("No consumer groups"),
            s.say("A group appears when its first consumer starts."),
        ),
        rows => lists::lag_table(s, rows).top(MAX_GROUPS),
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

/// The badge with the health of the cluster. Each rule with findings counts once, and all groups
/// that fall behind count as one more warning.
fn state(s: &Scene, found: &Data<Vec<Finding>>, groups: &Data<Vec<GroupForecast>>) -> Markup {
    let is_slow = |group: &GroupForecast| {
        group.pace == Pace::FallingBehind && group.row.behind_ms > Some(NOTABLE_DELAY_MS)
    };
    let slow = usize::from(groups.rows().iter().any(is_slow));
    let kinds =
        |severity| findings::by_kind(found.rows().iter().filter(|f| f.severity == severity)).len();

    match (kinds(Severity::Error), kinds(Severity::Warning) + slow) {
        _ if found.is_late() => badge(Tone::Plain, s.say("Checking…")),
        _ if !found.is_known() => badge(Tone::Bad, s.say("No answer")),
        (0, _)
            if found.rows().iter().any(|finding| finding.code == NOT_CHECKED)
                || groups.error().is_some() =>
        {
            badge(Tone::Warning, s.say("Not fully checked"))
        }
        (0, 0)
            if found
                .output
                .as_ref()
                .is_some_and(|output| output.ended.elapsed() > OUTDATED + output.took * 4) =>
        {
            badge(Tone::Plain, s.say("Checking…"))
        }
        (0, 0) => badge(Tone::Good, s.say("All is well")),
        (0, 1) => badge(Tone::Warning, s.say("Serving, 1 warning")),
        (0, warnings) => badge(Tone::Warning, s.fill("Serving, {0} warnings", &[&warnings])),
        (1, _) => badge(Tone::Bad, s.say("Needs attention: 1 error")),
        (errors, _) => badge(Tone::Bad, s.fill("Needs attention: {0} errors", &[&errors])),
    }
}

fn rates(s: &Scene, nodes: &Data<Vec<BrokerRow>>) -> Markup {
    let [stored, delivered] = brokers::rates(s, nodes.rows());
    let loads = |only_masters| brokers::loads(nodes.rows(), only_masters);
    let today =
        |total: Option<i64>| total.map(|n| s.fill("{0} today", &[&count(n)])).unwrap_or_default();
    html! {
        (stat_tile(s.say("Messages in"), Tone::Plain, stored, today(sum(loads(true).filter_map(|load| load.in_total_today)))))
        (stat_tile(s.say("Messages out"), Tone::Plain, delivered, today(sum(loads(false).filter_map(|load| load.out_total_today)))))
    }
}

fn largest_lag(s: &Scene, groups: &Data<Vec<GroupForecast>>) -> Markup {
    let label = s.say("Largest lag");
    match groups
        .rows()
        .iter()
        .max_by_key(|group| group.row.diff_total)
        .filter(|group| group.row.diff_total > 0)
    {
        Some(group) => {
            let (tone, _) = lists::pace(s, group);
            let remark = html! {
                (link("/groups", &group.row.group))
                @if let Some(ms) = group.row.behind_ms { " · " (s.fill("{0} behind", &[&period(s, ms)])) }
            };
            stat_tile(
                label,
                Tone::Warning.when(tone >= Tone::Warning),
                count(group.row.diff_total),
                remark,
            )
        }
        None => stat_tile(label, Tone::Plain, if groups.is_known() { "0" } else { DASH }, ""),
    }
}

fn letters(s: &Scene) -> Markup {
    let letters = s.load(DEAD_LETTERS);
    let total = sum(letters.rows().iter().map(|row| row.messages)).unwrap_or_default();
    let newest = letters.rows().iter().filter_map(|row| row.last).max();
    let last = if total > 0 { newest.map(|last| relative(s, Some(last))) } else { None };
    let remark = html! { @if let Some(last) = last { a href="/dead-letters" { (s.fill("Last one {0}", &[&last])) } } };
    let value = if letters.is_known() { count(total) } else { DASH.to_owned() };
    stat_tile(s.say("Dead letters"), Tone::Warning.when(total > 0), value, remark)
}

fn disk(s: &Scene, nodes: &Data<Vec<BrokerRow>>) -> Markup {
    let (share, name) = brokers::fullest(nodes.rows());
    let name = name.unwrap_or_default();
    stat_tile(
        s.say("Fullest disk"),
        brokers::disk_tone(share),
        percent(share),
        link("/brokers", name),
    )
}
