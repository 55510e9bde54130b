//! `rmq broker config set`: change a setting of running brokers.

use std::collections::{BTreeMap, HashSet};

use crate::setting_changes::{
    self, KeyChange, Setting, SettingChange, WITH_SEVERAL, check_distinct,
};
use rmq_admin::cluster::load;
use rmq_admin::servers::BrokerAt;
use rmq_admin::servers::retention::Retention;
use rmq_admin::servers::setting_scope::{SettingScope, Slaves};
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_admin::view::BrokerConfigRow;
use rmq_admin::{Admin, ResultSummary};
use rmq_cli::change::ChangeRun;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::{ChangeRow, conclude_outcomes};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::pair;
use rmq_client::session::abilities::ServerKind;
use rmq_node::settings;
use rmq_util::config_keys::apache;
use rmq_util::config_keys::scope::belongs_to_node;
use rmq_util::config_keys::{SetError, Unit, When};

/// Change the configuration of running brokers
///
/// The brokers also save the new value in their configuration files, or without one in their stores.
/// Some keys take effect only after a restart; the column RESULT says so. A
/// change that would delete stored messages asks for confirmation.
///
/// The command changes the masters, their slaves, and all members of failover groups. A key that belongs to
/// one node, such as a port or a path, reaches only the masters. --broker with an address changes that node;
/// the slaves of an rmq master then copy the change.
#[derive(Debug, clap::Args)]
pub struct BrokerConfigSet {
    /// Keys and new values; a server gets all of them in one request
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<Setting>,
    #[command(flatten)]
    target: TargetArgs,
    /// Change brokerPermission on the slaves of masters without failover too
    #[arg(long)]
    slaves: bool,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for BrokerConfigSet {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq broker config set fileReservedTime=48 --dry-run",
        "rmq broker config set fileReservedTime=48 deleteWhen=03 --broker broker-a",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<ChangeRow>(""), JsonForm::rows::<SettingChange>(WITH_SEVERAL)];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.change(self.dry_run, async |run| self.set(run).await)
    }
}

impl BrokerConfigSet {
    async fn set(&self, run: &ChangeRun<'_>) -> CommandResult {
        let ChangeRun { cli, admin, .. } = run;
        check_distinct(&self.settings)?;
        self.refuse_negative_hours()?;
        // Names the changes that are recorded for a master that is absent.
        run.record_for_absent_masters(self.keys().map(|key| Missed::Setting(key.to_owned())));

        let masters = run.add_to_scope(self.target.view_of_masters(admin).await?);
        let SettingScope { nodes, incomplete } = self.scope(admin, masters).await?;
        self.refuse_shared_identity(&nodes)?;
        let configs = admin.configs_of(nodes.clone()).await;
        self.check_keys(admin, &configs).await?;
        let mut changes =
            Vec::from_iter(self.settings.iter().map(|setting| plan(&configs, setting)));

        // Only a dry run checks the values here. Otherwise the brokers check them.
        for (key, value) in &self.settings {
            if self.dry_run
                && let Err(error @ SetError::Invalid { .. }) =
                    settings::check_broker_value(key, value)
            {
                return Err(CommandError::usage(error.to_string()));
            }
        }

        for gap in ResultSummary::of(&incomplete).gaps {
            admin.add_gap(gap);
        }
        if changes.iter().all(KeyChange::changes_nothing) {
            return setting_changes::print(cli, changes);
        }
        let deletes_messages = self.warn_of_deletions(run, &nodes, &configs).await;
        if self.dry_run {
            for key in self.keys().filter(|key| needs_restart(key)) {
                cli.out.note(&format!("{key} takes effect after a restart"));
            }
            return setting_changes::print(cli, changes);
        }

        // Without a question, this asks only if the brokers belong to several clusters.
        run.confirm_with_cluster_check(
            &Vec::from_iter(nodes.iter().map(|node| node.name.as_str())),
            deletes_messages.then_some("Change the settings, and delete these messages?"),
        )?;
        let outcomes = admin.set_on_brokers(&nodes, &self.settings).await;
        changes.iter_mut().for_each(|change| change.add_outcomes(&outcomes));
        if conclude_outcomes(&outcomes).is_ok() {
            self.offer_undo(cli, &changes);
            let configs = admin.configs_of(nodes).await;
            changes.iter_mut().for_each(|change| mark_deferred(change, &configs));
        }

        setting_changes::print(cli, changes)?;
        conclude_outcomes(&outcomes)
    }

    /// Offers to restore the old values, if all nodes had the same ones. Brokers show no secrets.
    fn offer_undo(&self, cli: &Cli, changes: &[KeyChange]) {
        let old_setting = |KeyChange { key, rows }: &KeyChange| {
            let value = rows.first()?.before.as_ref().filter(|value| !is_secret(key, value))?;
            rows.iter()
                .all(|row| row.before.as_ref() == Some(value))
                .then(|| format!("{key}={value}"))
        };
        let Some(settings) = changes.iter().map(old_setting).collect::<Option<Vec<_>>>() else {
            return;
        };
        let mut words = Vec::from(["broker", "config", "set"].map(str::to_owned));
        words.extend(self.target.option());
        words.extend(self.slaves.then(|| "--slaves".to_owned()));
        words.push("--".to_owned());
        cli.plan.offer_undo(words.into_iter().chain(settings));
    }

    fn keys(&self) -> impl Iterator<Item = &str> {
        self.settings.iter().map(|(key, _)| key.as_str())
    }

    async fn scope(&self, admin: &Admin, masters: Vec<BrokerAt>) -> CommandResult<SettingScope> {
        let is_for_one_node = self.target.address().is_some();
        if self.slaves && is_for_one_node {
            return Err(CommandError::usage("--slaves needs the name of a broker, not an address"));
        }
        if is_for_one_node {
            return Ok(SettingScope { nodes: masters, ..SettingScope::default() });
        }

        if let Some(key) = self.keys().find(|key| belongs_to_node(key)) {
            let error = CommandError::usage(format!("`{key}` belongs to one node"));
            if self.slaves {
                return Err(error.hint("change each slave with --broker ADDRESS"));
            }
            if !self.keys().all(belongs_to_node) {
                return Err(
                    error.hint("change it in a command of its own, or add --broker ADDRESS")
                );
            }
        }

        // All keys reach the same nodes.
        let key = self.keys().next().unwrap_or_default();
        let slaves = if self.slaves { Slaves::Included } else { Slaves::LeftOut };
        Ok(admin.setting_scope(masters, key, slaves).await?)
    }

    /// Brokers accept a negative retention, like Apache's, and then delete all messages.
    fn refuse_negative_hours(&self) -> CommandResult {
        for (key, value) in &self.settings {
            let is_hours = settings::broker_key(key).is_some_and(|key| key.unit == Unit::Hours);
            if is_hours && value.trim().parse::<i64>().is_ok_and(|hours| hours < 0) {
                return Err(CommandError::usage(format!(
                    "`{key}` must be 0 or more hours, found `{value}`"
                )));
            }
        }
        Ok(())
    }

    /// Fails if two of the `nodes` would get one port on one host, or two brokers one name.
    fn refuse_shared_identity(&self, nodes: &[BrokerAt]) -> CommandResult {
        let hosts = nodes.iter().map(|node| node.address.rsplit_once(':').map(|(host, _)| host));
        let share_a_host = HashSet::<_>::from_iter(hosts).len() < nodes.len();
        let have_several_names = nodes.iter().any(|node| node.name != nodes[0].name);

        for (key, value) in &self.settings {
            let is_port = key.ends_with("Port") && value.parse::<u16>().is_ok_and(|port| port > 0);
            if (is_port && share_a_host) || (key == "brokerName" && have_several_names) {
                return Err(CommandError::usage(format!(
                    "several brokers cannot have {key}={value}"
                ))
                .hint("choose one with --broker"));
            }
        }
        Ok(())
    }

    /// Names the `nodes` that would delete stored messages with the new values. Returns whether there is one.
    async fn warn_of_deletions(
        &self,
        run: &ChangeRun<'_>,
        nodes: &[BrokerAt],
        configs: &[BrokerConfigRow],
    ) -> bool {
        let mut deletes_messages = false;
        for (node, row) in nodes.iter().zip(configs) {
            let mut config = BTreeMap::from_iter(row.config.iter().cloned());
            let before = Retention::of(&config);
            // A written retention ends the default of keepUnreadHours. A written keepUnreadHours
            // stays, but the broker shows both alike.
            if self.keys().any(|key| key == "fileReservedTime") {
                config.remove("keepUnreadHours");
            }
            config.extend(self.settings.iter().cloned());
            let after = Retention::of(&config);
            if row.error.is_some() || after == before {
                continue;
            }

            // Without its statistics, the broker may have old messages on a full disk.
            let statistics = run.admin.broker_runtime(&node.address, None).await;
            let (disk_ratio, oldest_hours) = match statistics.as_ref().map(load) {
                Ok(load) => (load.disk_ratio, load.retention_hours),
                Err(_) => (None, Some(f64::INFINITY)),
            };
            let disk_percent = (disk_ratio.unwrap_or(1.0) * 100.0).ceil() as i64;
            let Some(oldest_hours) = oldest_hours else { continue };
            let messages = match after.deletes_more_than(&before, disk_percent, oldest_hours) {
                None => continue,
                Some(0) => "its oldest messages, whatever their age".to_owned(),
                Some(hours) => format!("stored messages that are older than {hours} h"),
            };
            run.cli.out.warn(&format!("{} ({}) will delete {messages}", node.name, node.address));
            deletes_messages = true;
        }
        deletes_messages
    }

    /// Fails if the brokers with these `configs` do not have one of the keys.
    async fn check_keys(&self, admin: &Admin, configs: &[BrokerConfigRow]) -> CommandResult {
        let shown = configs.iter().flat_map(|row| &row.config).map(|(key, _)| key.as_str());
        let mut known: Vec<&str> = shown.collect();

        // Brokers do not show keys without a value. Those of Apache 4 cannot set them either.
        let mut has_hidden_keys = false;
        for row in configs.iter().filter(|row| row.error.is_none()) {
            has_hidden_keys |= admin.abilities(&row.address).await?.kind != ServerKind::Apache4;
        }
        if has_hidden_keys {
            let all = settings::broker_keys().into_iter().chain(apache::BROKER.names());
            known.extend(all.map(|key| key as &str));
        }

        // If no broker has responded, the change fails with their errors.
        if known.is_empty() {
            return Ok(());
        }
        match self.keys().find(|key| !known.contains(key)) {
            None => Ok(()),
            Some(key) => Err(CommandError::not_found(format!("unknown configuration key `{key}`"))
                .hint("`rmq broker config get` lists all keys")
                .did_you_mean(key, known)),
        }
    }
}

fn needs_restart(key: &str) -> bool {
    settings::broker_key(key).is_some_and(|key| key.when == When::Start)
}

fn is_secret(key: &str, value: &str) -> bool {
    let key = key.to_lowercase();
    value.starts_with("***")
        || ["password", "secret", "credential", "user"].iter().any(|word| key.contains(word))
}

fn value_of(broker: &BrokerConfigRow, key: &str) -> Option<String> {
    broker.config.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone())
}

fn plan(configs: &[BrokerConfigRow], (key, value): &Setting) -> KeyChange {
    let rows = configs.iter().map(|broker| {
        let before = value_of(broker, key);
        ChangeRow::planned(&broker.broker_name, &broker.address, before, Some(value.clone()))
    });
    KeyChange { key: key.clone(), rows: rows.collect() }
}

/// A broker that still shows the old value in `configs` applies the new value at its next start.
fn mark_deferred(change: &mut KeyChange, configs: &[BrokerConfigRow]) {
    for (row, broker) in change.rows.iter_mut().zip(configs) {
        let shown = value_of(broker, &change.key);
        if shown == row.before && shown != row.after {
            row.result = "done, in force after a restart";
        } else if shown.is_some() {
            row.after = shown;
        }
    }
}
