//! Records the changes that were made in consoles of this user. `rmq console changes` shows them.
//!
//! A record contains the whole command, which can include the body of a message. Only the owner can read
//! the file, and a page shows only the records that its user may read.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::access::{ADMIN, User};
use rmq_administration::acl;
use rmq_cli::output::report::{Report, Rows};
use rmq_cli::target::TargetArgs;
use rmq_util::platform;

use super::directory;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::{local_time, or_dash};
use rmq_util::clock::TimestampMs;
use rmq_util::text::versioned;

/// The words of the command that shows the records.
pub(super) const COMMAND: [&str; 2] = ["console", "changes"];

/// Size in bytes at which the file is rotated. One previous file is kept.
const LONGEST_FILE: u64 = 4 << 20;

/// A change that was made in a console.
#[derive(Debug, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConsoleChange {
    /// When the change was made.
    pub time: TimestampMs,
    /// Name with which the user had signed in; null without a login.
    pub user: Option<String>,
    /// Address of the browser.
    pub address: String,
    /// The command that made the change.
    pub command: String,
    /// Whether the command succeeded.
    pub done: bool,
    /// The arguments of the command that undoes the change; null if there is none.
    pub undo: Option<Vec<String>>,
}

/// A line of the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record<C> {
    #[serde(flatten)]
    change: C,
    /// Name servers of the cluster that was changed. Missing in the records of older releases.
    name_servers: Option<String>,
}

fn files() -> [PathBuf; 2] {
    ["changes.1.jsonl", "changes.jsonl"].map(|name| directory().join(name))
}

impl ConsoleChange {
    /// Adds the change to the records.
    pub fn record(&self) -> io::Result<()> {
        self.append(None)
    }

    /// Adds the change to the records, and marks it as a change of the cluster with these `name_servers`.
    pub(super) fn record_in(&self, name_servers: &str) -> io::Result<()> {
        self.append(Some(name_servers.to_owned()))
    }

    fn append(&self, name_servers: Option<String>) -> io::Result<()> {
        let [older, file] = files();
        fs::create_dir_all(directory())?;
        if fs::metadata(&file).is_ok_and(|file| file.len() > LONGEST_FILE) {
            fs::rename(&file, older)?;
        }

        let line = versioned::to_value(&Record { change: self, name_servers })?.to_string() + "\n";
        let mut file = platform::private_file_options().create(true).append(true).open(file)?;
        platform::restrict_file(&file)?;
        file.write_all(line.as_bytes())
    }
}

/// Show the changes that were made in the web console
///
/// Shows the changes in consoles that ran on this machine for this user, the newest first.
#[derive(Debug, clap::Args)]
pub struct ConsoleChanges {}

impl Command for ConsoleChanges {
    const EXAMPLES: &'static [&'static str] =
        &["rmq console changes", "rmq console changes -o jsonl"];
    const EXITS: &'static [Kind] = &[Kind::Failed];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ConsoleChange>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.out.report(fetch(cli, None, &|_| true)?)
    }
}

/// Returns the changes that `user` may read in the console of the cluster with these `name_servers`.
pub(super) fn visible_to(user: &User, name_servers: &str, cli: &Cli) -> Rows<ConsoleChange> {
    // The password of `admin` opens all consoles that write to the file.
    if !user.is_account && user.name.as_deref() == Some(ADMIN) {
        return fetch(cli, Some(name_servers), &|_| true);
    }

    let sees_all = user.is_account && is_administrator(user, cli);
    // `viewer` reads with the rights of the console, with which these changes were made.
    let is_viewer = !user.is_account && user.name.is_some();
    fetch(cli, Some(name_servers), &|record| {
        let author = record.change.user.as_deref();
        let is_own = author == user.name.as_deref();
        let is_of_console = author.is_none_or(|author| author == ADMIN);
        record.name_servers.as_deref() == Some(name_servers)
            && (sees_all || is_own || (is_viewer && is_of_console))
    })
}

/// Whether the account of `user` is an administrator on all brokers that know it.
fn is_administrator(user: &User, cli: &Cli) -> bool {
    let rows = acl::list::fetch(cli, &TargetArgs::of_cluster(None))
        .into_iter()
        .flat_map(|report| report.found);
    let mut accounts = rows.filter(|row| Some(&row.account) == user.name.as_ref()).peekable();
    accounts.peek().is_some() && accounts.all(|row| row.admin)
}

/// Returns the changes that `is_shown` accepts, the newest first. Skips invalid lines, but fails if
/// a newer release has written a line. With `name_servers`, only the changes of that cluster have their undo.
fn fetch(
    cli: &Cli,
    name_servers: Option<&str>,
    is_shown: &dyn Fn(&Record<ConsoleChange>) -> bool,
) -> Rows<ConsoleChange> {
    let mut changes: Vec<ConsoleChange> = Vec::new();
    for file in files() {
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => {
                let action = format!("reading {}", file.display());
                return Err(CommandError::io(action, &error));
            }
        };

        for line in text.lines() {
            match versioned::from_text(line) {
                Ok(mut record) if is_shown(&record) => {
                    let is_foreign =
                        name_servers.is_some_and(|own| record.name_servers.as_deref() != Some(own));
                    record.change.undo.take_if(|_| is_foreign);
                    changes.push(record.change);
                }
                Err(error) if versioned::is_newer(&error) => {
                    return Err(CommandError::io(format!("reading {}", file.display()), &error));
                }
                // The last line is incomplete if its writer was killed.
                _ => {}
            }
        }
    }

    changes.reverse();
    if changes.is_empty() {
        cli.out.note("No changes were made");
    }
    Ok(Report::whole(changes))
}

impl View for ConsoleChange {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TIME", |r: &Self| local_time(r.time)),
            Column::text("USER", |r| or_dash(r.user.as_ref())),
            Column::text("ADDRESS", |r| r.address.clone()),
            Column::text("RESULT", |r| if r.done { "done" } else { "failed" }.to_owned()),
            Column::text("COMMAND", |r| r.command.clone()),
        ]
    }

    fn name(&self) -> String {
        self.command.clone()
    }
}
