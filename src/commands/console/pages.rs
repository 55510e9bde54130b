//! The pages of the web console. A page is a list of commands whose results it shows, and of commands that
//! change something.
//!
//! To add something to the console, add a row here. `template.rs` explains the words in braces. They are
//! parts of the page's address, or else the page asks for them.

/// A page.
pub struct Page {
    /// Its address. Words in braces stand for any text.
    pub path: &'static str,
    /// Its title. Pages without words in braces are in the menu.
    pub title: &'static str,
    /// What it shows.
    pub panels: &'static [Panel],
    /// What it can change.
    pub changes: &'static [Change],
}

/// A part of a page.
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

/// Period of panels that change only with what is typed into their forms.
const ON_DEMAND: u64 = 3600;

/// All pages, in the order of the menu.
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
        change("Stop sends to it",       "broker wipe-write -- {broker}"),
        change("Allow sends to it",      "broker add-write -- {broker}"),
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
        change("Send a message",         "produce --tag={tag?} --key={keys?} -- {topic} {body}").at_once(),
        change("Change the queues",      "topic update --queues={queues} -- {topic}"),
        change("Delete the topic",       "topic delete -- {topic}").named().leading_to("/topics"),
    ]),
    page("/topics/{topic}/messages/{id}", "Message", &[
        panel("Message",                 "message get --topic={topic} -- {id}", 60),
        panel("Trace",                   "message trace -- {id}", 10),
    ]).changes(&[
        change("Send it again",          "message resend --topic={topic} --to={to?} -- {id}"),
        change("Edit and send again",    "message resend --topic={topic} --tag={tag*} --keys={keys*} --body={body?} -- {id}").at_once()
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
        change("Move to a time",         "offset reset --to-time={time} -- {group} {topic}").named(),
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
    page("/waiting", "Waiting", &[
        panel("Delayed messages and open transactions", "message waiting", 5),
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
    page(FIND, "Found", &[
        panel("Found",                   "find -- {text}", ON_DEMAND),
    ]),
];

/// Path of the page to which the search field of all pages leads.
pub const FIND: &str = "/find";

impl Page {
    const fn changes(self, changes: &'static [Change]) -> Self {
        Self { changes, ..self }
    }

    /// Whether the menu has the page.
    pub fn is_in_menu(&self) -> bool {
        !self.path.contains('{') && self.path != FIND
    }
}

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
