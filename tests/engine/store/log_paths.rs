//! Tests a commit log in several directories. The store places the files like Apache's
//! `MultiPathMappedFileQueue`.

use std::path::Path;
use std::sync::Arc;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_store::{Disk, Store, StoreConfig, StoreError};

use crate::store::disk::{Crash, Hook, MemDisk, Op, Verdict};
use crate::store::own::{check, files, fill};
use crate::support::stores::{Deaf, open, small_config};

fn name(number: u64) -> String {
    format!("{:020}", number * 131_072)
}

fn config(root: &Path, paths: &[&str], read_only: &[&str]) -> StoreConfig {
    StoreConfig {
        commit_log_dirs: paths.iter().map(|path| root.join(path)).collect(),
        read_only_commit_log_dirs: read_only.iter().map(|path| root.join(path)).collect(),
        ..small_config(root)
    }
}

fn refusal(config: StoreConfig) -> StoreError {
    match Store::open(config, Arc::new(Deaf)) {
        Ok(_) => panic!("the store opens"),
        Err(error) => error,
    }
}

#[test]
fn new_files_take_turns_among_the_folders_that_may_be_written() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    // Java's string order: '-' comes before '/'.
    let two = config(root, &["log/b", "log-a/x"], &[]);
    let store = open(two.clone());
    let expected = fill(&store, &two, 1200);
    check(&store, &expected);
    store.close().unwrap();
    let first = files(&root.join("log-a/x"));
    let second = files(&root.join("log/b"));
    assert!(first.len() >= 2 && second.len() >= 2, "{first:?} {second:?}");
    assert!(first.iter().enumerate().all(|(at, file)| *file == name(2 * at as u64)), "{first:?}");
    assert!(second.iter().enumerate().all(|(at, file)| *file == name(2 * at as u64 + 1)));

    // These directories are read-only from now on; the log continues in two others.
    let next = (first.len() + second.len()) as u64;
    let more = config(root, &["log/b", "log-a/x", "c", "d"], &["log-a/x", "log/b"]);
    let store = open(more.clone());
    check(&store, &expected);
    for at in 0..600 {
        let message = crate::support::stores::Message::new("More", 0, vec![b'x'; 400 + at % 7]);
        crate::store::waiting::append(&store, &more, &[message]);
    }
    store.close().unwrap();
    assert_eq!(files(&root.join("log-a/x")), first);
    assert_eq!(files(&root.join("log/b")), second);
    let place = |number: u64| if number.is_multiple_of(2) { "c" } else { "d" };
    assert!(root.join(place(next)).join(name(next)).exists());
    assert!(root.join(place(next + 1)).join(name(next + 1)).exists());
    check(&open(more), &expected);
}

/// The folder above the log belongs to another user.
struct ForeignParent;

impl Hook for ForeignParent {
    fn before(&self, _: &MemDisk, op: Op, path: &Path) -> Verdict {
        if op == Op::SyncDir && path == Path::new("/mnt") {
            Verdict::Fail(nix::errno::Errno::EACCES as i32)
        } else {
            Verdict::Go
        }
    }
}

#[test]
fn a_killed_store_opens_again_below_a_folder_of_another_user() {
    let commit_log_dirs = vec!["/mnt/log".into()];
    let config = StoreConfig { commit_log_dirs, ..small_config(Path::new("/var/store")) };
    let disk = MemDisk::new(true);
    disk.create_dir(Path::new("/mnt/log")).unwrap();
    disk.set_hook(Arc::new(ForeignParent));
    let open = |disk: &MemDisk| {
        Store::open_on(Arc::new(disk.clone()), config.clone(), Arc::new(Deaf)).unwrap()
    };
    let store = open(&disk);
    crate::store::waiting::append(
        &store,
        &config,
        &[crate::support::stores::Message::new("T", 0, "body")],
    );
    let killed = MemDisk::from_image(&disk.image(Crash::Kill, &mut StdRng::seed_from_u64(1)));
    killed.set_hook(Arc::new(ForeignParent));
    let store = open(&killed);
    assert!(!store.recovery_report().clean);
    assert_eq!(store.max_offset("T", QueueId(0)), QueueOffset(1));
}

#[test]
fn a_folder_that_is_missing_or_repeats_a_file_keeps_the_store_closed() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    let unmounted = refusal(config(root, &["a"], &["unmounted"])).to_string();
    assert!(unmounted.contains("unmounted"), "{unmounted}");
    let none = refusal(config(root, &["a"], &["a"])).to_string();
    assert!(none.contains("readOnlyCommitLogStorePaths"), "{none}");

    let two = config(root, &["a", "b"], &[]);
    let store = open(two.clone());
    let expected = fill(&store, &two, 1200);
    store.close().unwrap();
    std::fs::copy(root.join("a").join(name(0)), root.join("b").join(name(0))).unwrap();
    assert!(
        matches!(refusal(two.clone()), StoreError::Stray { path, .. } if path.ends_with(name(0)))
    );
    std::fs::remove_file(root.join("b").join(name(0))).unwrap();
    // The store remembers a folder that its settings no longer name.
    let without_b = open(config(root, &["a"], &[]));
    check(&without_b, &expected);
    without_b.close().unwrap();
    std::fs::remove_dir_all(root.join("b")).unwrap();
    assert!(matches!(refusal(config(root, &["a"], &[])), StoreError::Gap { .. }));
    let error = refusal(two);
    assert!(
        matches!(&error, StoreError::Gap { expected, .. } if expected.ends_with(name(1))),
        "{error}"
    );
}
