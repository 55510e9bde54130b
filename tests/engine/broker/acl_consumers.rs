//! Checks that each request of a consumer needs the right to its topic and the right to its group.

use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::batch_ack::{BatchAck, BatchAckBody};
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;

use crate::broker::acl::{Place, refused};
use crate::broker::five::users::{ON, add_user, as_user, root};
use crate::broker::support::{TestBroker, TestClient};
use crate::support::requests::{create_group, create_topic, field, pull, request, send};
use crate::support::waiting::Wait;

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

fn waiting_pull() -> Request {
    let mut pull = pull("G", ("T", 0), 0);
    pull.fields.set("sysFlag", "6");
    pull.fields.set("suspendTimeoutMillis", "60000");
    pull
}

fn waiting_pop() -> Request {
    let fields = "consumerGroup=G,topic=T,queueId=-1,maxMsgNums=1,invisibleTime=60000,\
                  pollTime=60000,bornTime=0,initMode=0";
    request(RequestCode::PopMessage, fields)
}

/// The body of the response to `waiting`, if `withdrawal` and then a message arrive while it waits.
async fn received_after(waiting: Request, withdrawal: Request) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path(), ON).await;
    let operator = root(&broker.address);
    let succeed = async |request| assert_eq!(operator.call(request).await.code, 0);
    succeed(create_topic("T")).await;
    succeed(create_group("G")).await;
    add_user(&broker.address, "reader", "+Topic:T=Sub,Get +Group:G=Sub,Get").await;

    let reader = as_user(&broker.address, "reader");
    let polling = || request(RequestCode::PollingInfo, "consumerGroup=G,topic=T,queueId=-1");
    let waiting_pops = async || field(&reader.call(polling()).await, "pollingNum");
    assert_eq!(waiting_pops().await, Some(0));
    let expected = Some((waiting.code == RequestCode::PopMessage).into());
    let withdraw = async {
        // A pull is held before the next request of its connection is handled.
        let mut wait = Wait::begin();
        while waiting_pops().await != expected {
            wait.sleep("the request waits").await;
        }
        succeed(withdrawal).await;
        succeed(send(("T", 0), 0, "secret".to_owned())).await;
    };
    let (response, ()) = tokio::join!(reader.call(waiting), withdraw);
    broker.broker.stop().await;
    response.body().to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_waits_gets_no_message_after_its_right_is_withdrawn() {
    let new_password =
        request(RequestCode::UpdateUser, "username=reader").with_body(r#"{"password":"other"}"#);
    let closed_group = create_group("G").with_body(r#"{"groupName":"G","consumeEnable":false}"#);
    for withdrawal in [new_password, closed_group] {
        for waiting in [waiting_pull(), waiting_pop()] {
            assert_eq!(received_after(waiting, withdrawal.clone()).await, b"");
        }
    }
}
