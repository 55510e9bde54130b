//! Reads and rewrites `contexts.toml`. A change keeps comments, unknown keys and the encoding.

use std::path::Path;
use std::sync::Once;

use serde::Serialize;
use serde::de::DeserializeOwned;
use toml_edit::{DocumentMut, Item, TableLike};

use crate::error::{CommandError, CommandResult};
use rmq_util::text::reading::{MAX_SETTINGS_LEN, Text, has_placeholder, not_utf8};
use rmq_util::text::versioned::{FORMAT, FORMAT_KEY, check_format};
use rmq_util::text::warn_of_unknown_keys;

/// The file, and the part of it that this release understands.
pub(super) struct ContextFile<T> {
    text: Text,
    document: DocumentMut,
    pub(super) content: T,
}

impl<T: Serialize + DeserializeOwned> ContextFile<T> {
    /// Reads the file, and warns about unknown keys. A missing file counts as empty.
    pub(super) fn read(path: &Path) -> CommandResult<Self> {
        let failed = |error| CommandError::io(format!("reading {}", path.display()), &error);
        let text = Text::read_or_empty(path, MAX_SETTINGS_LEN).map_err(failed)?;

        let invalid = |place: Option<std::ops::Range<usize>>, problem: &str| {
            let before = place.and_then(|place| text.as_str().get(..place.start));
            let line = before.unwrap_or_default().matches('\n').count() + 1;
            CommandError::failed(format!("cannot read `{}`", path.display()))
                .because(format!("line {line}: {problem}"))
                .hint("correct the file or remove it")
        };

        let document = text.as_str().parse::<DocumentMut>();
        let document = document.map_err(|error| invalid(error.span(), error.message()))?;
        // Refuse the format of a newer release. A file without the key has the current format.
        let format = document.get(FORMAT_KEY).and_then(Item::as_integer);
        check_format(format.map_or(FORMAT, i64::unsigned_abs), FORMAT).map_err(failed)?;

        let content = toml::from_str(text.as_str());
        let content = content.map_err(|error| invalid(error.span(), error.message()))?;

        // Undecodable bytes are an error only in the values that this release uses.
        let understood = encoded(&content)?;
        if has_placeholder(&understood.to_string()) {
            // The first placeholder before a comment, unless the value itself has a `#`.
            let lines = || text.as_str().lines().filter(|line| !line.trim_start().starts_with('#'));
            let line = lines().find(|line| line.split('#').next().is_some_and(has_placeholder));
            let line = line.or_else(|| lines().find(|line| has_placeholder(line)));
            let at = line.and_then(|line| text.as_str().find(line));
            return Err(invalid(at.map(|at| at..at), &not_utf8(path)));
        }

        let keys = unknown_keys(document.as_table(), understood.as_table()).join(", ");
        if !keys.is_empty() {
            static REPORTED: Once = Once::new();
            REPORTED.call_once(|| warn_of_unknown_keys(path, &keys));
        }
        Ok(Self { text, document, content })
    }

    /// Returns the bytes of the file with `new` as its content.
    pub(super) fn with_content(mut self, new: &T) -> CommandResult<Vec<u8>> {
        self.document.entry(FORMAT_KEY).or_insert(toml_edit::value(FORMAT.cast_signed()));
        update(
            self.document.as_table_mut(),
            encoded(&self.content)?.as_table(),
            encoded(new)?.as_table(),
        );
        Ok(self.text.rewritten(&self.document.to_string()))
    }
}

fn encoded(content: &impl Serialize) -> CommandResult<DocumentMut> {
    let failed = |error: &dyn std::fmt::Display| {
        CommandError::failed("cannot encode the contexts as TOML").because(error)
    };
    toml::to_string(content).map_err(|e| failed(&e))?.parse().map_err(|e| failed(&e))
}

/// Returns the keys that `file` has and `known` lacks. Known switches are left out when they are off.
fn unknown_keys(file: &dyn TableLike, known: &dyn TableLike) -> Vec<String> {
    let mut keys = Vec::new();
    for (key, item) in file.iter() {
        match (item.as_table_like(), known.get(key).map(Item::as_table_like)) {
            (Some(inner), Some(Some(known))) => {
                keys.extend(
                    unknown_keys(inner, known).iter().map(|inner| format!("{key}.{inner}")),
                );
            }
            (_, None) if key != FORMAT_KEY && item.as_bool() != Some(false) => {
                keys.push(key.into())
            }
            _ => {}
        }
    }
    keys
}

/// Applies the differences between `old` and `new` to `file`.
fn update(file: &mut dyn TableLike, old: &dyn TableLike, new: &dyn TableLike) {
    for (key, _) in old.iter().filter(|(key, _)| !new.contains_key(key)) {
        file.remove(key);
    }

    for (key, item) in new.iter() {
        let before = old.get(key);
        let tables = before.and_then(Item::as_table_like).zip(item.as_table_like());
        match (file.get_mut(key), tables) {
            (Some(existing), Some((before, after))) => {
                if let Some(table) = existing.as_table_like_mut() {
                    update(table, before, after);
                }
            }

            // An unchanged value keeps its formatting and comments.
            (Some(_), None) if before.is_some_and(|b| b.to_string() == item.to_string()) => {}
            (Some(existing), None) => *existing = unplaced(item),
            (None, _) => drop(file.insert(key, unplaced(item))),
        }
    }
}

/// Copies `item` without its place in a document, so that a new table follows the others.
fn unplaced(item: &Item) -> Item {
    let Item::Table(table) = item else { return item.clone() };
    let mut copy: toml_edit::Table =
        table.iter().map(|(key, item)| (key, unplaced(item))).collect();
    copy.set_implicit(true);
    Item::Table(copy)
}
