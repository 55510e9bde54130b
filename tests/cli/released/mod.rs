//! Checks that the interfaces of released versions still exist, and that their data still opens.
//!
//! The lists and archives are in `tests/released/`. Each line of a list states one fact, and its
//! first word is the kind of the fact.

mod archive;
mod columns;
mod data;
mod definitions;
mod http;
mod lite;
mod policies;
mod users;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::world::World;

/// The result of checking one line: whether it is true, or `None` for an unknown kind of line.
type Verdict = Option<bool>;

/// The lists that the tests check, by the end of their file names.
const LISTS: [&str; 6] = ["addresses", "chart", "columns", "metrics", "settings", "surface"];

/// Returns the absolute path of a file of the repository.
fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Returns all files in `directory` and its subdirectories.
fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn is_list(file: &Path, name: &str) -> bool {
    file.to_string_lossy().ends_with(&format!("-{name}.txt"))
}

/// Returns the lines of the list `name` of all releases, each line once.
fn list(name: &str) -> String {
    let mut files = files_below(&repository("tests/released"));
    files.retain(|file| is_list(file, name));
    assert!(!files.is_empty(), "there is no list `{name}`");
    let text: String = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    text.split_inclusive('\n').collect::<BTreeSet<_>>().into_iter().collect()
}

/// Checks each line. The error names all lines that are not true.
fn check(lines: &str, mut verdict: impl FnMut(&str) -> Verdict) -> Result<(), String> {
    let failure = |line| match verdict(line) {
        Some(true) => None,
        Some(false) => Some(format!("\nno longer true: {line}")),
        None => Some(format!("\nunknown kind of line: {line}")),
    };
    let failures: String = lines.lines().filter_map(failure).collect();
    if failures.is_empty() { Ok(()) } else { Err(failures) }
}

#[track_caller]
fn assert_true(lines: &str, verdict: impl FnMut(&str) -> Verdict) {
    check(lines, verdict).unwrap_or_else(|failures| panic!("{failures}\n"));
}

/// Asserts that each invented line is reported as false, and that an unknown kind is reported too.
#[track_caller]
fn assert_reported(invented: &[&str], mut verdict: impl FnMut(&str) -> Verdict) {
    for line in invented {
        assert_eq!(check(line, &mut verdict), Err(format!("\nno longer true: {line}")));
    }
    let line = "colour rmq up: red";
    assert_eq!(check(line, verdict), Err(format!("\nunknown kind of line: {line}")));
}

/// Runs a command line whose words contain no blanks, and asserts that it succeeds.
#[track_caller]
fn run(world: &World, line: &str) {
    let output = world.rmq(&line.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn every_list_belongs_to_a_test() {
    for file in files_below(&repository("tests/released")) {
        let is_text = file.extension().is_some_and(|extension| extension == "txt");
        assert!(!is_text || LISTS.iter().any(|name| is_list(&file, name)), "{}", file.display());
    }
}
