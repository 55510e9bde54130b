//! Describes the nodes of the fault tests. They get only the settings that a test names, keep one
//! log over all their runs, and have a wall clock that a test can set.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::harness::{Harness, Log, Node, NodeSpec};
use crate::support::node_process;

/// Settings with which a broker works on a disk that is nearly full.
pub const ANY_DISK: [&str; 3] =
    ["diskMaxUsedSpaceRatio=95", "diskSpaceWarningLevelRatio=99", "cleanFileForciblyEnable=false"];

/// The file in the home of a node that holds the offset of its wall clock.
const CLOCK_FILE: &str = "clock";

/// Builds a command of the binary that uses no files or settings of the user.
pub fn command(home: &Path) -> Command {
    let mut command = node_process::command(home);
    command.env("RMQ_LOG", "info");
    command
}

/// Returns the path of libfaketime, which gives a process its own clock, or `None` if it is not
/// installed.
pub fn faketime() -> Option<PathBuf> {
    if let Some(path) = std::env::var_os("RMQ_FAULTS_FAKETIME") {
        return Some(path.into());
    }
    let folders = std::fs::read_dir("/usr/lib").into_iter().flatten().flatten();
    let mut paths = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"));
    paths.find(|path| path.exists())
}

/// Describes a node that runs the binary with exactly these arguments, in a home of its own.
pub fn with_own_clock(harness: &Harness, name: &str, arguments: &[impl AsRef<str>]) -> NodeSpec {
    let home = harness.home(name);
    std::fs::create_dir_all(&home).unwrap();
    write_clock(&home, 0);
    let mut command = command(&home);
    for argument in arguments {
        command.arg(argument.as_ref());
    }
    if let Some(library) = faketime() {
        command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", home.join(CLOCK_FILE));
        // libfaketime reads the file every second, and only changes the wall clock.
        command.env("FAKETIME_CACHE_DURATION", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        command.env("NO_FAKE_STAT", "1");
    }
    harness.custom_node(name, command).with_log(Log::FileOfAllRuns)
}

impl Node {
    /// Sets the wall clock of a node [`with_own_clock`] to `ahead` seconds ahead of the real time.
    pub fn set_clock(&self, ahead: i64) {
        write_clock(&self.home, ahead);
    }
}

fn write_clock(home: &Path, ahead: i64) {
    // The node must never read a file that is written in part.
    let new = home.join("clock.new");
    std::fs::write(&new, format!("{ahead:+}\n")).unwrap();
    std::fs::rename(new, home.join(CLOCK_FILE)).unwrap();
}
