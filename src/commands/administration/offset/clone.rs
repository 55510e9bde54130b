//! `rmq offset clone`: copy the offsets of one consumer group to another.

use super::moves::{OffsetMove, Plan};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::engine::protocol::names::{GroupName, TopicName};

/// Copy the offsets of a consumer group to another one
///
/// The target group does not have to exist yet. If it exists, all its members must be offline.
#[derive(Debug, clap::Args)]
pub struct OffsetClone {
    /// Consumer group to copy from
    from: String,
    /// Consumer group to copy to
    to: String,
    /// Topic whose offsets to copy
    topic: String,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for OffsetClone {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq offset clone my-group new-group TopicTest --dry-run",
        "rmq offset clone my-group new-group TopicTest --yes",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<OffsetMove>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let (from, to) = (GroupName::from(self.from), GroupName::from(self.to));
        let topic = TopicName::from(self.topic);
        cli.with_admin(async |admin| {
            let source = admin.places(&from, &topic).await?;
            let target = admin.places(&to, &topic).await?;
            let mut moves = Vec::new();
            for ((queue, from), (_, to)) in source.into_iter().zip(target) {
                match (from, to) {
                    (Ok(from), Ok(to)) => {
                        let stored = from.stored;
                        moves.extend(stored.map(|at| OffsetMove::planned(queue, to.stored, at)));
                    }
                    (Err(failure), _) | (_, Err(failure)) => {
                        moves.push(OffsetMove::failed(queue, Some(failure)));
                    }
                }
            }
            if moves.is_empty() {
                let headline = format!("consumer group `{from}` has no offsets in topic `{topic}`");
                return Err(CommandError::not_found(headline).hint("rmq group list"));
            }
            let plan = Plan {
                backward_only: false,
                group: &to,
                topics: std::slice::from_ref(&topic),
                goal: None,
                dry_run: self.dry_run,
                moves,
            };
            plan.carry_out(cli, &admin).await
        })
    }
}
