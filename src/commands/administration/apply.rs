//! `rmq apply`: make a cluster match cluster files.

use std::path::PathBuf;

use serde::Serialize;

use crate::consumer_wait::SkipWait;
use crate::topic::confirm_stranding;
use rmq_admin::Admin;
use rmq_admin::servers::Target;
use rmq_admin::servers::outcome::Failure;
use rmq_admin::toolkit::apply::ClusterFile;
use rmq_admin::toolkit::apply::files::Wanted;
use rmq_admin::toolkit::apply::plan::{Action, Correction, Difference, Plan};
use rmq_admin::toolkit::masters;
use rmq_admin::{ResultSummary, impl_result_row};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::Conclude;
use rmq_cli::output::changes::WOULD_CHANGE;
use rmq_cli::output::progress::Bar;
use rmq_cli::output::view::{Column, View};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::{counted, or_dash};
use rmq_client::error::ClientError;
use rmq_protocol::bodies::policy::Owner;

const FILE_HELP: &str = "\
A cluster file; `rmq export cluster` writes one, and a key that it lacks has its default:
  topics:
    Orders: {queues: 16, type: fifo}
    Audit:
  groups:
    billing: {retries: 5}
  accounts:
    shop-app: {secretEnv: SHOP_SECRET, topics: {Orders: PUB}}";

/// Make topics, consumer groups and rights match a file
///
/// Shows each difference, and creates or changes what differs. Nothing is deleted without --prune,
/// and --prune deletes only in the sections that the files have.
#[derive(Debug, clap::Args)]
pub struct Apply {
    /// Cluster file, folder of them, JSON of `export metadata`, or -; can be repeated
    #[arg(short, long = "file", value_name = "FILE", required_unless_present = "schema")]
    files: Vec<PathBuf>,
    /// The cluster; only needed when there are several
    #[arg(short, long, value_name = "NAME")]
    cluster: Option<String>,
    /// Delete what the files lack, after asking
    #[arg(long)]
    prune: bool,
    /// Allow fewer queues, although their messages become unreadable
    #[arg(long)]
    fewer_queues: bool,
    #[command(flatten)]
    skip_wait: SkipWait,
    /// Show the differences without applying them
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, but exit with code 1 if there is a difference
    #[arg(long)]
    check: bool,
    /// Print the JSON Schema of cluster files, for editors
    #[arg(long, conflicts_with_all = ["files", "cluster", "prune", "fewer_queues", "dry_run", "check"])]
    schema: bool,
}

impl Command for Apply {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq apply -f cluster.yaml --dry-run",
        "rmq apply -f cluster.yaml --prune --check",
        "rmq export cluster | rmq apply -f - --context staging",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ApplyRow>("")];
    const MORE_HELP: &'static str = FILE_HELP;

    fn run(self, cli: &Cli) -> CommandResult {
        if self.schema {
            return cli.out.text(&format!("{:#}", ClusterFile::schema()));
        }

        let wanted = Wanted::read(&self.files)?;
        cli.change(self.dry_run, async |run| {
            let admin = &run.admin;
            let target = TargetArgs::of_cluster(self.cluster.clone()).resolve(admin).await?;
            run.add_to_scope(admin.view_of(&target).await?);
            let plan = Plan::new(admin, &target, &wanted, self.prune).await?;

            if self.check {
                return cli
                    .out
                    .ending_with_gaps(self.apply(cli, admin, &target, &wanted, &plan).await);
            }
            run.record_for_absent_masters(plan.missed());
            self.apply(cli, admin, &target, &wanted, &plan).await
        })
    }
}

impl Apply {
    /// Shows the changes of `plan`, applies them after all confirmations, and verifies the result.
    /// With `--dry-run` or `--check`, only shows the changes; `--check` fails if there are any.
    async fn apply(
        &self,
        cli: &Cli,
        admin: &Admin,
        target: &Target,
        wanted: &Wanted,
        plan: &Plan,
    ) -> CommandResult {
        plan.warnings.iter().for_each(|warning| cli.out.warn(warning));
        if plan.changes.is_empty() {
            cli.out.note("The cluster matches the files");
            return if cli.out.is_table() { Ok(()) } else { cli.out.list::<ApplyRow>(&[]) };
        }

        let planned: Vec<ApplyRow> = plan.changes.iter().map(ApplyRow::planned).collect();
        if self.dry_run || self.check {
            cli.out.list(&planned)?;
            // In a preview, this call only warns of messages that would become unreadable.
            confirm_stranding(cli, &plan.stranding, true)?;
            if let Err(error) = self.check_queues(plan) {
                cli.out.warn(&format!("{}; this needs --fewer-queues", error.headline));
            }
            if let Err(error) = refuse_online_groups(plan) {
                cli.out.warn(&error.headline);
            }
            let differences = counted(planned.len(), "difference");
            let error = CommandError::failed(format!("the cluster has {differences}"));
            return if self.check { Err(error) } else { Ok(()) };
        }

        // All checks and confirmations come before the first change.
        self.check_queues(plan)?;
        refuse_online_groups(plan)?;
        confirm_stranding(cli, &plan.stranding, false)?;
        confirm_deletions(cli, plan, wanted)?;
        if !plan.expiring.is_empty() {
            let names = Vec::from_iter(plan.expiring.iter().map(Owner::to_string)).join(", ");
            cli.confirm(&format!("Let the messages of {names} expire sooner?"))?;
        }

        self.skip_wait.await_readers(cli, admin, &plan.added_queues).await?;
        let rows = apply_changes(cli, admin, plan).await;
        cli.out.list(&rows)?;
        verify(admin, target, wanted, self.prune, &rows).await
    }

    fn check_queues(&self, plan: &Plan) -> CommandResult {
        if self.fewer_queues { Ok(()) } else { refuse_fewer_queues(plan) }
    }
}

fn refuse_fewer_queues(plan: &Plan) -> CommandResult {
    let Some(change) = plan.changes.iter().find(|change| change.strands_messages) else {
        return Ok(());
    };
    let Difference { name, settings, .. } = &change.difference;
    Err(CommandError::failed(format!("topic {name} would get fewer queues ({})", settings.join(", ")))
        .because("the messages in the removed queues could not be consumed; nothing was changed")
        .hint("first lower `queues` and keep `readQueues`; when the queues are consumed, use `rmq apply --fewer-queues`"))
}

/// Members would create their group again, and without its offsets they can skip messages.
fn refuse_online_groups(plan: &Plan) -> CommandResult {
    let Some(group) = plan.online_groups.first() else { return Ok(()) };
    Err(CommandError::usage(format!(
        "consumer group {group} has members online, so --prune cannot delete it"
    ))
    .hint("stop the members, or add the group to the files"))
}

fn confirm_deletions(cli: &Cli, plan: &Plan, wanted: &Wanted) -> CommandResult {
    let deleted = plan
        .changes
        .iter()
        .map(|change| &change.difference)
        .filter(|difference| difference.action == Action::Delete);
    let mut names: Vec<String> =
        deleted.map(|difference| format!("{} {}", difference.kind, difference.name)).collect();
    names.sort();
    names.dedup();
    if names.is_empty() {
        return Ok(());
    }

    if let Some(folder) = wanted.unread.first() {
        return Err(CommandError::usage(format!("--prune would delete {}", names.join(", ")))
            .because(format!("the files in {} are not read; nothing was changed", folder.display()))
            .hint("add the subfolder with -f, or name single files"));
    }
    cli.confirm(&format!("Delete {}, with their messages and offsets?", names.join(", ")))
}

async fn apply_changes(cli: &Cli, admin: &Admin, plan: &Plan) -> Vec<ApplyRow> {
    let mut bar = Bar::new(&cli.out, Some(plan.changes.len() as u64), true);
    let failures = plan.make(admin, |sent| bar.set(sent as u64)).await;
    let rows = plan.changes.iter().zip(failures).map(|(change, failure)| {
        let result = if failure.is_some() { "failed" } else { "done" };
        ApplyRow { result, failure, ..ApplyRow::planned(change) }
    });
    rows.collect()
}

/// Shows a plan that copies settings between masters, and applies it unless this is a dry run.
pub(crate) async fn carry_out_plan(
    cli: &Cli,
    admin: &Admin,
    plan: &masters::plan::Plan,
    dry_run: bool,
) -> CommandResult {
    let failures = if dry_run { Vec::new() } else { plan.carry_out(admin).await };
    report_plan(cli, plan, failures)
}

/// Shows the changes of `plan` with their `failures`, which are empty after a dry run.
pub(crate) fn report_plan(
    cli: &Cli,
    plan: &masters::plan::Plan,
    failures: Vec<Option<Failure>>,
) -> CommandResult {
    let planned = |difference| ApplyRow { difference, result: WOULD_CHANGE, failure: None };
    let mut rows = Vec::from_iter(plan.differences().into_iter().map(planned));
    for (row, failure) in rows.iter_mut().zip(failures) {
        row.result = if failure.is_some() { "failed" } else { "done" };
        row.failure = failure;
    }

    if !rows.is_empty() || !cli.out.is_table() {
        cli.out.list(&rows)?;
    }
    ResultSummary::of(&rows).conclude("changes failed")
}

/// Fails if a change has failed, or a server has accepted a setting without keeping it.
async fn verify(
    admin: &Admin,
    target: &Target,
    wanted: &Wanted,
    prune: bool,
    rows: &[ApplyRow],
) -> CommandResult {
    ResultSummary::of(rows).conclude("changes failed")?;

    // Compare the files with the cluster again. A remaining difference is a setting that was not
    // kept.
    let plan = match Plan::new(admin, target, wanted, prune).await {
        // The files have changed the account that signs the requests.
        Err(error) if error.is_refused() => {
            admin.warn(format!("the changes are unconfirmed: {error}"));
            return Ok(());
        }
        plan => plan?,
    };

    // Rights, keys and deleted topics were read back one by one.
    let remaining = plan.changes.iter().map(|change| &change.difference);
    let remaining = remaining.filter(|difference| {
        difference.broker_name.is_some()
            && matches!(difference.kind, "topic" | "group" | "accountLimits")
    });
    let mut lost: Vec<String> = remaining
        .map(|difference| {
            format!("{} {} ({})", difference.kind, difference.name, difference.settings.join(", "))
        })
        .collect();
    lost.sort();
    lost.dedup();
    if lost.is_empty() {
        return Ok(());
    }

    Err(CommandError::new(Kind::Partial, "a broker has not kept a setting")
        .because(lost.join("; "))
        .hint("brokers of Apache 4 have no types, attributes and retry policies"))
}

/// Options that set up a cluster which is being started.
#[derive(Debug, Default, clap::Args)]
pub struct SetupArgs {
    /// Cluster file with topics, groups and rights to apply, as in `rmq apply`; can be repeated
    #[arg(short = 'f', long = "apply", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Topic to create if it is missing; can be repeated
    #[arg(long = "topic", value_name = "NAME")]
    new_topics: Vec<String>,
}

/// The checked content of [`SetupArgs`].
pub struct Setup(Wanted);

impl SetupArgs {
    /// Reads the files. Returns `None` if there is nothing to set up.
    pub fn read(&self) -> CommandResult<Option<Setup>> {
        let mut wanted = Wanted::read(&self.files)?;
        wanted.keeps_policies = true;
        for name in &self.new_topics {
            let invalid = |problem| {
                CommandError::usage(format!("--topic `{name}` is invalid")).because(problem)
            };
            wanted.require_topic(name).map_err(invalid)?;
        }

        if self.files.is_empty() && self.new_topics.is_empty() {
            return Ok(None);
        }
        Ok(Some(Setup(wanted)))
    }
}

impl Setup {
    /// Lets `--topic` extend an existing topic to these masters.
    pub fn with_new_masters(mut self, names: &[String]) -> Self {
        self.0.new_masters = names.to_vec();
        self
    }

    /// Applies the files to each cluster of `namesrv`, whose nodes this process has started and
    /// therefore trusts. Deletes nothing.
    pub async fn apply(&self, cli: &Cli, namesrv: &str, needs_tls: bool) -> CommandResult {
        let mut local = cli.at_name_servers(namesrv);
        local.global.insecure = needs_tls;
        let admin = &local.admin()?.for_auxiliary_query();
        let clusters = admin.view().await?.clusters();
        if clusters.is_empty() {
            return Err(ClientError::NoCluster {
                cluster: "DefaultCluster".into(),
                known: Vec::new(),
            }
            .into());
        }

        for target in clusters.into_iter().map(Target::Cluster) {
            let plan = Plan::new(admin, &target, &self.0, false).await?;
            plan.warnings.iter().for_each(|warning| cli.out.warn(warning));
            for owner in &plan.expiring {
                cli.out.warn(&format!("the file lets the messages of {owner} expire sooner"));
            }
            refuse_fewer_queues(&plan)?;
            SkipWait::default().await_readers(cli, admin, &plan.added_queues).await?;
            let rows = apply_changes(cli, admin, &plan).await;
            verify(admin, &target, &self.0, false, &rows).await?;
        }
        Ok(())
    }
}

/// A difference, and what has happened to it.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ApplyRow {
    #[serde(flatten)]
    difference: Difference,
    /// `done`, `would change` or `failed`.
    result: &'static str,
    /// Why the change failed.
    #[serde(rename = "error")]
    failure: Option<Failure>,
}

impl_result_row! { ApplyRow: difference.name, failure; }

impl ApplyRow {
    fn planned(change: &Correction) -> Self {
        Self { difference: change.difference.clone(), result: WOULD_CHANGE, failure: None }
    }
}

impl View for ApplyRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("ACTION", |r: &Self| format!("{:?}", r.difference.action).to_lowercase()),
            Column::text("KIND", |r| r.difference.kind.to_owned()),
            Column::text("NAME", |r| r.difference.name.clone()),
            Column::text("BROKER", |r| or_dash(r.difference.broker_name.as_ref())),
            Column::text("RESULT", |r| r.result.to_owned()),
            Column::text("SETTINGS", |r| {
                or_dash(Some(r.difference.settings.join(", ")).filter(|text| !text.is_empty()))
            }),
        ]
    }

    fn name(&self) -> String {
        self.difference.name.clone()
    }
}
