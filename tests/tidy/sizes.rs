//! Rules for the sizes of files and functions.

use crate::sources::{Source, check};

/// Maximum lines of code in a file.
pub const MAX_FILE_LINES: usize = 600;
/// Maximum lines of code in a function. Blank lines and comments do not count.
pub const MAX_FUNCTION_LINES: usize = 70;
/// Files that contain one long table and may exceed the limit.
const TABLE_FILES: &[&str] = &["src/engine/protocol/request/codes.rs"];

#[test]
fn files_are_short() {
    check(file_size);
}

#[test]
fn functions_are_short() {
    check(function_size);
}

/// Limits the length of files.
pub fn file_size(source: &Source) -> Vec<String> {
    if !source.is_product() || TABLE_FILES.contains(&source.path.as_str()) {
        return Vec::new();
    }
    let lines = source.code().count();
    let long = lines > MAX_FILE_LINES;
    long.then(|| source.at(1, format!("{lines} lines of code, {MAX_FILE_LINES} are allowed")))
        .into_iter()
        .collect()
}

/// Limits the length of functions.
pub fn function_size(source: &Source) -> Vec<String> {
    if !source.is_product() {
        return Vec::new();
    }
    let mut violations = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (at, line) in source.text.lines().enumerate() {
        let indent = line.len() - line.trim_start().len();
        match &open {
            None if is_function(line.trim_start()) && !line.ends_with(['}', ';']) => {
                open = Some((at, format!("{}}}", " ".repeat(indent))));
            }
            Some((start, end)) if line == end => {
                let body = source.text.lines().take(at + 1).skip(*start).map(str::trim);
                let lines = body.filter(|line| !line.is_empty() && !line.starts_with("//")).count();
                if lines > MAX_FUNCTION_LINES {
                    let what =
                        format!("a function of {lines} lines; {MAX_FUNCTION_LINES} are allowed");
                    violations.push(source.at(start + 1, what));
                }
                open = None;
            }
            _ => {}
        }
    }
    violations
}

fn is_function(line: &str) -> bool {
    let words = line
        .split(' ')
        .take_while(|w| matches!(*w, "const" | "async" | "unsafe" | "fn") || w.starts_with("pub"));
    words.last() == Some("fn")
}
