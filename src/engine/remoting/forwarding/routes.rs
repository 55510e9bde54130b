//! The routes that a broker or proxy knows.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::last_known::{LastKnown, LookupResult};
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::route::{FOR_CLIENT, GetRouteInfoHeader, WITH_ABSENT_QUEUES};
use rmq_protocol::name_rules::check_topic;
use rmq_protocol::names::TopicName;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::addresses::Ends;

/// Builds the request for the route of `topic`.
pub fn route_request(topic: &str) -> Request {
    let header = GetRouteInfoHeader { topic: topic.into(), accept_standard_json_only: Some(true) };
    let mut request = Request::with_header(RequestCode::GetRouteInfoByTopic, &header);
    request.fields.set(WITH_ABSENT_QUEUES, true.to_string());
    request
}

/// Routes by their topic, and by the client for which the `advertise` rules have chosen their addresses.
pub type Routes = LastKnown<(TopicName, Option<(IpAddr, SocketAddr)>), TopicRouteData>;

impl Routes {
    /// Like [`LastKnown::get`]. `send` sends the request to the name servers.
    pub async fn of(
        &self,
        topic: &str,
        client: Option<Ends>,
        max_age: Option<Duration>,
        send: impl FnOnce(Request) -> BoxFuture<'static, LookupResult<TopicRouteData>>,
    ) -> LookupResult<TopicRouteData> {
        if check_topic(topic).is_err() {
            return Ok(None);
        }

        let fetch = || {
            let mut request = route_request(topic);
            if let Some(Ends { peer, local }) = client {
                request.fields.set(FOR_CLIENT, format!("{peer} {local}"));
            }
            send(request)
        };
        self.get((topic.into(), client.map(|ends| (ends.peer.ip(), ends.local))), max_age, fetch)
            .await
    }
}
