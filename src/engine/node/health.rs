//! Checks whether a node is ready, with requests over its own protocol.

use std::net::SocketAddr;
use std::time::Duration;

use hyper::StatusCode;
use tokio::net::TcpStream;

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::route::{ClusterInfo, MASTER_ID, TopicRouteData};
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::address_server::get;
use rmq_remoting::client::Client;
use rmq_remoting::forwarding::routes::route_request;

/// A topic that every broker registers at its start (`remoting.md` 4.4).
const TOPIC_OF_EVERY_BROKER: &str = "SELF_TEST_TOPIC";

/// The expected registration of a broker at a name server.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedBroker<'a> {
    /// `brokerName`.
    pub broker: &'a str,
    /// `brokerId`; `None` for a member of a group.
    pub id: Option<i64>,
    /// Address of the broker, `ip:port`.
    pub address: &'a str,
    /// Whether its topics must be writable. This is checked for masters, and for failover groups,
    /// which are writable only with a leader.
    pub writable: bool,
}

/// Whether something accepts connections at `address` within `max_wait`.
pub async fn listens(address: SocketAddr, max_wait: Duration) -> bool {
    let connected = tokio::time::timeout(max_wait, TcpStream::connect(address)).await;
    matches!(connected, Ok(Ok(_)))
}

/// Returns why the node at `address` cannot serve clients, or `None` if it can. Asks for `/readyz`. For
/// nodes that accept only TLS or have no such page, it is enough that they accept connections.
pub async fn problem(address: SocketAddr, max_wait: Duration) -> Option<String> {
    let authority = address.to_string();
    match tokio::time::timeout(max_wait, get(&authority, "/readyz")).await {
        Err(_) => Some(format!("no answer within {max_wait:?}")),
        Ok(Ok((StatusCode::SERVICE_UNAVAILABLE, text))) => {
            Some(String::from_utf8_lossy(&text).trim().to_owned())
        }
        Ok(Ok(_)) => None,
        Ok(Err(_)) if listens(address, max_wait).await => None,
        Ok(Err(error)) => Some(error.to_string()),
    }
}

/// Returns what is missing in the registration of `who` at the name server `namesrv`, or `None` if
/// the registration is complete.
pub async fn registration_gap(
    client: &Client,
    namesrv: &str,
    who: &ExpectedBroker<'_>,
    max_wait: Duration,
) -> Option<String> {
    let request = Request::of(RequestCode::GetBrokerClusterInfo);
    let info: ClusterInfo = match call_namesrv(client, namesrv, &request, max_wait).await {
        Ok(info) => info,
        Err(problem) => return Some(problem),
    };

    let broker = info.broker_addr_table.get(who.broker);
    let known = |id| broker.and_then(|broker| broker.broker_addrs.get(&id));
    let missing = || Some(format!("{} is not registered in {namesrv}", who.address));
    let is_master = match who.id {
        Some(id) => match known(id) {
            Some(address) if address == who.address => id == MASTER_ID,
            Some(other) => {
                return Some(format!(
                    "{} id {id} is registered in {namesrv} as {other}",
                    who.broker
                ));
            }
            None => return missing(),
        },
        None => {
            let mut addresses = broker.into_iter().flat_map(|broker| broker.broker_addrs.values());
            if !addresses.any(|address| address == who.address) {
                return missing();
            }
            if who.writable && known(MASTER_ID).is_none() {
                return Some(format!("the group {} has no leader yet", who.broker));
            }
            true
        }
    };

    if !who.writable || !is_master {
        return None;
    }

    let request = route_request(TOPIC_OF_EVERY_BROKER);
    let route: TopicRouteData = match call_namesrv(client, namesrv, &request, max_wait).await {
        Ok(route) => route,
        Err(problem) => return Some(problem),
    };
    let queues = route.queue_datas.iter().find(|queues| *queues.broker_name == *who.broker);
    if queues.is_some_and(|queues| queues.perm & PERM_WRITE != 0) {
        return None;
    }
    Some(format!("{} is not writable according to {namesrv}", who.broker))
}

async fn call_namesrv<B: Body>(
    client: &Client,
    namesrv: &str,
    request: &Request,
    max_wait: Duration,
) -> Result<B, String> {
    let response =
        client.call(namesrv, request, max_wait).await.map_err(|error| error.to_string())?;
    if response.response_code() != ResponseCode::Success {
        let remark = response.remark.unwrap_or_default();
        return Err(format!(
            "{namesrv} answers {} to {}: {remark}",
            response.code,
            request.code.name()
        ));
    }
    B::decode(response.body()).map_err(|error| format!("{namesrv} answers {error}"))
}
