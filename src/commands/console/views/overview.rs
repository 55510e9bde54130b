//! The overview, which shows on one screen whether the cluster is healthy.

use std::time::Duration;

use maud::{Markup, html};

use super::{brokers, findings, lists};
use crate::data::sources::{BROKERS, DEAD_LETTERS, FINDINGS, GROUPS};
use crate::scene::{Data, Scene};
use crate::ui::chart::chart;
use crate::ui::frame::head;
use crate::ui::numbers::{percent, relative, sum};
use crate::ui::parts::{Tone, badge, card, command, empty, link, loaded, results, stat_tile};
use rmq_admin::groups::forecast::{GroupForecast, Pace};
use rmq_admin::view::BrokerRow;
use rmq_cli::error::Kind;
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
        _ => lists::lag_table(s, &groups).top(MAX_GROUPS),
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
        _ if found.error().is_some_and(|error| error.kind == Kind::Refused) => {
            badge(Tone::Plain, s.say("Not permitted"))
        }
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
    let [stored, delivered] =
        brokers::rates(nodes.rows()).map(|rate| nodes.figure(rate).per_second(s));
    let loads = |only_masters| brokers::loads(nodes.rows(), only_masters);
    let today = |total| nodes.figure(total).counted().within(s, "{0} today, since the last start");
    html! {
        (stat_tile(s, "Messages in", Tone::Plain, stored, today(sum(loads(true).filter_map(|load| load.in_total_today)))))
        (stat_tile(s, "Messages out", Tone::Plain, delivered, today(sum(loads(false).filter_map(|load| load.out_total_today)))))
    }
}

fn largest_lag(s: &Scene, groups: &Data<Vec<GroupForecast>>) -> Markup {
    let behind = groups.rows().iter().filter(|group| group.row.diff_total > 0);
    let slowest = behind.max_by_key(|group| group.row.diff_total);
    let lag = groups.figure(Some(slowest.map_or(0, |group| group.row.diff_total)));
    let is_slow = slowest.is_some_and(|group| lists::pace(s, groups, group).0 >= Tone::Warning);
    let remark = html! {
        @if let Some(group) = slowest {
            (link("/groups", &group.row.group))
            @if group.row.behind_ms.is_some() { " · " (lists::behind(s, groups, group).within(s, "{0} behind")) }
        }
    };
    stat_tile(s, "Largest lag", Tone::Warning.when(is_slow), lag.counted(), remark)
}

fn letters(s: &Scene) -> Markup {
    let letters = s.load(DEAD_LETTERS);
    let total = letters.sum(|row| row.messages);
    let newest =
        letters.rows().iter().filter_map(|row| row.last).max().filter(|_| total.is_positive());
    let remark = html! { @if newest.is_some() { a href="/dead-letters" { (s.fill("Last one {0}", &[&relative(s, newest)])) } } };
    stat_tile(s, "Dead letters", Tone::Warning.when(total.is_positive()), total.counted(), remark)
}

fn disk(s: &Scene, nodes: &Data<Vec<BrokerRow>>) -> Markup {
    let (share, name) = brokers::fullest(nodes.rows());
    let value = nodes.figure(share).map(|share| percent(Some(share)));
    stat_tile(
        s,
        "Fullest disk",
        brokers::disk_tone(share),
        value,
        link("/brokers", name.unwrap_or_default()),
    )
}
