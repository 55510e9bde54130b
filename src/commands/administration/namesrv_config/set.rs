//! `rmq namesrv-config set`: change a setting of running name servers.

use crate::setting_changes::{
    self, KeyChange, Setting, SettingChange, WITH_SEVERAL, check_distinct,
};
use rmq_admin::view::NamesrvConfigRow;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::{ChangeRow, conclude_outcomes};
use rmq_cli::values::pair;
use rmq_node::settings;

/// Change the configuration of all name servers
#[derive(Debug, clap::Args)]
pub struct NamesrvConfigSet {
    /// Keys and new values; a server gets all of them in one request
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<Setting>,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for NamesrvConfigSet {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq namesrv-config set orderMessageEnable=true --dry-run",
        "rmq namesrv-config set orderMessageEnable=true",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<ChangeRow>(""), JsonForm::rows::<SettingChange>(WITH_SEVERAL)];

    fn run(self, cli: &Cli) -> CommandResult {
        check_distinct(&self.settings)?;
        cli.with_admin(async |admin| {
            let servers = admin.namesrv_configs().await;
            let changes = self.settings.iter().map(|setting| plan(&servers, setting));
            let mut changes = changes.collect::<CommandResult<Vec<_>>>()?;
            if self.dry_run || changes.iter().all(KeyChange::changes_nothing) {
                return setting_changes::print(cli, changes);
            }

            let outcomes = admin.namesrv_config_set(&self.settings).await;
            changes.iter_mut().for_each(|change| change.add_outcomes(&outcomes));
            setting_changes::print(cli, changes)?;
            conclude_outcomes(&outcomes)
        })
    }
}

fn plan(servers: &[NamesrvConfigRow], (key, value): &Setting) -> CommandResult<KeyChange> {
    let shown = servers.iter().flat_map(|server| &server.config);
    // Name servers do not show keys without a value, and ignore unknown keys.
    let known: Vec<&str> =
        shown.map(|(key, _)| key.as_str()).chain(settings::namesrv_keys()).collect();
    if !known.contains(&key.as_str()) {
        return Err(CommandError::not_found(format!("unknown configuration key `{key}`"))
            .hint("`rmq namesrv-config get` lists all keys")
            .did_you_mean(key, known));
    }

    let rows = servers.iter().map(|server| {
        let before = server.config.iter().find(|(name, _)| name == key);
        let before = before.map(|(_, value)| value.clone());
        ChangeRow::planned("namesrv", &server.address, before, Some(value.clone()))
    });
    Ok(KeyChange { key: key.clone(), rows: rows.collect() })
}
