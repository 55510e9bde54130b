//! The text files of the repository, and functions that apply a rule to them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// All text files of the repository.
static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(sources);

pub struct Source {
    /// Path relative to the root of the repository, with `/`.
    pub path: String,
    pub text: String,
}

impl Source {
    pub fn new(path: &str, text: &str) -> Self {
        Self { path: path.to_owned(), text: text.to_owned() }
    }

    pub fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    pub fn is_product(&self) -> bool {
        self.is_rust() && self.path.starts_with("src/") && !self.path.ends_with("/build.rs")
    }

    /// Returns the lines of code with their numbers, without comments and without the unit tests at
    /// the end.
    pub fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let end = self.text.find("#[cfg(test)]\nmod ").unwrap_or(self.text.len());
        let lines = self.text[..end].lines().enumerate();
        lines.filter_map(|(at, line)| {
            let code = line.split("//").next().unwrap_or_default();
            (!code.trim().is_empty()).then_some((at + 1, code))
        })
    }

    /// Returns the folder of the crate that contains this file of the product, with a final `/`.
    pub fn crate_folder(&self) -> &str {
        let mut folders = self.path.rmatch_indices('/').map(|(at, _)| &self.path[..=at]);
        folders.find(|folder| root().join(folder).join("Cargo.toml").exists()).unwrap_or("src/")
    }

    pub fn at(&self, line: usize, what: impl std::fmt::Display) -> String {
        format!("{}:{line}: {what}", self.path)
    }
}

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the length of the name at the start of `text`.
pub fn name_len(text: &str) -> usize {
    text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len())
}

/// Returns all text files of the repository.
fn sources() -> Vec<Source> {
    fn walk(directory: &Path, found: &mut Vec<PathBuf>) {
        let entries = fs::read_dir(directory).expect("a readable directory");
        for entry in entries.map(|entry| entry.expect("a readable entry")) {
            let name = entry.file_name();
            let skipped =
                ["target", ".git", "node_modules", ".venv", "dump"].iter().any(|s| name == *s);
            let kind = entry.file_type().expect("a file type");
            if kind.is_dir() && !skipped {
                walk(&entry.path(), found);
            } else if kind.is_file() && !skipped {
                found.push(entry.path());
            }
        }
    }
    let mut paths = Vec::new();
    walk(root(), &mut paths);
    paths.sort();
    let read = |path: &PathBuf| {
        let text = String::from_utf8(fs::read(path).ok()?).ok()?;
        let relative = path.strip_prefix(root()).ok()?.to_str()?.to_owned();
        Some(Source { path: relative, text })
    };
    paths.iter().filter_map(read).collect()
}

/// A rule for single files. Returns the violations in one file.
pub type Rule = fn(&Source) -> Vec<String>;

/// A rule for the whole repository. Returns all violations.
pub type RuleForAll = fn(&[Source]) -> Vec<String>;

pub fn check(rule: Rule) {
    let violations: Vec<String> = SOURCES.iter().flat_map(rule).collect();
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

pub fn check_all(rule: RuleForAll) {
    let violations = rule(&SOURCES);
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}
