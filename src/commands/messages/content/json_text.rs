//! Writes the values of jq expressions as JSON.
//!
//! The values of jaq are more than JSON: keys can have any type, and numbers can be infinite. It also writes
//! `12.0` for the result of `1200 / 100`.

use std::fmt::Write;

use jaq_json::{Error, Num, Val};

use super::budget::Excess;

/// From this size on, jq writes a whole number with an exponent.
const LARGE: f64 = 1e17;

/// Returns the JSON of `value`. Ends the expression if that has more than `max_len` bytes: a small value can
/// contain another one many times.
pub(super) fn json_text(value: &Val, max_len: usize) -> Result<String, Error> {
    // Saves most small values from growing step by step.
    let mut text = String::with_capacity(64);
    append(value, &mut text, max_len)?;
    Ok(text)
}

fn append(value: &Val, text: &mut String, max_len: usize) -> Result<(), Error> {
    match value {
        Val::Arr(items) => {
            text.push('[');
            for (at, item) in items.iter().enumerate() {
                text.push_str(if at == 0 { "" } else { "," });
                append(item, text, max_len)?;
            }
            text.push(']');
        }
        Val::Obj(fields) => {
            text.push('{');
            for (at, (key, field)) in fields.iter().enumerate() {
                if !matches!(key, Val::TStr(_)) {
                    return Err(Error::str("the keys of an object must be strings"));
                }
                text.push_str(if at == 0 { "" } else { "," });
                append(key, text, max_len)?;
                text.push(':');
                append(field, text, max_len)?;
            }
            text.push('}');
        }
        Val::BStr(_) => return Err(Error::str("JSON has no strings of bytes")),
        Val::Num(Num::Float(number)) => append_float(*number, text),
        Val::Num(Num::Dec(digits)) => text.push_str(digits.trim_start_matches('+')),
        // Writing to a string cannot fail.
        plain => _ = write!(text, "{plain}"),
    }
    if text.len() > max_len {
        Excess::Memory.raise();
    }
    Ok(())
}

fn append_float(number: f64, text: &mut String) {
    // Writing to a string cannot fail.
    _ = if number.is_nan() {
        write!(text, "null")
    } else if number.fract() == 0.0 && number.abs() < LARGE {
        write!(text, "{number}")
    } else {
        write!(text, "{}", Num::Float(number.clamp(f64::MIN, f64::MAX)))
    };
}
