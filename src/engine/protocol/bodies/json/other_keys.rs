//! Keeps the top-level keys of a table file that rmq does not know.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::fastjson::to_standard;
use crate::engine::protocol::bodies::{Body, BodyError};
use crate::engine::util::text::warn_of_unknown_keys;

/// Keys with their values. They are added as text, so that a large table is not parsed at each save.
#[derive(Debug, Default)]
pub(crate) struct OtherKeys(Map<String, Value>);

impl OtherKeys {
    /// Decodes `text`, the content of the file at `path`. Also returns and logs its keys that are not
    /// `known`.
    pub(crate) fn decode<T: Body>(
        text: &str,
        known: &[&str],
        path: &Path,
    ) -> Result<(T, Self), BodyError> {
        Ok((T::decode(text.as_bytes())?, Self::of(text, known, path)))
    }

    fn of(text: &str, known: &[&str], path: &Path) -> Self {
        let json = to_standard(text.as_bytes()).unwrap_or_default();
        let keys: BTreeMap<String, IgnoredAny> = serde_json::from_slice(&json).unwrap_or_default();
        let is_unknown = |key: &str| !known.contains(&key);
        let keys: Vec<String> = keys.into_keys().filter(|key| is_unknown(key)).collect();
        if keys.is_empty() {
            return Self::default();
        }
        warn_of_unknown_keys(path, &keys.join(", "));
        let mut file: Map<String, Value> = serde_json::from_slice(&json).unwrap_or_default();
        file.retain(|key, _| is_unknown(key));
        Self(file)
    }

    /// Returns the JSON `object`, which must have a key, with these keys before its own.
    pub(crate) fn added_to(&self, mut object: Vec<u8>) -> Vec<u8> {
        let members =
            self.0.iter().map(|(key, value)| format!("\n\t{}:{value},", Value::from(&**key)));
        object.splice(1..1, members.flat_map(String::into_bytes));
        object
    }
}
