//! The cards about the space of topics and about rate limits.

use maud::{Markup, html};

use crate::data::sources::LIMITS;
use crate::scene::{Data, Scene};
use crate::ui::numbers::{DASH, count};
use crate::ui::parts::{Tone, badge, empty, link, results};
use crate::ui::table::Table;
use rmq_administration::policies::limit::LimitRow;
use rmq_administration::topic::sizes::SizeRow;
use rmq_protocol::bodies::policy::{OwnerKind, Rate};
use rmq_util::text::size_text;

pub fn space(s: &Scene, sizes: &Data<Vec<SizeRow>>) -> Markup {
    let kept_by =
        |row: &SizeRow| html! { @for group in &row.space.kept_by { (link("/groups", group)) " " } };
    let rule =
        s.say("All topics share the log files. Space is freed when none needs the oldest file.");
    results(s, s.say("Disk space"), sizes, || {
        Table::new(s, sizes.rows())
            .sorted_by("-bytes")
            .link("Topic", "topic", "/topics", |row| &row.space.topic)
            .link("Broker", "brokerName", "/brokers", |row| &row.broker_name)
            .count("Stored messages", "messages", |row| row.space.messages)
            .number("Size", |row| size_text(row.space.bytes))
            .by("bytes", |row| row.space.bytes)
            .text("Retention", "retention", |row| row.space.retention.as_deref().unwrap_or(DASH))
            .count("In the oldest file", "inOldestFile", |row| row.space.in_oldest_file)
            .column("Kept by", kept_by)
            .list(html! { span.dim { (rule) } }, Markup::default())
    })
}

/// The limits of the topic, group or account of the page.
pub fn limits(s: &Scene, kind: OwnerKind) -> Markup {
    let all = s.load(LIMITS);
    // The name of the kind is also the name of the parameter in the path of the page.
    let owner = kind.named(s.get(kind.name()));
    let limits: Vec<&LimitRow> = all.rows().iter().filter(|row| row.state.owner == owner).collect();

    let rate = |row: &LimitRow| {
        s.say(match row.state.rate {
            Rate::SendMessages => "Messages sent per second",
            Rate::SendBytes => "Bytes sent per second",
            Rate::ReceiveMessages => "Messages received per second",
            Rate::ReceiveBytes => "Bytes received per second",
        })
    };
    let state = |row: &LimitRow| {
        if row.state.reached {
            badge(Tone::Warning, s.say("Reached"))
        } else {
            badge(Tone::Good, s.say("Not reached"))
        }
    };

    results(s, s.say("Rate limits"), &all, || match limits.len() {
        0 => empty(s.say("No limit"), ""),
        rows => Table::new(s, limits)
            .column("Broker", |row| link("/brokers", &row.broker_name))
            .column("Rate", rate)
            .number("Limit", |row| row.state.amount())
            .column("Last minute", state)
            .number("Refused sends", |row| count(row.state.refused as i64))
            .number("Dropped sends", |row| count(row.state.dropped as i64))
            .top(rows),
    })
}
