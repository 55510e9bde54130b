//! Views: results that can be printed as rows of a table with named columns.

use serde::Serialize;

/// A view of any type.
pub type AnyRow = Box<dyn std::any::Any + Send + Sync>;

/// Heading of a column, and how its cells are shown.
#[derive(Clone, Copy)]
pub struct Heading {
    /// The text.
    pub name: &'static str,
    /// Whether the column contains numbers, which are aligned to the right.
    pub is_number: bool,
    /// Whether the column is only shown with `-o wide`.
    pub is_wide: bool,
}

/// A column of a table.
pub struct Column<T> {
    heading: Heading,
    cell: fn(&T) -> String,
}

impl<T> Column<T> {
    /// Creates a column of text, aligned to the left.
    pub const fn text(name: &'static str, cell: fn(&T) -> String) -> Self {
        Self { heading: Heading { name, is_number: false, is_wide: false }, cell }
    }

    /// Creates a column of numbers, aligned to the right.
    pub const fn number(name: &'static str, cell: fn(&T) -> String) -> Self {
        Self { heading: Heading { name, is_number: true, is_wide: false }, cell }
    }

    /// Makes the column visible with `-o wide` only.
    pub const fn wide(mut self) -> Self {
        self.heading.is_wide = true;
        self
    }
}

/// Headings and cells of some views. Drawing a table takes much code, which exists only once
/// because this type does not depend on the type of the views.
pub struct Grid<'r> {
    /// The heading of each column.
    pub headings: Vec<Heading>,
    /// Returns the cell in a column and a row.
    pub cell: Box<dyn Fn(usize, usize) -> String + 'r>,
    /// Number of rows.
    pub rows: usize,
}

impl<'r> Grid<'r> {
    /// The cells of all columns of `rows`.
    pub fn new<T: View>(rows: &'r [T]) -> Self {
        let columns = T::columns();
        let headings = columns.iter().map(|column| column.heading).collect();
        let cell = Box::new(move |column: usize, row: usize| (columns[column].cell)(&rows[row]));
        Self { headings, cell, rows: rows.len() }
    }
}

/// A result that can be a row of a table. In all other formats it is serialized.
pub trait View: Serialize + Sized {
    /// Headings of the columns that a narrow terminal leaves out, the least useful one first.
    const SPARE: &'static [&'static str] = &[];

    /// Returns the columns, from left to right.
    fn columns() -> Vec<Column<Self>>;

    /// Returns the text for `-o name`.
    fn name(&self) -> String;

    /// For the results of changes: a copy, which the console renders itself.
    fn for_console(&self) -> Option<AnyRow> {
        None
    }
}
