//! The wait for consumers in the commands that give producers new queues.

use std::collections::BTreeSet;
use std::time::Duration;

use rmq_admin::Admin;
use rmq_admin::toolkit::masters::Masters;
use rmq_admin::toolkit::masters::added_queues::AddedQueues;
use rmq_admin::toolkit::masters::opening::PlanResult;
use rmq_admin::toolkit::masters::plan::{Plan, listed};
use rmq_admin::toolkit::masters::wait::{AwaitedGroup, ConsumerWait, DEFAULT_WAIT};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_protocol::names::GroupName;
use rmq_util::text::escaping::quoted;

#[derive(Debug, Default, clap::Args)]
pub(crate) struct SkipWait {
    /// Open new queues for producers although this online group does not read them; can be repeated
    ///
    /// `*` stands for all groups.
    #[arg(long = "skip-wait", value_name = "GROUP")]
    pub(crate) skipped: Vec<String>,
}

impl SkipWait {
    /// Applies `plan`, and prints which consumer groups it waits for.
    pub(crate) async fn carry_out(
        &self,
        cli: &Cli,
        admin: &Admin,
        masters: &Masters,
        plan: &Plan,
        limit: Duration,
    ) -> PlanResult {
        plan.carry_out_with_wait(admin, masters, &self.wait(limit), |awaited| report(cli, awaited))
            .await
    }

    /// Call it before the changes that have `added` queues. Fails unless the online groups read them in time.
    pub(crate) async fn await_readers(
        &self,
        cli: &Cli,
        admin: &Admin,
        added: &[AddedQueues],
    ) -> CommandResult {
        let wait = self.wait(DEFAULT_WAIT);
        let awaited = admin.await_readers(added, &wait, |awaited| report(cli, awaited)).await;
        require_readers(&awaited.inspect_err(|_| {
            cli.out
                .note("No queue is opened. `--skip-wait '*'` does not look for online consumers");
        })?)
    }

    fn wait(&self, limit: Duration) -> ConsumerWait {
        let skipped = self.skipped.iter().map(|group| GroupName::from(&**group)).collect();
        ConsumerWait { limit, skipped }
    }
}

fn report(cli: &Cli, awaited: &[AwaitedGroup]) {
    cli.out.note(&format!("Waiting for consumers to read the new queues: {}", listed(awaited)));
}

/// Fails if topics have stayed read-only for the `awaited` groups.
pub(crate) fn require_readers(awaited: &[AwaitedGroup]) -> CommandResult {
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
