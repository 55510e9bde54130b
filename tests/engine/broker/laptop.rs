//! Tests what a broker needs on a machine that it shares with other files and programs.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;

use rmq_protocol::frame::Request;
use rmq_protocol::headers::messages::send::SendMessageHeader;
use rmq_protocol::names::PhysicalOffset;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{Disk, DiskSpace, Moment};
use rmq_util::clock::TimestampMs;

use crate::broker::support::{TestBroker, TestClient};
use crate::store::disk::{Hook, MemDisk, Op, Verdict};
use crate::support::ports::free_port;

const ENOUGH: &str = "diskSpaceEnoughBytes=1073741824";

/// A disk with a terabyte of other files.
struct Crowded {
    free_mib: u64,
}

impl Hook for Crowded {
    fn before(&self, _: &MemDisk, _: Op, _: &Path) -> Verdict {
        Verdict::Go
    }

    fn space(&self) -> DiskSpace {
        DiskSpace { used: 1 << 40, available: self.free_mib << 20 }
    }
}

async fn on_crowded_disk(root: &Path, free_mib: u64, settings: &str) -> TestBroker {
    let disk = MemDisk::new(false);
    disk.set_hook(Arc::new(Crowded { free_mib }));
    let broker =
        TestBroker::start_with(&(Arc::new(disk) as Arc<dyn Disk>), root, settings, None).await;
    broker.broker.topics().create_if_absent("T", 1, 6, 0);
    broker
}

#[tokio::test(flavor = "multi_thread")]
async fn enough_free_bytes_outrank_the_ratios_unless_one_is_lowered() {
    let lowered = format!("{ENOUGH}\ndiskSpaceWarningLevelRatio=89");
    for (free_mib, settings, code) in [
        (2000, ENOUGH, ResponseCode::Success),
        (1000, ENOUGH, ResponseCode::ServiceNotAvailable),
        (2000, "", ResponseCode::ServiceNotAvailable),
        (2000, &lowered, ResponseCode::ServiceNotAvailable),
    ] {
        let root = tempfile::tempdir().unwrap();
        let broker = on_crowded_disk(root.path(), free_mib, settings).await;
        let header = SendMessageHeader { topic: "T".into(), ..SendMessageHeader::default() };
        let send = Request::with_short_header(RequestCode::SendMessageV2, &header).with_body("x");
        assert_eq!(
            TestClient::new(&broker.address).call(send).await.response_code(),
            code,
            "{free_mib} {settings}"
        );
        broker.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_deleted_early_only_when_the_free_bytes_run_out() {
    for (free_mib, keeps) in [(2000, true), (1050, false)] {
        let root = tempfile::tempdir().unwrap();
        let settings = format!("{ENOUGH}\ncleanFileForciblyEnable=true");
        let broker = on_crowded_disk(root.path(), free_mib, &settings).await;
        for _ in 0..3 {
            broker.store("T", 0, &vec![1; 600_000], "");
        }
        broker.dispatched();
        let store = &broker.broker.store();
        store.clean(Moment::at(TimestampMs::now())).unwrap();
        assert_eq!(store.min_physical_offset() == PhysicalOffset(0), keeps, "{free_mib}");
        broker.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_optional_port_is_opened_if_it_is_free() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    for port in [taken.local_addr().unwrap().port(), free_port()] {
        let root = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(root.path(), &format!("optionalGrpcPort={port}")).await;
        assert!(TcpStream::connect(("127.0.0.1", port)).is_ok());
        broker.broker.stop().await;
    }
}
