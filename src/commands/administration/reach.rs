//! Says which masters a change of the whole cluster has missed, and leaves a note for the doctor.
//!
//! A command calls [`Reach::begin`] before it changes anything, and passes its result to [`Reach::end`].

use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::output::report::abridged;
use crate::engine::admin::Admin;
use crate::engine::admin::servers::outcome::Outcome;
use crate::engine::admin::toolkit::masters::missed::{AbsentMaster, Missed};
use crate::engine::client::error::Result;
use crate::engine::protocol::names::{BrokerName, ClusterName};

pub(crate) struct Reach<'r> {
    cli: &'r Cli,
    admin: &'r Admin,
    target: &'r TargetArgs,
    is_preview: bool,
    /// The masters that were away when the command began.
    absent: Vec<AbsentMaster>,
}

impl<'r> Reach<'r> {
    pub(crate) async fn begin(
        cli: &'r Cli,
        admin: &'r Admin,
        target: &'r TargetArgs,
        is_preview: bool,
    ) -> CommandResult<Self> {
        let mut reach = Self { cli, admin, target, is_preview, absent: Vec::new() };
        reach.add_absent().await?;
        Ok(reach)
    }

    async fn add_absent(&mut self) -> Result<()> {
        if self.target.is_one_broker() {
            return Ok(());
        }
        let cluster = self.target.cluster().map(ClusterName::from);
        let registered = self.admin.all_brokers().await?;
        for master in self.admin.absent_masters(&registered, cluster.as_ref()).await? {
            if self.absent.iter().all(|known| known.name != master.name) {
                self.absent.push(master);
            }
        }
        Ok(())
    }

    /// Returns how the command ends, whose `changes` have had this `ending` on the registered masters.
    pub(crate) async fn end(mut self, ending: CommandResult, changes: &[Missed]) -> CommandResult {
        if ending.as_ref().is_err_and(|error| error.kind != Kind::Partial) {
            return ending;
        }
        if self.is_preview {
            for master in &self.absent {
                self.cli.out.warn(&format!("{master}, and would miss this change"));
            }
            return ending;
        }
        // A master can have stopped while the command ran.
        if let Err(error) = self.add_absent().await {
            let headline = "the change is made, but it may have missed a master";
            return ending.and(Err(CommandError::new(Kind::Partial, headline).because(error)));
        }
        if ending.is_ok() {
            // A note that stays is harmless: the doctor compares it with the master.
            if let Err(error) = self.note_made(changes).await {
                tracing::debug!(
                    error = error.headline,
                    "the notes about missed changes are not updated"
                );
            }
        }
        if self.absent.is_empty() {
            return ending;
        }
        let mut causes = Vec::from_iter(self.absent.iter().map(ToString::to_string));
        for master in &self.absent {
            let noted = self.admin.note_missed(&master.name, changes).await;
            causes.extend(problem_of(noted).map(|problem| format!("no note is kept: {problem}")));
        }
        let names = Vec::from_iter(self.absent.iter().map(|master| &*master.name)).join(", ");
        let headline = format!("the change has not reached {names}");
        Err(match ending {
            Ok(()) => CommandError::new(Kind::Partial, headline).because(abridged(causes)).hint(
                "after its return, run the command again or `rmq cluster align`; if it will not return, `rmq broker forget BROKER`",
            ),
            Err(error) => {
                causes.splice(..0, error.cause.clone());
                error.because(abridged(causes))
            }
        })
    }

    async fn note_made(&self, changes: &[Missed]) -> CommandResult {
        if changes.is_empty() || self.admin.missed_changes().await?.is_empty() {
            return Ok(());
        }
        let masters = self.target.masters(self.admin).await?.into_iter();
        let mut reached: Vec<BrokerName> = masters.map(|master| master.name).collect();
        reached.retain(|name| self.absent.iter().all(|absent| absent.name != *name));
        self.admin.note_made(&reached, changes).await?;
        Ok(())
    }
}

fn problem_of(noted: Result<Vec<Outcome>>) -> Option<String> {
    match noted {
        Ok(outcomes) => outcomes.into_iter().find_map(|own| own.error).map(|own| own.message),
        Err(error) => Some(error.to_string()),
    }
}
