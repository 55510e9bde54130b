//! The pages of dead letters and of waiting messages.

use maud::{Markup, html};
use serde_json::Value;

use super::browser::{Browser, Kind};
use crate::commands::console::data::fields::{Fields, sum};
use crate::commands::console::data::sources::{DEAD_LETTERS, GROUP, ROUTE, WAITING};
use crate::commands::console::scene::{Data, Scene};
use crate::commands::console::ui::chart::chart;
use crate::commands::console::ui::frame::{head, missing, tabs};
use crate::commands::console::ui::numbers::{DASH, count, period, relative};
use crate::commands::console::ui::parts::{Tone, badge, empty, figure, page_of, results};
use crate::commands::console::ui::table::Table;
use crate::engine::protocol::names::DEAD_LETTER_TOPIC_PREFIX;

fn pending(s: &Scene, messages: Option<f64>) -> Markup {
    let text = |number: f64| s.fill("{0} pending", &[&count(number as i64)]);
    html! { @if let Some(number) = messages { (badge(Tone::Warning.when(number > 0.0), text(number))) } }
}

fn no_letters(s: &Scene) -> Markup {
    empty(
        s.say("No dead letters"),
        s.say("A message becomes a dead letter when its group has used up all retries."),
    )
}

pub fn groups(s: &Scene) -> Markup {
    let letters = s.ask(DEAD_LETTERS);
    let list = || {
        Table::new(s, letters.rows())
            .sorted_by("-messages")
            .link("Group", "group", "/dead-letters")
            .count("Pending", "messages")
            .number("Last dead letter", "last", |row| relative(s, row.int("last")))
            .list("", no_letters(s))
    };
    html! {
        (head(s, pending(s, sum(letters.rows(), "messages")), ""))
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
    let all = s.ask(DEAD_LETTERS);
    let messages = sum(all.rows().iter().filter(|row| row["group"] == group), "messages");
    html! {
        (head(s, pending(s, messages), html! { a.button href=(page_of("/groups", group)) { (s.say("Open group")) } }))
        @if route.is_not_found() { section.card { (no_letters(s)) } } @else { (Browser::new(s, Kind::DeadLetters).card()) }
    }
}

pub fn waiting(s: &Scene) -> Markup {
    let waiting = s.ask(WAITING);
    let total = |cause: &str| {
        let messages = sum(waiting.rows().iter().filter(|row| row["cause"] == cause), "messages");
        if waiting.is_known() {
            count(messages.unwrap_or_default() as i64)
        } else {
            DASH.to_owned()
        }
    };
    let (links, tab) =
        tabs(s, &[("messages", "Delayed messages", None), ("brokers", "By broker", None)]);
    html! {
        (head(s, "", ""))
        div.figures {
            (figure(s.say("With a delivery time"), Tone::Plain, total("timer"), ""))
            (figure(s.say("With a delay level"), Tone::Plain, total("delay"), ""))
            (figure(s.say("In open transactions"), Tone::Plain, total("transaction"), ""))
        }
        (links)
        @if tab == "brokers" { (by_broker(s, &waiting)) } @else { (Browser::new(s, Kind::Waiting).card()) }
    }
}

fn by_broker(s: &Scene, waiting: &Data) -> Markup {
    let cause = |row: &Value| match row.text("cause") {
        "timer" => s.say("With a delivery time").to_owned(),
        "transaction" => s.say("In open transactions").to_owned(),
        _ => s.fill(
            "Delay level {0} ({1})",
            &[
                &row.int("level"),
                &row["delayMs"].as_i64().map_or(DASH.to_owned(), |ms| period(s, ms)),
            ],
        ),
    };
    results(s, s.say("By broker"), waiting, || {
        Table::new(s, waiting.rows())
            .link("Broker", "brokerName", "/brokers")
            .column("Kind", "cause", cause)
            .count("Messages", "messages")
            .time("Next delivery, or oldest transaction", "next")
            .list("", empty(s.say("No messages are waiting"), ""))
    })
}
