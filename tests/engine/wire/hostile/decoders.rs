//! Gives untrusted bytes to the decoders. No decoder may panic, hang, or allocate much memory only
//! because a length in the bytes is large. `mutated.rs` and the fuzz targets in `fuzz/` use these
//! functions.

use std::net::Ipv4Addr;

use bytes::{Bytes, BytesMut};
use rmq_broker::acl::Acl;
use rmq_broker::filter::Expression;
use rmq_cli::values;
use rmq_messages::message_format::MessageFormat;
use rmq_messages::payload::Payload;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::consumer_filter::ConsumerFilterFile;
use rmq_protocol::bodies::groups::heartbeat::{HeartbeatData, SubscriptionData};
use rmq_protocol::bodies::groups::offsets::{
    ConsumerOffsetTable, DelayOffsetTable, ResetOffsetBody,
};
use rmq_protocol::bodies::groups::running_info::ConsumerRunningInfo;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupTable;
use rmq_protocol::bodies::json::fastjson::to_standard;
use rmq_protocol::bodies::lists::KvConfigFile;
use rmq_protocol::bodies::register_broker::RegisterBrokerBody;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::stats::{ConsumeStatsList, TopicStatsTable};
use rmq_protocol::bodies::topic_config::TopicConfigTable;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::message::batch::decode_batch;
use rmq_protocol::message::compression::Compression;
use rmq_protocol::message::properties;
use rmq_protocol::message::received::decode_records;
use rmq_protocol::message::record::{Record, parse_offset_message_id};
use rmq_protocol::request::codes::RequestCode;
use rmq_remoting::tls::{ClientTls, Dialling, Files, Named, ServerTrust};
use rmq_util::properties as properties_text;

use super::table::{Again, Retold, retell_request, retell_response};

/// Bytes from a socket: frames with either header encoding, then every typed header and every body.
pub fn frame(bytes: &[u8]) {
    let mut buffer = BytesMut::from(bytes);
    while let Ok(Some(frame)) = Frame::take(&mut buffer) {
        retell(&frame);
    }
    if let Ok(frame) = Frame::decode(Bytes::copy_from_slice(bytes)) {
        retell(&frame);
    }
}

fn retell(frame: &Frame) {
    let code = frame.request_code();
    if RequestCode::ALL.contains(&code) {
        weigh(&retell_request(frame));
    }
    for code in RequestCode::ALL {
        // Fast without a body; a body that is not JSON fails at its first byte.
        weigh(&retell_response(*code, frame));
    }
    batch(frame.body());
    records(frame.body());
}

/// Fails when the decoded request is far larger than its bytes.
fn weigh(retold: &Retold) {
    let len = match &retold.body {
        Ok(Again::Bytes(bytes) | Again::Json(bytes)) => bytes.len(),
        Err(reason) => reason.len(),
    };
    assert!(len < 64 << 20 && retold.fields.as_ref().map_or(0, |list| list.0.len()) < 1 << 20);
}

/// Stored records, single or several, as in a commit log or a pull response.
pub fn records(bytes: &[u8]) {
    if let Ok(record) = Record::decode(bytes) {
        let _ = record.check_body();
        let mut again = Vec::new();
        let _ = record.encode(&mut again);
        properties(record.properties.as_bytes());
    }
    let (messages, _) = decode_records(Bytes::copy_from_slice(bytes));
    for message in &messages {
        let _ = (message.tags(), message.keys().count(), message.properties().count());
        let _ = (message.message_id(), message.offset_message_id());
    }
}

/// The properties of a message.
pub fn properties(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    for (name, _) in properties::properties(&text) {
        assert!(properties::property_value(&text, name).is_some(), "{name:?} of {text:?}");
    }
    let _ = parse_offset_message_id(&text);
}

/// The body of a batch of messages.
pub fn batch(bytes: &[u8]) {
    for message in decode_batch(bytes).flatten() {
        assert!(message.body.len() + message.properties.len() <= bytes.len());
        properties(message.properties.as_bytes());
    }
}

/// JSON bodies and files, including fastjson's dialect.
pub fn json(bytes: &[u8]) {
    let _ = to_standard(bytes);
    let _ = RegisterBrokerBody::decode_compressed(bytes);
    again::<HeartbeatData>(bytes);
    again::<SubscriptionData>(bytes);
    again::<TopicRouteData>(bytes);
    again::<ResetOffsetBody>(bytes);
    again::<RegisterBrokerBody>(bytes);
    again::<ConsumerRunningInfo>(bytes);
    again::<ConsumeStatsList>(bytes);
    again::<TopicStatsTable>(bytes);
    again::<ConsumerOffsetTable>(bytes);
    again::<DelayOffsetTable>(bytes);
    again::<TopicConfigTable>(bytes);
    again::<SubscriptionGroupTable>(bytes);
    again::<ConsumerFilterFile>(bytes);
    again::<KvConfigFile>(bytes);
}

/// A decoded body can be encoded, and the result can be decoded again.
fn again<T: Body>(bytes: &[u8]) {
    if let Ok(body) = T::decode(bytes) {
        let encoded = body.encode();
        let decoded = T::decode(&encoded).map(|body| body.encode());
        assert!(decoded.is_ok(), "{}", String::from_utf8_lossy(&encoded));
    }
}

/// A `.properties` file.
pub fn properties_file(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let parsed = properties_text::parse(&text);
    let _ = properties_text::value(&parsed, "brokerName");
    let changed = properties_text::with_values(&text, &[("a".to_owned(), "ä = \n#".to_owned())]);
    let reparsed = properties_text::parse(&changed);
    assert_eq!(properties_text::value(&reparsed, "a"), Some("ä = \n#"), "{changed:?}");
}

/// A time or a duration that a user has typed.
pub fn times(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = (values::time(&text), values::start(&text), values::duration(&text));
}

/// A file of a user in any encoding, as the settings of a node and as the input of `rmq produce`.
pub fn text_file(bytes: &[u8]) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    let _ = rmq_node::settings::gather(&[], Some(file.path()), &[]);
    let _ = rmq_node::settings::config_lint::lint(&[file.path().to_owned()]);
    let input = std::io::Cursor::new(bytes.to_vec());
    let mut payload = Payload::records(input, "%g=%v".parse().ok(), None, "input".to_owned());
    while let Ok(Some(_)) = payload.next(1) {}
}

/// The format of `rmq produce -f`, a zero byte, and the input.
pub fn formatted_input(bytes: &[u8]) {
    let (format, mut input) = bytes.split_at(bytes.iter().position(|b| *b == 0).unwrap_or(0));
    input.split_off_first();
    if let Ok(format) = String::from_utf8_lossy(format).parse::<MessageFormat>()
        && format.check_readable().is_ok()
    {
        while let Ok(Some(_)) = format.read(&mut input) {}
    }
}

/// A PEM file with certificates and a key.
pub fn pem(bytes: &[u8]) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    let named = || Some(Named { key: "file", path: file.path().to_owned() });
    let own = Files { key: named(), password: None, certificates: named(), trust: None };
    let _ = ClientTls::new(Dialling { trust: ServerTrust::Everyone, own });
}

/// An SQL92 expression.
pub fn expression(bytes: &[u8]) {
    if let Ok(expression) = Expression::compile(&String::from_utf8_lossy(bytes)) {
        expression.selects("a\u{1}6\u{2}b\u{1}x\u{2}d\u{1}\u{2}");
    }
}

/// The file of accounts (`plain_acl.yml`).
pub fn accounts(bytes: &[u8]) {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join("conf");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("plain_acl.yml"), bytes).unwrap();
    if let Ok(acl) = Acl::open(home.path()) {
        let question = Request::of(RequestCode::GetBrokerConfig).encode(1, false);
        let question = Frame::decode(Bytes::copy_from_slice(&question[4..])).unwrap();
        let _ = acl.check(&question, Ipv4Addr::LOCALHOST.into());
        let _ = acl.config();
        if acl.set_white_list(&["10.1.2.3".to_owned()], None).is_ok() {
            let changed = Acl::open(home.path()).expect("a changed file can be read");
            assert_eq!(changed.config().plain_access_configs, acl.config().plain_access_configs);
        }
    }
}

/// A compressed message body. Its first byte selects the compression method.
pub fn compressed(bytes: &[u8]) {
    let Some((kind, body)) = bytes.split_first() else { return };
    let kinds = [Compression::Zlib, Compression::Lz4, Compression::Zstd];
    let _ = kinds[usize::from(*kind) % kinds.len()].inflate(body);
}
