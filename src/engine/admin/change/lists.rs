//! Joins many changes of single topics or groups into list requests. A broker writes its whole table
//! for each request, so the cost of single requests is quadratic in their number.

use std::time::Duration;

use super::effect::{header, topic_of};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::subscription_group::GroupConfigList;
use rmq_protocol::bodies::lists::TopicList;
use rmq_protocol::bodies::topic_config::{TopicConfig, TopicConfigList, TopicFilterType};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::topics::{TopicHeader, UpdateTopicHeader};
use rmq_protocol::request::codes::RequestCode;

/// Fewer changes are sent one by one.
pub(super) const SHORTEST_LIST: usize = 32;
/// The longest list that rmq's brokers accept.
pub(super) const LONGEST_LIST: usize = 10_000;
/// The least timeout of a list. Before a broker responds, it saves and replicates its whole table.
pub(crate) const LIST_TIMEOUT: Duration = Duration::from_secs(30);

/// One list request with the effect of all `changes`. Returns `None` unless each change is a single
/// request, all are of the same kind, and that kind has a list form.
pub(super) fn joined(changes: &[Vec<Request>]) -> Option<Request> {
    let mut requests = Vec::new();
    for steps in changes {
        let [request] = &steps[..] else { return None };
        requests.push(request);
    }
    let kind = requests.first()?.code;
    if requests.iter().any(|request| request.code != kind) {
        return None;
    }

    match kind {
        RequestCode::UpdateAndCreateTopic => {
            let topic_config_list = requests.into_iter().map(settings).collect::<Option<_>>()?;
            let body = TopicConfigList { topic_config_list }.encode();
            Some(Request::of(RequestCode::UpdateAndCreateTopicList).with_body(body))
        }
        RequestCode::UpdateAndCreateSubscriptionGroup => {
            let group = |request: &Request| Body::decode(&request.body).ok();
            let group_config_list = requests.into_iter().map(group).collect::<Option<_>>()?;
            let body = GroupConfigList { group_config_list }.encode();
            Some(Request::of(RequestCode::UpdateAndCreateGroupList).with_body(body))
        }
        RequestCode::DeleteTopicInBroker => {
            let topic = |request| Some(header::<TopicHeader>(request).ok()?.topic);
            let topic_list = requests.into_iter().map(topic).collect::<Option<_>>()?;
            let body = TopicList { broker_addr: None, topic_list }.encode();
            Some(Request::of(RequestCode::DeleteTopicList).with_body(body))
        }
        _ => None,
    }
}

fn settings(update: &Request) -> Option<TopicConfig> {
    let header: UpdateTopicHeader = header(update).ok()?;
    let topic_filter_type = TopicFilterType::from_name(header.topic_filter_type.as_deref()?)?;
    // A broker ignores the order flag of a single update.
    Some(TopicConfig { topic_filter_type, order: false, ..topic_of(header) })
}
