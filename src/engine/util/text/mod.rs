//! Handles text that comes from users: reads their files, escapes it for terminals and shells, and
//! corrects misspelt words. Also versions the JSON files of rmq.

pub mod escaping;
pub mod nearest;
pub mod reading;
pub mod search;
pub mod unknown_keys;
pub mod versioned;

/// Log target of warnings about the files and the input of a user. Commands print them by default.
pub const INPUT_LOG: &str = "rmq::input";

/// Warns about the `keys` of the file at `path`, which rmq does not know.
pub fn warn_of_unknown_keys(path: &std::path::Path, keys: &str) {
    let path = path.display();
    tracing::warn!(target: INPUT_LOG, %path, keys, "unknown keys are kept, but have no effect");
}

/// Formats a number of bytes: `900 B`, `3.0 MiB`.
pub fn size_text(bytes: i64) -> String {
    const UNITS: [(i64, &str); 3] = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match UNITS.iter().find(|(size, _)| bytes >= *size) {
        Some((size, unit)) => format!("{:.1} {unit}", bytes as f64 / *size as f64),
        None => format!("{bytes} B"),
    }
}
