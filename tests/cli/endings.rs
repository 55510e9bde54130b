//! Checks that every command has a snapshot of each way in which it can end. These ways follow from
//! the exit codes that the help text of the command lists. A table in this file lists the
//! exceptions with their reasons. Help texts need no snapshots, because `man/` contains them and
//! `tests/tidy/` checks `man/`.

use std::path::Path;

use rmq::commands::cli::error::Kind;
use rmq::commands::parser::Row;
use rmq::commands::table::COMMANDS;

use Ending::{Empty, NotFound, Refused, Success, Unreachable};

/// A way in which a command can end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// Exit code 0.
    Success,
    /// Any exit code with a name server that has no brokers.
    Empty,
    /// Exit code 5.
    Unreachable,
    /// Exit code 3.
    NotFound,
    /// Exit code 6.
    Refused,
}

/// Endings without a snapshot, with the reason.
const WITHOUT: &[(&str, Ending, &str)] = &[
    ("up", Empty, "it brings its own brokers"),
    ("up", Unreachable, "its nodes would have to live and not answer"),
    ("start", Empty, "it starts a node of a cluster of its own"),
    ("start", Unreachable, "its node would have to live and not answer"),
    ("restart", Empty, "it starts a node of a cluster of its own"),
    ("restart", Unreachable, "its node would have to live and not answer"),
    ("doctor", Refused, "what a broker refuses is a finding: exit code 1"),
    ("doctor route", Refused, "what a broker refuses is a finding: exit code 1"),
    ("console", Success, "it runs until it is stopped: console.rs"),
    ("standalone", Success, "it runs until it is stopped: standalone.rs"),
    ("proxy", Success, "it runs until it is stopped: shims.rs"),
    ("bench produce", Success, "every run has other figures: bench.rs"),
    ("bench consume", Success, "every run has other figures: bench.rs"),
    ("bench latency", Success, "every run has other figures: bench.rs"),
    ("group running-info", Success, "a member has to be online: members.rs"),
    ("message consume-directly", Success, "a member has to be online: members.rs"),
    ("mirror", Empty, "every run has other addresses: toolkit/mirror.rs"),
    ("mirror", Unreachable, "every run has other addresses: toolkit/mirror.rs"),
    ("mirror", Refused, "every run has other addresses: toolkit/mirror.rs"),
    ("broker skip-damaged", Success, "it needs a damaged store: store.rs"),
    ("store convert", Success, "it needs a store of Apache: tests/store/dledger.rs"),
    ("cluster transfer-leader", Success, "it needs a group: failover.rs"),
    ("cluster recover", Success, "it needs a group: failover.rs"),
    ("cluster node add", Success, "it needs a group: failover.rs"),
    ("cluster node remove", Success, "it needs a group: failover.rs"),
    ("cluster node replace", Success, "it needs a group: failover.rs"),
];

/// One call in a snapshot.
struct Call {
    path: &'static str,
    folder: String,
    code: u8,
}

/// Returns all calls in the snapshots.
fn calls() -> Vec<Call> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli");
    let mut calls = Vec::new();
    for folder in std::fs::read_dir(root).expect("the tests") {
        let folder = folder.expect("an entry").path();
        for file in std::fs::read_dir(&folder).into_iter().flatten() {
            let file = file.expect("an entry").path();
            if file.extension().is_some_and(|extension| extension == "trycmd") {
                let text = std::fs::read_to_string(&file).expect("a readable file");
                let name = folder.file_name().unwrap_or_default().to_string_lossy();
                calls.extend(calls_in(&text, &name));
            }
        }
    }
    calls
}

fn calls_in(text: &str, folder: &str) -> Vec<Call> {
    let mut lines = text.lines().peekable();
    let mut calls = Vec::new();
    while let Some(line) = lines.next() {
        let Some(typed) = line.strip_prefix("$ rmq ") else { continue };
        if typed.ends_with(" -h") || typed.ends_with(" --help") {
            continue;
        }
        let code = lines.peek().and_then(|next| next.strip_prefix("? "));
        let begins = |row: &&Row| {
            let rest = typed.strip_prefix(row.path);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
        };
        let rows = COMMANDS.rows().filter(begins);
        calls.extend(rows.max_by_key(|row| row.path.len()).map(|row| Call {
            path: row.path,
            folder: folder.to_owned(),
            code: code.map_or(0, |code| code.trim().parse().expect("an exit code")),
        }));
    }
    calls
}

impl Ending {
    const ALL: [Self; 5] = [Success, Empty, Unreachable, NotFound, Refused];

    /// Whether `row` can end in this way, according to its help. A command that can fail to reach a
    /// server may also meet a cluster without brokers.
    fn is_possible(self, row: &Row) -> bool {
        match self {
            Success => true,
            Empty | Unreachable => row.exits.contains(&Kind::Unreachable),
            NotFound => row.exits.contains(&Kind::NotFound),
            Refused => row.exits.contains(&Kind::Refused),
        }
    }

    fn is_shown_by(self, call: &Call) -> bool {
        match self {
            Success => call.code == Kind::OutputClosed.exit_code(),
            Empty => call.folder == "empty",
            Unreachable => call.code == Kind::Unreachable.exit_code(),
            NotFound => call.code == Kind::NotFound.exit_code(),
            Refused => call.code == Kind::Refused.exit_code(),
        }
    }
}

#[test]
fn every_command_has_a_snapshot_of_each_way_it_ends() {
    let calls = calls();
    let mut missing = Vec::new();
    for row in COMMANDS.rows() {
        for ending in Ending::ALL {
            let is_possible = ending.is_possible(row);
            let is_left_out =
                WITHOUT.iter().any(|(path, what, _)| *path == row.path && *what == ending);
            let is_shown =
                calls.iter().any(|call| call.path == row.path && ending.is_shown_by(call));
            match (is_possible && !is_left_out, is_shown) {
                (true, false) => missing.push(format!("rmq {}: no {ending:?}", row.path)),
                (false, true) if !is_possible && ending != Empty => missing
                    .push(format!("rmq {}: {ending:?}, which its help does not name", row.path)),
                (false, true) if is_left_out => {
                    missing.push(format!("rmq {}: {ending:?} is said to be left out", row.path));
                }
                _ => {}
            }
        }
    }
    assert!(missing.is_empty(), "in tests/cli:\n{}", missing.join("\n"));
}

#[test]
fn what_is_left_out_can_happen() {
    for (path, ending, _) in WITHOUT {
        let row = COMMANDS.rows().find(|row| row.path == *path).expect("a command");
        assert!(ending.is_possible(row), "{path}: {ending:?} cannot happen");
    }
}
