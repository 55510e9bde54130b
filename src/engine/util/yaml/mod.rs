//! Reads and changes YAML files. As in Java programs, a value such as `12345678` is read as
//! text, although it is a number in YAML.

pub mod rewriting;
pub mod tree;
mod typed;

use serde_yaml_ng::Value;

/// A string, number or boolean as text. In Java too, `secretKey: 12345678` is a text.
pub fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(truth) => Some(truth.to_string()),
        _ => None,
    }
}
