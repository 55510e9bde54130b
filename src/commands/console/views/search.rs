//! The results of the search field, and the explanations of errors.

use maud::{Markup, html};
use serde_json::Value;

use crate::commands::console::data::fields::Fields;
use crate::commands::console::data::sources::{EXPLANATIONS, FOUND};
use crate::commands::console::scene::{Scene, address};
use crate::commands::console::ui::frame::head;
use crate::commands::console::ui::parts::{
    Tone, badge, card, command, empty, facts, link, loaded, message_page,
};
use crate::commands::console::ui::table::Table;

/// Most explanations that are shown in full.
const MOST_EXPLAINED: usize = 10;

pub fn found(s: &Scene) -> Markup {
    let hint = s.say("The search finds parts of names, and complete message keys and ids. To search in bodies, open a topic.");
    if s.get("text").is_empty() {
        return html! { (head(s, "", "")) section.card { (empty(s.say("Type into the search field"), hint)) } };
    }
    let found = s.ask(FOUND);
    let kind = |row: &Value| match row.text("kind") {
        "topic" => "Topic",
        "group" => "Consumer group",
        "client" => "Client",
        _ => "Message",
    };
    let name = |row: &Value| match row.text("kind") {
        "topic" => link("/topics", row.text("topic")),
        "group" => link("/groups", row.text("group")),
        "client" => {
            html! { a href=(address("/clients", [("find", row.text("client"))])) { (row.text("client")) } }
        }
        _ => {
            html! { a href=(message_page(row.text("topic"), row.text("id"))) { (row.text("id")) } }
        }
    };
    let place = |row: &Value| match row.text("kind") {
        "message" => link("/topics", row.text("topic")),
        "client" => html! { (row.text("group")) },
        _ => Markup::default(),
    };
    let nothing = || empty(s.say("Nothing found"), hint);
    let list = || {
        let table = Table::new(s, found.rows()).column("Name", "", name);
        table
            .column("Kind", "kind", |row| badge(Tone::Plain, s.say(kind(row))))
            .column("Topic or group", "topic", place)
            .list("", nothing())
    };
    html! {
        (head(s, "", ""))
        section.card { @if found.is_not_found() { (nothing()) } @else { (loaded(s, &found, list)) } (command(s, &found)) }
    }
}

pub fn explanations(s: &Scene) -> Markup {
    let (found, label) = (s.ask(EXPLANATIONS), s.say("Response code or error message"));
    let is_list = found.rows().len() > MOST_EXPLAINED;
    let name = |row: &Value| html! { a href=(address(&s.path(), [("text", row.text("what"))])) { code { (row.text("what")) } } };
    let list = || {
        html! {
            @if is_list {
                (Table::new(s, found.rows()).column("Name", "what", name).text("Code", "code")
                    .column("Meaning", "meaning", |row| s.told(row.text("meaning"))).list("", Markup::default()))
            }
        }
    };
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
        @for row in found.rows().iter().filter(|_| !is_list) {
            @let parts = [("Meaning", "meaning"), ("Cause", "cause"), ("Fix", "fix")];
            (card(row.text("what"), html! { @if row.has("code") { (badge(Tone::Plain, row.int("code"))) } },
                facts(parts.map(|(name, key)| (s.say(name), s.told(row.text(key)))))))
        }
    }
}
