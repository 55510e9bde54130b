//! Reads the JSON results of commands.

use serde_json::Value;

/// Fields of a JSON object. A key such as `load.inTps` names a field of a nested object. A field that
/// is missing, or has another type, reads as empty.
pub trait Fields {
    fn field(&self, key: &str) -> &Value;

    fn text(&self, key: &str) -> &str {
        self.field(key).as_str().unwrap_or_default()
    }

    fn number(&self, key: &str) -> Option<f64> {
        self.field(key).as_f64()
    }

    fn int(&self, key: &str) -> i64 {
        self.field(key).as_i64().unwrap_or_default()
    }

    fn list(&self, key: &str) -> &[Value] {
        self.field(key).as_array().map_or(&[], Vec::as_slice)
    }

    fn has(&self, key: &str) -> bool {
        !self.field(key).is_null()
    }

    /// The strings of an array.
    fn texts(&self, key: &str) -> Vec<&str> {
        self.list(key).iter().filter_map(Value::as_str).collect()
    }
}

impl Fields for Value {
    fn field(&self, key: &str) -> &Value {
        key.split('.').fold(self, |value, name| &value[name])
    }
}

/// The sum of the field `key` in `rows`; `None` if no row has it.
pub fn sum<'r>(rows: impl IntoIterator<Item = &'r Value>, key: &str) -> Option<f64> {
    rows.into_iter().filter_map(|row| row.number(key)).reduce(|sum, number| sum + number)
}

/// The row with the largest value of the field `key`.
pub fn largest<'r>(rows: &'r [Value], key: &str) -> Option<&'r Value> {
    let numbers = rows.iter().filter_map(|row| Some((row.number(key)?, row)));
    numbers.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, row)| row)
}
