//! Writes views as CSV that a spreadsheet can open without running text of users as a formula.

use serde_json::{Map, Value};

use crate::error::{CommandError, CommandResult};

/// Characters with which a formula can begin.
const FORMULA: [char; 10] = ['=', '+', '-', '@', '\t', '\r', '＝', '＋', '－', '＠'];

/// Formats views as CSV. The columns are the JSON keys of the first level; arrays and objects are
/// written as JSON.
pub(super) fn csv_text(rows: Vec<Value>) -> CommandResult<String> {
    let failed = |error: &dyn std::fmt::Display| {
        CommandError::failed("the result cannot be written as CSV").because(error)
    };
    let mut writer = csv::Writer::from_writer(Vec::new());
    // A row can lack a key without a value.
    let mut columns: Vec<String> = Vec::new();
    for key in rows.iter().filter_map(Value::as_object).flat_map(Map::keys) {
        if !columns.contains(key) {
            columns.push(key.clone());
        }
    }
    if !rows.is_empty() {
        writer.write_record(&columns).map_err(|e| failed(&e))?;
    }

    for mut row in rows {
        let mut value = |key| row.get_mut(key).map(Value::take).unwrap_or_default();
        let cells = columns.iter().map(|key| match value(key) {
            Value::String(text) => marked(text),
            Value::Null => String::new(),
            other => other.to_string(),
        });
        writer.write_record(cells).map_err(|e| failed(&e))?;
    }
    let bytes = writer.into_inner().map_err(|e| failed(&e))?;
    String::from_utf8(bytes).map_err(|e| failed(&e))
}

/// Puts `'` before a formula. Text that looks like a marked formula gets one more, so that removing
/// one `'` always restores the text.
fn marked(text: String) -> String {
    let is_number = !text.contains(['n', 'N']) && text.parse::<f64>().is_ok();
    let is_formula =
        text.trim_start_matches('\'').starts_with(FORMULA) && !is_number && text != "-";
    if is_formula { format!("'{text}") } else { text }
}

/// Reverts [`marked`].
pub fn unmarked(cell: String) -> String {
    let text = cell.strip_prefix('\'').filter(|text| marked((*text).to_owned()) == cell);
    text.map(str::to_owned).unwrap_or(cell)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{csv_text, marked};

    #[test]
    fn a_value_stays_in_the_column_of_its_key() {
        let rows = vec![json!({"a": 1, "b": 2}), json!({"a": 3, "c": 4}), json!({"a": 5})];
        assert_eq!(csv_text(rows).unwrap(), "a,b,c\n1,2,\n3,,4\n5,,\n");
    }

    #[test]
    fn only_formulas_are_marked() {
        for text in ["=1+1", "@SUM(1)", "-1+1", "+inf", "\t=1", "'=1", "''-5"] {
            assert_eq!(marked(text.to_owned()), format!("'{text}"));
            assert_eq!(super::unmarked(format!("'{text}")), text);
        }
        for text in ["-5", "+1.5e3", "-", "'quoted'", "a=b", ""] {
            assert_eq!(marked(text.to_owned()), text);
        }
    }
}
