//! A call of an mqadmin command: its options, its cluster and its output.

use std::cell::RefCell;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use encoding_rs::Encoding;

use super::version::Version;
use crate::options::ParsedOptions;
use rmq_admin::ResultSummary;
use rmq_admin::servers::{BrokerAt, Target};
use rmq_admin::{ADMIN_TIMEOUT, Admin};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_client::error::ClientError;
use rmq_client::session::config::{ClientConfig, NamesrvAddrs};
use rmq_messages::java_text::{DEFAULT_BUCKETS, parse_time};
use rmq_protocol::names::ClusterName;
use rmq_util::clock::TimestampMs;

/// Timeout for a server that starts a broker or copies a database.
const LONG_TIMEOUT: Duration = Duration::from_secs(30);
/// The names of the commands that change a cluster begin with these words.
const CHANGING_VERBS: &[&str] = &[
    "add", "clean", "clone", "copy", "create", "delete", "elect", "remap", "remove", "reset",
    "set", "skip", "switch", "trigger", "update", "wipe",
];
/// The names of the commands whose change cannot be undone begin with these words.
const DESTRUCTIVE_VERBS: &[&str] =
    &["clean", "clone", "delete", "remap", "remove", "reset", "skip"];

/// A running mqadmin command. It collects the output until [`Call::flush`].
pub struct Call<'c> {
    /// The global options and the output of `rmq`.
    pub cli: &'c Cli,
    options: ParsedOptions,
    version: Version,
    /// Whether the command can change the cluster.
    is_change: bool,
    printed: RefCell<String>,
}

impl<'c> Call<'c> {
    /// Creates a call with its parsed options.
    pub fn new(cli: &'c Cli, options: ParsedOptions, version: Version) -> Self {
        Self { cli, options, version, is_change: true, printed: RefCell::default() }
    }

    /// Marks this call as read-only unless the command `name` changes the cluster.
    pub(super) fn of_command(self, name: &str) -> Self {
        Self { is_change: CHANGING_VERBS.iter().any(|verb| name.starts_with(verb)), ..self }
    }

    /// Asks for the name of a protected context if the command `name` cannot be undone. A command with
    /// `-n` names its cluster itself, and is not asked, as in Apache's tool.
    pub(super) fn confirm_in_protected_context(&self, name: &str) -> CommandResult {
        if self.has('n') || !DESTRUCTIVE_VERBS.iter().any(|verb| name.starts_with(verb)) {
            return Ok(());
        }
        let Some((context_name, context)) = self.cli.context()? else { return Ok(()) };
        if !context.protected {
            return Ok(());
        }

        let answer = self.cli.confirm_protected(Some(&context_name), &format!("Run {name}?"));
        answer.map_err(|error| error.hint("a script names the cluster itself: -n ADDRS"))
    }

    /// Whether the output is that of mqadmin 5.
    pub(super) fn is_5(&self) -> bool {
        self.version == Version::Five
    }

    /// A line break for mqadmin 5, and nothing for mqadmin 4.9.
    pub(super) fn end_of_line_in_5(&self) -> &'static str {
        if self.is_5() { "\n" } else { "" }
    }

    /// Initial size of the `HashMap` with the properties of a message.
    pub(super) fn property_buckets(&self) -> usize {
        if self.is_5() { 128 } else { DEFAULT_BUCKETS }
    }

    /// Returns the value of option `short`.
    pub fn get(&self, short: char) -> Option<&str> {
        self.options.get(short)
    }

    /// Whether option `short` is given.
    pub fn has(&self, short: char) -> bool {
        self.options.has(short)
    }

    /// Returns the value of a required option.
    pub fn required(&self, short: char) -> CommandResult<&str> {
        let missing = || CommandError::usage(format!("Missing required option: {short}"));
        self.get(short).ok_or_else(missing)
    }

    /// Parses the value of option `short`, see [`ParsedOptions::parsed`].
    pub fn parsed<T: FromStr>(&self, short: char, expected: &str) -> CommandResult<Option<T>> {
        self.options.parsed(short, expected)
    }

    /// Like [`Call::parsed`], for a required option.
    pub(super) fn number<T: FromStr>(&self, short: char, expected: &str) -> CommandResult<T> {
        self.required(short)?.parse().map_err(|_| self.options.invalid(short, expected))
    }

    /// Returns the parts of a required option. There is at least one.
    pub(super) fn list(&self, short: char, separator: char) -> CommandResult<Vec<&str>> {
        let parts = self.required(short)?.split(separator).map(str::trim);
        let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
        if parts.is_empty() { Err(self.options.invalid(short, "a list")) } else { Ok(parts) }
    }

    /// Returns the time in option `short`: milliseconds since 1970, or `yyyy-MM-dd#HH:mm:ss:SSS`.
    pub(super) fn time(&self, short: char) -> CommandResult<Option<TimestampMs>> {
        let hint = "write milliseconds since 1970, or 2026-01-31#23:59:59:000";
        let invalid = || self.options.invalid(short, "a time").hint(hint);
        self.get(short).map(|text| parse_time(text).ok_or_else(invalid)).transpose()
    }

    /// Returns the character set that option `short` names.
    pub(super) fn charset(&self, short: char) -> CommandResult<Option<&'static Encoding>> {
        let invalid = || self.options.invalid(short, "a character set such as UTF-8 or GBK");
        let named = |name: &str| Encoding::for_label_no_replacement(name.as_bytes());
        self.get(short).map(|name| named(name).ok_or_else(invalid)).transpose()
    }

    /// Returns the value of option `short` as a boolean, see [`ParsedOptions::boolean`].
    pub fn boolean(&self, short: char) -> Option<bool> {
        self.options.boolean(short)
    }

    /// Returns the broker of `-b`, or else the cluster of `-c`.
    pub fn target(&self) -> CommandResult<Target> {
        match (self.get('b'), self.get('c')) {
            (Some(name), _) if !name.contains(':') => {
                let headline =
                    format!("-b needs the address of a broker, HOST:PORT, and not `{name}`");
                Err(CommandError::usage(headline).hint("-c takes the name of a cluster"))
            }
            (Some(address), _) => Ok(Target::Broker(address.to_owned())),
            (None, Some(cluster)) => Ok(Target::Cluster(ClusterName::from(cluster))),
            (None, None) => Err(CommandError::usage("-b or -c is needed: a broker or a cluster")),
        }
    }

    /// Appends text to the output.
    pub fn print(&self, text: fmt::Arguments<'_>) {
        // Writing to a String cannot fail.
        let _ = fmt::Write::write_fmt(&mut *self.printed.borrow_mut(), text);
    }

    /// Appends a line to the output.
    pub fn line(&self, text: fmt::Arguments<'_>) {
        self.print(text);
        self.printed.borrow_mut().push('\n');
    }

    /// Writes the collected output to standard output. Commands call this before they wait. It is
    /// always called at the end of a command.
    pub fn flush(&self) -> CommandResult {
        let text = std::mem::take(&mut *self.printed.borrow_mut());
        if text.is_empty() { Ok(()) } else { self.cli.out.raw(text.as_bytes()) }
    }

    /// Returns the name servers of `-n`, or else those that other commands use.
    pub fn name_servers(&self) -> CommandResult<NamesrvAddrs> {
        match self.get('n') {
            Some(text) => Ok(NamesrvAddrs::parse(text)?),
            None => self.cli.name_servers(),
        }
    }

    /// Returns the client settings, with the timeout of Apache's admin client.
    pub fn client_config(&self) -> CommandResult<ClientConfig> {
        let mut config = self.cli.client_config_for(self.name_servers()?)?;
        config.call_timeout = ADMIN_TIMEOUT;
        Ok(config)
    }

    pub(super) fn admin(&self) -> CommandResult<Admin> {
        Ok(self.admin_with(self.client_config()?))
    }

    fn admin_with(&self, config: ClientConfig) -> Admin {
        let admin = self.cli.admin_with(config).like_mqadmin();
        if self.is_change { admin } else { admin.for_queries_only() }
    }

    /// Runs `work` with an [`Admin`] client.
    pub fn with_admin<T>(
        &self,
        work: impl AsyncFnOnce(Admin) -> CommandResult<T>,
    ) -> CommandResult<T> {
        self.with_timeout(ADMIN_TIMEOUT, work)
    }

    /// Like [`Call::with_admin`], for requests that take long.
    pub(super) fn with_long_timeout<T>(
        &self,
        work: impl AsyncFnOnce(Admin) -> CommandResult<T>,
    ) -> CommandResult<T> {
        self.with_timeout(LONG_TIMEOUT, work)
    }

    /// Runs `work` for one broker after the other, also after a failure. `what` describes the failures,
    /// see [`ResultSummary::conclude`].
    pub(super) async fn for_each(
        &self,
        brokers: &[BrokerAt],
        what: &str,
        work: impl AsyncFn(&BrokerAt) -> Result<(), ClientError>,
    ) -> CommandResult {
        let mut responses = ResultSummary::default();
        for broker in brokers {
            responses.take(&broker.address, work(broker).await);
        }
        responses.conclude(what)
    }

    fn with_timeout<T>(
        &self,
        call_timeout: Duration,
        work: impl AsyncFnOnce(Admin) -> CommandResult<T>,
    ) -> CommandResult<T> {
        let config = ClientConfig { call_timeout, ..self.client_config()? };
        self.cli.block_on(async {
            let admin = self.admin_with(config);
            let result = work(admin.clone()).await;
            admin.shutdown().await;
            result
        })
    }
}
