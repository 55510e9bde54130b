//! `rmq fault list`: show the faults, and how often they have struck.

use std::time::Duration;

use super::hosts;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::view::{Column, View};
use rmq_cli::target::TargetArgs;
use rmq_cli::values::or_dash;
use rmq_protocol::bodies::faults::{ALL_REQUESTS, Fault, FaultState, Operation};
use rmq_protocol::names::{GroupName, TopicName};
use rmq_util::text::elapsed_text;

/// List the faults, and how often they have struck
///
/// STRUCK is the sum of all servers. A fault that has ended stays in the list until it is cleared.
#[derive(Debug, clap::Args)]
pub struct FaultList {
    #[command(flatten)]
    target: TargetArgs,
}

impl Command for FaultList {
    const EXAMPLES: &'static [&'static str] = &["rmq fault list", "rmq fault list -o json"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<FaultRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let servers = cli.inquire(async |admin| {
            Ok(admin.faults_on(hosts(&admin, &self.target).await?).await?)
        })?;
        let mut rows: Vec<FaultRow> = Vec::new();
        for (host, list) in servers {
            for FaultState { fault, struck, is_active } in list.faults {
                let known = rows.iter().position(|row| row.id == fault.id());
                let row = match known {
                    Some(index) => &mut rows[index],
                    None => rows.push_mut(FaultRow::of(fault)),
                };
                row.struck += struck;
                row.active_on.extend(is_active.then(|| host.name()));
            }
        }
        if rows.is_empty() {
            cli.out.note("No faults");
        }
        cli.out.list(&rows)
    }
}

/// A fault.
#[derive(serde::Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
struct FaultRow {
    /// Id of the fault, which follows from its options.
    id: String,
    /// The requests that it disturbs.
    requests: Operation,
    /// What happens to them, such as `error SYSTEM_BUSY`.
    effect: String,
    /// The topic; null for all.
    topic: Option<TopicName>,
    /// The group; null for all.
    group: Option<GroupName>,
    /// Number of strikes after which it ends on a server.
    count: Option<u64>,
    /// Time after which it ends, in ms.
    duration_ms: Option<u64>,
    /// Share of the requests that it strikes, in per cent.
    percent: f64,
    /// Number of requests that it has struck on all servers.
    struck: u64,
    /// The servers on which it can strike again; empty if it has ended.
    active_on: Vec<String>,
}

impl FaultRow {
    fn of(fault: Fault) -> Self {
        let id = fault.id();
        let Fault { operation, effect, topic, group, count, duration_ms, share_ppm, .. } = fault;
        Self {
            id,
            requests: operation,
            effect: effect.to_string(),
            topic,
            group,
            count,
            duration_ms,
            percent: f64::from(share_ppm) * 100.0 / f64::from(ALL_REQUESTS),
            struck: 0,
            active_on: Vec::new(),
        }
    }

    fn limits(&self) -> String {
        let limits = [
            (self.percent < 100.0).then(|| format!("{}%", self.percent)),
            self.count.map(|count| format!("{count}x")),
            self.duration_ms.map(|ms| elapsed_text(Duration::from_millis(ms))),
        ];
        or_dash(limits.into_iter().flatten().reduce(|all, limit| format!("{all}, {limit}")))
    }
}

impl View for FaultRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("ID", |r: &Self| r.id.clone()),
            Column::text("REQUESTS", |r| r.requests.name().to_owned()),
            Column::text("EFFECT", |r| r.effect.clone()),
            Column::text("TOPIC", |r| or_dash(r.topic.as_ref())),
            Column::text("GROUP", |r| or_dash(r.group.as_ref())),
            Column::text("LIMIT", Self::limits),
            Column::number("STRUCK", |r| r.struck.to_string()),
            Column::text("STATE", |r| {
                if r.active_on.is_empty() { "ended" } else { "active" }.to_owned()
            }),
            Column::text("ACTIVE ON", |r: &Self| r.active_on.join(", ")).wide(),
        ]
    }

    fn name(&self) -> String {
        self.id.clone()
    }
}
