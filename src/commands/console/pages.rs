//! The addresses of the web console, with their JSON and the changes that they offer.
//!
//! The JSON of a page consists of panels: results of commands. `views/` has the HTML of each page.
//! Addresses name panels and changes by their numbers, so new ones are added at the end of a list.
//! `data/template.rs` explains the words in braces. They are parts of the address, or a form asks for them.

use super::data::sources::{self, ON_DEMAND, Source};
use super::data::template::Values;

/// A page.
pub struct Page {
    /// Its address. Words in braces stand for any text.
    pub path: &'static str,
    /// Its title.
    pub title: &'static str,
    /// The parts of its JSON.
    pub panels: &'static [Panel],
    /// What it can change.
    pub changes: &'static [Change],
}

/// A part of the JSON of a page.
pub struct Panel {
    pub heading: &'static str,
    /// The command whose results are shown, without `rmq`. For a chart, the names of its lines in the
    /// history, separated by ` + `.
    pub command: &'static str,
    /// Seconds between two runs of the command while the page is open.
    pub period: u64,
    /// Most rows that are shown at a time.
    pub most_rows: usize,
    /// Whether the columns for `-o wide` are shown.
    pub is_wide: bool,
    /// Whether figures of the past are shown, instead of the results of a command.
    pub is_chart: bool,
}

/// A command that changes something.
pub struct Change {
    pub heading: &'static str,
    /// The command, without `rmq`.
    pub command: &'static str,
    /// Whether `--dry-run` shows the effect before.
    pub has_preview: bool,
    /// Whether the name of what the page shows must be typed, because the change cannot be undone.
    pub is_final: bool,
    /// The page to return to, if the change removes what this page shows.
    pub parent: Option<&'static str>,
    /// A command whose results fill the form: those whose JSON keys are names of gaps.
    /// Without `--dry-run`, its error is that of the preview.
    pub filled_by: Option<&'static str>,
}

const fn page(path: &'static str, title: &'static str, panels: &'static [Panel]) -> Page {
    Page { path, title, panels, changes: &[] }
}

const fn change(heading: &'static str, command: &'static str) -> Change {
    Change { heading, command, has_preview: true, is_final: false, parent: None, filled_by: None }
}

const fn panel(heading: &'static str, command: &'static str, period: u64) -> Panel {
    Panel { heading, command, period, most_rows: 100, is_wide: false, is_chart: false }
}

const fn chart(heading: &'static str, lines: &'static str) -> Panel {
    Panel { is_chart: true, ..panel(heading, lines, 30) }
}

const fn of(heading: &'static str, source: Source) -> Panel {
    panel(heading, source.command, source.period)
}

/// All pages.
#[rustfmt::skip]
pub const PAGES: &[Page] = &[
    page("/", "Overview", &[
        panel("Problems",                "doctor", 60),
        chart("Messages per second",     "in + out"),
        panel("Brokers",                 "cluster list", 5),
        panel("Largest lag",             "group list --sort-by=-LAG", 10).top(10),
        panel("Busiest topics",          "stats --active --sort-by=-IN/s", 10).top(10),
        panel("Groups with dead letters", "dlq list --sort-by=-MESSAGES", 60).top(10),
    ]),
    page("/brokers", "Brokers", &[
        panel("Load",                    "cluster list", 5).wide(),
        panel("Health",                  "cluster health", 10),
    ]),
    page("/brokers/{broker}", "Broker", &[
        panel("State",                   "broker status --broker={broker}", 5),
        panel("Changed settings",        "broker config get --changed --broker={broker}", 60),
        panel("All settings",            "broker config get --broker={broker}", 60),
    ]).changes(&[
        change("Change a setting",       "broker config set --broker={broker} -- {setting}"),
        change("Stop sends",             "broker wipe-write -- {broker}"),
        change("Allow sends",            "broker add-write -- {broker}"),
        change("Transfer the leader",    "cluster transfer-leader --to={member?} -- {broker}"),
        change("Drain the broker",       "broker drain -- {broker}"),
    ]),
    page("/topics", "Topics", &[
        panel("Topics",                  "topic list", 10),
        panel("Rates",                   "stats", 10),
    ]).changes(&[
        change("Create a topic",         "topic create --queues={queues=8} -- {topic}"),
    ]),
    page("/topics/{topic}", "Topic", &[
        chart("Messages per second",     "in of {topic}"),
        panel("Rates and groups",        "stats -- {topic}", 5),
        panel("Newest messages",         "message list --sort-by=-STORED -- {topic}", 2).wide(),
        panel("Messages with a key",     "message by-key -- {topic} {key}", ON_DEMAND).wide(),
        panel("Messages from a time",    "message list --count=100 --from={from} --until={until?} --queue={queue?} --tag={tag?} --sql={sql?} --body={body?} -- {topic}", ON_DEMAND).wide(),
        panel("Messages from an offset", "message by-offset --count={count=32} -- {topic} {broker} {queue} {offset}", ON_DEMAND).wide(),
        panel("Queues",                  "topic status -- {topic}", 5),
        panel("Settings",                "topic describe -- {topic}", 60),
        panel("Route",                   "topic route -- {topic}", 60),
    ]).changes(&[
        change("Send a message",         "produce --tag={tag?} --key={keys?} -- {topic} {body}").at_once()
            .filled_by(sources::ROUTE.command),
        change("Change the queues",      "topic update --queues={queues} -- {topic}"),
        change("Delete the topic",       "topic delete -- {topic}").named().leading_to("/topics"),
    ]),
    page("/topics/{topic}/messages/{id}", "Message", &[
        panel("Message",                 "message get --topic={topic} -- {id}", 60),
        panel("Trace",                   "message trace -- {id}", 10),
    ]).changes(&[
        change("Send it again",          "message resend --topic={topic} --to={to?} -- {id}"),
        change("Edit and send again",    "message resend --topic={topic} --tag={tag*} --keys={keys*} --body={body?} --to={to?} -- {id}").at_once()
            .filled_by("message get --no-track --topic={topic} -- {id}"),
    ]),
    page("/groups", "Consumer groups", &[
        panel("Consumer groups",         "group list", 10),
    ]).changes(&[
        change("Create a group",         "group create --retries={retries=16} -- {group}"),
    ]),
    page("/groups/{group}", "Consumer group", &[
        chart("Lag over time",           "lag of {group}"),
        panel("Progress",                "group progress -- {group}", 5),
        panel("Members",                 "group clients -- {group}", 5),
        panel("What the members do",     "group running-info -- {group}", 10),
        panel("Stack traces",            "group running-info --stacks --client={client} -- {group}", ON_DEMAND),
        panel("Settings",                "group describe -- {group}", 60),
        panel("Dead letters",            "dlq list -- {group}", 60).wide(),
    ]).changes(&[
        change("Reset offsets",          "offset reset --to={time=1h} --all-topics{!topic} -- {group} {topic?}").named(),
        change("Skip the lag",           "offset skip -- {group} {topic}").named(),
        change("Copy the offsets to another group", "offset clone -- {group} {to} {topic}"),
        change("Resend all dead letters", "dlq resend --all -- {group}"),
        change("Resend one dead letter", "dlq resend --id={id} -- {group}"),
        change("Delete the group",       "group delete --offsets -- {group}").named().leading_to("/groups"),
    ]),
    page("/dead-letters", "Dead letters", &[
        chart("Dead letters over time",  "dead letters"),
        panel("Groups with dead letters", "dlq list --sort-by=-MESSAGES", 10),
    ]),
    page("/dead-letters/{group}", "Dead letters", &[
        of("Dead letters",               sources::LETTERS),
    ]).changes(&[
        change("Resend selected",        "dlq resend --id={ids+} -- {group}"),
        change("Discard selected",       "dlq discard --id={ids+} -- {group}"),
        change("Resend all",             "dlq resend --all --where={where?} --proto={proto?} --type={type?} --rate={rate?} -- {group}"),
        change("Discard all",            "dlq discard --all --where={where?} --proto={proto?} --type={type?} -- {group}").named(),
    ]),
    page("/waiting", "Waiting", &[
        panel("Delayed messages and open transactions", "message waiting", 5),
    ]).changes(&[
        change("Recall selected",        "message recall -- {ids+}").named(),
    ]),
    page("/clients", "Clients", &[
        panel("Producers and consumers", "client list", 10),
    ]),
    page("/access", "Access", &[
        panel("Accounts",                "acl list", 60),
        panel("Addresses without an account", "acl white-list get", 60),
        panel("Versions",                "acl versions", 60),
        panel("Changes made in this console", "console changes", 10),
    ]),
    page("/access/{account}", "Account", &[
        panel("Permissions",             "acl show -- {account}", 60),
        panel("Permission for a topic",  "acl show --topic={topic} -- {account}", ON_DEMAND),
        panel("Permission for a group",  "acl show --group={group} -- {account}", ON_DEMAND),
    ]).changes(&[
        change("Change a permission for a topic", "acl set --topic={permission} -- {account}"),
    ]),
    page("/explain", "Explain", &[
        panel("Code or error message",   "explain -- {text}", ON_DEMAND),
    ]),
    page(FIND, "Search", &[
        panel("Found",                   "find -- {text}", ON_DEMAND),
    ]),
];

/// Path of the page to which the search field of all pages leads.
pub const FIND: &str = "/find";

impl Page {
    const fn changes(self, changes: &'static [Change]) -> Self {
        Self { changes, ..self }
    }

    /// What the page is about: the last word of its path. `None` for pages in the menu.
    pub fn subject<'v>(&self, values: &'v Values) -> Option<&'v str> {
        let word = self.path.rsplit('{').next()?;
        values.path.get(word.trim_end_matches('}')).map(String::as_str)
    }

    /// The text that confirms a final change: the subject, or else the verb of the command.
    pub fn confirmation<'v>(&self, change: &Change, values: &'v Values) -> &'v str {
        self.subject(values).or(change.command.split(' ').nth(1)).unwrap_or_default()
    }
}

/// The page for all other addresses.
pub const NOT_FOUND: Page = page("", "Not found", &[]);

impl Panel {
    /// Shows only `rows` rows at a time.
    const fn top(self, rows: usize) -> Self {
        Self { most_rows: rows, ..self }
    }

    /// Shows all columns.
    const fn wide(self) -> Self {
        Self { is_wide: true, ..self }
    }
}

impl Change {
    /// For a change without `--dry-run`.
    const fn at_once(self) -> Self {
        Self { has_preview: false, ..self }
    }

    /// For a change that cannot be undone.
    const fn named(self) -> Self {
        Self { is_final: true, ..self }
    }

    /// For a change that removes what the page shows. The page `parent` follows.
    const fn leading_to(self, parent: &'static str) -> Self {
        Self { parent: Some(parent), ..self }
    }

    /// For a change whose form `command` fills.
    const fn filled_by(self, command: &'static str) -> Self {
        Self { filled_by: Some(command), ..self }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::PAGES;
    use super::sources::SOURCES;
    use crate::commands::console::data::panel::parsed;
    use crate::commands::console::data::template::{filled, gaps};
    use crate::commands::table::COMMANDS;

    /// Parses `command` with its necessary gaps, and once with each of the others too.
    fn check(command: &'static str, preview: &str, is_view: bool) {
        let value = |name| match name {
            "setting" | "permission" => "a=PUB",
            "from" | "until" | "time" => "10m",
            "before" | "after" => "1:broker-a:0:7",
            // Valid as a name and as a number.
            _ => "7",
        };
        let optional = gaps(command).filter(|gap| gap.is_optional).map(|gap| Some(gap.name));
        for chosen in optional.chain([None]) {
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
        for page in PAGES {
            for panel in page.panels.iter().filter(|panel| !panel.is_chart) {
                check(panel.command, "", true);
            }
            for change in page.changes {
                check(change.command, if change.has_preview { "--dry-run" } else { "" }, false);
                if let Some(command) = change.filled_by {
                    check(command, "", true);
                }
            }
        }
    }
}
