//! `rmq acl`: show and change the accounts of RocketMQ 4, the users of ACL 2.0, and the addresses that
//! need no account. Secrets are never printed.

pub mod copy;
pub mod delete;
pub mod list;
mod restrictions;
pub mod set;
pub mod show;
mod users;
pub mod versions;
pub mod white_list;

use rmq_admin::access::users::Access;
use rmq_admin::servers::outcome::Lack;
use rmq_admin::toolkit::masters::object::{Kind, Subject};
use rmq_admin::view::AclConfigRow;
use rmq_admin::{Gap, ResultRow, ResultSummary};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::output::changes::Conclude;
use rmq_protocol::bodies::acl::PlainAccessConfig;

/// Valid rights, as in Apache's `Permission.parsePermFromString`.
const RIGHTS: [&str; 6] = ["DENY", "PUB", "SUB", "PUB|SUB", "SUB|PUB", "ANY"];

/// Parses a right. Upper and lower case are both accepted.
fn right(text: &str) -> Result<String, String> {
    let right = text.to_ascii_uppercase();
    if RIGHTS.contains(&right.as_str()) {
        Ok(right)
    } else {
        Err("expected DENY, PUB, SUB or PUB|SUB".to_owned())
    }
}

/// Parses `NAME=RIGHT`.
fn named_right(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok(format!("{name}={}", right(value)?)),
        _ => Err("expected NAME=PERMISSION, such as TopicTest=PUB|SUB".to_owned()),
    }
}

/// Returns the right of an account; without an entry it is `DENY`.
fn or_deny(right: Option<&str>) -> &str {
    right.unwrap_or("DENY")
}

/// Returns the accounts of a broker.
fn accounts(row: &AclConfigRow) -> impl Iterator<Item = &PlainAccessConfig> {
    row.config.iter().flat_map(|config| config.plain_access_configs.iter().flatten())
}

/// Returns the account `name` of a broker.
fn account<'r>(row: &'r AclConfigRow, name: &str) -> Option<&'r PlainAccessConfig> {
    accounts(row).find(|account| account.access_key.as_deref() == Some(name))
}

/// Describes the rights of an account in one line, without its secret.
fn summary(account: &PlainAccessConfig) -> String {
    let mut words = Vec::new();
    if account.admin {
        words.push("admin".to_owned());
    }
    words.push(format!("topics={}", or_deny(account.default_topic_perm.as_deref())));
    words.push(format!("groups={}", or_deny(account.default_group_perm.as_deref())));

    let rights = |what: &str, rights: &Option<Vec<String>>| {
        let named = rights.iter().flatten().map(|right| format!("{what}:{right}"));
        named.collect::<Vec<_>>()
    };
    words.extend(rights("topic", &account.topic_perms));
    words.extend(rights("group", &account.group_perms));

    let from = account.white_remote_address.as_deref().filter(|from| !from.is_empty());
    words.extend(from.map(|from| format!("white-list={from}")));
    words.join(" ")
}

/// Returns the account and the user of ACL 2.0 with this name. The name can mean either.
fn of_both_kinds(name: &str) -> [Subject; 2] {
    [Kind::Account.named(name), Kind::User.named(name)]
}

/// Returns an error if a broker did not return its accounts.
fn conclude_asked<'r>(rows: impl IntoIterator<Item = &'r AclConfigRow>) -> CommandResult {
    let mut responses = ResultSummary::default();
    for row in rows {
        responses.add(row.subject(), row.failure());
    }

    let is_off = |gap: &Gap| gap.failure.lack == Some(Lack::AccessControl);
    if responses.complete == 0 && !responses.gaps.is_empty() && responses.gaps.iter().all(is_off) {
        return Err(CommandError::failed("access control is off, so the brokers have no accounts")
            .hint("start them with aclEnable=true; the page Access control of the manual has the steps"));
    }
    responses.conclude("brokers did not return their accounts")
}

/// The state before a change on a broker that cannot list its accounts.
const UNKNOWN: &str = "unknown";

/// Returns an error if a broker that can list its accounts did not return them.
fn conclude_for_change(brokers: &[Access]) -> CommandResult {
    conclude_asked(
        brokers.iter().filter(|access| !access.hides_accounts).map(|access| &access.accounts),
    )
}

#[cfg(test)]
mod tests {
    use super::{named_right, right, summary};
    use rmq_protocol::bodies::acl::PlainAccessConfig;

    #[test]
    fn rights_are_checked_before_they_are_sent() {
        assert_eq!(right("pub|sub"), Ok("PUB|SUB".to_owned()));
        assert_eq!(named_right("Orders=deny"), Ok("Orders=DENY".to_owned()));
        for wrong in ["", "Orders", "=PUB", "Orders=", "Orders=READ", "Orders=PUB|"] {
            assert!(named_right(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_summary_has_no_secret() {
        let account = PlainAccessConfig {
            access_key: Some("reader".into()),
            secret_key: Some("well-kept".into()),
            topic_perms: Some(vec!["Orders=SUB".into()]),
            ..PlainAccessConfig::default()
        };
        assert_eq!(summary(&account), "topics=DENY groups=DENY topic:Orders=SUB");
    }
}
