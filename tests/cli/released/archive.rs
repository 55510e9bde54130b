//! Unpacks an archived cluster into the directories of a test, and moves it to the test's ports.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use flate2::read::GzDecoder;
use serde_json::Value;

use super::{files_below, repository};
use crate::support::node_process::ON_ANY_DISK;
use crate::world::World;

/// The directory and the ports with which `tests/released/write-data.py` wrote the archives.
const OLD_ROOT: &str = "/tmp/rmq-data";
const OLD_NAMESRV_PORT: u16 = 11400;
const OLD_BASE_PORT: u16 = 11404;
/// The text before the port in the address of a member.
const HOST: &str = "127.0.0.1:";

/// The ends of the names of the files that contain this directory or these ports as text.
const SETTINGS: [&str; 4] = [".conf", ".properties", "cluster.json", "contexts.toml"];

/// Unpacks `tests/released/NAME.tar.gz`, and returns the paths of the files.
pub fn unpack(name: &str, world: &World) -> Vec<PathBuf> {
    let archive = File::open(repository(&format!("tests/released/{name}.tar.gz"))).unwrap();
    tar::Archive::new(GzDecoder::new(archive)).unpack(world.path()).unwrap();
    let files = files_below(world.path());
    for file in &files {
        let name = file.file_name().unwrap().to_str().unwrap();
        if name.starts_with("entries-") {
            move_members(file, world);
        } else if name == "state.json" {
            move_state(file, world);
        } else if SETTINGS.iter().any(|end| name.ends_with(end)) {
            let moved = with_new_ports(&fs::read(file).unwrap(), "", world);
            let mut text = String::from_utf8(moved).unwrap();
            if name.ends_with(".properties") || text.contains("\nbrokerName=") {
                text.push_str(&ON_ANY_DISK.join("\n"));
            }
            let text = text.replace("consolePort=8080", "consolePort=0");
            fs::write(file, text.replace(OLD_ROOT, world.path().to_str().unwrap())).unwrap();
        }
    }
    files
}

/// Unpacks each archive whose name contains `part` into a world of its own.
pub fn unpack_each(part: &str) -> impl Iterator<Item = World> {
    let files = files_below(&repository("tests/released"));
    let names = files.iter().filter_map(|file| file.file_name()?.to_str()?.strip_suffix(".tar.gz"));
    let names: Vec<_> = names.filter(|name| name.contains(part)).map(str::to_owned).collect();
    assert!(!names.is_empty(), "there is no archive `{part}`");
    names.into_iter().map(|name| {
        let world = World::for_archive();
        unpack(&name, &world);
        world
    })
}

/// Replaces each old port that follows `prefix`. The new ports have five digits too.
fn with_new_ports(bytes: &[u8], prefix: &str, world: &World) -> Vec<u8> {
    let mut moved = bytes.to_vec();
    for port in OLD_NAMESRV_PORT..OLD_BASE_PORT + 32 {
        let old = format!("{prefix}{port}");
        let new = format!("{prefix}{}", world.base_port() + port - OLD_BASE_PORT);
        for (at, window) in bytes.windows(old.len()).enumerate() {
            if window == old.as_bytes() {
                moved[at..at + old.len()].copy_from_slice(new.as_bytes());
            }
        }
    }
    moved
}

/// Replaces the addresses of the members in a group's journal. A group takes them from there, not from
/// `dLegerPeers`. The layout is that of the archives, so this function does not use the code under test.
fn move_members(journal: &Path, world: &World) {
    /// The kind of a record whose content is in the journal.
    const WITH_CONTENT: u8 = 4;
    let file = File::options().read(true).write(true).open(journal).unwrap();
    let mut record = [0; 48];
    for position in (0..).step_by(record.len()) {
        file.read_exact_at(&mut record, position).unwrap();
        if record == [0; 48] {
            return;
        }
        if record[43] != WITH_CONTENT {
            continue;
        }
        let end = u64::from_be_bytes(record[24..32].try_into().unwrap());
        let len = u32::from_be_bytes(record[32..36].try_into().unwrap());
        let start = end - u64::from(len);
        let mut content = vec![0; len as usize];
        file.read_exact_at(&mut content, start).unwrap();
        assert_eq!(record[36..40], crc32fast::hash(&content).to_be_bytes());
        let content = with_new_ports(&content, HOST, world);
        record[36..40].copy_from_slice(&crc32fast::hash(&content).to_be_bytes());
        let checksum = crc32fast::hash(&record[..44]);
        record[44..].copy_from_slice(&checksum.to_be_bytes());
        file.write_all_at(&content, start).unwrap();
        file.write_all_at(&record, position).unwrap();
    }
}

/// The checksum of the content of a `state.json`.
fn checksum(mut state: Value) -> u32 {
    state.as_object_mut().unwrap().remove("checksum");
    if let Some(boot_id) = state.pointer_mut("/complete/InMemory") {
        *boot_id = Value::Null;
    }
    state.sort_all_objects();
    crc32fast::hash(state.to_string().as_bytes())
}

/// Replaces the addresses of the members in a `state.json` that has them.
fn move_state(file: &Path, world: &World) {
    let bytes = fs::read(file).unwrap();
    let old: Value = serde_json::from_slice(&bytes).unwrap();
    let mut new: Value = serde_json::from_slice(&with_new_ports(&bytes, HOST, world)).unwrap();
    if new != old {
        assert_eq!(old["checksum"], checksum(old.clone()));
        new["checksum"] = checksum(new.clone()).into();
        fs::write(file, new.to_string()).unwrap();
    }
}

/// Makes the unpacked `store` of a member look like the original, as in an upgrade. A member
/// recognizes a copy by the creation time of one file.
pub fn mark_as_original(store: &Path) {
    let Ok(created) = store.join("group-marks/confirmed").metadata().unwrap().created() else {
        return;
    };
    let identity = u64::try_from(created.duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();

    for file in ["group/state.json", "group-marks/state.json"].map(|name| store.join(name)) {
        let mut state: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        state["identity"] = identity.into();
        state["checksum"] = checksum(state.clone()).into();
        fs::write(file, state.to_string()).unwrap();
    }
}

/// Sets the boot of the machine during which the members of a group were killed. After a reboot,
/// members must assume that they have lost entries.
pub fn set_boot(files: &[PathBuf], boot_id: &str) {
    for file in files.iter().filter(|file| file.ends_with("state.json")) {
        let mut state: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
        *state.pointer_mut("/complete/InMemory").unwrap() = boot_id.into();
        fs::write(file, state.to_string()).unwrap();
    }
}
