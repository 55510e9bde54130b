//! Controller mode: a failover group whose members find each other through controllers.
//!
//! A new broker founds its group or is let in before it opens its ports (`meeting.rs`). From then on, its
//! journal says who it is, and it is a member like those of `dLegerPeers`.

mod founding;
pub(super) mod introductions;
pub(super) mod keeper;
pub(crate) mod meeting;
pub(super) mod recovery;
pub(crate) mod reports;
mod waiting;

use std::time::Duration;

use crate::Broker;
use rmq_protocol::bodies::pair::{
    self, Announcement, Caller, INTRODUCE, Introduction, Standing, Welcome,
};
use rmq_protocol::frame::Request;
use rmq_protocol::request::kinds::RequestKind;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;

/// Timeout for an introduction, which can change the members.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Why another member has not welcomed this broker.
enum JoinError {
    /// Another attempt or another member may succeed.
    NotNow(String),
    Refused(String),
}

fn announcement(broker: &Broker, standing: Standing) -> Announcement {
    let config = broker.settings();
    Announcement {
        broker_name: config.broker_name.clone(),
        address: config.ha_address(),
        client_address: config.broker_address(),
        standing,
    }
}

async fn introduce(
    broker: &Broker,
    client: &Client,
    to: &str,
    caller: Caller,
) -> Result<Welcome, JoinError> {
    let config = broker.settings();
    let votes = !broker.settings().async_learner;
    let own = Introduction {
        broker_name: config.broker_name.clone(),
        address: config.ha_address(),
        most_voters: votes.then(|| config.wanted_copies().max(2)),
        caller,
    };
    drop(config);
    let request = Request::of(RequestKind::Other(INTRODUCE)).with_body(pair::encode(&own));
    let answer = client.call(to, &request, TIMEOUT).await;
    let answer = answer.map_err(|error| JoinError::NotNow(error.to_string()))?;
    if let Some(pair) = broker.registration.pair.get() {
        pair.note_answer(&answer, to);
    }
    let remark = format!("{to}: {}", answer.remark.as_deref().unwrap_or_default());
    match answer.response_code() {
        ResponseCode::Success => {
            pair::decode(answer.body()).map_err(|error| JoinError::NotNow(error.to_string()))
        }
        ResponseCode::SystemError | ResponseCode::NoPermission => Err(JoinError::Refused(remark)),
        _ => Err(JoinError::NotNow(remark)),
    }
}
