//! Checks that generated files are up to date.

use std::fs;

use clap::ValueEnum;
use clap_complete::{Generator, Shell};
use rmq_commands::shell::{completions, json_keys, man};
use rmq_commands::table::COMMANDS;

use crate::sources::root;

/// Compares the files in `directory` with newly generated ones.
fn assert_fresh(directory: &str, expected: &[(String, Vec<u8>)]) {
    let mut there: Vec<String> = fs::read_dir(root().join(directory))
        .expect("the directory")
        .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
        .collect();
    there.sort();
    let mut names: Vec<&str> = expected.iter().map(|(name, _)| name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(there, names, "{directory}/ is stale: run `just gen`");
    for (name, text) in expected {
        let found = fs::read(root().join(directory).join(name)).expect("a readable file");
        assert!(found == *text, "{directory}/{name} is stale: run `just gen`");
    }
}

#[test]
fn completions_are_fresh() {
    let script =
        |shell: &Shell| (shell.file_name("rmq"), completions::script(*shell).expect("a script"));
    let scripts: Vec<_> = Shell::value_variants().iter().map(script).collect();
    assert_fresh("completions", &scripts);
}

#[test]
fn man_pages_are_fresh() {
    assert_fresh("man", &man::pages(&COMMANDS).expect("pages"));
}

#[test]
fn the_page_of_json_keys_is_fresh() {
    let found = fs::read_to_string(root().join("docs/json.md")).expect("a readable file");
    assert!(found == json_keys::page(&COMMANDS), "docs/json.md is stale: run `just gen`");
}

/// With `RMQ_GENERATE=1`, the test writes the table first.
#[test]
fn the_differences_in_answers_are_those_that_the_differential_test_accepts() {
    const HEAD: &str = "| in an answer | Apache | rmq | reason |\n|---|---|---|---|\n";
    let read = |path| fs::read_to_string(root().join(path)).expect("a readable file");
    let page = "docs/reference/all-differences.md";
    let table = read("tests/apache/differences.toml").parse::<toml::Table>().expect("TOML");
    let row = |row: &toml::Value| {
        format!(
            "| {} |\n",
            ["case", "apache", "rmq", "reason"]
                .map(|key| row[key].as_str().expect("a text"))
                .join(" | ")
        )
    };
    let rows: String = table["difference"].as_array().expect("rows").iter().map(row).collect();
    let expected = format!("{}{HEAD}{rows}", read(page).split_once(HEAD).expect("the table").0);
    if std::env::var_os("RMQ_GENERATE").is_some() {
        fs::write(root().join(page), &expected).expect("a writable file");
    }
    assert!(read(page) == expected, "{page} is stale: run `just gen`");
}
