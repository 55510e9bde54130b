//! Finds out who makes a call, and verifies the signature.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::HeaderMap;

use super::faults::CallFault;
use super::session::{Introduction, Session};
use super::sessions::{Identity, Sessions};
use super::status::{refused, status};
use crate::Broker;
use crate::acl::{Acl, Checks};
use crate::operations::caller::Caller;
use rmq_protocol::bodies::faults::Operation;
use rmq_protocol::grpc::shared::{Code, Status};
use rmq_protocol::names::ClientId;
use rmq_protocol::version::{Language, version_number};
use rmq_remoting::faults::Subject;
use rmq_remoting::forwarding::deadline::deadline_of;
use rmq_remoting::forwarding::link::CLIENT_ID;
use rmq_remoting::forwarding::origin::{Entrance, Origin};
use rmq_remoting::http::Lifeline;
use rmq_util::addresses::Ends;

/// A call with the client that makes it.
#[derive(Clone)]
pub struct Call {
    pub sessions: Arc<Sessions>,
    pub broker: Arc<Broker>,
    pub identity: Identity,
    pub session: Arc<Session>,
    pub caller: Caller,
    /// The connection of the client, and the brokers that the call has passed.
    pub origin: Origin,
    /// For the calls that keep a path alive: its name (`forward/paths.rs`).
    pub path: Option<ClientId>,
    pub headers: HeaderMap,
    pub arrived: Instant,
    /// When the client times out.
    pub deadline: Option<Instant>,
    /// The connection on which the call has arrived at this broker.
    pub lifeline: Lifeline,
}

impl Call {
    /// See [`CallFault::strike`]. `group` is empty if the call names none.
    pub async fn fault(
        &self,
        operation: Operation,
        topic: &str,
        group: &str,
    ) -> Result<CallFault, Status> {
        CallFault::strike(&self.broker, &self.lifeline, Subject { operation, topic, group }).await
    }

    /// This call for a broker that must not forward it to another broker.
    pub fn placed(&self) -> Self {
        Self { origin: Origin { is_placed: true, ..self.origin }, ..self.clone() }
    }

    /// This call with a deadline that is no later than `time` from now.
    pub fn within(self, time: Duration) -> Self {
        let limit = Instant::now() + time;
        Self { deadline: Some(self.deadline.map_or(limit, |deadline| deadline.min(limit))), ..self }
    }

    /// The headers with which this call is forwarded to another broker.
    pub fn headers_for_next(&self) -> HeaderMap {
        let mut headers = self.headers.clone();
        let account = self.broker.acl.as_ref().and_then(|acl| acl.own_credentials());
        let origin = Origin { hops: self.origin.hops.saturating_add(1), ..self.origin };
        origin.write(&mut headers, &self.session.client, account);
        headers
    }
}

/// Verifies the signature of the call `name`, and finds or creates the session of its client.
/// `connection` and `lifeline` describe the connection on which the call has arrived.
pub fn identify(
    sessions: &Arc<Sessions>,
    connection: Ends,
    lifeline: Lifeline,
    name: &str,
    headers: &HeaderMap,
) -> Result<Call, Status> {
    let arrived = Instant::now();
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let Some(broker) = sessions.request_sink.broker.upgrade() else {
        return Err(status(Code::InternalServerError, "the broker is stopping"));
    };
    let client = text(CLIENT_ID).filter(|id| !id.is_empty() && id.len() <= 1024);
    let missing = || status(Code::ClientIdRequired, "the header x-mq-client-id is missing");
    let client = client.ok_or_else(missing)?;
    let checks = broker.acl.as_ref().map_or(Checks::ALL, |acl| acl.checks(&|| request_of(name)));

    let by_admin = broker.acl.as_deref().map(|acl| {
        |account: &str, text: &[u8], signature: &str| {
            acl.is_signed_by_admin(account, text, signature)
        }
    });
    // A call that another node has forwarded names the client's connection in its headers. With
    // access control, an administrator must have signed that address.
    let origin = Origin::of(headers, client, by_admin);
    let entrance =
        if broker.config().grpc_server_port == 0 { Entrance::Broker } else { Entrance::LocalProxy };
    let origin = origin.unwrap_or(Origin { ends: connection, hops: 0, is_placed: false, entrance });
    let Ends { peer, local } = origin.ends;

    let (caller, access_key) = authenticate(&broker, name, checks, headers, peer)?;

    // With access control, the address is part of the identity: any client can claim a client id, and white
    // lists grant rights to addresses.
    let identity: Identity = (client.into(), broker.acl.as_ref().map(|_| peer.ip().to_canonical()));
    let session = sessions.session(&identity, || {
        let (client, _) = identity.clone();
        let language = Language::of_grpc(text("x-mq-language").unwrap_or_default());
        let version = version_number(text("x-mq-client-version").unwrap_or_default());
        let access_key = access_key.clone();
        let introduction = Introduction { peer, local, language, version, access_key };
        Session::new(client, introduction, sessions.request_sink.clone())
    });
    let too_many = || status(Code::TooManyRequests, "too many clients are connected");
    let session = session.ok_or_else(too_many)?;
    if session.access_key() != access_key.as_deref() {
        return Err(status(Code::Unauthorized, "another account uses this client id"));
    }

    let deadline = deadline_of(headers);
    // The messages of a push consumer stay invisible only while the path on which they were sent is
    // alive. These two calls keep the path alive.
    let path = matches!(name, "ReceiveMessage" | "Heartbeat").then(|| {
        let consumers = &broker.consumers;
        let now = broker.pops.now();
        session.paths.lock().record_call(consumers, &session.client, &origin, lifeline.clone(), now)
    });
    let sessions = sessions.clone();
    // The handler gets the headers when the request is taken apart.
    let headers = HeaderMap::new();
    Ok(Call {
        sessions,
        broker,
        identity,
        session,
        caller,
        origin,
        path,
        headers,
        arrived,
        deadline,
        lifeline,
    })
}

/// Verifies the signature of the call `name`, and returns its caller and account. Logs a refusal.
fn authenticate(
    broker: &Broker,
    name: &str,
    checks: Checks,
    headers: &HeaderMap,
    peer: SocketAddr,
) -> Result<(Caller, Option<String>), Status> {
    let audit_refusal = |status: &Status| {
        broker.audit.refused(name, claimed_account(headers), peer, &status.message)
    };
    let access_key = match &broker.acl {
        Some(acl) => verify(acl, checks, headers).inspect_err(audit_refusal)?,
        None => None,
    };
    let caller = Caller::new(&broker.acl, access_key.clone(), peer, checks);
    let known = caller
        .check_known()
        .map_err(|refusal| Status { code: Code::Unauthorized.into(), ..refused(refusal) })
        .inspect_err(audit_refusal);
    // With ACL 1.0, each call refuses an unknown caller in its own way.
    if broker.acl.as_ref().is_some_and(|acl| acl.has_users()) {
        known?;
    }
    Ok((caller, access_key))
}

/// The full name of the request of a call, as in `authenticationWhitelist`.
fn request_of(call: &str) -> String {
    format!("apache.rocketmq.v2.{call}{}", if call == "Telemetry" { "Command" } else { "Request" })
}

/// Verifies the signature of a call. Returns the account; `None` without a signature.
fn verify(acl: &Acl, checks: Checks, headers: &HeaderMap) -> Result<Option<String>, Status> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if text("authorization").is_none() {
        return Ok(None);
    }
    let account = claimed_account(headers);
    let date = text("x-mq-date-time");
    let signature = of_authorization(headers, "Signature");
    let (Some(account), Some(date), Some(signature)) = (account, date, signature) else {
        return Err(status(Code::Unauthorized, "the header authorization is incomplete"));
    };
    acl.verify_with(checks, account, date, signature)
        .map_err(|reason| status(Code::Unauthorized, reason))?;
    Ok(Some(account.to_owned()))
}

fn of_authorization<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let mut parts = headers.get("authorization")?.to_str().ok()?.split([' ', ',']);
    parts.find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

/// Some clients add a region after the name of the account.
fn claimed_account(headers: &HeaderMap) -> Option<&str> {
    of_authorization(headers, "Credential")?.split('/').next()
}
