//! The pages of accounts, and the changes that were made in the console.

use maud::{Markup, html};
use serde_json::Value;

use crate::commands::console::data::fields::Fields;
use crate::commands::console::data::sources::{
    ACCOUNT_FILES, ACCOUNTS, CHANGES, CLUSTER_SETTINGS, RIGHTS, WHITE_LIST,
};
use crate::commands::console::scene::Scene;
use crate::commands::console::ui::frame::{actions, head, missing, tabs};
use crate::commands::console::ui::parts::{Tone, badge, empty, results};
use crate::commands::console::ui::table::Table;
use crate::engine::util::text::escaping::one_line;

/// The settings that switch access control on.
const SWITCHES: [&str; 3] = ["aclEnable", "authenticationEnabled", "authorizationEnabled"];
/// Most rows of the small tables, which have a row for each broker.
const MOST_ROWS: usize = 200;

pub fn page(s: &Scene) -> Markup {
    let (links, tab) = tabs(
        s,
        &[("accounts", "Accounts", None), ("changes", "Changes made in this console", None)],
    );
    html! { (head(s, "", "")) (links) @if tab == "changes" { (changes(s)) } @else { (accounts(s)) } }
}

fn accounts(s: &Scene) -> Markup {
    let (settings, accounts) = (s.ask(CLUSTER_SETTINGS), s.ask(ACCOUNTS));
    let is_on =
        |key: &str| settings.rows().iter().any(|row| row["key"] == key && row["value"] == "true");
    if settings.is_late() {
        return results(s, s.say("Accounts"), &settings, Markup::default);
    }
    if !settings.rows().is_empty() && !SWITCHES.into_iter().any(is_on) && accounts.rows().is_empty()
    {
        let text = s.say("Every client that reaches the brokers may do everything; aclEnable=true switches it on.");
        return html! { section.card { (empty(s.say("Access control is off"), text)) } };
    }
    let list = || {
        Table::new(s, accounts.rows())
            .sorted_by("account")
            .link("Account", "account", "/access")
            .text("Broker", "brokerName")
            .column("Administrator", "admin", |row| {
                s.say(if row["admin"] == true { "Yes" } else { "No" })
            })
            .text("Default for topics", "defaultTopicPerm")
            .text("Default for groups", "defaultGroupPerm")
            .text("Topics", "topicPerms")
            .text("Groups", "groupPerms")
            .list("", empty(s.say("No accounts"), ""))
    };
    html! {
        (results(s, s.say("Accounts"), &accounts, list))
        @if is_on("aclEnable") && accounts.error().is_none() { (files(s)) }
    }
}

/// The white lists and versions of the account files.
fn files(s: &Scene) -> Markup {
    let (lists, files) = (s.ask(WHITE_LIST), s.ask(ACCOUNT_FILES));
    html! {
        (results(s, s.say("Addresses that need no account"), &lists, || {
            Table::new(s, lists.rows()).text("Broker", "brokerName").text("Addresses", "unsignedFrom").top(MOST_ROWS)
        }))
        (results(s, s.say("Account files"), &files, || {
            let table = Table::new(s, files.rows()).text("Broker", "brokerName").text("File", "file");
            table.count("Version", "version").time("Changed", "changed").top(MOST_ROWS)
        }))
    }
}

fn changes(s: &Scene) -> Markup {
    let changes = s.ask(CHANGES);
    let result = |row: &Value| match row["done"] == true {
        true => badge(Tone::Good, s.say("Done")),
        false => badge(Tone::Bad, s.say("Failed")),
    };
    let command = |row: &Value| html! { code { (one_line(&row.text("command").chars().take(300).collect::<String>())) } };
    results(s, s.say("Changes made in this console"), &changes, || {
        Table::new(s, changes.rows())
            .time("Time", "time")
            .text("User", "user")
            .text("Address", "address")
            .column("Command", "command", command)
            .column("Result", "done", result)
            .list("", empty(s.say("No changes yet"), ""))
    })
}

pub fn account(s: &Scene) -> Markup {
    let rights = s.require(RIGHTS);
    if rights.is_not_found() {
        return missing(s, s.say("This account does not exist"));
    }
    let resource = |row: &Value| match row.text("resource") {
        "topic" => s.say("Topic"),
        "group" => s.say("Consumer group"),
        "administration" => s.say("Administration"),
        "address" => s.say("Address"),
        "cluster" => s.say("Cluster"),
        "namespace" => s.say("Namespace"),
        _ => s.say("All"),
    };
    let check = html! {
        form.bar action=(s.path()) {
            @for (name, label) in [("topic", "Topic"), ("group", "Consumer group")] {
                input name=(name) value=(s.get(name)) placeholder=(s.say(label)) aria-label=(s.say(label));
            }
            button.button { (s.say("Check permission")) }
        }
    };
    html! {
        (head(s, "", actions(s, &[0], &[])))
        (results(s, s.say("Permissions"), &rights, || {
            Table::new(s, rights.rows())
                .text("Broker", "brokerName")
                .column("Resource", "resource", resource)
                .text("Name", "name")
                .text("Permission", "right")
                .list(check, Markup::default())
        }))
    }
}
