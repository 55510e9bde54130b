//! An ordinary client that sends one message and pulls it.

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::support::connection::Peer;
use crate::support::waiting::Wait;

/// Sends a message to `topic` of the broker on `port`, which creates the topic, and pulls the
/// message.
pub fn send_and_pull(port: u16, topic: &str) {
    let mut peer = Peer::local(port);
    let header = SendMessageHeader {
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 1,
        ..SendMessageHeader::default()
    };
    let send = Request::with_short_header(RequestCode::SendMessageV2, &header).with_body(&b"x"[..]);
    until_success(&mut peer, &send);
    let header = PullMessageHeader {
        consumer_group: "G".into(),
        topic: topic.into(),
        max_msg_nums: 1,
        sys_flag: 4,
        ..PullMessageHeader::default()
    };
    until_success(&mut peer, &Request::with_header(RequestCode::PullMessage, &header));
}

/// Repeats `request` until the answer has code 0: a broker may be busy for a moment, and a message
/// can be pulled only after the broker has added it to its queue.
pub fn until_success(peer: &mut Peer, request: &Request) {
    let mut wait = Wait::begin();
    loop {
        let answer = peer.ask(request);
        if answer.response_code() == ResponseCode::Success {
            return;
        }
        let code = request.code;
        wait.pause(format!("{code:?}: {} {:?}", answer.code, answer.remark));
    }
}
