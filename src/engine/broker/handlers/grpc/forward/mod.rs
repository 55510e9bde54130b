//! Forwards a call to the master that owns its queue.
//!
//! The clients were written for a proxy: they send a call to any address that they know, and the call
//! names the broker. While that broker has no master, the call waits. If the connection to the master
//! breaks, the call is repeated, so a message can be stored twice.

pub mod paths;
pub mod placement;
pub mod rule;
mod search;

use std::time::Duration;

use futures_util::TryFutureExt;
use prost::Message;

use self::search::{DEFAULT_TIMEOUT, Search};
use super::caller::Call;
use super::status::{CallResponse, status};
use rmq_protocol::grpc::calls::StatusResponse;
use rmq_protocol::grpc::shared::{Code, Status};
use rmq_remoting::forwarding::link::Link;
use rmq_remoting::forwarding::origin::MAX_HOPS;
use rmq_util::tasks::{join_all, spawn};

pub use self::search::{Target, is_master};

pub const RECEIVE: &str = "ReceiveMessage";
/// How long after the deadline the response to a receive is still accepted. Its messages are already invisible,
/// and SDKs wait 3 s longer.
const LATE_MESSAGES: Duration = Duration::from_secs(2);

/// A call that may be forwarded.
pub struct RoutedCall<'a, Q> {
    pub name: &'static str,
    pub request: &'a Q,
    pub topic: &'a str,
    pub target: Target<'a>,
}

/// Runs `here` if this broker is the master that the call is for. Otherwise forwards the call. Returns
/// the parts of the response.
pub async fn serve<Q: Message + Clone + 'static, A: CallResponse, F>(
    call: &Call,
    routed: RoutedCall<'_, Q>,
    here: impl Fn() -> F,
) -> Result<Vec<A>, Status>
where
    F: Future<Output = Result<Vec<A>, Status>>,
{
    let has_code = |parts: &[A], code: Code| {
        parts.first().and_then(A::status).is_some_and(|status| status.code == i32::from(code))
    };
    let mut search = Search::new(call, routed.topic, routed.target);
    if routed.name == RECEIVE {
        search.grace = LATE_MESSAGES;
    }

    loop {
        // `None` means that this broker is the master. `next` ends the loop with an error at the
        // deadline.
        match search.next().await? {
            None => match here().await {
                Ok(parts) if has_code(&parts, Code::Ok) => return Ok(parts),
                result if is_master(&call.broker) => return result,
                _ => search.problem = "this broker is no longer the master".to_owned(),
            },
            Some(link) => {
                let calling = link.call(routed.name, search.headers(), routed.request.clone());
                let response = search.unless_replaced(Box::pin(calling)).await;
                // The lost response may have had messages, which the master would keep invisible as
                // long as this link is open.
                if response.is_none() && routed.name == RECEIVE {
                    call.session.links.abandon(&link);
                }
                match response {
                    Some(Ok(parts)) if !has_code(&parts, Code::ProxyTimeout) => return Ok(parts),
                    Some(Err(error)) => search.problem = error.message().to_owned(),
                    _ => search.problem = "the master does not answer".to_owned(),
                }
            }
        }
    }
}

/// Like [`serve`] for a call whose response has one part.
pub async fn serve_unary<Q: Message + Clone + 'static, A: CallResponse, F>(
    call: &Call,
    routed: RoutedCall<'_, Q>,
    here: impl Fn() -> F,
) -> Result<A, Status>
where
    F: Future<Output = Result<A, Status>>,
{
    let mut parts = serve(call, routed, || here().map_ok(|response| vec![response])).await?;
    parts.pop().ok_or_else(|| status(Code::InternalServerError, "the master has sent no answer"))
}

/// Sends a copy of a heartbeat or termination to the master of this broker, and to every broker that has
/// served calls of the client through this broker. Does not wait for their responses.
pub fn repeat<Q: Message + Clone + 'static>(call: Call, name: &'static str, request: Q) {
    if call.origin.hops >= MAX_HOPS {
        return;
    }
    if is_master(&call.broker) {
        call.session.links.remove(&call.broker.config().broker_name);
        if call.session.links.all().is_empty() {
            return;
        }
    }

    spawn(async move {
        let to_master = link_to_master(&call).await;
        // A placed call is meant for this broker name, and goes to no other.
        let links = if call.origin.is_placed {
            Vec::from_iter(to_master)
        } else {
            call.session.links.all()
        };

        // Masters have links to each other, so the copies of a master must not be copied again.
        let call = if is_master(&call.broker) { call.placed() } else { call };
        let calls = links.iter().map(|link| {
            link.call::<Q, StatusResponse>(name, call.headers_for_next(), request.clone())
        });
        // The next heartbeat tries again, and the session of a silent client expires.
        drop(tokio::time::timeout(DEFAULT_TIMEOUT, join_all(calls)).await);
    });
}

/// Connects the client with the master of this broker, and in a failover group with each later leader.
pub async fn follow_master(call: Call) {
    let master = call.broker.group.get().map(|group| group.master.subscribe());
    link_to_master(&call).await;
    let Some(mut master) = master else { return };
    while master.changed().await.is_ok() {
        link_to_master(&call).await;
    }
}

/// If this broker is a slave, connects the client with its master.
async fn link_to_master(call: &Call) -> Option<Link> {
    let call = Call { deadline: None, ..call.clone() };
    Search::new(&call, "", Target::OwnMaster).next().await.unwrap_or_else(|refusal| {
        tracing::debug!(client = %call.session.client, refusal.message, "not known to the master");
        None
    })
}
