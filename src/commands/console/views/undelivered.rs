//! The pages of dead letters and of waiting messages.

use maud::{Markup, html};

use super::browser::{Browser, Kind};
use crate::data::sources::{DEAD_LETTERS, GROUP, ROUTE, WAITING};
use crate::scene::{Data, Scene};
use crate::ui::chart::chart;
use crate::ui::figure::Figure;
use crate::ui::frame::{head, missing, tabs};
use crate::ui::numbers::{DASH, period, relative};
use crate::ui::parts::{Tone, badge, empty, page_of, results, stat_tile};
use crate::ui::table::Table;
use rmq_messages::message::waiting::{Cause, WaitingRow};
use rmq_protocol::names::DEAD_LETTER_TOPIC_PREFIX;

fn pending(s: &Scene, messages: Figure<i64>) -> Markup {
    let text = messages.counted().within(s, "{0} pending");
    html! { @if !text.is_empty() { (badge(Tone::Warning.when(messages.is_positive()), text)) } }
}

fn no_letters(s: &Scene) -> Markup {
    empty(
        s.say("No dead letters"),
        s.say("A message becomes a dead letter when its group has used up all retries."),
    )
}

pub fn groups(s: &Scene) -> Markup {
    let letters = s.load(DEAD_LETTERS);
    let list = || {
        Table::new(s, letters.rows())
            .sorted_by("-messages")
            .link("Group", "group", "/dead-letters", |row| &row.group)
            .figures("Pending", "messages", &letters, |row| row.messages)
            .number("Last dead letter", |row| relative(s, row.last))
            .by("last", |row| row.last)
            .list("", no_letters(s))
    };
    html! {
        (head(s, pending(s, letters.sum(|row| row.messages)), ""))
        (results(s, s.say("Groups with dead letters"), &letters, list))
        (chart(s, s.say("Dead letters over time"), s.say("Messages"), &[(s.say("Pending"), "dead letters")]))
    }
}

pub fn letters(s: &Scene) -> Markup {
    let group = s.get("group");
    let route = s.require_with(ROUTE, &[("topic", &format!("{DEAD_LETTER_TOPIC_PREFIX}{group}"))]);
    if route.is_not_found() && s.require(GROUP).is_not_found() {
        return missing(s, s.say("This consumer group does not exist"));
    }
    let messages = s.load(DEAD_LETTERS).about(group, |row| row.messages);
    html! {
        (head(s, pending(s, messages), html! { a.button href=(page_of("/groups", group)) { (s.say("Open group")) } }))
        @if route.is_not_found() { section.card { (no_letters(s)) } } @else { (Browser::new(s, Kind::DeadLetters).card()) }
    }
}

pub fn waiting(s: &Scene) -> Markup {
    let waiting = s.load(WAITING);
    let total =
        |cause| waiting.sum(|row| if row.cause == cause { row.messages } else { 0 }).counted();
    let (links, tab) =
        tabs(s, &[("messages", "Delayed messages", None), ("brokers", "By broker", None)]);
    html! {
        (head(s, "", ""))
        div.figures {
            (stat_tile(s, "With a delivery time", Tone::Plain, total(Cause::Timer), ""))
            (stat_tile(s, "With a delay level", Tone::Plain, total(Cause::Delay), ""))
            (stat_tile(s, "In open transactions", Tone::Plain, total(Cause::Transaction), ""))
        }
        (links)
        @if tab == "brokers" { (by_broker(s, &waiting)) } @else { (Browser::new(s, Kind::Waiting).card()) }
    }
}

fn by_broker(s: &Scene, waiting: &Data<Vec<WaitingRow>>) -> Markup {
    let cause = |row: &WaitingRow| match row.cause {
        Cause::Timer => s.say("With a delivery time").to_owned(),
        Cause::Transaction => s.say("In open transactions").to_owned(),
        Cause::Delay => s.fill(
            "Delay level {0} ({1})",
            &[
                &row.level.unwrap_or_default(),
                &row.delay_ms.map_or(DASH.to_owned(), |ms| period(s, ms as i64)),
            ],
        ),
    };
    results(s, s.say("By broker"), waiting, || {
        Table::new(s, waiting.rows())
            .link("Broker", "brokerName", "/brokers", |row| &row.broker_name)
            .column("Kind", cause)
            .by("cause", |row| row.cause as i64)
            .count("Messages", "messages", |row| row.messages)
            .time("Next delivery, or oldest transaction", "next", |row| row.next)
            .list("", empty(s.say("No messages are waiting"), ""))
    })
}
