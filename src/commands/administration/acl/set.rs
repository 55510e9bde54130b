//! `rmq acl set`: create or change an account.

use std::collections::BTreeSet;

use super::{UNKNOWN, conclude_for_change, of_both_kinds};
use super::{account, named_right, restrictions, right, summary, users};
use rmq_admin::access::users::{Access, UserChange};
use rmq_admin::access::{AccessChange, account_change};
use rmq_admin::servers::BrokerAt;
use rmq_admin::toolkit::masters::missed::Missed;
use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::lines::first_line_of;
use rmq_cli::output::changes::ChangeRow;
use rmq_cli::target::TargetArgs;
use rmq_protocol::bodies::acl::PlainAccessConfig;
use rmq_protocol::bodies::users::{
    CUSTOM, DEFAULT, DENY, DISABLED, ENABLED, EntryInfo, NORMAL, SUPER, UserInfo, UserRecord,
};

/// Value of `--secret` that stands for a line of standard input.
const FROM_INPUT: &str = "-";

/// Create an account or change its permissions
///
/// Permissions are DENY, PUB, SUB and PUB|SUB. Settings that you do not specify stay as they are;
/// in a new account, all permissions are DENY. Access keys and secrets must have more than 6
/// characters.
///
/// On a broker with ACL 2.0, the same options change a user: --admin makes a super user, --topic and
/// --group also take a prefix such as `shop-*`, and the defaults become its default policy. Actions
/// for --allow and --deny are Pub, Sub, Create, Update, Delete, Get, List and All. A user has one
/// entry for each resource, so a new entry replaces the old one. If that ends a denial or a limit to
/// some addresses, the command warns, and asks on a terminal.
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
    /// ACL 2.0: allow actions, such as Topic:shop-*=Create,Get; can be repeated
    #[arg(long, value_name = "RESOURCE=ACTIONS", value_parser = users::entry)]
    allow: Vec<EntryInfo>,
    /// ACL 2.0: deny actions, such as Topic:Salaries=All; can be repeated
    #[arg(long, value_name = "RESOURCE=ACTIONS", value_parser = users::entry)]
    deny: Vec<EntryInfo>,
    /// ACL 2.0: limit the entries of this command to these clients, such as 10.0.0.0/8,10.1.2.3
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',')]
    source: Vec<String>,
    /// ACL 2.0: remove the entries for a resource, such as Topic:Orders; can be repeated
    #[arg(long, value_name = "RESOURCE", value_parser = users::resource)]
    revoke: Vec<String>,
    /// ACL 2.0: whether the user may send requests
    #[arg(long, value_name = "true|false")]
    enabled: Option<bool>,
    #[command(flatten)]
    target: TargetArgs,
    /// Show the planned changes without applying them
    #[arg(long)]
    dry_run: bool,
}

impl Command for AclSet {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq acl set my-account --secret my-secret --default-group SUB --topic 'TopicTest=PUB|SUB' --dry-run",
        "echo my-secret | rmq acl set my-account --secret - --topic TopicTest=SUB",
        "rmq acl set shop --secret my-secret --allow 'Topic:shop-*=Pub,Sub' --allow Group:shop=Sub",
    ];
    const EXITS: &'static [Kind] =
        &[Kind::Failed, Kind::NotFound, Kind::Partial, Kind::Unreachable, Kind::Refused];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ChangeRow>("")];

    fn run(mut self, cli: &Cli) -> CommandResult {
        if self.secret.as_deref() == Some(FROM_INPUT) {
            self.secret = Some(first_line()?);
        }

        cli.change(self.dry_run, async |run| {
            let admin = &run.admin;
            let brokers = admin.access_of(run.add_to_scope(self.target.view(admin).await?)).await;
            conclude_for_change(&brokers)?;

            let planned =
                brokers.iter().map(|access| self.plan(access, master_of(access, &brokers)));
            let (plan, requests): (Vec<_>, Vec<_>) = planned.collect::<CommandResult<_>>()?;
            run.record_for_absent_masters(of_both_kinds(&self.account).map(Missed::created));
            self.confirm_lifted_restrictions(cli, &brokers)?;

            let hiding = brokers.iter().find(|access| access.hides_accounts);
            let question = hiding.map(|access| self.question_of_hidden_accounts(access));
            let changes = brokers.into_iter().map(|access| access.accounts.broker).zip(requests);
            let outcomes = admin.change_sequentially(changes.collect());
            run.carry_out(plan, question.as_deref(), outcomes).await
        })
    }
}

impl AclSet {
    fn question_of_hidden_accounts(&self, access: &Access) -> String {
        format!(
            "{} cannot list its accounts. If {} exists, this replaces its secret and its admin \
             flag; --topic replaces all its topics, and --group all its groups. Continue?",
            access.accounts.broker.name, self.account
        )
    }

    /// Warns and asks if a new entry ends a restriction of the user on one of the `brokers`.
    fn confirm_lifted_restrictions(&self, cli: &Cli, brokers: &[Access]) -> CommandResult {
        let mut warnings = BTreeSet::new();
        for access in brokers {
            let Some(old) = access.user(&self.account) else { continue };
            // An entry that `--revoke` names is meant to end.
            let mut kept = old.clone();
            self.remove_revoked(&mut kept);
            let new = self.applied_to_user(Some(old), &access.accounts.broker)?;
            warnings.extend(restrictions::lifted(&kept, &new));
        }

        if self.dry_run || warnings.is_empty() {
            warnings.iter().for_each(|warning| cli.out.warn(warning));
            return Ok(());
        }
        cli.confirm_disturbance("ends a restriction", &Vec::from_iter(warnings))
    }

    fn remove_revoked(&self, user: &mut UserRecord) {
        for policy in &mut user.policies {
            policy.entries.retain(|entry| !self.revoke.contains(&entry.resource));
        }
    }

    /// Returns the planned change on one broker, and its requests. If the broker has both an account and a
    /// user with the name, each of them gets the options that apply to it. A slave that lacks them
    /// gets those of its `master`, with the change.
    fn plan(
        &self,
        access: &Access,
        master: &Access,
    ) -> CommandResult<(ChangeRow, Vec<AccessChange>)> {
        let broker = &access.accounts.broker;
        let old_account = account(&access.accounts, &self.account);
        let old_user = access.user(&self.account);
        let base_account = old_account.or_else(|| account(&master.accounts, &self.account));
        let base_user = old_user.or_else(|| master.user(&self.account));

        // Decide whether the command changes an account of RocketMQ 4, a user of ACL 2.0, or both.
        let needs_user = self.enabled.is_some()
            || self.allow.len() + self.deny.len() + self.source.len() + self.revoke.len() > 0;
        let has_accounts = access.accounts.config.is_some() || access.hides_accounts;
        let is_user =
            needs_user || (base_user.is_some() && access.users.is_some()) || !has_accounts;
        if is_user && access.users.is_none() {
            return Err(CommandError::usage(format!("{} has no users of ACL 2.0", broker.address))
                .hint("use --topic and --group, or set authenticationEnabled=true on the broker"));
        }
        let is_account = !is_user || (has_accounts && base_account.is_some() && !needs_user);
        if self.unsigned_from.is_some() && !is_account {
            return Err(CommandError::usage("users of ACL 2.0 must sign from every address")
                .hint("leave out --unsigned-from"));
        }

        let mut states = Vec::new();
        let mut requests = Vec::new();
        if access.hides_accounts && self.secret.is_none() {
            return Err(CommandError::usage(format!(
                "{} needs the secret in every change of an account",
                broker.name
            ))
            .because("its release of Apache cannot list accounts")
            .hint("add --secret, and all permissions of the account"));
        }

        if is_account {
            let new = self.applied_to(base_account, broker)?;
            let has_new_secret = old_account.is_some_and(|old| old.secret_key != new.secret_key);
            let after = summary(&new) + if has_new_secret { " with a new secret" } else { "" };
            let before = if access.hides_accounts {
                Some(UNKNOWN.to_owned())
            } else {
                old_account.map(summary)
            };
            states.push((before, after));
            requests.push(account_change(&new));
        }

        if is_user {
            let new = self.applied_to_user(base_user, broker)?;
            states.push(users::before_and_after(old_user, &new));
            requests.extend(UserChange::between(old_user, &new).iter().map(UserChange::request));
        }

        let (before, after): (Vec<_>, Vec<_>) = states.into_iter().unzip();
        let before = before.into_iter().collect::<Option<Vec<_>>>().map(|all| all.join("; "));
        Ok((
            ChangeRow::planned(&broker.name, &broker.address, before, Some(after.join("; "))),
            requests,
        ))
    }

    /// Like [`AclSet::applied_to`], for a user of ACL 2.0.
    fn applied_to_user(
        &self,
        old: Option<&UserRecord>,
        broker: &BrokerAt,
    ) -> CommandResult<UserRecord> {
        if old.is_none() && self.secret.is_none() {
            return Err(self.no_secret(broker));
        }

        let mut new = old.cloned().unwrap_or_default();
        let word = |is: Option<bool>, yes: &str, no: &str| {
            is.map(|is| if is { yes } else { no }.to_owned())
        };
        new.user = UserInfo {
            username: self.account.clone(),
            password: self.secret.clone().or(new.user.password),
            user_type: word(self.admin, SUPER, NORMAL).or(new.user.user_type),
            user_status: word(self.enabled, ENABLED, DISABLED).or(new.user.user_status),
        };

        self.remove_revoked(&mut new);

        let mut entries: Vec<_> = self.allow.iter().map(|entry| (CUSTOM, entry.clone())).collect();
        let denied =
            |entry: &EntryInfo| (CUSTOM, EntryInfo { decision: DENY.into(), ..entry.clone() });
        entries.extend(self.deny.iter().map(denied));
        for (kind, default, named) in [
            ("Topic", &self.default_topic, &self.topic_rights),
            ("Group", &self.default_group, &self.group_rights),
        ] {
            let entry = |name, right| EntryInfo::of_permission(format!("{kind}:{name}"), right);
            entries.extend(default.iter().map(|right| (DEFAULT, entry("*", right))));
            let named = named.iter().filter_map(|text| text.split_once('='));
            entries.extend(named.map(|(name, right)| (CUSTOM, entry(name, right))));
        }

        if entries.is_empty() && !self.source.is_empty() {
            return Err(CommandError::usage("--source limits entries, but none is given")
                .hint("add --allow, --deny, --topic or --group"));
        }

        let source_ips = Some(self.source.clone()).filter(|sources| !sources.is_empty());
        for (at, (policy, entry)) in entries.iter().enumerate() {
            if entries[..at]
                .iter()
                .any(|(other, old)| other == policy && old.resource == entry.resource)
            {
                return Err(CommandError::usage(format!("{} is given twice", entry.resource))
                    .because("a user has one entry for each resource, which allows or denies"));
            }
            users::put(
                &mut new,
                policy,
                EntryInfo { source_ips: source_ips.clone(), ..entry.clone() },
            );
        }
        Ok(new)
    }

    fn no_secret(&self, broker: &BrokerAt) -> CommandError {
        CommandError::usage(format!("new account `{}` needs a secret", self.account))
            .because(format!("{} at {} does not have it yet", broker.name, broker.address))
            .hint("add --secret")
    }

    /// Returns the account with the requested changes. `old` is the account as the broker has it
    /// now; `None` creates a new one.
    fn applied_to(
        &self,
        old: Option<&PlainAccessConfig>,
        broker: &BrokerAt,
    ) -> CommandResult<PlainAccessConfig> {
        let mut new = old.cloned().unwrap_or_default();
        new.access_key = Some(self.account.clone());
        new.secret_key = self.secret.clone().or(new.secret_key);
        if new.secret_key.is_none() {
            return Err(self.no_secret(broker));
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

/// The master among `brokers` that has the name of `broker`, or else `broker` itself.
fn master_of<'a>(broker: &'a Access, brokers: &'a [Access]) -> &'a Access {
    let is_master = |other: &&Access| {
        let node = &other.accounts.broker;
        node.id == 0 && node.name == broker.accounts.broker.name
    };
    brokers.iter().find(is_master).unwrap_or(broker)
}

/// Reads a line from standard input.
fn first_line() -> CommandResult<String> {
    first_line_of(std::io::stdin()).map_err(|error| match error.kind() {
        std::io::ErrorKind::InvalidData => {
            CommandError::usage("the secret key is not a line in UTF-8")
        }
        _ => CommandError::io("reading standard input", &error),
    })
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
