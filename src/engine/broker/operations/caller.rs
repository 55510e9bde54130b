//! The client on whose behalf an operation runs, and the ways in which an operation is refused.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::acl::{Acl, Actions, Checks, VerifiedClient};
use crate::state::appends::hidden_messages::real_topic;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::retry_topic;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::{ACCESS_KEY, BROWSER};
use rmq_remoting::connection::Connection;
use rmq_store::StoreError;

/// Why an operation was not carried out. Each protocol encodes it in its own way.
pub enum Refusal {
    /// Access control has rejected the caller, for this reason.
    Forbidden(String),
    /// Any other cause, with the code and remark that Apache's broker has for it.
    Rejected(Response),
}

impl Refusal {
    pub fn new(code: ResponseCode, remark: impl Into<Cow<'static, str>>) -> Self {
        Self::Rejected(Response::refuse(code, remark))
    }

    /// The refusal by `acl`. With ACL 2.0, it has another code.
    pub fn by(acl: &Acl, reason: String) -> Self {
        if acl.has_users() {
            Self::new(ResponseCode::NoPermission, reason)
        } else {
            Self::Forbidden(reason)
        }
    }
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Self {
        Response::from(error).into()
    }
}

impl From<Response> for Refusal {
    fn from(reply: Response) -> Self {
        Self::Rejected(reply)
    }
}

impl From<Refusal> for Response {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Rejected(reply) => reply,
            Refusal::Forbidden(reason) => {
                // Clients recognize the beginning of the remark.
                let remark = format!("org.apache.rocketmq.acl.common.AclException: {reason}");
                Self::refuse(ResponseCode::SystemError, remark)
            }
        }
    }
}

/// A client whose signature, if it has one, is verified.
#[derive(Clone)]
pub struct Caller {
    /// `None` if access control is off.
    acl: Option<Arc<Acl>>,
    pub account: Option<String>,
    pub peer: SocketAddr,
    /// The address of the browser for which a console asks.
    browser: Option<String>,
    checks: Checks,
}

impl Caller {
    pub fn new(
        acl: &Option<Arc<Acl>>,
        account: Option<String>,
        peer: SocketAddr,
        checks: Checks,
    ) -> Self {
        Self { acl: acl.clone(), account, peer, browser: None, checks }
    }

    /// The sender of a request that [`Acl::check`] has accepted.
    pub fn of(acl: &Option<Arc<Acl>>, connection: &Connection, request: &Frame) -> Self {
        let Some(enabled) = acl else {
            return Self::new(acl, None, connection.peer(), Checks::ALL);
        };

        let field = |name| request.fields().get(name).ok().flatten().map(Cow::into_owned);
        let account = field(ACCESS_KEY);
        let checks = enabled.checks(&|| request.code.to_string());
        Self { browser: field(BROWSER), ..Self::new(acl, account, connection.peer(), checks) }
    }

    /// Checks that the caller has an account, or needs none.
    pub fn check_known(&self) -> Result<(), Refusal> {
        self.check_with(Acl::check_known)
    }

    /// Checks that the caller may do one of `actions` with a topic, or with the group whose retry topic
    /// it is.
    pub fn check(&self, topic: &str, actions: Actions) -> Result<(), Refusal> {
        self.check_with(|acl, asker| acl.check_topic(asker, topic, actions))
    }

    /// Like [`Caller::check`], for something that needs no right without ACL 2.0.
    pub fn check_policy(&self, topic: &str, actions: Actions) -> Result<(), Refusal> {
        self.check_with(|acl, asker| acl.check_policy(asker, topic, actions))
    }

    /// Whether the caller may see and change super users.
    pub fn is_super(&self) -> bool {
        self.acl.as_ref().is_none_or(|acl| self.askers(acl).all(|asker| acl.is_super(asker)))
    }

    /// Whether the caller has the rights of a slave: it is in the white list, or has signed as an administrator.
    pub fn is_broker(&self) -> bool {
        self.acl.as_ref().is_none_or(|acl| {
            // An account name without a verified signature proves nothing.
            let account = if self.checks.signature { self.account.as_deref() } else { None };
            acl.is_white_listed(self.peer.ip()) || account.is_some_and(|name| acl.is_admin(name))
        })
    }

    /// The caller at each address from which it must be allowed.
    fn askers(&self, acl: &Acl) -> impl Iterator<Item = VerifiedClient<'_>> {
        let (peer, browser) = acl.sources(self.peer.ip(), self.browser.as_deref());
        [peer].into_iter().chain(browser).map(|peer| VerifiedClient {
            access_key: self.account.as_deref(),
            peer,
            checks: self.checks,
        })
    }

    /// Checks that the caller may consume `topic` as a member of `group`.
    pub fn check_consumer(&self, topic: &str, group: &str) -> Result<(), Refusal> {
        self.check(topic, Actions::SUB)?;
        self.check(&retry_topic(group), Actions::SUB)
    }

    /// Checks that the caller may do one of `actions` with the topic of a stored record. This is for requests that
    /// name a message by its log offset only.
    pub fn check_record(&self, record: &[u8], actions: Actions) -> Result<(), Refusal> {
        if self.acl.is_none() {
            return Ok(());
        }
        let record = Record::decode(record).map_err(|e| Refusal::Forbidden(e.to_string()))?;
        self.check(real_topic(&record), actions)
    }

    fn check_with(
        &self,
        check: impl Fn(&Acl, VerifiedClient<'_>) -> Result<(), String>,
    ) -> Result<(), Refusal> {
        let Some(acl) = &self.acl else { return Ok(()) };
        self.askers(acl).try_for_each(|asker| check(acl, asker)).map_err(|reason| {
            tracing::debug!(peer = %self.peer, reason, "not allowed");
            Refusal::by(acl, reason)
        })
    }
}
