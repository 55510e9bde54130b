//! Checks that the documented interfaces of the last release still exist, and that the data of all
//! releases still opens.
//!
//! The list of interfaces and the archives are in `tests/released/`.

mod archive;
mod columns;
mod data;
mod definitions;
mod http;
mod lite;
mod policies;
mod users;

use std::path::{Path, PathBuf};

use crate::world::World;

/// Each line states one fact, and its first word is the kind of the fact.
const INTERFACES: &str = include_str!("../../released/interfaces.txt");

/// Returns the absolute path of a file of the repository.
fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Returns all files in `directory` and its subdirectories.
fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

/// Returns the lines of the list whose first word is one of `kinds`.
fn list(kinds: &[&str]) -> Vec<&'static str> {
    let is_wanted = |line: &&str| kinds.contains(&line.split(' ').next().unwrap());
    INTERFACES.lines().filter(is_wanted).collect()
}

/// Checks each line. The error names all lines that are not true.
fn check(lines: &[&str], mut is_true: impl FnMut(&str) -> bool) -> Result<(), String> {
    let broken = lines.iter().filter(|line| !is_true(line));
    let failures: String = broken.map(|line| format!("\nnot true: {line}")).collect();
    if failures.is_empty() { Ok(()) } else { Err(failures) }
}

#[track_caller]
fn assert_true(lines: &[&str], is_true: impl FnMut(&str) -> bool) {
    check(lines, is_true).unwrap_or_else(|failures| panic!("{failures}\n"));
}

/// Asserts that the check notices each invented line.
#[track_caller]
fn assert_reported(invented: &[&str], mut is_true: impl FnMut(&str) -> bool) {
    for line in invented {
        assert!(!is_true(line), "{line}");
    }
}

/// Runs a command line whose words contain no blanks, and asserts that it succeeds.
#[track_caller]
fn run(world: &World, line: &str) {
    let output = world.rmq(&line.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn every_line_of_the_list_belongs_to_a_test() {
    let others = ["address", "chart", "column", "csv", "metric", "setting"];
    let kinds = [&definitions::COMMAND_LINE[..], &others].concat();
    assert_eq!(list(&kinds).len(), INTERFACES.lines().count());
    assert!(kinds.iter().all(|kind| !list(&[kind]).is_empty()));
}
