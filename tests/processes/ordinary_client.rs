//! An ordinary client that sends one message and pulls it.

use std::io::Write;
use std::net::TcpStream;

use rmq::engine::protocol::headers::messages::pull::PullMessageHeader;
use rmq::engine::protocol::headers::messages::send::SendMessageHeader;
use rmq::engine::protocol::request::responses::ResponseCode;
use rmq::engine::protocol::request::table::RequestCode;
use rmq::engine::remoting::frame::Request;

use crate::support::connection::read_frame;
use crate::support::waiting::PATIENCE;
use crate::support::waiting::Wait;

/// Connects to `port` of this machine. Reads and writes fail after [`PATIENCE`].
pub fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_write_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// Sends a message to `topic` of the broker on `port`, which creates the topic, and pulls the
/// message.
pub fn send_and_pull(port: u16, topic: &str) {
    let mut stream = connect(port);
    let header = SendMessageHeader {
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 1,
        ..SendMessageHeader::default()
    };
    let send = Request::short(RequestCode::SendMessageV2, &header).with_body(&b"x"[..]);
    until_success(&mut stream, &send);
    let header = PullMessageHeader {
        consumer_group: "G".into(),
        topic: topic.into(),
        max_msg_nums: 1,
        sys_flag: 4,
        ..PullMessageHeader::default()
    };
    until_success(&mut stream, &Request::new(RequestCode::PullMessage, &header));
}

/// Repeats `request` until the answer has code 0: a broker may be busy for a moment, and a message
/// can be pulled only after the broker has added it to its queue.
pub fn until_success(stream: &mut TcpStream, request: &Request) {
    let mut wait = Wait::begin();
    loop {
        stream.write_all(&request.encode(1, false)).unwrap();
        let answer = read_frame(stream).unwrap();
        if answer.response_code() == ResponseCode::Success {
            return;
        }
        let code = request.code;
        wait.pause(format!("{code:?}: {} {:?}", answer.code, answer.remark));
    }
}
