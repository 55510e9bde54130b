//! Checks rules for the code in a single file, for example that only one file may print.

use crate::sources::{Source, check};

/// The only files with `unsafe`.
const UNSAFE_FILES: [&str; 3] = [
    "src/engine/store/disk/mmap.rs",
    "src/engine/util/platform/macos.rs",
    "src/engine/util/platform/windows/calls.rs",
];
/// The only file that writes to standard output and standard error.
const PRINTING_FILE: &str = "src/commands/cli/output/mod.rs";

#[test]
fn unsafe_has_one_place() {
    check(unsafe_code);
}

#[test]
fn printing_has_one_place() {
    check(printing);
}

#[test]
fn commands_collect_the_gaps_of_their_clients() {
    check(uncollected_gaps);
}

#[test]
fn nothing_is_unfinished() {
    check(unfinished);
}

#[test]
fn every_file_says_what_it_is() {
    check(first_line);
}

#[test]
fn lints_are_switched_off_with_a_reason() {
    check(allowed_lints);
}

#[test]
fn no_machine_paths() {
    check(machine_paths);
}

#[test]
fn unit_tests_of_every_crate_are_isolated() {
    check(exposed_to_the_user);
}

/// Each crate has its own binary with unit tests, which must ignore the user's environment.
pub fn exposed_to_the_user(source: &Source) -> Vec<String> {
    let is_crate_root = source.is_product() && source.path.ends_with("/lib.rs");
    if !is_crate_root || source.text.contains("mod isolation;") {
        return Vec::new();
    }
    vec![source.at(1, "the unit tests lack the module tests/support/isolation.rs")]
}

/// Only three files may contain `unsafe`.
pub fn unsafe_code(source: &Source) -> Vec<String> {
    if !source.is_product() || UNSAFE_FILES.contains(&source.path.as_str()) {
        return Vec::new();
    }
    let has_word = |code: &str| {
        code.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == "unsafe")
    };
    let found = source.code().filter(|(_, code)| has_word(code));
    found.map(|(line, _)| source.at(line, format!("unsafe outside {UNSAFE_FILES:?}"))).collect()
}

/// A command creates no client whose gaps are lost: they decide its exit code.
pub fn uncollected_gaps(source: &Source) -> Vec<String> {
    if !source.path.starts_with("src/commands/") {
        return Vec::new();
    }
    let found = source.code().filter(|(_, code)| {
        let has_any = |calls: &[&str]| calls.iter().any(|call| code.contains(call));
        has_any(&["Admin::new(", "Admin::with_config("])
            && !has_any(&[".reporting_to(", ".for_auxiliary_query("])
    });
    found
        .map(|(line, _)| source.at(line, "loses the gaps of its results; use `Cli::admin`"))
        .collect()
}

/// Only one file may write to standard output and standard error.
pub fn printing(source: &Source) -> Vec<String> {
    if !source.is_product() || source.path == PRINTING_FILE {
        return Vec::new();
    }
    const BANNED: [&str; 6] =
        ["println!", "print!", "io::stdout", "io::stderr", "Stdout", "Stderr"];
    let found = source.code().filter(|(_, code)| BANNED.iter().any(|banned| code.contains(banned)));
    found.map(|(line, _)| source.at(line, format!("prints; use {PRINTING_FILE}"))).collect()
}

/// The product may not contain unfinished code.
pub fn unfinished(source: &Source) -> Vec<String> {
    if !source.is_product() {
        return Vec::new();
    }
    const BANNED: [&str; 3] = ["todo!(", "unimplemented!(", "dbg!("];
    let found = source.code().filter(|(_, code)| BANNED.iter().any(|banned| code.contains(banned)));
    found.map(|(line, _)| source.at(line, "unfinished code")).collect()
}

/// The first line of a Rust file must be a comment that describes the file.
pub fn first_line(source: &Source) -> Vec<String> {
    let said = source.text.starts_with("//! ");
    (source.is_rust() && !said)
        .then(|| source.at(1, "the first line must be a `//!` comment"))
        .into_iter()
        .collect()
}

/// Where a lint is disabled, the code must give the reason.
pub fn allowed_lints(source: &Source) -> Vec<String> {
    if !source.is_product() {
        return Vec::new();
    }
    let lines: Vec<&str> = source.text.lines().collect();
    let mut violations = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let allows = line.trim_start().starts_with("#[allow(")
            || line.trim_start().starts_with("#![allow(")
            || line.trim_start().starts_with("#[expect(");
        let reasoned = lines[at..].iter().take(4).any(|l| l.contains("reason = "))
            || at > 0 && lines[at - 1].trim_start().starts_with("// ");
        let is_its_place =
            UNSAFE_FILES.contains(&source.path.as_str()) && line.contains("allow(unsafe_code)");
        if allows && !reasoned && !is_its_place {
            violations.push(source.at(at + 1, "a lint is switched off without a reason"));
        }
    }
    violations
}

/// No file may contain an absolute path of a developer's machine.
pub fn machine_paths(source: &Source) -> Vec<String> {
    let roots = ["work", "root", "home"].map(|name| format!("/{name}/"));
    let starts_path = |line: &str, root: &str| {
        let before = |at: usize| line[..at].chars().next_back();
        let found = line.match_indices(root);
        found
            .map(|(at, _)| before(at))
            .any(|c| c.is_none_or(|c| !c.is_alphanumeric() && !"._-~}]/>)".contains(c)))
    };
    let mut violations = Vec::new();
    for (at, line) in source.text.lines().enumerate() {
        // The home directory in RocketMQ's container images.
        let line = line.replace("/home/rocketmq", "");
        if roots.iter().any(|root| starts_path(&line, root)) {
            violations.push(source.at(at + 1, "an absolute path of one machine"));
        }
    }
    violations
}
