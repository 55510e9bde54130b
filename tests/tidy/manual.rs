//! Checks that the commands, options, keys, source files and link targets in documents exist.

use std::collections::HashSet;

use rmq_cli::parser::Help;
use rmq_commands::table::COMMANDS;
use rmq_compat::mqadmin;
use rmq_remoting::tls::TlsSettings;

use crate::sources::{Source, check_all, root};

#[test]
fn every_command_line_exists() {
    check_all(command_lines);
}

#[test]
fn every_key_exists() {
    check_all(keys);
}

#[test]
fn every_link_and_source_file_exists() {
    check_all(links);
}

fn documents(sources: &[Source]) -> impl Iterator<Item = &Source> {
    sources.iter().filter(|source| source.path.ends_with(".md"))
}

/// Returns the lines of code blocks and the texts in backticks, with their line numbers.
/// A configuration file counts as one block. The output in `console` blocks is left out.
pub fn code(source: &Source) -> Vec<(usize, &str)> {
    let mut block = source.path.ends_with(".conf").then_some("properties");
    let mut found = Vec::new();
    for (number, line) in (1..).zip(source.text.lines()) {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            block = block.xor(Some(language));
        } else if block == Some("console") {
            found.extend(line.strip_prefix("$ ").map(|command| (number, command)));
        } else if block.is_some() {
            found.push((number, line));
        } else {
            found.extend(line.split('`').skip(1).step_by(2).map(|text| (number, text)));
        }
    }
    found
}

/// Every command and option after `rmq` must be known to the parser. Values are not checked,
/// because documents use placeholders and leave out arguments.
pub fn command_lines(sources: &[Source]) -> Vec<String> {
    let mut parser = COMMANDS.parser(Help::Full);
    parser.build();
    let mut violations = Vec::new();
    for source in documents(sources) {
        for (line, text) in code(source) {
            // A quoted text becomes one placeholder.
            let text = text.split(['\'', '"']).step_by(2).collect::<Vec<_>>().join("X");
            let words: Vec<&str> = text.split_whitespace().take_while(|w| *w != "#").collect();
            for command in words.split(|word| ["$", "|", "&", "&&", ">", "--"].contains(word)) {
                let mut words = command.iter().copied().skip_while(|word| word.contains('='));
                if words.next().is_some_and(|program| program.rsplit('/').next() == Some("rmq"))
                    && let Some(word) = unknown_word(&parser, words)
                {
                    violations.push(source.at(line, format!("`{word}` is unknown in `{text}`")));
                }
            }
        }
    }
    violations
}

fn unknown_word<'w>(
    mut command: &clap::Command,
    mut words: impl Iterator<Item = &'w str>,
) -> Option<&'w str> {
    while let Some(word) = words.next() {
        let is_placeholder = !word.contains(|c: char| c.is_ascii_lowercase());
        if let Some(name) = word.strip_prefix('-').filter(|name| !name.is_empty()) {
            let is_named = |option: &&clap::Arg| match name.strip_prefix('-') {
                Some(long) => option.get_long() == long.split('=').next(),
                None => option.get_short() == name.chars().next(),
            };
            let Some(option) = command.get_arguments().find(is_named) else { return Some(word) };
            let has_value = option.get_action().takes_values() && !option.is_require_equals_set();
            if has_value && !word.contains('=') {
                words.next();
            }
        } else if let Some(inner) = command.find_subcommand(word) {
            command = inner;
        } else if command.get_name() == "mqadmin" {
            let is_known = is_placeholder || word == "help" || mqadmin::table::find(word).is_some();
            return (!is_known).then_some(word);
        } else if command.get_positionals().next().is_none() {
            return (!is_placeholder).then_some(word);
        }
    }
    None
}

/// In the manual and its example files, `someKey=VALUE` and `tls.KEY` must be configuration keys.
/// Other names such as `someKey`, `some.otherKey` and `RMQ_NAME` must occur in the source, the Helm
/// chart or the generated descriptions of JSON.
pub fn keys(sources: &[Source]) -> Vec<String> {
    // It is spelled like a key.
    const VARIABLE_OF_APACHE: &str = "socksProxyJson";
    const DEFINITIONS: [&str; 5] =
        ["src/", "tests/processes/", "deploy/", "docs/json", "docs/cluster-file.schema"];
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    let page = include_str!("../../docs/configuration.md");
    let tls = TlsSettings::KEYS.iter().map(|key| key.name);
    let settings: HashSet<&str> = page.split('`').chain(tls).chain([VARIABLE_OF_APACHE]).collect();
    let defining = sources.iter().filter(|s| DEFINITIONS.iter().any(|d| s.path.starts_with(d)));
    let names: HashSet<&str> = defining.flat_map(|s| s.text.split(is_separator)).collect();
    let is_key = |name: &str| {
        name.starts_with(char::is_lowercase)
            && name.contains(char::is_uppercase)
            && !name.contains(is_separator)
    };
    let is_unknown = |word: &str, is_alone: bool| {
        let name = word.split('=').next().unwrap_or(word);
        // Values of the chart and names of files have one dot after `tls`.
        let is_tls = name.starts_with("tls.") && name.split_terminator('.').count() > 2;
        if is_tls || (is_key(name) && name != word) {
            return !settings.contains(name);
        }
        let is_checked = |part: &&str| {
            (part.starts_with("RMQ_") && !part.contains(is_separator)) || (is_alone && is_key(part))
        };
        // System properties belong to Java clients.
        !name.starts_with("-D")
            && name.split('.').filter(is_checked).any(|part| !names.contains(part))
    };
    let mut violations = Vec::new();
    for source in sources.iter().filter(|source| is_for_users(&source.path)) {
        for (line, text) in code(source) {
            let unknown = text.split([' ', '\'']).filter(|word| is_unknown(word, *word == text));
            violations.extend(unknown.map(|word| source.at(line, format!("no key `{word}`"))));
        }
    }
    violations
}

fn is_for_users(path: &str) -> bool {
    let is_page = path.ends_with(".md") && !path.trim_start_matches("docs/").contains('/');
    is_page || (path.starts_with("examples/") && path.ends_with(".conf"))
}

/// A link must lead to a file or folder, and to a heading if it has an anchor. The path of a Rust
/// file in backticks must be the end of an existing path.
pub fn links(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source in documents(sources) {
        for (line, text) in (1..).zip(source.text.lines()) {
            let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
            let broken = targets.filter(|t| !t.contains("://") && !exists(sources, source, t));
            violations.extend(broken.map(|link| source.at(line, format!("broken link `{link}`"))));
        }
        for (line, path) in code(source) {
            let is_file = path.ends_with(".rs") && !path.contains([' ', '*', '{']);
            if is_file && !sources.iter().any(|other| other.path.ends_with(path)) {
                violations.push(source.at(line, format!("there is no `{path}`")));
            }
        }
    }
    violations
}

fn exists(sources: &[Source], from: &Source, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let mut path: Vec<&str> = from.path.split('/').collect();
    if !file.is_empty() {
        path.pop();
    }
    for part in file.split_terminator('/') {
        match part {
            ".." => path.truncate(path.len().saturating_sub(1)),
            _ => path.push(part),
        }
    }
    let path = path.join("/");
    match sources.iter().find(|source| source.path == path) {
        Some(target) => anchor.is_empty() || anchors(&target.text).any(|found| found == anchor),
        // Folders and images are not among the sources.
        None => root().join(path).exists(),
    }
}

/// Returns the anchors that GitHub gives to the headings of a document.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter(|line| line.starts_with('#')).map(|heading| {
        let kept = heading.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
        kept.trim().to_lowercase().replace(' ', "-")
    })
}
