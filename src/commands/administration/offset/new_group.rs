//! Creates the consumer group whose offsets a command prepares.
//!
//! Offsets alone make no group: lists, backups and mirrors would leave them out, and Apache 5.3 does not store them.

use rmq_admin::servers::BrokerAt;
use rmq_cli::change::ChangeRun;
use rmq_cli::error::CommandResult;
use rmq_cli::output::changes::conclude_outcomes;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::policy::is_set_by_broker;
use rmq_protocol::names::GroupName;
use rmq_util::tasks::join_all;
use rmq_util::text::escaping::quoted;

/// A consumer group, and the masters that lack it.
pub(super) struct NewGroup {
    group: GroupName,
    lacking: Vec<BrokerAt>,
    /// The settings on a master that has the group.
    settings: Option<SubscriptionGroupConfig>,
    /// Whether a deletion of the group with its offsets would delete offsets that are older than the command.
    has_old_offsets: bool,
}

impl NewGroup {
    /// Returns `None` if all `masters` have the group, or if the account or the broker cannot check that.
    /// The second case causes a warning, unless the group `has_offsets` and so probably exists.
    pub(super) async fn on(
        run: &ChangeRun<'_>,
        masters: &[BrokerAt],
        group: &GroupName,
        has_offsets: bool,
    ) -> CommandResult<Option<Self>> {
        let admin = &run.admin;
        let responses = masters.iter().map(|master| admin.group_config_at(&master.address, group));
        let mut new = Self {
            group: group.clone(),
            lacking: Vec::new(),
            settings: None,
            has_old_offsets: false,
        };

        for (master, response) in masters.iter().zip(join_all(responses).await) {
            match response {
                Ok(Some(settings)) => new.settings = Some(settings),
                Ok(None) => new.lacking.push(master.clone()),
                Err(error) if error.is_beyond_account_or_version() => {
                    if !has_offsets {
                        new.warn_not_created(run, "cannot check whether it exists");
                    }
                    return Ok(None);
                }
                // The unreachable master is reported in the rows of its queues.
                Err(error) if error.is_unreachable() => {}
                Err(error) => return Err(error.into()),
            }
        }
        if new.lacking.is_empty() {
            return Ok(None);
        }

        for master in &new.lacking {
            let stats = admin.group_stats_at(&master.address, group).await;
            new.has_old_offsets |= !stats.is_ok_and(|stats| stats.offset_table.0.is_empty());
        }
        Ok(Some(new))
    }

    /// Copies a group that some of `masters` have to the others. Returns whether that has worked.
    pub(super) async fn complete(
        run: &ChangeRun<'_>,
        masters: &[BrokerAt],
        group: &GroupName,
    ) -> bool {
        match Self::on(run, masters, group, true).await {
            Ok(Some(new)) if !new.is_unknown() => matches!(new.create(run).await, Ok(true)),
            // The caller reports the original errors of the masters.
            Ok(_) | Err(_) => false,
        }
    }

    /// Whether no master has the group.
    pub(super) fn is_unknown(&self) -> bool {
        self.settings.is_none()
    }

    /// Creates the group. Returns false if the account may not do that.
    pub(super) async fn create(&self, run: &ChangeRun<'_>) -> CommandResult<bool> {
        let mut settings = self.settings.clone().unwrap_or_default();
        settings.group_name = self.group.clone();
        // Brokers take attributes only as changes.
        let attributes = std::mem::take(&mut settings.attributes);
        for (name, value) in attributes.into_iter().filter(|(name, _)| !is_set_by_broker(name)) {
            settings.attributes.insert(format!("+{name}"), value);
        }

        let changes = self.lacking.iter().map(|master| (master.clone(), settings.clone()));
        let outcomes = run.admin.update_groups(changes.collect()).await;
        let mut failures = outcomes.iter().filter_map(|outcome| outcome.error.as_ref());
        if failures.any(|failure| failure.refused) {
            self.warn_not_created(run, "may not create it");
            return Ok(false);
        }
        conclude_outcomes(&outcomes)?;

        let brokers = Vec::from_iter(self.lacking.iter().map(|master| master.name.as_str()));
        run.cli.out.note(&format!(
            "Created consumer group {} on {}",
            self.group,
            brokers.join(", ")
        ));
        Ok(true)
    }

    /// Returns the commands that undo both the creation and the offset change. `reset` undoes only the offset change.
    pub(super) fn undo(&self, reset: String) -> String {
        let deletion = format!("rmq group delete {}", quoted(&self.group));
        if !self.is_unknown() {
            return reset;
        }
        if self.has_old_offsets {
            return format!("{reset} and `{deletion} --keep-offsets`");
        }
        format!("`{deletion} --offsets`")
    }

    fn warn_not_created(&self, run: &ChangeRun<'_>, reason: &str) {
        run.cli.out.warn(&format!(
            "consumer group {} is not created, because this account {reason}. Lists and backups show its \
             offsets only after `rmq group create {}`, or after the start of a member",
            self.group,
            quoted(&self.group)
        ));
    }
}
