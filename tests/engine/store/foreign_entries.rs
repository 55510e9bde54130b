//! Tests a store whose folders are disks of their own, or have the entries of other programs.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use crate::store::own::{check, files, fill};
use crate::support::skipping::skipped;
use crate::support::stores::{open, small_config};

fn folders_below(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let inner = entries.filter(|path| path.is_dir()).flat_map(|path| folders_below(&path));
    inner.chain([folder.to_owned()]).collect()
}

#[test]
fn foreign_entries_in_every_folder_are_skipped_and_kept() {
    let root = tempfile::tempdir().unwrap();
    let config = small_config(root.path());
    let store = open(config.clone());
    let expected = fill(&store, &config, 600);
    store.close().unwrap();

    let folders = folders_below(root.path());
    for folder in &folders {
        fs::create_dir_all(folder.join("lost+found/#12")).unwrap();
        fs::write(folder.join("mounted"), "").unwrap();
        symlink("/nowhere", folder.join("link")).unwrap();
    }
    for is_killed in [false, true] {
        if is_killed {
            fs::write(root.path().join("abort"), "").unwrap();
        }
        let store = open(config.clone());
        check(&store, &expected);
        store.close().unwrap();
    }
    for folder in folders {
        assert!(folder.join("lost+found").exists() && folder.join("mounted").exists());
    }
}

/// No file can be renamed from one file system to another.
#[test]
fn each_folder_can_be_on_a_disk_of_its_own() {
    let root = tempfile::tempdir().unwrap();
    let device = |path: &Path| path.metadata().unwrap().dev();
    let mut other_disks = ["/dev/shm", "/var/tmp"].map(tempfile::tempdir_in).into_iter().flatten();
    let Some(disk) = other_disks.find(|disk| device(disk.path()) != device(root.path())) else {
        return skipped("there is no second file system");
    };
    for name in ["commitlog", "consumequeue", "index"] {
        fs::create_dir(disk.path().join(name)).unwrap();
        symlink(disk.path().join(name), root.path().join(name)).unwrap();
    }

    let config = small_config(root.path());
    let store = open(config.clone());
    let expected = fill(&store, &config, 600);
    store.close().unwrap();

    // A kill can leave such a file, with which Apache does not start.
    let log = disk.path().join("commitlog");
    let whole = files(&log);
    fs::write(log.join("commitlog-1.unfinished"), "partial").unwrap();
    check(&open(config), &expected);
    assert!(whole.len() > 1);
    assert_eq!(files(&log), whole);
}
