//! Checks that the pages of the console name valid commands.

use std::collections::BTreeMap;

use crate::table::COMMANDS;
use rmq_console::api::panels;
use rmq_console::data::command::parsed;
use rmq_console::data::page::UNDO;
use rmq_console::data::sources::{SOURCES, download_command};
use rmq_console::data::template::{filled, gaps};
use rmq_console::pages::PAGES;

/// Parses `command` with only its required placeholders, and then once with each optional one.
fn check(command: &'static str, preview: &str, is_view: bool) {
    let value = |name| match name {
        "setting" | "permission" | "properties" => "a=PUB",
        "from" | "until" | "time" | "delay" => "10m",
        "before" | "after" => "1:broker-a:0:7",
        "encoding" => "gbk",
        // Valid as a name and as a number.
        _ => "7",
    };

    let optional = gaps(command).filter(|gap| gap.is_optional);
    let mut choices = Vec::from_iter(optional.map(|gap| Some(gap.name)));
    // `limit set` needs at least one of its options.
    if !command.starts_with("limit set") {
        choices.push(None);
    }

    for chosen in choices {
        // The file and the type of protobuf come together.
        let is_chosen = |name| match chosen {
            Some("proto" | "type") => matches!(name, "proto" | "type"),
            _ => chosen == Some(name),
        };

        let given = gaps(command).filter(|gap| !gap.is_optional || is_chosen(gap.name));
        let values = given.map(|gap| (gap.name.to_owned(), value(gap.name).to_owned()));
        let mut words = filled(command, &values.collect::<BTreeMap<_, _>>()).unwrap();
        let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
        words.splice(end..end, preview.split_whitespace().map(str::to_owned));

        let (row, _) = parsed(&COMMANDS, &words).unwrap_or_else(|e| panic!("{words:?}: {e}"));
        assert_eq!(row.is_view, is_view, "{command}");
    }
}

#[test]
fn every_command_of_a_page_is_valid() {
    SOURCES.iter().for_each(|source| check(source.command, "", true));
    SOURCES.iter().for_each(|source| check(download_command(source), "", true));
    for (_, page) in PAGES {
        assert!(!panels::of_page(page).is_empty(), "{}", page.path);
        for panel in panels::of_page(page).iter().filter(|panel| !panel.is_chart) {
            check(panel.command, "", true);
        }
        for change in page.changes.iter().filter(|change| change.command != UNDO) {
            check(change.command, "--dry-run", false);
        }
    }
}
