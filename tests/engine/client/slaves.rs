//! Checks that consumers read from a slave while its master is down, and that consumers answer
//! requests of administrators.

use rmq_client::consume::pull::{PullConsumer, PullStatus};
use rmq_client::consume::push::PushConsumer;
use rmq_client::consume::push_config::PushConfig;
use rmq_client::consume::subscription::Filter;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::offsets::{ConsumerStatusBody, ResetOffsetBody};
use rmq_protocol::bodies::groups::running_info::{
    ConsumerRunningInfo, DirectConsumeOutcome, DirectConsumeResult,
};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::clients::{
    ConsumeMessageDirectlyHeader, ConsumerRunningInfoHeader, ConsumerStatusHeader,
};
use rmq_protocol::headers::offsets::ResetOffsetHeader;
use rmq_protocol::names::{MessageQueue, QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::client::fake::{
    ClosedPort, Fake, broker, config, field, name_server, pulled, record, route,
};
use crate::support::waiting::PATIENCE;
use crate::support::waiting::in_task::eventually;

fn three(offset: i64) -> Option<rmq_protocol::frame::Response> {
    let rest: Vec<u8> = (offset..3).flat_map(|n| record("T", n, &n.to_string(), "")).collect();
    (offset < 3).then(|| pulled(ResponseCode::Success, 3, rest))
}

/// Starts a name server that lists `slave` and the master `gone`.
async fn name_server_with(slave: &Fake, gone: &ClosedPort) -> Fake {
    let mut topics = route(&[("a", gone.address())], 1);
    topics.broker_datas[0].broker_addrs.insert(1, slave.address());
    name_server(vec![("T", topics)]).await
}

#[tokio::test]
async fn a_push_consumer_reads_the_slave_of_an_unreachable_master() {
    let slave = broker("T", three, |_| None).await;
    let gone = ClosedPort::new();
    let namesrv = name_server_with(&slave, &gone).await;
    let settings = PushConfig::new(config(&[namesrv.address()]), "G").subscribe("T", Filter::All);
    let mut consumer = PushConsumer::start(settings).await.unwrap();
    for expected in ["0", "1", "2"] {
        let delivery = tokio::time::timeout(PATIENCE, consumer.next()).await.unwrap().unwrap();
        assert_eq!(delivery.message.body, expected);
        delivery.ack();
    }
    consumer.shutdown().await;
    let with_offset = |request: &&Frame| field(request, "sysFlag").parse::<i32>().unwrap() & 1 != 0;
    let pulls = slave.seen(RequestCode::PullMessage);
    assert_eq!(pulls.iter().filter(with_offset).count(), 0, "a slave stores no offsets by pulls");
    let committed = slave.seen(RequestCode::UpdateConsumerOffset);
    assert_eq!(field(committed.last().unwrap(), "commitOffset"), "3");
}

#[tokio::test]
async fn a_pull_consumer_reads_the_slave_of_an_unreachable_master() {
    let slave = broker("T", three, |_| None).await;
    let gone = ClosedPort::new();
    let namesrv = name_server_with(&slave, &gone).await;
    let consumer = PullConsumer::start(config(&[namesrv.address()]), "G");
    let queues = consumer.queues(&"T".into()).await.unwrap();
    let found = consumer.pull(&queues[0], QueueOffset(1), 32, &Filter::All, None).await.unwrap();
    assert_eq!((found.status, found.messages.len()), (PullStatus::Found, 2));
    assert_eq!(consumer.committed(&queues[0]).await.unwrap(), Some(QueueOffset(0)));
}

#[tokio::test]
async fn a_consumer_answers_requests_of_administrators() {
    let broker = broker("T", three, |_| None).await;
    let namesrv = name_server(vec![("T", route(&[("a", broker.address())], 1))]).await;
    let settings = PushConfig::new(config(&[namesrv.address()]), "G").subscribe("T", Filter::All);
    let mut consumer = PushConsumer::start(settings).await.unwrap();
    let queue = MessageQueue { topic: "T".into(), broker_name: "a".into(), queue_id: QueueId(0) };
    for _ in 0..2 {
        tokio::time::timeout(PATIENCE, consumer.next()).await.unwrap().unwrap().ack();
    }
    let ask = |request: Request| {
        let connection = broker.connections()[0].clone();
        async move { connection.call(&request, PATIENCE).await.unwrap() }
    };

    let header = ConsumerStatusHeader { topic: "T".into(), group: "G".into(), client_addr: None };
    let request = Request::with_header(RequestCode::GetConsumerStatusFromClient, &header);
    let status = ConsumerStatusBody::decode(ask(request).await.body()).unwrap();
    assert_eq!(status.message_queue_table.get(&queue), Some(&QueueOffset(2)));

    let header = ConsumerRunningInfoHeader {
        consumer_group: "G".into(),
        client_id: consumer.client_id().clone(),
        jstack_enable: false,
    };
    let request = Request::with_header(RequestCode::GetConsumerRunningInfo, &header);
    let info = ConsumerRunningInfo::decode(ask(request).await.body()).unwrap();
    let held = info.mq_table.get(&queue).unwrap();
    assert_eq!((held.cached_msg_count, held.commit_offset), (1, QueueOffset(2)));
    assert_eq!(info.properties["PROP_CLIENT_VERSION"], "V4_9_7");
    let header = ConsumerRunningInfoHeader { consumer_group: "H".into(), ..header };
    let request = Request::with_header(RequestCode::GetConsumerRunningInfo, &header);
    assert_eq!(ask(request).await.response_code(), ResponseCode::SystemError);

    let header = ConsumeMessageDirectlyHeader {
        consumer_group: "G".into(),
        client_id: None,
        msg_id: None,
        broker_name: Some("a".into()),
    };
    let request = Request::with_header(RequestCode::ConsumeMessageDirectly, &header)
        .with_body(record("T", 900, "at once", ""));
    let asked = tokio::spawn(ask(request));
    tokio::time::timeout(PATIENCE, consumer.next()).await.unwrap().unwrap().ack();
    let directly = tokio::time::timeout(PATIENCE, consumer.next()).await.unwrap().unwrap();
    assert_eq!(directly.message.body, "at once");
    directly.ack();
    let result = DirectConsumeResult::decode(asked.await.unwrap().body()).unwrap();
    assert_eq!(result.consume_result, Some(DirectConsumeOutcome::Success));

    let mut body = ResetOffsetBody::default();
    body.offset_table.insert(queue, QueueOffset(0));
    let header = ResetOffsetHeader { topic: "T".into(), group: "G".into(), ..Default::default() };
    let request = Request::with_header(RequestCode::ResetConsumerClientOffset, &header)
        .with_body(body.encode());
    broker.push(&request);
    let told = RequestCode::UpdateConsumerOffset;
    eventually("the broker knows", || {
        let last = broker.seen(told).into_iter().next_back()?;
        (field(&last, "commitOffset") == "0").then_some(())
    })
    .await;
    let again = tokio::time::timeout(PATIENCE, consumer.next()).await.unwrap().unwrap();
    assert_eq!(again.message.body, "0");
}
