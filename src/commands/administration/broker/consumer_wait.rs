//! The wait for consumers that `rmq broker join` and `rmq broker retire` share.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::engine::admin::Admin;
use crate::engine::admin::toolkit::masters::Masters;
use crate::engine::admin::toolkit::masters::opening::{AwaitedGroup, ConsumerWait, PlanResult};
use crate::engine::admin::toolkit::masters::plan::{Plan, listed};
use crate::engine::protocol::names::GroupName;
use crate::engine::util::text::escaping::quoted;

#[derive(Debug, clap::Args)]
pub(super) struct SkipWait {
    /// Open new queues for producers although this online group does not read them; can be repeated
    #[arg(long = "skip-wait", value_name = "GROUP")]
    pub(super) skipped: Vec<String>,
}

impl SkipWait {
    /// Carries out `plan`, and says which consumer groups it waits for.
    pub(super) async fn carry_out(
        &self,
        cli: &Cli,
        admin: &Admin,
        masters: &Masters,
        plan: &Plan,
        limit: Duration,
    ) -> PlanResult {
        let skipped = self.skipped.iter().map(|group| GroupName::from(&**group)).collect();
        let report = |awaited: &[AwaitedGroup]| {
            cli.out.note(&format!(
                "Waiting for consumers to read the new queues: {}",
                listed(awaited)
            ));
        };
        plan.carry_out_with_wait(admin, masters, &ConsumerWait { limit, skipped }, report).await
    }
}

/// Fails if topics have stayed read-only for the `awaited` groups.
pub(super) fn require_readers(awaited: &[AwaitedGroup]) -> CommandResult {
    if awaited.is_empty() {
        return Ok(());
    }
    let options = awaited.iter().map(|awaited| format!("--skip-wait {}", quoted(&awaited.group)));
    let options = Vec::from_iter(BTreeSet::from_iter(options)).join(" ");
    Err(CommandError::new(Kind::Partial, "the new queues of some topics are still read-only")
        .because(format!("these consumer groups are online, and do not read them: {}", listed(awaited)))
        .hint(format!(
            "run the command again; to open the queues anyway, add `{options}`. Consumers that keep their own offsets can then skip messages"
        )))
}
