//! Lets a broker decide whether the account of a console's user may send a request to a name server.
//!
//! A name server knows no accounts. It would obey the console, whose address or certificate it trusts. So
//! the console first sends the same request to a broker, which checks the rights and executes nothing.

use std::io;

use super::connection::CallError;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::route::ClusterInfo;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::namesrv_access::NamesrvAccess;
use rmq_protocol::request::responses::ResponseCode;

/// Whether a request with `code` needs more than an account, which the login has checked.
pub fn needs_right(code: RequestCode) -> bool {
    matches!(code.namesrv_access(), Some(NamesrvAccess::List | NamesrvAccess::Change))
}

/// Returns the response of a broker that refuses `request`, which is for the name server at `address`. `call`
/// signs a request and sends it to an address.
pub async fn refusal<F: Future<Output = Result<Frame, CallError>>>(
    address: &str,
    request: &Request,
    call: impl Fn(String, Request) -> F,
) -> Result<Option<Frame>, CallError> {
    let undecided = |cause: String| CallError::Connect {
        address: address.to_owned(),
        source: io::Error::other(format!("no broker can check the rights of the account: {cause}")),
    };

    let cluster = call(address.to_owned(), Request::of(RequestCode::GetBrokerClusterInfo)).await?;
    let cluster =
        ClusterInfo::decode(cluster.body()).map_err(|error| undecided(error.to_string()))?;
    let mut cause = "none is registered".to_owned();
    for broker in cluster.broker_addr_table.values().flat_map(|data| data.broker_addrs.values()) {
        let mut decision = match call(broker.clone(), request.clone()).await {
            Ok(decision) => decision,
            Err(error) => {
                cause = error.to_string();
                continue;
            }
        };
        // Apache's brokers have no rules for these requests. They decide about a change of no setting.
        if decision.response_code() == ResponseCode::RequestCodeNotSupported {
            if request.code.namesrv_access() == Some(NamesrvAccess::List) {
                return Ok(None);
            }
            decision = call(broker.clone(), Request::of(RequestCode::UpdateBrokerConfig)).await?;
        }
        return Ok((decision.response_code() != ResponseCode::Success).then_some(decision));
    }
    Err(undecided(cause))
}
