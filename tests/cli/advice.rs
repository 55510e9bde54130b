//! Checks that the first mistakes of a new user get an answer that leads to the cause.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::support::ports::free_port;
use crate::world::{World, assert_ends};

#[test]
fn a_grpc_client_at_the_name_server_or_the_console_is_sent_to_a_broker() {
    let world = World::without_cluster();
    let console = free_port();
    world.ok(&format!("up --set consolePort={console}"));
    for address in [world.namesrv(), format!("127.0.0.1:{console}")] {
        let call = "POST /apache.rocketmq.v2.MessagingService/QueryRoute HTTP/1.1\r\n\
                    host: localhost\r\ncontent-type: application/grpc\r\nconnection: close\r\n\r\n";
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(call.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.contains("grpc-status: 12") && answer.contains("broker"), "{answer}");
    }
}

#[test]
fn explanations_name_what_helps() {
    let world = World::without_cluster();
    for (asked, advice) in [
        ("14", "diskSpaceWarningLevelRatio"),
        ("16", "--access-key"),
        ("the topic=Orders route info not found, it may not exist", "rmq topic create"),
        ("create grpc conn failed, err=context deadline exceeded", "port 10911"),
    ] {
        assert!(world.ok(&format!("explain {asked}")).contains(advice), "{asked}");
    }
    assert_ends(&world.rmq(&["updateTopic", "-t", "T"]), 2, "rmq mqadmin updateTopic");
    assert_ends(&world.rmq(&["topic", "create", "T", "-p", "4"]), 5, "producers cannot send");
}
