//! Finds the online members of a consumer group, without the rights of an administrator.

use std::collections::BTreeSet;

use crate::error::{ClientError, Result, unreadable_body};
use crate::session::Session;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::ConsumerList;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::ConsumerGroupHeader;
use rmq_protocol::names::{ClientId, GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// The members of `group` on the first broker of `topics` that lists any. Uses a request that every consumer
/// may send, and skips topics without a route. Fails if a broker cannot be asked before a member is found.
pub async fn member_ids(
    session: &Session,
    group: &GroupName,
    topics: &[TopicName],
) -> Result<Vec<ClientId>> {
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
            Ok(response) => {
                let list = ConsumerList::decode(response.body());
                let ids = list.map_err(unreadable_body(request.code, &address))?.consumer_id_list;
                // A proxy can return an empty list.
                if !ids.is_empty() {
                    return Ok(ids);
                }
            }
            Err(error) if error.is_refused() => return Err(error),
            // A broker responds with this error if the group has no members.
            Err(ClientError::Broker { code: ResponseCode::SystemError, .. }) => {}
            Err(error) => return Err(error),
        }
    }

    Ok(Vec::new())
}
