//! Lets a proxy name the client for which it has opened a connection.

use std::net::{Ipv4Addr, SocketAddr};

use crate::Broker;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::signature::ACCESS_KEY;
use rmq_remoting::connection::Connection;
use rmq_remoting::forwarding::upstream::{BEGIN_PROXY, CHECKS_ACCOUNTS, PROXIED_CLIENT};

/// Handles `request` if it is [`BEGIN_PROXY`], and returns whether it is.
///
/// Addresses grant rights, so only an administrator may name the client's address. For any other sender, the
/// connection gets the rights of neither the named address nor the proxy's. Without access control, no sender
/// is trusted, and the proxy stays the peer.
pub fn begin(broker: &Broker, connection: &Connection, request: &Frame) -> bool {
    if request.code != BEGIN_PROXY {
        return false;
    }
    if let Some(acl) = &broker.acl {
        let field = |name| request.fields().get(name).ok().flatten().unwrap_or_default();
        let is_trusted = acl.check(request, connection.peer().ip()).is_ok()
            && acl.may_act_as_broker(&field(ACCESS_KEY));
        let client = if is_trusted { field(PROXIED_CLIENT).parse().ok() } else { None };
        connection.relay_for(client.unwrap_or(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))));
    }
    let mut fields = FieldList::default();
    fields.set(CHECKS_ACCOUNTS, broker.checks_accounts().to_string());
    connection.reply(request, &Response::success().and_fields(fields));
    true
}
