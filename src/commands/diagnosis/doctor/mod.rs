//! `rmq doctor`: find problems of a running cluster, and suggest fixes.

pub mod config;
pub mod route;

use serde::Serialize;

use rmq_admin::groups::trouble::stalls::Standstills;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::view::{Column, View};
use rmq_cli::seen_brokers::SeenBrokers;
use rmq_cli::values::counted;
use rmq_doctor::catalog::{self, RULES};
use rmq_doctor::finding::Finding;
use rmq_doctor::rule::{ClusterRule, Severity};
use rmq_doctor::{Checkup, Examiner, check_up};

/// The rule that reports the parts of a cluster that could not be checked.
pub const NOT_CHECKED: &str = "not-checked";

/// Diagnose a running cluster and suggest fixes
///
/// Checks name servers, brokers, topics and consumer groups without changing anything. An error
/// affects messages or clients now, a warning may affect them later, and a note is for information.
/// If a server does not answer, the check takes up to --timeout longer. -o wide, json, jsonl, yaml
/// and csv also show the cause of each finding.
#[derive(Debug, clap::Args)]
pub struct Doctor {
    /// Check only this rule, and explain it; can be repeated
    #[arg(long = "rule", value_name = "CODE")]
    rules: Vec<String>,
    /// List all rules instead of checking a cluster
    #[arg(long)]
    list_rules: bool,
}

impl Command for Doctor {
    const EXAMPLES: &'static [&'static str] =
        &["rmq doctor", "rmq doctor -n localhost:9876 -o json", "rmq doctor --rule clock-skew"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] =
        &[JsonForm::rows::<Finding>(""), JsonForm::rows::<RuleRow>("with --list-rules")];
    const MORE_HELP: &'static str = "The exit code is 1 if there are errors, else 4 if a part could not be checked, and else 0.";

    fn run(self, cli: &Cli) -> CommandResult {
        let chosen = self.chosen()?;
        if self.list_rules {
            return cli.out.list(&chosen.into_iter().map(RuleRow::new).collect::<Vec<_>>());
        }

        // In the console, applications are not asked. Stalls are found by comparing examinations
        // there, and a single run has no earlier examination.
        let no_history = Standstills::default();
        let examiner =
            if cli.may_ask_members() { Examiner::Command } else { Examiner::Console(&no_history) };
        let is_chosen = |code| chosen.iter().any(|rule| rule.code == code);
        let Checkup { examination: mut found, restarting, .. } =
            fetch(cli, &|rule| rule.code == NOT_CHECKED || is_chosen(rule.code), examiner)?;
        for name in restarting {
            cli.out.warn(&format!("the master of {name} has just stopped, and was not checked"));
        }

        // A gap affects the exit code even if its rule was not chosen.
        let gap = found.findings.iter().find(|finding| finding.code == NOT_CHECKED);
        let gap = gap.map(|finding| finding.found.clone());
        found.findings.retain(|finding| is_chosen(finding.code));
        for finding in &mut found.findings {
            // Makes the commands in the fix select the same cluster as this command.
            finding.fix = cli.suggestion(&finding.fix);
        }

        cli.out.list(&found.findings)?;
        if !self.rules.is_empty() && cli.out.is_table() {
            chosen.iter().for_each(|rule| cli.out.note(&explanation(rule)));
        }

        let [name_servers, brokers, topics, groups] = found.counts;
        let checked = [
            counted(name_servers, "name server"),
            counted(brokers, "broker"),
            counted(topics, "topic"),
            counted(groups, "group"),
        ];
        let errors = found.findings.iter().filter(|f| f.severity == Severity::Error).count();
        if found.findings.is_empty() && gap.is_none() {
            cli.out.note(&format!("No problems found (checked {})", checked.join(", ")));
        }
        if errors == 0
            && let Some(gap) = gap
        {
            return Err(CommandError::new(
                Kind::Partial,
                "it is not known whether the cluster is well",
            )
            .because(gap));
        }
        if errors == 0 {
            return Ok(());
        }
        Err(CommandError::failed(format!(
            "{} found (checked {})",
            counted(errors, "error"),
            checked.join(", ")
        ))
        .hint("`rmq explain CODE` shows the cause and the fix of a finding"))
    }
}

pub fn fetch(
    cli: &Cli,
    wanted: &dyn Fn(&ClusterRule) -> bool,
    examiner: Examiner<'_>,
) -> CommandResult<Checkup> {
    let config = cli.client_config()?;
    let seen = SeenBrokers::of(&cli.cluster_key()?).load().map_err(|error| error.to_string());
    let expected_masters = cli.expected_masters(&config.namesrv);
    let checkup = check_up(config, expected_masters, wanted, seen, examiner);
    cli.block_on(async { Ok(checkup.await?) })
}

impl Doctor {
    fn chosen(&self) -> CommandResult<Vec<&'static ClusterRule>> {
        if self.rules.is_empty() {
            return Ok(RULES.iter().collect());
        }
        let named = |code: &String| {
            catalog::named(code).ok_or_else(|| {
                CommandError::not_found(format!("unknown rule `{code}`"))
                    .hint("rmq doctor --list-rules")
            })
        };
        self.rules.iter().map(named).collect()
    }
}

/// Formats a rule with its cause and fix.
fn explanation(rule: &ClusterRule) -> String {
    let ClusterRule { code, title, cause, fix, .. } = rule;
    format!("{code}: {title}\n  Cause: {cause}\n  Fix:   {fix}")
}

/// A rule of `rmq doctor`.
#[derive(Serialize, schemars::JsonSchema)]
struct RuleRow {
    /// Code of the rule.
    code: &'static str,
    /// The problem that the rule finds.
    title: &'static str,
    /// The most frequent cause.
    cause: &'static str,
    /// How to solve the problem.
    fix: &'static str,
}

impl RuleRow {
    fn new(rule: &'static ClusterRule) -> Self {
        let ClusterRule { code, title, cause, fix, .. } = rule;
        Self { code, title, cause, fix }
    }
}

impl View for RuleRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CODE", |r: &Self| r.code.to_owned()),
            Column::text("TITLE", |r| r.title.to_owned()),
            Column::text("CAUSE", |r: &Self| r.cause.to_owned()).wide(),
            Column::text("FIX", |r: &Self| r.fix.to_owned()).wide(),
        ]
    }

    fn name(&self) -> String {
        self.code.to_owned()
    }
}
