//! Tests the flushes that a helper runs in place of the flush thread.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ThreadId};
use std::time::Duration;

use rmq_protocol::names::QueueId;
use rmq_store::{AppendStatus, AppendedBy, FlushMode, Store, StoreConfig};

use crate::store::disk::{EIO, Hook, MemDisk, Op, Verdict};
use crate::support::stores::{Deaf, Message, group, small_config};
use crate::support::waiting::Wait;

/// Fails the first flush of the commit log on the thread `helper`.
struct FailsForHelper {
    helper: ThreadId,
    has_failed: AtomicBool,
}

impl Hook for FailsForHelper {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        let is_log = path.iter().any(|name| name == "commitlog");
        if op == Op::SyncData && is_log && thread::current().id() == self.helper {
            self.has_failed.store(true, Ordering::SeqCst);
            return Verdict::Fail(EIO);
        }
        Verdict::Go
    }
}

#[test]
fn a_helper_flushes_for_a_lone_sender_and_neither_confirms_nor_shows_what_it_could_not_flush() {
    let config = StoreConfig { flush: FlushMode::Sync, ..small_config(Path::new("/var/store")) };
    let disk = MemDisk::new(true);
    let store = Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap();
    store.allow_helpers(|| {});
    let helper = thread::current().id();
    let hook = Arc::new(FailsForHelper { helper, has_failed: AtomicBool::new(false) });
    disk.set_hook(hook.clone());

    let mut confirmed = 0;
    let wait = Wait::begin();
    let last = loop {
        wait.check("a helper flushes");
        let (message, result) = group(&store, &config, &[Message::new("T", 0, "x")]);
        if store.submit_for(message, AppendedBy::Helper).unwrap() == AppendedBy::Helper {
            store.help_append();
        }
        let status = result.recv_timeout(Duration::from_secs(20)).unwrap()[0].status;
        if hook.has_failed.load(Ordering::SeqCst) {
            break status;
        }
        assert_eq!(status, AppendStatus::Stored);
        confirmed += 1;
    };

    assert_eq!(last, AppendStatus::FlushFailed);
    assert!(store.refusal().is_some());
    drop(store.close());
    assert_eq!(store.max_offset("T", QueueId(0)).0, confirmed);
}
