//! The store on file systems that copy on write, or that cannot reserve disk space.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rand::{SeedableRng, rngs::StdRng};
use rmq_store::{Store, StoreConfig};
use rmq_util::clock::TimestampMs;

use crate::store::disk::{Crash, ENOSPC, Hook, MemDisk, Op, Verdict};
use crate::store::waiting::{append, wait_dispatched};
use crate::support::stores::{Deaf, Message, small_config};
use crate::support::waiting::until;

/// A disk that copies on write. The writes to the index with the numbers in `failing` find it full.
struct CopyOnWrite {
    failing: Range<usize>,
    writes: AtomicUsize,
}

impl Hook for CopyOnWrite {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        if op == Op::MapWrite {
            return Verdict::Fail(ENOSPC);
        }
        let is_index = op == Op::WriteAt && path.parent().is_some_and(|dir| dir.ends_with("index"));
        if is_index && self.failing.contains(&self.writes.fetch_add(1, Ordering::SeqCst)) {
            return Verdict::Fail(ENOSPC);
        }
        Verdict::Go
    }

    fn copies_on_write(&self) -> bool {
        true
    }
}

fn keyed(keys: Range<usize>) -> Vec<Message> {
    keys.map(|key| Message::new("T", 0, "body").property("KEYS", &format!("key{key}"))).collect()
}

fn assert_found_once(store: &Store, keys: Range<usize>) {
    wait_dispatched(store);
    until("the index has caught up", || !store.index_failed());
    for key in keys.map(|key| format!("key{key}")) {
        let found = store.query_index("T", &key, 10, TimestampMs(0), TimestampMs(i64::MAX)).0;
        assert_eq!(found.records.len(), 1, "{key}");
    }
}

/// Each write of an entry, a slot and a header fails in one of the runs.
#[test]
fn the_index_is_not_mapped_for_writing_and_stays_complete_on_a_full_disk_that_copies() {
    let config = StoreConfig {
        max_hash_slot_num: 2,
        max_index_num: 5,
        disk_check_interval: std::time::Duration::from_millis(1),
        ..small_config(Path::new("/var/store"))
    };
    let open = |disk: &MemDisk, failing| {
        disk.set_hook(Arc::new(CopyOnWrite { failing, writes: AtomicUsize::new(0) }));
        Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap()
    };
    for (first, count) in (0..14).flat_map(|first| [(first, 1), (first, 2)]) {
        let disk = MemDisk::new(false);
        let store = open(&disk, first..first + count);
        append(&store, &config, &keyed(0..6));
        assert_found_once(&store, 0..6);
        let killed = disk.image(Crash::Kill, &mut StdRng::seed_from_u64(0));
        store.close().unwrap();
        drop(store);
        for disk in [disk, MemDisk::from_image(&killed)] {
            let store = open(&disk, 0..0);
            append(&store, &config, &keyed(6..9));
            assert_found_once(&store, 0..9);
            store.close().unwrap();
        }
    }
}

/// ramfs has no `fallocate`, like NFS 3 and many FUSE file systems.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[test]
fn without_fallocate_the_log_is_not_filled_with_zeros() {
    use std::os::unix::fs::MetadataExt;

    use nix::mount::{MsFlags, mount, umount};
    use nix::sched::{CloneFlags, unshare};

    let root = tempfile::tempdir().unwrap();
    // The mount is visible only to this thread and the threads that it starts.
    let none = None::<&str>;
    let mounted = unshare(CloneFlags::CLONE_NEWNS)
        .and_then(|()| mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none))
        .and_then(|()| mount(Some("ramfs"), root.path(), Some("ramfs"), MsFlags::empty(), none));
    if mounted.is_err() {
        return crate::support::skipping::skipped("only root can mount a file system");
    }
    let config = StoreConfig { commit_log_file_size: 128 << 20, ..small_config(root.path()) };
    let store = crate::support::stores::open(config.clone());
    append(&store, &config, &keyed(0..3));
    assert_found_once(&store, 0..3);
    let log = std::fs::metadata(root.path().join("commitlog/00000000000000000000")).unwrap();
    assert!(log.blocks() * 512 < 16 << 20, "{} blocks", log.blocks());
    store.close().unwrap();
    drop(store);
    umount(root.path()).unwrap();
}
