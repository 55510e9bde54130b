//! Authenticates and authorizes requests and gRPC calls, for both kinds of caller: the accounts of
//! RocketMQ 4 and the users of ACL 2.0. All errors are reasons for the client, worded as in Apache.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use super::account::Account;
use super::needs::{Fields, Needs};
use super::permission::Permission;
use super::users::needs::{for_each_need, is_about_others};
use super::users::policy::{Actions, Need, User};
use super::users::settings::Checks;
use super::{Acl, Rules};
use rmq_protocol::frame::Frame;
use rmq_protocol::name_rules::TRACE_TOPIC;
use rmq_protocol::names::RETRY_TOPIC_PREFIX;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::signature::{ACCESS_KEY, BROWSER, Credentials, SIGNATURE};

/// Header field that marks a query by unique key.
const UNIQUE_KEY_QUERY: &str = "_UNIQUE_KEY_QUERY";

/// The account or user to which an access key belongs.
pub(super) enum Principal<'r> {
    Account(&'r Account),
    User(Arc<User>),
}

impl Principal<'_> {
    pub(super) fn credentials(&self) -> &Credentials {
        match self {
            Self::Account(account) => &account.credentials,
            Self::User(user) => &user.credentials,
        }
    }

    pub(super) fn is_admin(&self) -> bool {
        match self {
            Self::Account(account) => account.admin,
            Self::User(user) => user.is_super,
        }
    }

    fn wrong_signature(&self) -> String {
        match self {
            Self::Account(account) => {
                format!("Check signature failed for accessKey={}", account.credentials.access_key)
            }
            Self::User(_) => "check signature failed.".to_owned(),
        }
    }
}

/// A client whose signature has been verified, if the configuration requires a signature.
#[derive(Clone, Copy)]
pub(crate) struct VerifiedClient<'a> {
    pub access_key: Option<&'a str>,
    pub peer: IpAddr,
    pub checks: Checks,
}

impl Acl {
    /// Checks whether `request` from `peer` is allowed. The error is the reason, worded as in
    /// Apache.
    pub fn check(&self, request: &Frame, peer: IpAddr) -> Result<(), String> {
        self.decide(request, peer, is_signed)
    }

    /// Like [`Acl::check`] for `resolved`, which is the request `signed` with the names that the broker uses.
    pub fn check_resolved(
        &self,
        signed: &Frame,
        resolved: &Frame,
        peer: IpAddr,
    ) -> Result<(), String> {
        self.decide(resolved, peer, |credentials, _, _| {
            fields_of(signed).is_ok_and(|fields| is_signed(credentials, signed, &fields))
        })
    }

    /// Like [`Acl::check`] for a request of a client whose signature was verified before.
    pub fn check_verified(&self, request: &Frame, peer: IpAddr) -> Result<(), String> {
        self.decide(request, peer, |_, _, _| true)
    }

    /// Checks whether the account `access_key` has created `signature` for `text`.
    pub fn verify(&self, access_key: &str, text: &str, signature: &str) -> Result<(), String> {
        self.verify_with(Checks::ALL, access_key, text, signature)
    }

    /// Like [`Acl::verify`]. If `checks` requires no signature, only accounts of RocketMQ 4 are verified.
    pub(crate) fn verify_with(
        &self,
        checks: Checks,
        access_key: &str,
        text: &str,
        signature: &str,
    ) -> Result<(), String> {
        let rules = self.rules.read().clone();
        match self.principal(&rules, Some(access_key)) {
            Ok(Principal::User(_)) | Err(_) if !checks.signature => Ok(()),
            Ok(principal) if principal.credentials().verify_text(text, signature) => Ok(()),
            Ok(principal) => Err(principal.wrong_signature()),
            Err(reason) => Err(reason),
        }
    }

    /// Whether ACL 2.0 is on.
    pub(crate) fn has_users(&self) -> bool {
        self.user_auth.is_some()
    }

    /// The checks for a request. `request` returns its code, or the full name of a gRPC request.
    pub(crate) fn checks(&self, request: &dyn Fn() -> String) -> Checks {
        self.user_auth.as_ref().map_or(Checks::ALL, |user_auth| user_auth.checks(request))
    }

    /// Finds the owner of `access_key`. A user hides an account with the same name.
    pub(super) fn principal<'r>(
        &self,
        rules: &'r Rules,
        access_key: Option<&str>,
    ) -> Result<Principal<'r>, String> {
        let Some(user_auth) = &self.user_auth else {
            return rules.account(access_key).map(Principal::Account);
        };

        let name = access_key.filter(|name| !name.is_empty()).ok_or("username cannot be null.")?;
        match (user_auth.users.get(name), rules.accounts.get(name)) {
            (Some(user), _) if user.is_enabled => Ok(Principal::User(user)),
            (Some(_), _) => Err(format!("User:{name} is disabled.")),
            (None, Some(account)) => Ok(Principal::Account(account)),
            (None, None) => Err(format!("User:{name} is not found.")),
        }
    }

    fn decide(
        &self,
        request: &Frame,
        peer: IpAddr,
        is_signed: impl Fn(&Credentials, &Frame, &Fields<'_>) -> bool,
    ) -> Result<(), String> {
        let rules = self.rules.read().clone();
        let fields = fields_of(request)?;
        let (peer, browser) = self.sources(peer, fields.get(BROWSER).map(|text| &**text));
        let mut unlisted =
            [peer].into_iter().chain(browser).filter(|source| !rules.is_white(*source));
        unlisted
            .try_for_each(|source| self.decide_for(&rules, request, &fields, source, &is_signed))
    }

    /// The addresses from which a request must be allowed. A console sends the address of its `browser`. Any
    /// client can send that field, so it replaces the sender's address only if the sender is trusted.
    pub(crate) fn sources(&self, peer: IpAddr, browser: Option<&str>) -> (IpAddr, Option<IpAddr>) {
        match browser.map(|text| text.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into())) {
            Some(browser) if self.trusted.as_ref().is_some_and(|list| list.contains(peer)) => {
                (browser, None)
            }
            browser => (peer, browser),
        }
    }

    /// Decides `request` for one source address, `peer`, that is on no global white list.
    fn decide_for(
        &self,
        rules: &Rules,
        request: &Frame,
        fields: &Fields<'_>,
        peer: IpAddr,
        is_signed: impl Fn(&Credentials, &Frame, &Fields<'_>) -> bool,
    ) -> Result<(), String> {
        let verify = |principal: &Principal<'_>| {
            if is_signed(principal.credentials(), request, fields) {
                Ok(())
            } else {
                Err(principal.wrong_signature())
            }
        };

        // An account of RocketMQ 4 is decided here. The error for an unknown or disabled user is
        // kept, and refuses the request only if one of the checks below needs the user.
        let user = match self.principal(rules, fields.get(ACCESS_KEY).map(|name| &**name)) {
            Ok(Principal::Account(account)) if account.white_list.contains(peer) => return Ok(()),
            Ok(principal @ Principal::Account(account)) => {
                return verify(&principal)
                    .and_then(|()| authorize_account(account, request, fields, self.is_strict));
            }
            Ok(Principal::User(user)) => Ok(user),
            Err(reason) => Err(reason),
        };

        let checks = self.checks(&|| request.code.to_string());
        if checks.signature {
            verify(&Principal::User(user.clone()?))?;
        }

        // Authorization by the policies of ACL 2.0.
        if !checks.rights {
            return Ok(());
        }
        let Some(user_auth) = &self.user_auth else { return Ok(()) };
        // A user who can read or change the secrets of accounts can act as an administrator.
        if request.request_code().is_about_accounts() && !user.clone()?.is_super {
            return Err("only a super user may read or change accounts".to_owned());
        }
        for_each_need(request, fields, &user_auth.cluster, self.is_strict, &|need| {
            user.clone()?.check(need, peer)
        })
    }

    /// Checks that `client` may do one of `actions` with a topic, or with the group whose retry topic it
    /// is. An account needs `PUB` for [`Actions::PUB`], and `SUB` for all others.
    pub(crate) fn check_topic(
        &self,
        client: VerifiedClient<'_>,
        topic: &str,
        actions: Actions,
    ) -> Result<(), String> {
        let right = if actions == Actions::PUB { Permission::PUB } else { Permission::SUB };
        self.check_principal(client, Some(Need::topic(topic, actions)), |account| {
            if account.white_list.contains(client.peer) {
                Ok(())
            } else {
                check_permission(account, topic, right)
            }
        })
    }

    /// Like [`Acl::check_topic`], for an action that needs a right only with ACL 2.0.
    pub(crate) fn check_policy(
        &self,
        client: VerifiedClient<'_>,
        topic: &str,
        actions: Actions,
    ) -> Result<(), String> {
        if self.has_users() {
            self.check_principal(client, Some(Need::topic(topic, actions)), |_| Ok(()))
        } else {
            Ok(())
        }
    }

    /// Checks that `client` has an account or needs none.
    pub(crate) fn check_known(&self, client: VerifiedClient<'_>) -> Result<(), String> {
        self.check_principal(client, None, |_| Ok(()))
    }

    /// Whether there is an account or an enabled user with this name.
    pub(crate) fn knows(&self, name: &str) -> bool {
        let rules = self.rules.read().clone();
        self.principal(&rules, Some(name)).is_ok()
    }

    /// Whether `client` may see and change super users.
    pub(crate) fn is_super(&self, client: VerifiedClient<'_>) -> bool {
        let rules = self.rules.read().clone();
        rules.is_white(client.peer)
            || self.principal(&rules, client.access_key).is_ok_and(|principal| principal.is_admin())
    }

    fn check_principal(
        &self,
        VerifiedClient { access_key, peer, checks }: VerifiedClient<'_>,
        need: Option<Need<'_>>,
        check_account: impl FnOnce(&Account) -> Result<(), String>,
    ) -> Result<(), String> {
        let rules = self.rules.read().clone();
        if rules.is_white(peer) {
            return Ok(());
        }

        let need = if checks.rights { need } else { None };
        match (self.principal(&rules, access_key), need) {
            (Ok(Principal::Account(account)), _) => check_account(account),
            (Ok(Principal::User(user)), Some(need)) => user.check(need, peer),
            (Err(reason), need) if checks.signature || need.is_some() => Err(reason),
            _ => Ok(()),
        }
    }
}

fn fields_of(request: &Frame) -> Result<Fields<'_>, String> {
    let mut fields = Fields::new();
    let read = request.fields().for_each(&mut |name, value| {
        fields.insert(name.to_owned(), value);
        Ok(())
    });
    read.map(|()| fields).map_err(|error| error.to_string())
}

/// Whether `request` is signed with these credentials. For queries, the signature may include the field
/// `_UNIQUE_KEY_QUERY` or not: newer Java clients include it, but Apache's brokers do not expect that.
fn is_signed(credentials: &Credentials, request: &Frame, fields: &Fields<'_>) -> bool {
    let Some(signature) = fields.get(SIGNATURE) else { return false };
    let verify = |without: Option<&str>| {
        let signed = fields.iter().map(|(name, value)| (name.as_str(), &**value));
        let signed = signed.filter(|(name, _)| Some(*name) != without);
        credentials.verify(signed, request.body(), signature)
    };
    let is_query = request.request_code() == RequestCode::QueryMessage;
    verify(None) || (is_query && verify(Some(UNIQUE_KEY_QUERY)))
}

fn authorize_account(
    account: &Account,
    request: &Frame,
    fields: &Fields<'_>,
    is_strict: bool,
) -> Result<(), String> {
    let needs = Needs::of(request, fields)?;
    let needs_admin = needs.admin || (is_strict && is_about_others(request.request_code()));
    if needs_admin && !account.admin {
        let code = request.code;
        let name = &account.credentials.access_key;
        return Err(format!(
            "Need admin permission for request code={code}, but accessKey={name} is not"
        ));
    }

    needs
        .resources
        .iter()
        .try_for_each(|(resource, right)| check_permission(account, resource, *right))
}

fn check_permission(account: &Account, resource: &str, right: Permission) -> Result<(), String> {
    // Every account may send traces.
    if resource == TRACE_TOPIC && right == Permission::PUB {
        return Ok(());
    }

    let group = resource.strip_prefix(RETRY_TOPIC_PREFIX);
    if account.allows(resource, group.is_some(), right) {
        return Ok(());
    }
    let (kind, name) = group.map_or(("topic", resource), |group| ("group", group));
    Err(format!("No default permission for {kind}:{name}"))
}
