//! The page of a message. The message browser shows its element `#detail` within a row.

use maud::{Markup, html};
use serde_json::Value;

use crate::commands::console::data::fields::Fields;
use crate::commands::console::data::sources::{DECODED, MESSAGE, TIMELINE, TRACE};
use crate::commands::console::data::template::typed;
use crate::commands::console::scene::{Scene, address};
use crate::commands::console::ui::body;
use crate::commands::console::ui::frame::{actions, dialog, head, missing};
use crate::commands::console::ui::numbers::{count, moment, size};
use crate::commands::console::ui::parts::{Tone, badge, card, facts, link, loaded, results};
use crate::commands::console::ui::table::Table;
use crate::engine::protocol::names::DEAD_LETTER_TOPIC_PREFIX;
use crate::engine::util::text::escaping::{one_line, printable};

/// Most bytes of a body that are shown as text or JSON, and in the hex dump.
const LONGEST_TEXT: usize = 100_000;
const LONGEST_DUMP: usize = 4096;
/// Most steps in the timeline.
const MOST_STEPS: usize = 100;

/// The bytes of the body of a message in the JSON of a command.
pub fn body_of(message: &Value) -> Vec<u8> {
    let Some(digits) = message["bodyHex"].as_str() else { return message.text("body").into() };
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    (0..digits.len()).step_by(2).filter_map(byte).collect()
}

pub fn page(s: &Scene) -> Markup {
    let found = s.require(MESSAGE);
    if found.is_not_found() {
        return missing(s, s.say("This message does not exist, or has expired"));
    }
    let (message, steps) = (found.value(), s.ask(TIMELINE));
    let keys = message.texts("keys").into_iter().take(3);
    let history = html! {
        (loaded(s, &steps, || timeline(s, steps.rows())))
        footer.command { code { (typed(&steps.words)) } }
    };
    html! {
        (head(s, html! { @for key in keys { (badge(Tone::Plain, one_line(key))) } }, actions(s, &[1, 0], &[])))
        div #detail .columns {
            section.card {
                (loaded(s, &found, || content(s, message)))
                footer.command { code { (typed(&found.words)) } }
            }
            (card(s.say("What happened to it"), "", history))
        }
        @if found.is_known() { (trace(s, message.text("msgId"))) }
    }
}

/// The body in each form, and the properties. Radio buttons choose one of them.
fn content(s: &Scene, message: &Value) -> Markup {
    let bytes = body_of(message);
    let text = message["body"].as_str().map(|text| {
        let end = (0..=LONGEST_TEXT.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
        &text[..end.unwrap_or_default()]
    });
    let json = decoded(s, message).or_else(|| body::json(text?));
    let cut = |most: usize| {
        html! {
            @if bytes.len() > most { p.dim { (s.fill("Only the first {0} are shown. The download has all of it.", &[&size(most as i64)])) } }
        }
    };
    let text = text.map(|text| html! { pre tabindex="0" { "\n" (printable(&text.replace("\r\n", "\n"))) } (cut(LONGEST_TEXT)) });
    let dump = html! { pre.hex tabindex="0" { (body::hex(&bytes[..bytes.len().min(LONGEST_DUMP)])) } (cut(LONGEST_DUMP)) };
    let forms = [
        json.map(|json| ("JSON", html! { div.json tabindex="0" { (json) } })),
        text.map(|text| (s.say("Text"), text)),
        Some((s.say("Hex"), dump)),
        Some((s.say("Properties"), properties(s, message))),
    ];
    let (group, file) = (message.text("offsetMsgId"), address(&s.path(), [("as", "body")]));
    html! {
        div.forms {
            @for (at, (name, content)) in forms.into_iter().flatten().enumerate() {
                label { input type="radio" name=(group) checked[at == 0]; (name) }
                div.form { (content) }
            }
            div.tools {
                @if message.has("body") { button type="button" data-copy=(file) data-done=(s.say("Copied")) { (s.say("Copy")) } }
                a href=(file) { (s.say("Download")) }
                @if s.viewer.user.may_change && !message.text("topic").starts_with(DEAD_LETTER_TOPIC_PREFIX) { a.inline data-dialog href=(dialog(&s.path(), 1, &[])) { (s.say("Edit and send again")) } }
                a.inline href=(s.with(&[])) { (s.say("Open")) }
            }
        }
    }
}

/// The protobuf body as JSON, if the address names its type.
fn decoded(s: &Scene, message: &Value) -> Option<Markup> {
    s.values.proto.as_ref().filter(|_| !s.get("type").is_empty())?;
    let [queue, offset] = ["queueId", "queueOffset"].map(|key| message.int(key).to_string());
    let page = s.ask_with(
        DECODED,
        &[("broker", message.text("brokerName")), ("queue", &queue), ("offset", &offset)],
    );
    let same = page.value().list("messages").iter().find(|own| own["msgId"] == message["msgId"])?;
    body::json(Some(same.text("body")).filter(|text| text.len() <= LONGEST_TEXT)?)
}

fn properties(s: &Scene, message: &Value) -> Markup {
    let text = |key| html! { (one_line(message.text(key))) };
    let own = message["properties"].as_object().into_iter().flatten();
    let own = own.map(|(name, value)| {
        (name.as_str(), html! { (one_line(value.as_str().unwrap_or_default())) })
    });
    let fixed = [
        (s.say("Message id"), text("msgId")),
        (s.say("Offset id"), text("offsetMsgId")),
        (s.say("Topic"), link("/topics", message.text("topic"))),
        (
            s.say("Queue"),
            html! { (link("/brokers", message.text("brokerName"))) " / " (message.int("queueId")) },
        ),
        (s.say("Offset"), html! { (count(message.int("queueOffset"))) }),
        (s.say("Tag"), text("tag")),
        (s.say("Keys"), html! { (one_line(&message.texts("keys").join(" "))) }),
        (s.say("Stored"), moment(message.int("storeTimestamp"))),
        (s.say("Size"), html! { (size(message.int("bodySize"))) }),
        (s.say("Retries"), html! { (message.int("reconsumeTimes")) }),
    ];
    facts(fixed.into_iter().chain(own))
}

fn timeline(s: &Scene, steps: &[Value]) -> Markup {
    let describe = |step: &Value| {
        let (host, attempts) = (step.text("host"), step.int("attempts"));
        match step.text("step") {
            "sent" => (Tone::Good, s.fill("Sent from {0}", &[&host])),
            "delayed" => (Tone::Plain, s.say("Held back until its delivery time").to_owned()),
            "prepared" => {
                (Tone::Plain, s.say("Held back until the end of its transaction").to_owned())
            }
            "stored" => (Tone::Good, s.fill("Stored on {0}", &[&host])),
            "failed" => (Tone::Warning, s.fill("Failed; retry {0} was scheduled", &[&attempts])),
            "retried" => (Tone::Warning, s.say("Offered again").to_owned()),
            "deadLetter" => (Tone::Bad, s.say("Became a dead letter").to_owned()),
            "consumed" => (Tone::Good, s.say("Consumed it").to_owned()),
            "filtered" => (Tone::Plain, s.say("Skipped it because of its tag").to_owned()),
            "pending" => (Tone::Plain, s.say("Has not reached it").to_owned()),
            _ => (Tone::Plain, s.say("State unknown").to_owned()),
        }
    };
    html! {
        ol.timeline {
            @for step in steps.iter().take(MOST_STEPS) {
                @let (tone, text) = describe(step);
                li class=(tone.class()) {
                    @if step.has("group") { (link("/groups", step.text("group"))) " · " }
                    span { (text) }
                    @if step.has("time") { small { (moment(step.int("time"))) } }
                }
            }
        }
        @if steps.len() > MOST_STEPS { p.dim { (s.fill("The command shows all {0} steps.", &[&steps.len()])) } }
    }
}

fn trace(s: &Scene, id: &str) -> Markup {
    let steps = s.ask_with(TRACE, &[("id", id)]);
    if steps.is_not_found() {
        return card(
            s.say("Trace"),
            "",
            html! { p.dim { (s.say("The clients of this message have recorded no trace.")) } },
        );
    }
    let kind = |row: &Value| match row.text("kind") {
        "produced" => s.say("Sent"),
        "ended" => s.say("Transaction ended"),
        _ => s.say("Consumed"),
    };
    let status = |row: &Value| match row.text("status") {
        "success" => badge(Tone::Good, s.say("Done")),
        "committed" => badge(Tone::Good, s.say("Committed")),
        "failed" => badge(Tone::Bad, s.say("Failed")),
        "rolledBack" => badge(Tone::Warning, s.say("Rolled back")),
        _ => badge(Tone::Plain, s.say("Not finished")),
    };
    results(s, s.say("Trace"), &steps, || {
        Table::new(s, steps.rows())
            .time("Time", "time")
            .column("Step", "kind", kind)
            .text("Group", "group")
            .text("Client", "clientHost")
            .count("Duration (ms)", "costMs")
            .column("Result", "status", status)
            .top(MOST_STEPS)
    })
}
