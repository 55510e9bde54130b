//! A broker is stopped while it handles requests.

use std::fs::File;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};

use rmq_protocol::frame::Response;
use rmq_protocol::request::codes::RequestCode;

use crate::support::connection::{Peer, read_frame};
use crate::support::node_process::{self, NodeProcess};
use crate::support::ports::free_port;
use crate::support::requests::create_topic;
use crate::support::waiting::{PATIENCE, until};

/// Acts as a name server that accepts all requests, but never answers one for the route of `Late`.
fn withhold_route(mut stream: TcpStream, asked: &Sender<()>) -> std::io::Result<()> {
    loop {
        let request = read_frame(&mut stream)?;
        let is_for_route = request.request_code() == RequestCode::GetRouteInfoByTopic;
        if is_for_route && request.fields().get("topic").unwrap().as_deref() == Some("Late") {
            asked.send(()).unwrap();
            continue;
        }
        let mut answer = Vec::new();
        Response::success().encode(&request, &mut answer);
        std::io::Write::write_all(&mut stream, &answer)?;
    }
}

fn name_server(asked: Sender<()>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let asked = asked.clone();
            std::thread::spawn(move || withhold_route(stream, &asked));
        }
    });
    address
}

#[test]
fn a_broker_stops_without_a_panic_while_a_new_topic_waits_for_a_name_server() {
    // The stop closes the connection to the first one, and the broker then asks the second one.
    let (asked, questions) = channel();
    let settings = [format!("namesrvAddr={};{}", name_server(asked.clone()), name_server(asked))];
    let home = tempfile::tempdir().unwrap();
    let log_file = home.path().join("broker.log");
    let log = || std::fs::read_to_string(&log_file).unwrap();
    let port = free_port();
    let mut command =
        node_process::broker(home.path(), port, &home.path().join("store"), &settings);
    command.stderr(File::create(&log_file).unwrap());
    let mut broker = NodeProcess::spawn(&mut command).listening(port);
    until("the broker has registered", || log().matches("registered").count() >= 2);

    let mut operator = Peer::local(port);
    operator.write(&create_topic("Late").encode(1, false)).unwrap();
    questions.recv_timeout(PATIENCE).unwrap();
    drop(operator);

    assert!(broker.stop(), "{}", log());
    assert!(!log().contains("panicked"), "{}", log());
}
