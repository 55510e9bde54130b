//! Tests that clients which know only zlib can read bodies in LZ4 and ZSTD.

use rmq_protocol::message::compression::Compression;
use rmq_protocol::message::record::{Record, split_log};
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::Language;

use crate::broker::support::{TestBroker, TestClient};
use crate::support::requests::{create_topic, pull, send};

const PLAIN: &[u8] = b"a body";
/// `sysFlag`, and a frame with one block that is stored without compression.
const PACKED: [(i32, &[u8]); 3] = [
    (0x101, b"\x04\x22\x4d\x18\x60\x70\x73\x06\x00\x00\x80a body\0\0\0\0"),
    (0x201, b"\x28\xb5\x2f\xfd\x00\x58\x31\x00\x00a body"),
    (0x101, b"no frame"),
];

#[tokio::test(flavor = "multi_thread")]
async fn only_a_client_that_needs_it_gets_zlib_instead_of_the_stored_bytes() {
    let root = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(root.path(), "").await;
    let peer = TestClient::new(&broker.address);
    peer.call(create_topic("T")).await;
    for (flag, body) in PACKED {
        let mut request = send(("T", 0), 0, String::new()).with_body(body);
        request.fields.set("sysFlag", flag.to_string());
        assert_eq!(peer.call(request).await.response_code(), ResponseCode::Success);
    }
    broker.dispatched();
    let bodies_for = async |language| {
        let mut request = pull("g", ("T", 0), 0);
        request.language = language;
        let response = peer.call(request).await;
        let records = split_log(response.body()).map(|bytes| Record::decode(bytes).unwrap());
        Vec::from_iter(records.map(|record| {
            record.check_body().unwrap();
            (record.sys_flag, record.body.to_vec())
        }))
    };

    assert_eq!(bodies_for(Language::Java).await, PACKED.map(|(flag, body)| (flag, body.to_vec())));
    let [lz4, zstd, damaged] = bodies_for(Language::Go).await.try_into().unwrap();
    for (flag, body) in [lz4, zstd] {
        assert_eq!(Compression::of(flag).unwrap(), Some(Compression::Zlib));
        assert_eq!(Compression::Zlib.inflate(&body).unwrap(), PLAIN);
    }
    assert_eq!(damaged, (0, b"no frame".to_vec()));
    broker.broker.stop().await;
}
