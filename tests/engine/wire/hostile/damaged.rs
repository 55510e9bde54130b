//! Damaged and arbitrary bytes lead to errors, never to panics.

use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::heartbeat::HeartbeatData;
use rmq_protocol::bodies::groups::offsets::ResetOffsetBody;
use rmq_protocol::bodies::json::fastjson::to_standard;
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::frame::Frame;
use rmq_protocol::message::record::Record;
use rmq_protocol::request::codes::RequestCode;

use crate::support::captured_frames::{Exchange, exchanges, frame};
use crate::support::runs::sized;
use crate::wire::table::{retell_request, retell_response};

/// The captured exchanges, which are read only once for all cases.
static EXCHANGES: LazyLock<Vec<Exchange>> = LazyLock::new(exchanges);

fn decode_everything(bytes: &[u8]) {
    let mut buffer = BytesMut::from(bytes);
    while let Ok(Some(frame)) = Frame::take(&mut buffer) {
        retell_any(&frame);
    }
    if let Ok(frame) = Frame::decode(Bytes::copy_from_slice(bytes)) {
        retell_any(&frame);
    }
    let _ = to_standard(bytes);
    let _ = HeartbeatData::decode(bytes);
    let _ = TopicRouteData::decode(bytes);
    let _ = ResetOffsetBody::decode(bytes);
    let _ = RegisterBrokerBody::decode_compressed(bytes);
    let _ = Record::decode(bytes);
}

fn retell_any(frame: &Frame) {
    if RequestCode::ALL.contains(&frame.request_code()) {
        retell_request(frame);
    }
    for code in RequestCode::ALL {
        retell_response(*code, frame);
    }
}

#[test]
fn a_frame_cut_anywhere_is_incomplete() {
    for exchange in EXCHANGES.iter() {
        for cut in 0..exchange.request.len() {
            let mut buffer = BytesMut::from(&exchange.request[..cut]);
            assert!(Frame::take(&mut buffer).unwrap().is_none(), "{} at {cut}", exchange.place);
        }
    }
}

#[test]
fn a_body_cut_anywhere_does_not_panic() {
    for exchange in EXCHANGES.iter() {
        for bytes in [Some(&exchange.request), exchange.response.as_ref()].into_iter().flatten() {
            let body_len = frame(bytes).body().len();
            for lost in (0..body_len).step_by(1 + body_len / sized(4, 16)) {
                let cut = Bytes::copy_from_slice(&bytes[4..bytes.len() - lost]);
                retell_any(&Frame::decode(cut).unwrap());
            }
        }
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        decode_everything(&bytes);
    }

    #[test]
    fn arbitrary_json_like_text_never_panics(text in r#"[\[\]{}:,"'0-9a-z\\ nul]{0,120}"#) {
        decode_everything(text.as_bytes());
    }

    #[test]
    fn a_frame_with_changed_bytes_never_panics(
        which in any::<prop::sample::Index>(),
        changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
    ) {
        let mut bytes = which.get(&EXCHANGES).request.clone();
        for (at, value) in changes {
            let at = at.index(bytes.len());
            bytes[at] = value;
        }
        decode_everything(&bytes);
    }
}
