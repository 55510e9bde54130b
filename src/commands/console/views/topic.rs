//! The page of a topic.

use maud::{Markup, html};
use serde_json::Value;

use super::browser::{Browser, Kind};
use crate::commands::console::data::fields::{Fields, largest, sum};
use crate::commands::console::data::sources::{QUEUES, RATES, ROUTE, TOPIC};
use crate::commands::console::scene::{Data, Scene, address};
use crate::commands::console::ui::chart::{bar, chart};
use crate::commands::console::ui::frame::{actions, dialog, head, missing, tabs};
use crate::commands::console::ui::numbers::{DASH, count, rate, relative};
use crate::commands::console::ui::parts::{Tone, badge, empty, figure, link, page_of, results};
use crate::commands::console::ui::table::Table;

pub fn page(s: &Scene) -> Markup {
    let (name, route) = (s.get("topic"), s.require(ROUTE));
    if route.is_not_found() {
        return missing(s, s.say("This topic does not exist"));
    }
    let (topic, rates) = (s.ask(TOPIC), s.ask(RATES));
    let groups: Vec<&Value> = rates.rows().iter().filter(|row| row.has("group")).collect();
    let queues = sum(route.rows(), "readQueueNums").map(|queues| queues as usize);
    let (links, tab) = tabs(
        s,
        &[
            ("messages", "Messages", None),
            ("groups", "Consumer groups", rates.is_known().then_some(groups.len())),
            ("queues", "Queues", queues),
            ("rates", "Rate", None),
            ("settings", "Settings", None),
        ],
    );
    let kind = topic.value().list("brokers").iter().find_map(|row| row["messageType"].as_str());
    html! {
        (head(s, html! { @if let Some(kind) = kind { (badge(Tone::Plain, kind)) } }, actions(s, &[0], &[1, 2])))
        (figures(s, &topic, &rates, &route))
        (links)
        @match tab {
            "groups" => (results(s, s.say("Consumer groups"), &rates, || consumers(s, groups))),
            "queues" => (queue_list(s)),
            "rates" => (chart(s, s.say("Traffic"), s.say("Messages per second"), &[(s.say("In"), &format!("in of {name}"))])),
            "settings" => (results(s, s.say("Settings"), &topic, || settings(s, topic.value()))),
            _ => (Browser::new(s, Kind::Topic).card()),
        }
    }
}

fn figures(s: &Scene, topic: &Data, rates: &Data, route: &Data) -> Markup {
    let (first, brokers) =
        (rates.rows().first().unwrap_or(&Value::Null), topic.value().list("brokers"));
    let whole = |number: Option<f64>| number.map_or(DASH.to_owned(), |number| count(number as i64));
    let day = first.number("inDay").map(|n| s.fill("{0} in 24 hours", &[&count(n as i64)]));
    let last = largest(brokers, "lastUpdated")
        .map(|row| s.fill("Last one {0}", &[&relative(s, row.int("lastUpdated"))]));
    let slowest = largest(rates.rows(), "behind").unwrap_or(&Value::Null);
    let names: Vec<&str> = route.rows().iter().map(|row| row.text("brokerName")).collect();
    html! {
        div.figures {
            (figure(s.say("Messages in"), Tone::Plain, rate(s, first.number("inTps")), day.unwrap_or_default()))
            (figure(s.say("Stored messages"), Tone::Plain, whole(sum(brokers, "messages")), last.unwrap_or_default()))
            (figure(s.say("Queues"), Tone::Plain, whole(sum(route.rows(), "readQueueNums")), names.join(", ")))
            (figure(s.say("Largest lag"), Tone::Plain, whole(slowest.number("behind")), link("/groups", slowest.text("group"))))
        }
    }
}

fn consumers(s: &Scene, groups: Vec<&Value>) -> Markup {
    let reset = |row: &Value| {
        let target =
            dialog(&page_of("/groups", row.text("group")), 0, &[("topic", s.get("topic"))]);
        html! { a.button.small data-dialog href=(target) { (s.say("Reset offsets")) } }
    };
    let table = Table::new(s, groups)
        .sorted_by("-behind")
        .link("Group", "group", "/groups")
        .count("Lag", "behind")
        .rate("Consumed", "outTps")
        .count("Consumed in 24 hours", "outDay");
    let table = if s.viewer.user.may_change { table.number("Action", "", reset) } else { table };
    table.list(
        "",
        empty(
            s.say("No consumer groups"),
            s.say("A group appears when its first consumer starts."),
        ),
    )
}

fn queue_list(s: &Scene) -> Markup {
    let queues = s.ask(QUEUES);
    let size = |row: &Value| row.int("maxOffset").saturating_sub(row.int("minOffset"));
    let most = queues.rows().iter().map(size).max().unwrap_or_default();
    let messages = |row: &Value| {
        let id = row.int("queueId").to_string();
        let target = address(&s.path(), [("broker", row.text("brokerName")), ("queue", &id)]);
        html! { a href=(target) { (count(size(row))) } }
    };
    results(s, s.say("Queues"), &queues, || {
        Table::new(s, queues.rows())
            .link("Broker", "brokerName", "/brokers")
            .count("Queue", "queueId")
            .number("Messages", "", messages)
            .column("Share", "", |row| bar(size(row), most, Tone::Plain))
            .count("First offset", "minOffset")
            .count("Next offset", "maxOffset")
            .time("Last message", "lastUpdated")
            .list("", Markup::default())
    })
}

fn settings(s: &Scene, topic: &Value) -> Markup {
    let permission = |row: &Value| match row.int("perm") & 6 {
        6 => badge(Tone::Good, s.say("Read and write")),
        4 => badge(Tone::Warning, s.say("Read only")),
        2 => badge(Tone::Warning, s.say("Write only")),
        _ => badge(Tone::Bad, s.say("None")),
    };
    Table::new(s, topic.list("brokers"))
        .link("Broker", "brokerName", "/brokers")
        .text("Cluster", "cluster")
        .count("Queues for reading", "readQueueNums")
        .count("Queues for writing", "writeQueueNums")
        .column("Permission", "perm", permission)
        .column("Message type", "", |row| {
            row["messageType"].as_str().unwrap_or(s.say("All")).to_owned()
        })
        .list("", Markup::default())
}
