//! The results of the search field, and the explanations of errors.

use maud::{Markup, html};

use crate::data::sources::{EXPLANATIONS, FOUND};
use crate::scene::{Scene, address};
use crate::ui::frame::head;
use crate::ui::numbers::DASH;
use crate::ui::parts::{Tone, badge, card, command, empty, facts, link, loaded, message_page};
use crate::ui::table::Table;
use rmq_admin::view::{Found, FoundKind};
use rmq_diagnosis::explain::Explanation;
use rmq_util::text::escaping::one_line;

/// Most explanations that are shown in full.
const MAX_EXPLAINED: usize = 10;

pub fn found(s: &Scene) -> Markup {
    let hint = s.say("The search finds parts of names, and complete message keys and ids. To search in bodies, open a topic.");
    if s.get("text").is_empty() {
        return html! { (head(s, "", "")) section.card { (empty(s.say("Type into the search field"), hint)) } };
    }

    let found = s.load(FOUND);
    let kind = |row: &Found| match row.kind {
        FoundKind::Topic => "Topic",
        FoundKind::Group => "Consumer group",
        FoundKind::Client => "Client",
        FoundKind::Message => "Message",
    };
    let name = |row: &Found| match row {
        Found { id: Some(id), topic: Some(topic), .. } => {
            html! { a href=(message_page(topic, id)) { (id) } }
        }
        Found { client: Some(client), .. } => {
            html! { a href=(address("/clients", [("find", client.as_str())])) { (client) } }
        }
        Found { group: Some(group), .. } => link("/groups", group),
        Found { topic, .. } => link("/topics", topic.as_deref().unwrap_or_default()),
    };
    let place = |row: &Found| match (row.kind, &row.topic, &row.group) {
        (FoundKind::Message, Some(topic), _) => link("/topics", topic),
        (FoundKind::Client, _, Some(group)) => html! { (group) },
        _ => Markup::default(),
    };

    let nothing = || empty(s.say("Nothing found"), hint);
    let list = || {
        Table::new(s, found.rows())
            .column("Name", |row| html! { (name(&row.found)) @if let Some(name) = &row.lite_topic { " / " (one_line(name)) } })
            .column("Kind", |row| badge(Tone::Plain, s.say(kind(&row.found))))
            .by("kind", |row| row.found.kind as i64)
            .column("Topic or group", |row| place(&row.found))
            .by("topic", |row| row.found.topic.as_deref())
            .time("Stored", "storeTimestamp", |row| row.store_timestamp)
            .column("Tag", |row| html! { @if let Some(tag) = &row.tag { (badge(Tone::Plain, one_line(tag))) } })
            .column("Body", |row| html! { @if let Some(start) = &row.body_start { code { (one_line(start)) } } })
            .list("", nothing())
    };

    html! {
        (head(s, "", ""))
        section.card { @if found.is_not_found() { (nothing()) } @else { (loaded(s, &found, list)) } (command(s, &found)) }
    }
}

pub fn explanations(s: &Scene) -> Markup {
    let found = s.load(EXPLANATIONS);
    let label = s.say("Response code or error message");
    let is_list = found.rows().len() > MAX_EXPLAINED;
    let name = |row: &Explanation| html! { a href=(address(&s.path(), [("text", row.what)])) { code { (row.what) } } };
    let list = || {
        if !is_list {
            return Markup::default();
        }
        Table::new(s, found.rows())
            .column("Name", name)
            .by("what", |row| row.what)
            .column("Code", |row| row.code.map_or(DASH.to_owned(), |code| code.to_string()))
            .by("code", |row| row.code.map(i64::from))
            .column("Meaning", |row| s.translate(row.meaning))
            .by("meaning", |row| row.meaning)
            .list("", Markup::default())
    };

    let in_full = if is_list { &[] } else { found.rows() };
    html! {
        (head(s, "", ""))
        section.card {
            form.bar.filters action=(s.path()) {
                input type="search" name="text" value=(s.get("text")) placeholder=(label) aria-label=(label);
                button.button.primary { (s.say("Explain")) }
            }
            (loaded(s, &found, list))
            (command(s, &found))
        }
        @for row in in_full {
            @let parts = [("Meaning", row.meaning), ("Cause", row.cause), ("Fix", row.fix)];
            (card(row.what, html! { @if let Some(code) = row.code { (badge(Tone::Plain, code)) } },
                facts(parts.map(|(name, text)| (s.say(name), s.translate(text))))))
        }
    }
}
