//! A row in the tables of mqadmin's commands, and the options that both tables use.

use super::call::Call;
use crate::options::{Opt, value};
use rmq_cli::error::CommandResult;

pub(super) const TOPIC: Opt = value('t', "topic", "The topic").required();
pub(super) const KEY: Opt = value('k', "key", "The key").required();
pub(super) const NEW_VALUE: Opt = value('v', "value", "Its new value").required();
pub(super) const PLACE: Opt =
    value('c', "cluster", "Only this cluster; for a light queue, its parent topic");

/// A command of mqadmin.
pub struct SubCommand {
    /// Name of the command. Upper and lower case are the same.
    pub name: &'static str,
    /// Alternative name; empty if there is none.
    pub alias: &'static str,
    /// Description in one line.
    pub about: &'static str,
    /// Options of the command, without the common ones.
    pub options: &'static [Opt],
    /// Runs the command.
    pub run: Run,
}

type Run = fn(&Call<'_>) -> CommandResult;

pub(super) const fn command(
    name: &'static str,
    about: &'static str,
    run: Run,
    options: &'static [Opt],
) -> SubCommand {
    SubCommand { name, alias: "", about, options, run }
}

impl SubCommand {
    pub(super) const fn alias(mut self, alias: &'static str) -> Self {
        self.alias = alias;
        self
    }

    pub(super) fn is_called(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
            || (!self.alias.is_empty() && self.alias.eq_ignore_ascii_case(name))
    }
}
