//! Finds out whether a consumer group has members online, without the rights of an administrator.

use std::collections::BTreeSet;

use crate::error::{ClientError, Result};
use crate::session::Session;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::ConsumerList;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::ConsumerGroupHeader;
use rmq_protocol::names::{GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// Whether any broker of `topics` lists a member of `group`. Uses a request that every consumer may
/// send, and skips topics without a route. Fails if a broker cannot be asked before a member is
/// found.
pub async fn has_members(
    session: &Session,
    group: &GroupName,
    topics: &[TopicName],
) -> Result<bool> {
    let mut brokers = BTreeSet::new();
    for topic in topics {
        let route = match session.routes.get(&session.namesrv, topic).await {
            Err(ClientError::NoRoute { .. }) => continue,
            route => route?,
        };
        brokers.extend(route.readable.iter().map(|queue| queue.broker_name.clone()));
    }

    let header = ConsumerGroupHeader { consumer_group: group.clone() };
    let request = Request::with_header(RequestCode::GetConsumerListByGroup, &header);
    for broker in &brokers {
        // If the route has no master, this is the address of a slave.
        let (address, _) = session.routes.reading_address(broker, MASTER_ID)?;
        match session.ask(&address, Some(broker), &request).await {
            Ok(response) if is_empty_list(response.body()) => {}
            Ok(_) => return Ok(true),
            Err(error) if error.is_refused() => return Err(error),
            // A broker responds with this error if the group has no members.
            Err(ClientError::Broker { code: ResponseCode::SystemError, .. }) => {}
            Err(error) => return Err(error),
        }
    }

    Ok(false)
}

/// Whether `body` is an empty list of members. A proxy can return such a list.
fn is_empty_list(body: &[u8]) -> bool {
    ConsumerList::decode(body).is_ok_and(|list| list.consumer_id_list.is_empty())
}
