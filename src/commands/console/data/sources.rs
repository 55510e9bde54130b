//! The commands whose results the pages show. `template.rs` explains the words in braces.

/// A command that changes nothing.
#[derive(Clone, Copy)]
pub struct Source {
    /// Name in the addresses of downloads.
    pub name: &'static str,
    /// The command, without `rmq`.
    pub command: &'static str,
    /// Seconds between two runs while a page is open.
    pub period: u64,
}

/// Period of commands that run once for each page.
pub const ON_DEMAND: u64 = 3600;

macro_rules! sources {
    ($($name:ident, $period:expr, $command:expr;)*) => {
        $(pub const $name: Source = Source { name: stringify!($name), command: $command, period: $period };)*
        /// All sources.
        pub const SOURCES: &[Source] = &[$($name),*];
    };
}

/// `rmq message browse` with the options of the filter bar.
macro_rules! browse {
    ($rest:literal) => {
        concat!(
            "message browse --body={body?} --key={key?} --tag={tag?} --from={from?} --until={until?} ",
            "--broker={broker?} --queue={queue?} --where={where?} --sql={sql?} --proto={proto?} ",
            "--type={type?} --before={before?} --after={after?} ",
            $rest
        )
    };
}

sources! {
    FINDINGS,         60,        "doctor";
    BROKERS,          5,         "cluster list";
    BROKER_STATE,     5,         "broker status --broker={broker}";
    SETTINGS,         60,        "broker config get --broker={broker}";
    CHANGED_SETTINGS, 60,        "broker config get --changed --broker={broker}";
    CLUSTER_SETTINGS, 60,        "broker config get";
    TOPICS,           10,        "topic list --usage --internal{internal!}";
    ROUTE,            30,        "topic route -- {topic}";
    TOPIC,            5,         "topic describe -- {topic}";
    QUEUES,           5,         "topic status -- {topic}";
    RATES,            5,         "stats -- {topic}";
    MESSAGES,         ON_DEMAND, browse!("--offset={offset?} --count={count?} -- {topic}");
    LETTERS,          ON_DEMAND, browse!("--offset={offset?} --pending{!handled} --count=100 -- %DLQ%{group}");
    DELAYED,          ON_DEMAND, browse!("--waiting --count={count?} -- {topic?}");
    MESSAGE,          ON_DEMAND, "message get --no-track --topic={topic} -- {id}";
    DECODED,          ON_DEMAND, "message browse --broker={broker} --queue={queue} --offset={offset} --count=1 --proto={proto} --type={type} -- {topic}";
    TIMELINE,         10,        "message timeline --topic={topic} -- {id}";
    TRACE,            30,        "message trace -- {id}";
    GROUPS,           10,        "group lag --internal{internal!}";
    GROUP,            30,        "group describe -- {group}";
    PROGRESS,         5,         "group progress -- {group}";
    MEMBERS,          10,        "group clients -- {group}";
    ASSIGNMENT,       10,        "group running-info -- {group}";
    STACKS,           ON_DEMAND, "group running-info --stacks --client={client} -- {group}";
    DEAD_LETTERS,     15,        "dlq list";
    WAITING,          5,         "message waiting";
    CLIENTS,          10,        "client list";
    ACCOUNTS,         60,        "acl list";
    WHITE_LIST,       60,        "acl white-list get";
    ACCOUNT_FILES,    60,        "acl versions";
    RIGHTS,           60,        "acl show --topic={topic?} --group={group?} -- {account}";
    CHANGES,          10,        "console changes";
    EXPLANATIONS,     ON_DEMAND, "explain -- {text?}";
    FOUND,            ON_DEMAND, "find -- {text}";
}
