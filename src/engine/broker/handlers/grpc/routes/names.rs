//! Resolves the names of the topics and groups in a call.
//!
//! A topic in a namespace is `NAMESPACE%NAME`, as clients of RocketMQ 4 write it. If only the plain
//! topic exists, the call refers to that topic, as with Apache's proxy. The group then has its plain name too.

use crate::handlers::grpc::caller::Call;
use crate::operations::namespaces;
use rmq_protocol::grpc::shared::Resource;

/// The name of a topic or group with its namespace.
pub fn full_name(resource: Option<&Resource>) -> String {
    match resource {
        None => String::new(),
        Some(Resource { resource_namespace, name }) if resource_namespace.is_empty() => {
            name.clone()
        }
        Some(Resource { resource_namespace, name }) => format!("{resource_namespace}%{name}"),
    }
}

/// The name of a topic or group without its namespace.
pub fn plain_name(resource: Option<&Resource>) -> &str {
    resource.map_or("", |resource| &resource.name)
}

/// The name of `topic` on the brokers.
pub async fn topic_name(call: &Call, topic: Option<&Resource>) -> String {
    let full = full_name(topic);
    let plain = plain_name(topic);
    let is_inside = full == plain || namespaces::uses_own_topic(&call.broker, &full, plain);
    if !is_inside && !exists(call, &full).await && exists(call, plain).await {
        plain.to_owned()
    } else {
        full
    }
}

/// The names on the brokers of `topic` and of the `group` that consumes it.
pub async fn topic_and_group(
    call: &Call,
    topic: Option<&Resource>,
    group: Option<&Resource>,
) -> (String, String) {
    let name = topic_name(call, topic).await;
    let has_namespace = topic.is_some_and(|topic| !topic.resource_namespace.is_empty());
    let is_plain = has_namespace && name == plain_name(topic);
    (name, if is_plain { plain_name(group).to_owned() } else { full_name(group) })
}

async fn exists(call: &Call, topic: &str) -> bool {
    call.broker.topics.get(topic).is_some()
        || matches!(Box::pin(call.broker.announcer().known_route(topic, None)).await, Ok(Some(_)))
}
