//! `rmq fault clear`: remove faults.

use super::{Step, carry_out, hosts};
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::target::TargetArgs;
use rmq_protocol::bodies::faults::{Fault, FaultChange};

/// Remove faults, so that the brokers behave again
///
/// Responses that a fault has already delayed or lost stay so.
#[derive(Debug, clap::Args)]
pub struct FaultClear {
    /// Ids of the faults, as `rmq fault list` shows them [default: all]
    #[arg(value_name = "ID")]
    ids: Vec<String>,
    /// Only the faults that name this topic
    #[arg(long)]
    topic: Option<String>,
    /// Only the faults that name this group
    #[arg(long)]
    group: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for FaultClear {
    const EXAMPLES: &'static [&'static str] =
        &["rmq fault clear", "rmq fault clear --topic Orders"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        cli.change(self.dry_run, async |run| {
            run.add_to_scope(self.target.view(&run.admin).await?);
            let mut steps = Vec::new();
            for (host, list) in run.admin.faults_on(hosts(&run.admin, &self.target).await?).await? {
                let faults = list.faults.into_iter().map(|state| state.fault);
                let faults = Vec::from_iter(faults.filter(|fault| self.selects(fault)));
                if !faults.is_empty() {
                    let before = format!(
                        "fault {}",
                        Vec::from_iter(faults.iter().map(Fault::id)).join(", ")
                    );
                    steps.push(Step::new(&host, Some(before), None, FaultChange::Clear(faults)));
                }
            }
            if steps.is_empty() {
                cli.out.note("No faults to clear");
            }
            carry_out(run, steps).await
        })
    }
}

impl FaultClear {
    fn selects(&self, fault: &Fault) -> bool {
        (self.ids.is_empty() || self.ids.contains(&fault.id()))
            && self.topic.as_deref().is_none_or(|topic| fault.topic.as_deref() == Some(topic))
            && self.group.as_deref().is_none_or(|group| fault.group.as_deref() == Some(group))
    }
}
