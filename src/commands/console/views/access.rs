//! The pages of accounts, and the changes that were made in the console.

use maud::{Markup, html};

use super::change::undo_dialog;
use super::policies;
use crate::data::sources::{
    ACCOUNT_FILES, ACCOUNTS, CHANGES, CLUSTER_SETTINGS, RIGHTS, WHITE_LIST,
};
use crate::journal::ConsoleChange;
use crate::scene::Scene;
use crate::ui::frame::{actions, head, missing, tabs};
use crate::ui::numbers::DASH;
use crate::ui::parts::{Tone, badge, empty, results};
use crate::ui::table::Table;
use rmq_administration::acl::show::{Resource, RightRow};
use rmq_protocol::bodies::policy::OwnerKind;
use rmq_util::text::escaping::one_line;

/// The settings that switch access control on.
const SWITCHES: [&str; 3] = ["aclEnable", "authenticationEnabled", "authorizationEnabled"];
/// Most rows of the small tables, which have a row for each broker.
const MAX_ROWS: usize = 200;

pub fn page(s: &Scene) -> Markup {
    let (links, tab) = tabs(
        s,
        &[("accounts", "Accounts", None), ("changes", "Changes made in this console", None)],
    );
    html! { (head(s, "", "")) (links) @if tab == "changes" { (changes(s)) } @else { (accounts(s)) } }
}

fn accounts(s: &Scene) -> Markup {
    let settings = s.load(CLUSTER_SETTINGS);
    let accounts = s.load(ACCOUNTS);
    let is_on = |key: &str| {
        settings.rows().iter().any(|row| row.key.as_str() == key && row.value.as_str() == "true")
    };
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
            .link("Account", "account", "/access", |row| &row.account)
            .text("Broker", "brokerName", |row| &row.broker_name)
            .column("Administrator", |row| s.say(if row.admin { "Yes" } else { "No" }))
            .by("admin", |row| i64::from(row.admin))
            .text("Default for topics", "defaultTopicPerm", |row| {
                row.default_topic_perm.as_deref().unwrap_or(DASH)
            })
            .text("Default for groups", "defaultGroupPerm", |row| {
                row.default_group_perm.as_deref().unwrap_or(DASH)
            })
            .column("Topics", |row| one_line(&row.topic_perms.join(", ")).into_owned())
            .column("Groups", |row| one_line(&row.group_perms.join(", ")).into_owned())
            .list("", empty(s.say("No accounts"), ""))
    };
    html! {
        (results(s, s.say("Accounts"), &accounts, list))
        @if is_on("aclEnable") && accounts.error().is_none() { (files(s)) }
    }
}

/// The white lists and versions of the account files.
fn files(s: &Scene) -> Markup {
    let lists = s.load(WHITE_LIST);
    let files = s.load(ACCOUNT_FILES);
    html! {
        (results(s, s.say("Addresses that need no account"), &lists, || {
            Table::new(s, lists.rows()).text("Broker", "brokerName", |row| &row.broker_name).text("Addresses", "unsignedFrom", |row| &row.unsigned_from).top(MAX_ROWS)
        }))
        (results(s, s.say("Account files"), &files, || {
            let table = Table::new(s, files.rows()).text("Broker", "brokerName", |row| &row.broker_name).text("File", "file", |row| &row.file);
            table.count("Version", "version", |row| row.version).time("Changed", "changed", |row| Some(row.changed)).top(MAX_ROWS)
        }))
    }
}

fn changes(s: &Scene) -> Markup {
    let changes = s.load(CHANGES);
    let result = |row: &ConsoleChange| {
        if row.done { badge(Tone::Good, s.say("Done")) } else { badge(Tone::Bad, s.say("Failed")) }
    };
    let command = |row: &ConsoleChange| html! { code { (one_line(&row.command.chars().take(300).collect::<String>())) } };
    let undo = |row: &ConsoleChange| {
        html! { @if let Some(target) = undo_dialog(row) { a.button.small data-dialog href=(target) { (s.say("Undo")) } } }
    };
    results(s, s.say("Changes made in this console"), &changes, || {
        let table = Table::new(s, changes.rows())
            .time("Time", "time", |row| Some(row.time))
            .text("User", "user", |row| row.user.as_deref().unwrap_or(DASH))
            .text("Address", "address", |row| &row.address)
            .column("Command", command)
            .by("command", |row| row.command.as_str())
            .column("Result", result)
            .by("done", |row| i64::from(row.done));
        if s.viewer.user.may_change { table.number("Action", undo) } else { table }
            .list("", empty(s.say("No changes yet"), ""))
    })
}

pub fn account(s: &Scene) -> Markup {
    let rights = s.require(RIGHTS);
    if rights.is_not_found() {
        return missing(s, s.say("This account does not exist"));
    }

    let resource = |row: &RightRow| match row.resource {
        Resource::Topic => s.say("Topic"),
        Resource::Group => s.say("Consumer group"),
        Resource::Administration => s.say("Administration"),
        Resource::Address => s.say("Address"),
        Resource::Cluster => s.say("Cluster"),
        Resource::Namespace => s.say("Namespace"),
        Resource::Everything => s.say("All"),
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
        // The numbers are positions in this page's changes in `pages/mod.rs`: change a permission,
        // and set rate limits.
        (head(s, "", actions(s, &[0, 1], &[])))
        (results(s, s.say("Permissions"), &rights, || {
            Table::new(s, rights.rows())
                .text("Broker", "brokerName", |row| &row.broker_name)
                .column("Resource", resource).by("resource", |row| row.resource as i64)
                .text("Name", "name", |row| row.name.as_deref().unwrap_or(DASH))
                .text("Permission", "right", |row| &row.right)
                .list(check, Markup::default())
        }))
        (policies::limits(s, OwnerKind::Account))
    }
}
