//! `rmq acl delete`: delete an account.

use super::of_both_kinds;
use super::{account, conclude_asked, summary, users};
use crate::commands::administration::reach::Reach;
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::output::changes::{ChangeRow, Way, carry_out};
use crate::engine::admin::access::account_deletion;
use crate::engine::admin::access::users::{Access, UserChange};
use crate::engine::admin::toolkit::masters::missed::Missed;

/// Delete an account, or a user of ACL 2.0
///
/// Brokers then reject all requests that are signed with its access key.
#[derive(Debug, clap::Args)]
pub struct AclDelete {
    /// Access key of the account
    account: String,
    #[command(flatten)]
    target: TargetArgs,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for AclDelete {
    const EXAMPLES: &'static [&'static str] =
        &["rmq acl delete my-account --dry-run", "rmq acl delete my-account --yes"];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let name = &self.account;
        cli.with_admin(async |admin| {
            let mut brokers = admin.access_of(self.target.brokers(&admin).await?).await;
            conclude_asked(brokers.iter().map(|access| &access.accounts))?;
            let described = |access: &Access| {
                let account = account(&access.accounts, name).map(summary);
                account.or_else(|| access.user(name).map(users::summary))
            };
            brokers.retain(|access| described(access).is_some());
            let row = |access: &Access| {
                let broker = &access.accounts.broker;
                ChangeRow::planned(&broker.name, &broker.address, described(access), None)
            };
            let plan: Vec<ChangeRow> = brokers.iter().map(row).collect();
            if plan.is_empty() {
                let headline = format!("account `{name}` does not exist on any broker");
                return Err(CommandError::not_found(headline).hint("rmq acl list"));
            }
            let question = format!("Delete account {name}?");
            let way = Way { dry_run: self.dry_run, question: Some(&question) };
            let reach = Reach::begin(cli, &admin, &self.target, self.dry_run).await?;
            let ending = carry_out(cli, plan, way, async {
                let mut outcomes = Vec::new();
                for access in &brokers {
                    let account = account(&access.accounts, name).map(|_| account_deletion(name));
                    let user =
                        access.user(name).map(|_| UserChange::Delete(name.clone()).request());
                    let requests = account.into_iter().chain(user);
                    outcomes.push(admin.in_turn(&access.accounts.broker, requests).await);
                }
                Ok(outcomes)
            })
            .await;
            reach.end(ending, &of_both_kinds(name).map(Missed::deleted)).await
        })
    }
}
