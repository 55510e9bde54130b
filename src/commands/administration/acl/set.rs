//! `rmq acl set`: create or change an account.

use super::{account, conclude_asked, named_right, right, summary};
use crate::commands::cli::command::{Command, JsonForm};
use crate::commands::cli::error::{CommandError, CommandResult, Kind};
use crate::commands::cli::invocation::Cli;
use crate::commands::cli::target::TargetArgs;
use crate::commands::messages::lines::first_line_of;
use crate::commands::output::changes::{ChangeRow, Way, carry_out};
use crate::engine::admin::servers::Target;
use crate::engine::protocol::bodies::acl::PlainAccessConfig;

/// Value of `--secret` that stands for a line of standard input.
const FROM_INPUT: &str = "-";

/// Create an account or change its permissions
///
/// Permissions are DENY, PUB, SUB and PUB|SUB. Settings that you do not specify stay as they are;
/// in a new account, all permissions are DENY. Access keys and secrets must have more than 6
/// characters.
#[derive(Debug, clap::Args)]
pub struct AclSet {
    /// Access key of the account
    account: String,
    /// Secret key of the account, or `-` to read it from standard input, hidden from other users
    #[arg(long, value_name = "SECRET")]
    secret: Option<String>,
    /// Whether the account may run administrative commands
    #[arg(long, value_name = "true|false")]
    admin: Option<bool>,
    /// Default permission for topics
    #[arg(long, value_name = "PERMISSION", value_parser = right)]
    default_topic: Option<String>,
    /// Default permission for consumer groups
    #[arg(long, value_name = "PERMISSION", value_parser = right)]
    default_group: Option<String>,
    /// Permission for one topic; can be repeated
    #[arg(long = "topic", value_name = "NAME=PERMISSION", value_parser = named_right)]
    topic_rights: Vec<String>,
    /// Permission for one consumer group; can be repeated
    #[arg(long = "group", value_name = "NAME=PERMISSION", value_parser = named_right)]
    group_rights: Vec<String>,
    /// Addresses from which the account needs no signature, such as 192.168.0.*
    #[arg(long, value_name = "ADDRESSES")]
    unsigned_from: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for AclSet {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq acl set my-account --secret my-secret --default-group SUB --topic TopicTest=PUB|SUB --dry-run",
        "echo my-secret | rmq acl set my-account --secret - --topic TopicTest=SUB",
        "rmq acl set my-account --admin true",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(mut self, cli: &Cli) -> CommandResult {
        if self.secret.as_deref() == Some(FROM_INPUT) {
            self.secret = Some(first_line()?);
        }
        cli.with_admin(async |admin| {
            let brokers = admin.acl_configs_of(self.target.brokers(&admin).await?).await;
            conclude_asked(&brokers)?;
            let (mut plan, mut wanted) = (Vec::new(), Vec::new());
            for row in &brokers {
                let old = account(row, &self.account);
                let new = self.applied_to(old)?;
                let has_new_secret = old.is_some_and(|old| old.secret_key != new.secret_key);
                let after = match has_new_secret {
                    true => format!("{} with a new secret", summary(&new)),
                    false => summary(&new),
                };
                let (name, address) = (&row.broker.name, row.broker.address.as_str());
                plan.push(ChangeRow::planned(name, address, old.map(summary), Some(after)));
                wanted.push((Target::Broker(address.to_owned()), new));
            }
            let way = Way { dry_run: self.dry_run, question: None };
            carry_out(cli, plan, way, async {
                let mut outcomes = Vec::new();
                for (broker, account) in &wanted {
                    outcomes.extend(admin.acl_account_put(broker, account).await?);
                }
                Ok(outcomes)
            })
            .await
        })
    }
}

impl AclSet {
    /// Returns the account with the requested changes. `old` is the account as the broker has it
    /// now; `None` creates a new one.
    fn applied_to(&self, old: Option<&PlainAccessConfig>) -> CommandResult<PlainAccessConfig> {
        let mut new = old.cloned().unwrap_or_default();
        new.access_key = Some(self.account.clone());
        new.secret_key = self.secret.clone().or(new.secret_key);
        if new.secret_key.is_none() {
            let headline = format!("new account `{}` needs a secret", self.account);
            return Err(CommandError::usage(headline).hint("add --secret"));
        }
        new.admin = self.admin.unwrap_or(new.admin);
        new.default_topic_perm = self.default_topic.clone().or(new.default_topic_perm);
        new.default_group_perm = self.default_group.clone().or(new.default_group_perm);
        new.white_remote_address = self.unsigned_from.clone().or(new.white_remote_address);
        put_rights(&mut new.topic_perms, &self.topic_rights);
        put_rights(&mut new.group_perms, &self.group_rights);
        Ok(new)
    }
}

/// Reads a line from standard input.
fn first_line() -> CommandResult<String> {
    let line = first_line_of(std::io::stdin());
    let line = line.map_err(|error| CommandError::io("reading standard input", &error))?;
    String::from_utf8(line).map_err(|_| CommandError::usage("the secret key is not UTF-8"))
}

/// Adds the rights `wanted` (`NAME=RIGHT`) to `there`. A right replaces an older one for the same
/// name.
fn put_rights(there: &mut Option<Vec<String>>, wanted: &[String]) {
    let name = |right: &str| right.split('=').next().unwrap_or_default().trim().to_owned();
    for right in wanted {
        let rights = there.get_or_insert_default();
        match rights.iter_mut().find(|old| name(old) == name(right)) {
            Some(old) => old.clone_from(right),
            None => rights.push(right.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::put_rights;

    #[test]
    fn a_right_takes_the_place_of_the_one_for_its_name() {
        let mut rights = Some(vec!["A=PUB".to_owned(), "B=SUB".to_owned()]);
        put_rights(&mut rights, &["B=DENY".to_owned(), "C=PUB|SUB".to_owned()]);
        let expected = ["A=PUB", "B=DENY", "C=PUB|SUB"].map(str::to_owned).to_vec();
        assert_eq!(rights, Some(expected));
        let mut none = None;
        put_rights(&mut none, &[]);
        assert_eq!(none, None);
    }
}
