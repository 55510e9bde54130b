//! Handles the requests about how a group receives messages: QUERY_ASSIGNMENT (400),
//! SET_MESSAGE_REQUEST_MODE (401) and GET_ALL_MESSAGE_REQUEST_MODE (402).
//!
//! A client of RocketMQ 5 with `clientRebalance=false` consumes only the queues that a broker assigns to it.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Broker;
use crate::handlers::admin::check_master;
use crate::handlers::failover::settings::confirm;
use crate::operations::pop::receive_modes;
use crate::state::registration::routes::own_route;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::assignment::{
    AssignmentResponse, QueueAssignment, ReceiveMode, ReceiveModeBody,
};
use rmq_protocol::bodies::topic_config::{MAX_QUEUES, PERM_READ};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::messages::pop::ALL_QUEUES;
use rmq_protocol::names::{ClientId, GroupName, MessageQueue, QueueId, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::tasks::spawn;

/// QUERY_ASSIGNMENT (400).
pub fn query(broker: &Arc<Broker>, connection: &Arc<Connection>, request: Frame) {
    let broker = broker.clone();
    let connection = connection.clone();
    spawn(async move {
        let reply = assign(&broker, &request).await.unwrap_or_else(|refusal| refusal);
        connection.reply(&request, &reply);
    });
}

/// The body of QUERY_ASSIGNMENT. The name of this type appears in the error for an invalid body.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Asked {
    consumer_group: GroupName,
    topic: TopicName,
    client_id: ClientId,
    message_model: String,
    strategy_name: String,
}

impl Body for Asked {}

/// Responds with the queues of a topic that one client must consume. In POP mode, these are all
/// queues of each broker. A broadcasting client gets every queue, and any other client its share.
async fn assign(broker: &Arc<Broker>, request: &Frame) -> Result<Response, Response> {
    let query = Asked::decode(request.body())?;
    let group = broker.groups.get(&query.consumer_group);
    let topic = &query.topic;
    let pops = group.is_some_and(|group| group.pop_topics.contains(topic));

    let mut queues = Vec::new();
    let route = broker.announcer().known_route(topic, Some(Duration::ZERO)).await;
    let local_route = || Some(own_route(&broker.config(), &*broker.topics.get(topic)?).into());
    let unknown = || {
        Response::refuse(
            ResponseCode::TopicNotExist,
            format!("no route of the topic {topic} is known"),
        )
    };
    // If no name server responds, the request fails. A route with only this broker's queues would make the client
    // drop the queues of the other brokers.
    let unreachable =
        |_| Response::refuse(ResponseCode::ServiceNotAvailable, "no name server answers");
    let route = route.map_err(unreachable)?.or_else(local_route).ok_or_else(unknown)?;

    for data in route.queue_datas.iter().filter(|data| data.perm & PERM_READ != 0) {
        // The range has the single id `ALL_QUEUES`, which stands for all queues of a broker.
        let ids = if pops { ALL_QUEUES.0..0 } else { 0..data.read_queue_nums.min(MAX_QUEUES) };
        queues.extend(ids.map(|id| MessageQueue {
            broker_name: data.broker_name.clone(),
            queue_id: QueueId(id),
            topic: topic.clone(),
        }));
    }

    if !pops && query.message_model != "BROADCASTING" {
        let members = broker.consumers.members(&query.consumer_group);
        queues = query.share(queues, members.iter().map(|member| &member.client_id).collect())?;
    }

    let mode = if pops { ReceiveMode::Pop } else { ReceiveMode::Pull };
    let queues = queues.into_iter().map(|message_queue| QueueAssignment { message_queue, mode });
    Ok(Response::with_body(
        AssignmentResponse { message_queue_assignments: queues.collect() }.encode(),
    ))
}

impl Asked {
    /// The queues that the client would choose if it divided them among the `members` itself.
    fn share(
        &self,
        mut queues: Vec<MessageQueue>,
        mut members: Vec<&ClientId>,
    ) -> Result<Vec<MessageQueue>, Response> {
        queues.sort();
        members.sort();
        members.dedup();

        // After a refusal, a client keeps the queues that it has.
        let absent = || {
            Response::refuse(
                ResponseCode::ConsumerNotOnline,
                "the client has sent no heartbeat for this group",
            )
        };
        let index =
            members.iter().position(|member| **member == self.client_id).ok_or_else(absent)?;

        // AVG gives each member a run of queues. The first members get one more if there is a
        // remainder.
        let start = |index: usize| {
            index * (queues.len() / members.len()) + index.min(queues.len() % members.len())
        };
        match &*self.strategy_name {
            "AVG" => Ok(queues[start(index)..start(index + 1)].to_vec()),
            "AVG_BY_CIRCLE" => Ok(queues.into_iter().skip(index).step_by(members.len()).collect()),
            _ => Err(Response::refuse(
                ResponseCode::SystemError,
                "a broker divides queues only by AVG and AVG_BY_CIRCLE",
            )),
        }
    }
}

/// SET_MESSAGE_REQUEST_MODE (401).
pub fn set(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    check_master(broker)?;
    let ReceiveModeBody { consumer_group, mode, topic } = ReceiveModeBody::decode(request.body())?;
    let refuse = |remark: &'static str| Response::refuse(ResponseCode::SystemError, remark);

    let group = broker.groups.get_or_create(&broker.config(), &consumer_group);
    let mut group = (*group.ok_or_else(|| refuse("the group does not exist"))?).clone();
    match mode {
        ReceiveMode::Pull => drop(group.pop_topics.remove(&topic)),
        ReceiveMode::Pop if broker.topics.get(&topic).is_none() => {
            return Err(refuse("the topic does not exist"));
        }
        ReceiveMode::Pop => drop(group.pop_topics.insert(topic.clone())),
    }

    tracing::info!(group = %consumer_group, %topic, ?mode, from = %connection.peer(), "group receives differently");
    broker.groups.put(group);
    receive_modes::hand_over(&broker.groups, &broker.config());
    confirm(broker)?;
    Ok(Response::success())
}

/// GET_ALL_MESSAGE_REQUEST_MODE (402).
pub fn all(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Response {
    Response::with_body(broker.groups.receive_modes().encode())
}
