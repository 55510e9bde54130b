//! The page of a consumer group.

use std::collections::HashMap;

use maud::{Markup, html};
use serde_json::Value;

use super::{findings, lists};
use crate::commands::console::data::fields::{Fields, largest, sum};
use crate::commands::console::data::sources::{
    ASSIGNMENT, DEAD_LETTERS, FINDINGS, GROUP, GROUPS, MEMBERS, PROGRESS, STACKS,
};
use crate::commands::console::scene::{Data, Scene, address};
use crate::commands::console::ui::chart::{bar, chart};
use crate::commands::console::ui::frame::{actions, head, missing, tabs};
use crate::commands::console::ui::numbers::{DASH, count, rate, relative};
use crate::commands::console::ui::parts::{
    Tone, badge, card, empty, figure, link, page_of, results,
};
use crate::commands::console::ui::table::Table;
use crate::engine::protocol::names::RETRY_TOPIC_PREFIX;
use crate::engine::util::text::escaping::{one_line, printable};

pub fn page(s: &Scene) -> Markup {
    let (name, settings) = (s.get("group"), s.require(GROUP));
    // A group can have offsets or a retry topic without settings.
    if settings.is_not_found() && s.require(PROGRESS).is_not_found() {
        return missing(s, s.say("This consumer group does not exist"));
    }
    let (progress, members, groups) = (s.ask(PROGRESS), s.ask(MEMBERS), s.ask(GROUPS));
    let own = groups.rows().iter().find(|row| row["group"] == name).unwrap_or(&Value::Null);
    let (links, tab) = tabs(
        s,
        &[
            ("queues", "Queues", None),
            ("members", "Members", (!members.is_late()).then(|| members.rows().len())),
            ("settings", "Settings", None),
        ],
    );
    let state = match own.field("members").as_i64() {
        Some(0) => badge(Tone::Warning, s.say("Offline")),
        Some(_) => badge(Tone::Good, s.say("Online")),
        None => Markup::default(),
    };
    html! {
        (head(s, state, actions(s, &[0], &[1, 2, 5])))
        (figures(s, own, &progress))
        (reason(s, own, &progress))
        (findings::about(s, &s.peek(FINDINGS), "/groups", name))
        (links)
        @match tab {
            _ if !s.get("client").is_empty() => (stacks(s)),
            "members" => (member_list(s, &members)),
            "settings" => (results(s, s.say("Settings"), &settings, || setting_list(s, settings.rows()))),
            _ => {
                (queues(s, &progress, !members.rows().is_empty()))
                (chart(s, s.say("Lag over time"), s.say("Messages"), &[(s.say("Lag"), &format!("lag of {name}"))]))
            }
        }
    }
}

fn figures(s: &Scene, own: &Value, progress: &Data) -> Markup {
    let (tone, pace) = lists::pace(s, own);
    let lag = sum(progress.rows(), "diff").map_or(DASH.to_owned(), |lag| count(lag as i64));
    let arriving = own.number("inTps").map(|tps| s.fill("{0} arrive", &[&rate(s, Some(tps))]));
    let letters = s.peek(DEAD_LETTERS);
    let row = letters.rows().iter().find(|row| row["group"] == s.get("group"));
    let pending = row.map_or(0, |row| row.int("messages"));
    let review = html! { @if row.is_some() { a href=(page_of("/dead-letters", s.get("group"))) { (s.say("Review")) } } };
    let behind = own.has("behindMs").then(|| s.fill("{0} behind", &[&lists::behind(s, own)]));
    html! {
        div.figures {
            (figure(s.say("Lag"), Tone::Warning.when(tone == Tone::Warning), lag, behind.unwrap_or_default()))
            (figure(s.say("Consumed"), Tone::Plain, rate(s, own.number("consumeTps")), arriving.unwrap_or_default()))
            (figure(s.say("Catches up"), tone, pace, ""))
            (figure(s.say("Dead letters"), Tone::Warning.when(pending > 0), if letters.is_known() { count(pending) } else { DASH.to_owned() }, review))
        }
    }
}

/// Says why the group is behind.
fn reason(s: &Scene, own: &Value, progress: &Data) -> Markup {
    let [arriving, consumed] = ["inTps", "consumeTps"].map(|key| rate(s, own.number(key)));
    let text = match own.text("pace") {
        "offline" => s.say("The group is behind because no member is online.").to_owned(),
        "fallingBehind" => s.fill(
            "The group falls behind: messages arrive at {0}, and its members consume {1}.",
            &[&arriving, &consumed],
        ),
        _ => return Markup::default(),
    };
    let total = sum(progress.rows(), "diff").unwrap_or_default();
    let worst = largest(progress.rows(), "diff").filter(|_| progress.rows().len() > 2);
    let worst = worst.filter(|queue| queue.int("diff") as f64 > total * 0.8).map(|queue| {
        s.fill(
            "Most of the lag is in queue {0} of {1} on {2}.",
            &[&queue.int("queueId"), &queue.text("topic"), &queue.text("brokerName")],
        )
    });
    html! { p.notice.warning { (text) " " (worst.unwrap_or_default()) } }
}

fn queues(s: &Scene, progress: &Data, is_online: bool) -> Markup {
    if progress.is_not_found() {
        return card(
            s.say("Lag of each queue"),
            "",
            empty(s.say("This group has not consumed anything yet"), ""),
        );
    }
    let place = |row: &Value| {
        (row.text("topic").to_owned(), row.text("brokerName").to_owned(), row.int("queueId"))
    };
    let assigned = is_online.then(|| s.ask(ASSIGNMENT));
    let assigned = assigned.iter().flat_map(Data::rows).filter(|row| row["droped"] != true);
    let owners: HashMap<_, _> = assigned.map(|row| (place(row), row.text("clientId"))).collect();
    let most = largest(progress.rows(), "diff").map_or(0, |row| row.int("diff"));
    // Retry queues are of interest only while they hold something.
    let rows = progress
        .rows()
        .iter()
        .filter(|row| row.int("diff") > 0 || !row.text("topic").starts_with(RETRY_TOPIC_PREFIX));
    let next = |row: &Value| {
        let [queue, offset] = ["queueId", "consumerOffset"].map(|key| row.int(key).to_string());
        let query = [("broker", row.text("brokerName")), ("queue", &queue), ("offset", &offset)];
        html! { a href=(address(&page_of("/topics", row.text("topic")), query)) { (count(row.int("consumerOffset"))) } }
    };
    results(s, s.say("Lag of each queue"), progress, || {
        Table::new(s, rows)
            .sorted_by("-diff")
            .link("Topic", "topic", "/topics")
            .column("Queue", "brokerName", |row| {
                format!("{} / {}", row.text("brokerName"), row.int("queueId"))
            })
            .count("Lag", "diff")
            .column("Share", "", |row| bar(row.int("diff"), most, Tone::Plain))
            .column("Member", "", |row| {
                one_line(owners.get(&place(row)).unwrap_or(&DASH)).into_owned()
            })
            .number("Next offset", "consumerOffset", next)
            .number("Last consumed message", "lastConsumed", |row| {
                relative(s, row.int("lastConsumed"))
            })
            .list("", empty(s.say("This group has not consumed anything yet"), ""))
    })
}

fn member_list(s: &Scene, members: &Data) -> Markup {
    let nobody = empty(s.say("No member is online"), "");
    if members.is_not_found() {
        return card(s.say("Members"), "", nobody);
    }
    let subscriptions = |row: &Value| {
        let all = row["subscriptions"].as_object().into_iter().flatten();
        html! {
            @for (topic, filter) in all.filter(|(topic, _)| !topic.starts_with(RETRY_TOPIC_PREFIX)) {
                div { (link("/topics", topic)) " " code { (one_line(filter.as_str().unwrap_or_default())) } }
            }
        }
    };
    let stacks = |row: &Value| {
        html! {
            a href=(address(&s.path(), [("tab", "members"), ("client", row.text("clientId"))])) { (s.say("Stack traces")) }
        }
    };
    results(s, s.say("Members"), members, || {
        Table::new(s, members.rows())
            .text("Client", "clientId")
            .text("Address", "clientAddr")
            .text("Language", "language")
            .text("Version", "version")
            .column("Subscriptions", "", subscriptions)
            .column("Threads", "", stacks)
            .list("", nobody)
    })
}

fn stacks(s: &Scene) -> Markup {
    let stacks = s.ask(STACKS);
    results(s, s.say("Stack traces"), &stacks, || {
        match stacks
            .rows()
            .first()
            .map(|row| row.text("stacks"))
            .filter(|text| !text.trim().is_empty())
        {
            Some(text) => html! { pre tabindex="0" { (printable(text)) } },
            None => empty(s.say("Only Java clients report their stack traces."), ""),
        }
    })
}

fn setting_list(s: &Scene, rows: &[Value]) -> Markup {
    let switch = |key: &'static str| {
        move |row: &Value| {
            row.field(key).as_bool().map_or(DASH, |is_on| s.say(if is_on { "Yes" } else { "No" }))
        }
    };
    Table::new(s, rows)
        .link("Broker", "brokerName", "/brokers")
        .column("May consume", "", switch("config.consumeEnable"))
        .column("May broadcast", "", switch("config.consumeBroadcastEnable"))
        .count("Retries", "config.retryMaxTimes")
        .count("Retry queues", "config.retryQueueNums")
        .count("Reads from broker id", "config.brokerId")
        .list("", Markup::default())
}
