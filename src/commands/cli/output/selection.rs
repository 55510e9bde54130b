//! Selects and sorts the rows and columns of a view.

use std::cmp::Ordering;
use std::time::Duration;

use serde_json::{Map, Value};

use super::view::{Grid, Heading};
use crate::error::{CommandError, CommandResult};
use crate::values::duration;

/// Options of commands that show a view.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Output options")]
pub struct ViewArgs {
    /// Show only the columns with these names: the headings of the table or, with -o json, jsonl,
    /// yaml or csv, the keys
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub columns: Vec<String>,
    /// Sort by this column; in descending order with a `-` before the name
    #[arg(long, value_name = "NAME", allow_hyphen_values = true)]
    pub sort_by: Option<String>,
    /// Refresh the output at this interval until Ctrl-C [default: 2s]
    #[arg(long, value_name = "TIME", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "2s", value_parser = duration)]
    pub watch: Option<Duration>,
}

impl ViewArgs {
    /// Returns the numbers of the rows, sorted by the column of `--sort-by`.
    ///
    /// # Errors
    /// The view has no such column.
    pub fn sorted(&self, grid: &Grid) -> CommandResult<Vec<usize>> {
        let mut rows: Vec<usize> = (0..grid.rows).collect();
        let Some(wanted) = &self.sort_by else { return Ok(rows) };
        let (name, is_descending) = match wanted.strip_prefix('-') {
            Some(name) => (name, true),
            None => (wanted.as_str(), false),
        };
        let column = find(&grid.headings, name)?;
        let cells: Vec<String> = rows.iter().map(|row| (grid.cell)(column, *row)).collect();
        // Equal rows keep their order, in descending order too.
        rows.sort_by(|a, b| {
            let (a, b) = if is_descending { (b, a) } else { (a, b) };
            compare(&cells[*a], &cells[*b])
        });
        Ok(rows)
    }

    /// Returns the numbers of the columns that `--columns` selects. By default these are all
    /// columns, except those for `-o wide` if `wide` is false.
    ///
    /// # Errors
    /// The view has no such column.
    pub fn chosen(&self, headings: &[Heading], wide: bool) -> CommandResult<Vec<usize>> {
        if self.columns.is_empty() {
            let shown = |column: &usize| wide || !headings[*column].is_wide;
            return Ok((0..headings.len()).filter(shown).collect());
        }
        self.columns.iter().map(|name| find(headings, name)).collect()
    }

    /// Returns `row` with the keys of `--columns`, or else with all keys.
    ///
    /// # Errors
    /// The row has no such key.
    pub fn picked(&self, row: Value) -> CommandResult<Value> {
        let Value::Object(fields) = row else { return Ok(row) };
        if self.columns.is_empty() {
            return Ok(Value::Object(fields));
        }
        let mut picked = Map::new();
        for name in &self.columns {
            let found = fields.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
            let (key, value) =
                found.ok_or_else(|| unknown(name, fields.keys().map(String::as_str)))?;
            picked.insert(key.clone(), value.clone());
        }
        Ok(Value::Object(picked))
    }
}

fn find(headings: &[Heading], name: &str) -> CommandResult<usize> {
    let found = headings.iter().position(|heading| heading.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| unknown(name, headings.iter().map(|heading| heading.name)))
}

fn unknown<'n>(name: &str, known: impl Iterator<Item = &'n str>) -> CommandError {
    CommandError::usage(format!("there is no column `{name}`"))
        .hint(format!("there are: {}", known.collect::<Vec<_>>().join(", ")))
}

/// Compares numbers by value, and other texts alphabetically. Texts come after numbers, so that
/// unknown values (`-`) are last.
fn compare(a: &str, b: &str) -> Ordering {
    let number = |text: &str| text.trim_end_matches('%').parse::<f64>().ok();
    match (number(a), number(b)) {
        (Some(a), Some(b)) => a.total_cmp(&b),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => a.cmp(b),
    }
}

#[cfg(test)]
mod tests {
    use super::compare;
    use std::cmp::Ordering;

    #[test]
    fn numbers_are_compared_as_numbers() {
        assert_eq!(compare("9", "10"), Ordering::Less);
        assert_eq!(compare("+2", "-3"), Ordering::Greater);
        assert_eq!(compare("-", "10"), Ordering::Greater);
        assert_eq!(compare("b", "a"), Ordering::Greater);
    }
}
