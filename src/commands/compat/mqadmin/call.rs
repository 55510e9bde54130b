//! A call of an mqadmin command: its options, its cluster and its output.

use std::cell::RefCell;
use std::fmt;
use std::str::FromStr;

use crate::commands::cli::error::{CommandError, CommandResult};
use crate::commands::cli::invocation::Cli;
use crate::commands::compat::options::ParsedOptions;
use crate::engine::admin::servers::Target;
use crate::engine::admin::{ADMIN_TIMEOUT, Admin};
use crate::engine::client::session::config::{ClientConfig, NamesrvAddrs};
use crate::engine::protocol::names::ClusterName;

/// A running mqadmin command. It collects the output until [`Call::flush`].
pub struct Call<'c> {
    /// The global options and the output of `rmq`.
    pub cli: &'c Cli,
    options: ParsedOptions,
    printed: RefCell<String>,
}

impl<'c> Call<'c> {
    /// Creates a call with its parsed options.
    pub fn new(cli: &'c Cli, options: ParsedOptions) -> Self {
        Self { cli, options, printed: RefCell::default() }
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

    /// Returns the value of option `short` as a boolean, see [`ParsedOptions::boolean`].
    pub fn boolean(&self, short: char) -> Option<bool> {
        self.options.boolean(short)
    }

    /// Returns the broker of `-b`, or else the cluster of `-c`.
    pub fn target(&self) -> CommandResult<Target> {
        match (self.get('b'), self.get('c')) {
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

    /// Runs `work` with an [`Admin`] client.
    pub fn with_admin<T>(
        &self,
        work: impl AsyncFnOnce(Admin) -> CommandResult<T>,
    ) -> CommandResult<T> {
        let config = self.client_config()?;
        self.cli.block_on(async {
            let admin = Admin::with_config(config);
            let result = work(admin.clone()).await;
            admin.shutdown().await;
            result
        })
    }
}
