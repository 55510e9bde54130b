//! Decides whom the ports of a broker admit, and checks requests for the name server that shares its port.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::operations::caller::Refusal;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::signature::ACCESS_KEY;
use rmq_remoting::connection::Connection;
use rmq_remoting::gate::{Gate, Strangers};
use rmq_remoting::server::Admission;
use rmq_util::addresses::strangers::NamedAddresses;

/// The gate of the broker that `owner` will hold. It also knows the current members of its failover group.
pub(crate) fn gate(config: &BrokerConfig, owner: Arc<OnceLock<Weak<Broker>>>) -> Arc<Gate> {
    Gate::new(config.trusted_balancers.clone(), move || {
        let Some(broker) = owner.get().and_then(Weak::upgrade) else {
            return NamedAddresses::default();
        };
        let mut named = broker.config().named_addresses();
        if let Some(group) = broker.group.get() {
            named.add_servers(group.member.members().values());
        }
        named
    })
}

impl Broker {
    /// Whether each request needs the signature of an account.
    pub(crate) fn checks_accounts(&self) -> bool {
        self.acl.as_ref().is_some_and(|acl| acl.usual_checks().signature)
    }

    /// How a port of this broker admits connections.
    pub(crate) fn admission(&self, idle_limit: Duration) -> Admission {
        let strangers =
            if self.checks_accounts() { Strangers::NeedAccounts } else { Strangers::Refused };
        Admission { strangers, ..Admission::new(idle_limit, self.tls.clone(), self.gate.clone()) }
    }

    /// Checks `request`, which is for a name server, with the accounts of this broker.
    pub fn check_for_name_server(
        &self,
        connection: &Connection,
        request: &Frame,
    ) -> Result<(), Response> {
        let Some(acl) = &self.acl else { return Ok(()) };
        acl.check_for_name_server(request, connection.peer().ip()).map_err(|reason| {
            self.audit_refusal(connection, request, &reason);
            Refusal::by(acl, reason).into()
        })
    }

    /// Records that access control has refused `request`.
    pub(super) fn audit_refusal(&self, connection: &Connection, request: &Frame, reason: &str) {
        let peer = connection.peer();
        tracing::debug!(code = request.code, %peer, reason, "not allowed");
        let account = request.fields().get(ACCESS_KEY).ok().flatten();
        self.audit.refused(request.request_code().name(), account.as_deref(), peer, reason);
    }
}
