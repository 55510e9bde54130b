//! Checks that each request of a consumer needs the right to its topic and the right to its group.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::batch_ack::{BatchAck, BatchAckBody};
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;

use crate::broker::acl::{Place, refused};
use crate::broker::support::TestClient;
use crate::support::requests::request;

const ACCOUNTS: &str = "
accounts:
- {accessKey: my-account, secretKey: my-secret, topicPerms: [mine=SUB], groupPerms: [mine=SUB]}
";

/// The forbidden part is not the first of the batch.
fn batch_ack(topic: &str, group: &str) -> Request {
    let ack = |topic: &str, group: &str| BatchAck {
        topic: topic.into(),
        group: group.into(),
        ..BatchAck::default()
    };
    let acks = vec![ack("mine", "mine"), ack(topic, group)];
    let body = BatchAckBody { acks, broker_name: "broker-a".to_owned() };
    Request::of(RequestCode::BatchAckMessage).with_body(body.encode())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_needs_the_rights_to_both_topic_and_group() {
    let place = Place::new(ACCOUNTS);
    let broker = place.start().await;
    let peer =
        TestClient::signing(&broker.address, Some(Credentials::new("my-account", "my-secret")));
    for (topic, group, missing) in [("theirs", "mine", "topic"), ("mine", "theirs", "group")] {
        let reason = format!("No default permission for {missing}:theirs");
        let fields = format!("topic={topic},consumerGroup={group},group={group}");
        for code in [
            RequestCode::PullMessage,
            RequestCode::LitePullMessage,
            RequestCode::UpdateConsumerOffset,
            RequestCode::PopMessage,
            RequestCode::PeekMessage,
            RequestCode::Notification,
            RequestCode::AckMessage,
            RequestCode::ChangeInvisibleTime,
            RequestCode::InvokeBrokerToResetOffset,
            51_125.into(), // Unblocks a queue.
        ] {
            refused(&peer.call(request(code, &fields)).await, &reason);
        }
        refused(&peer.call(batch_ack(topic, group)).await, &reason);
    }
    assert_eq!(peer.call(batch_ack("mine", "mine")).await.response_code(), ResponseCode::Success);
    broker.broker.stop().await;
}
