//! A route waits for the next master of a failover group, and for no other master.

use std::time::Duration;

use rmq_protocol::bodies::Body;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::register::{HAS_FAILOVER, RegisterBrokerHeader};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::namesrv::server::{TestServer, master, table, topic};
use crate::support::async_connection::AsyncPeer;

const OLD: &str = "127.0.0.1:1";
const NEXT: &str = "127.0.0.1:2";

async fn register_member(peer: &mut AsyncPeer, address: &str, broker_id: i64) {
    let who = RegisterBrokerHeader { broker_id, ..master("group", address) };
    let body = table(1, [topic("T", 1)]).encode();
    let mut request = Request::with_header(RequestCode::RegisterBroker, &who).with_body(body);
    request.fields.set(HAS_FAILOVER, "true");
    assert_eq!(peer.call(&request).await.response_code(), ResponseCode::Success);
}

async fn master_of(peer: &mut AsyncPeer, topic: &str) -> Option<String> {
    peer.route(topic).await?.broker_datas[0].master_addr().map(str::to_owned)
}

#[tokio::test]
async fn a_route_during_an_election_has_the_next_master() {
    let server = TestServer::start().await;
    let mut members = server.peer().await;
    members.register(&master("single", "127.0.0.1:3"), &table(1, [topic("Other", 1)])).await;
    register_member(&mut members, OLD, 0).await;
    register_member(&mut members, NEXT, 2).await;
    register_member(&mut members, OLD, 1).await;

    let mut client = server.peer().await;
    let electing = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert!(master_of(&mut members, "Other").await.is_some());
        register_member(&mut members, NEXT, 0).await;
    };
    let (found, ()) = tokio::join!(master_of(&mut client, "T"), electing);
    assert_eq!(found.as_deref(), Some(NEXT));

    // Without a next master, consumers still get the followers.
    register_member(&mut members, NEXT, 2).await;
    let route = client.route("T").await.unwrap();
    assert_eq!(Vec::from_iter(route.broker_datas[0].broker_addrs.keys()), [&1, &2]);
}
