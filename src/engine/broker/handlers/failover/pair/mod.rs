//! Controller mode: a failover group whose members find each other through controllers.
//!
//! A new broker founds its group, or is admitted to it, before it opens its ports. From then on, its Raft log
//! holds its identity, and it is a member like those of `dLegerPeers`.

mod founding;
pub(super) mod introductions;
pub(crate) mod node_slot;
pub(super) mod recovery;
pub(crate) mod reports;
pub(super) mod upkeep;
mod waiting;

use std::time::Duration;

use crate::Broker;
use rmq_protocol::bodies::pair::{
    self, Announcement, Caller, INTRODUCE, Introduction, Standing, Welcome,
};
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;

/// Timeout for an introduction, which can change the members.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Why another member has not admitted this broker.
enum JoinError {
    /// Another attempt or another member may succeed.
    NotNow(String),
    Refused(String),
}

fn announcement(broker: &Broker, standing: Standing) -> Announcement {
    let config = broker.config();
    Announcement {
        broker_name: config.broker_name.clone(),
        address: config.ha_address(),
        client_address: config.broker_address(),
        standing,
    }
}

/// Introduces this broker to the member at `to`, and returns that member's view of the group.
async fn introduce(
    broker: &Broker,
    client: &Client,
    to: &str,
    caller: Caller,
) -> Result<Welcome, JoinError> {
    let config = broker.config();
    let votes = !broker.config().async_learner;
    let introduction = Introduction {
        broker_name: config.broker_name.clone(),
        address: config.ha_address(),
        most_voters: votes.then(|| config.wanted_copies().max(2)),
        caller,
    };
    drop(config);

    let request = Request::of(RequestCode::Other(INTRODUCE)).with_body(pair::encode(&introduction));
    let response = client.call(to, &request, TIMEOUT).await;
    let response = response.map_err(|error| JoinError::NotNow(error.to_string()))?;
    if let Some(pair) = broker.registration.pair.get() {
        // A refusal can show that the group was recovered without this broker.
        pair.record_group_in(&response, to);
    }

    let remark = format!("{to}: {}", response.remark.as_deref().unwrap_or_default());
    match response.response_code() {
        ResponseCode::Success => {
            pair::decode(response.body()).map_err(|error| JoinError::NotNow(error.to_string()))
        }
        ResponseCode::SystemError | ResponseCode::NoPermission => Err(JoinError::Refused(remark)),
        _ => Err(JoinError::NotNow(remark)),
    }
}
