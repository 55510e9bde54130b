//! Tables. The address keeps the filter (`find`), the order (`sort`) and the page (`page`).

use std::cmp::Ordering;
use std::rc::Rc;

use maud::{Markup, Render, html};

use super::numbers::{count, counted, moment, rate};
use super::parts::{empty, link};
use crate::scene::{Fetched, Scene};
use rmq_admin::ResultRow;
use rmq_util::clock::TimestampMs;
use rmq_util::text::escaping::one_line;

const ROWS_OF_A_PAGE: usize = 50;
/// Tables with more rows have a filter.
const FEW_ROWS: usize = 5;

/// What the rows are sorted and searched by in a column.
#[derive(PartialEq, PartialOrd)]
pub enum Key {
    Missing,
    Number(f64),
    Text(String),
}

impl From<&str> for Key {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<f64> for Key {
    fn from(number: f64) -> Self {
        if number.is_nan() { Self::Missing } else { Self::Number(number) }
    }
}

impl From<i64> for Key {
    fn from(number: i64) -> Self {
        Self::Number(number as f64)
    }
}

impl From<TimestampMs> for Key {
    fn from(time: TimestampMs) -> Self {
        time.0.into()
    }
}

impl<T: Into<Key>> From<Option<T>> for Key {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Missing, Into::into)
    }
}

/// A function from the index of a row to a value.
type RowFn<'t, T> = Box<dyn Fn(usize) -> T + 't>;

struct Column<'t> {
    name: &'static str,
    /// Its name in the address; empty if rows cannot be sorted by it.
    key: &'static str,
    is_number: bool,
    cell: RowFn<'t, Markup>,
    value: RowFn<'t, Key>,
}

pub struct Table<'t, R> {
    rows: Rc<[&'t R]>,
    grid: Grid<'t>,
}

/// The part of a table that is compiled once for all types of rows.
struct Grid<'t> {
    s: &'t Scene<'t>,
    rows: Vec<usize>,
    columns: Vec<Column<'t>>,
    /// The column by which rows are sorted at first; with `-` in descending order.
    order: &'static str,
}

impl<'t, R> Table<'t, R> {
    pub fn new(s: &'t Scene<'t>, rows: impl IntoIterator<Item = &'t R>) -> Self {
        let rows = Rc::<[_]>::from(Vec::from_iter(rows));
        Self {
            grid: Grid { s, rows: (0..rows.len()).collect(), columns: Vec::new(), order: "" },
            rows,
        }
    }

    pub fn sorted_by(mut self, order: &'static str) -> Self {
        self.grid.order = order;
        self
    }

    /// Adds a column that is aligned to the left.
    pub fn column<M: Render>(mut self, name: &'static str, cell: impl Fn(&'t R) -> M + 't) -> Self {
        let rows = self.rows.clone();
        self.grid.add(name, Box::new(move |at| cell(rows[at]).render()));
        self
    }

    /// Adds a column that is aligned to the right.
    pub fn number<M: Render>(self, name: &'static str, cell: impl Fn(&'t R) -> M + 't) -> Self {
        let mut table = self.column(name, cell);
        if let Some(column) = table.grid.columns.last_mut() {
            column.is_number = true;
        }
        table
    }

    /// Lets readers sort and search by `value` in the last column.
    pub fn by<V: Into<Key> + 't>(mut self, key: &'static str, value: fn(&'t R) -> V) -> Self {
        let rows = self.rows.clone();
        if let Some(column) = self.grid.columns.last_mut() {
            column.key = key;
            column.value = Box::new(move |at| value(rows[at]).into());
        }
        self
    }

    pub fn text(self, name: &'static str, key: &'static str, text: fn(&'t R) -> &'t str) -> Self {
        self.column(name, move |row| one_line(text(row))).by(key, text)
    }

    /// Adds a column of links to pages below `parent`.
    pub fn link(
        self,
        name: &'static str,
        key: &'static str,
        parent: &'static str,
        to: fn(&'t R) -> &'t str,
    ) -> Self {
        self.column(name, move |row| link(parent, to(row))).by(key, to)
    }

    pub fn count<N: Into<Option<i64>> + Into<Key> + 't>(
        self,
        name: &'static str,
        key: &'static str,
        number: fn(&'t R) -> N,
    ) -> Self {
        self.number(name, move |row| counted(number(row).into())).by(key, number)
    }

    /// Adds a column of numbers from `data`, in which those that lack something are marked.
    pub fn figures(
        self,
        name: &'static str,
        key: &'static str,
        data: &'t Fetched,
        number: fn(&'t R) -> i64,
    ) -> Self
    where
        R: ResultRow,
    {
        self.number(name, move |row| data.figure_of(row, number(row)).counted()).by(key, number)
    }

    pub fn rate(
        self,
        name: &'static str,
        key: &'static str,
        number: fn(&'t R) -> Option<f64>,
    ) -> Self {
        let s = self.grid.s;
        self.number(name, move |row| rate(s, number(row))).by(key, number)
    }

    pub fn time(
        self,
        name: &'static str,
        key: &'static str,
        time: fn(&'t R) -> Option<TimestampMs>,
    ) -> Self {
        self.column(name, move |row| moment(time(row).unwrap_or_default().0)).by(key, time)
    }

    /// The first `most` rows, without controls.
    pub fn top(self, most: usize) -> Markup {
        self.grid.top(most)
    }

    /// The table with a filter, sortable columns and pages. A page can have one such table.
    pub fn list(self, tools: impl Render, nothing: Markup) -> Markup {
        self.grid.list(&tools.render(), nothing)
    }
}

impl<'t> Grid<'t> {
    fn add(&mut self, name: &'static str, cell: RowFn<'t, Markup>) {
        let value = Box::new(|_| Key::Missing);
        self.columns.push(Column { name, key: "", is_number: false, cell, value });
    }

    fn sort(&mut self, order: &str) {
        let (key, is_descending) =
            order.strip_prefix('-').map_or((order, false), |key| (key, true));
        let Some(column) = self.columns.iter().find(|column| column.key == key) else { return };
        let compare = |a: &Key, b: &Key| a.partial_cmp(b).unwrap_or(Ordering::Equal);
        let mut keyed: Vec<_> = self.rows.iter().map(|row| ((column.value)(*row), *row)).collect();
        keyed.sort_by(|a, b| if is_descending { compare(&b.0, &a.0) } else { compare(&a.0, &b.0) });
        self.rows = keyed.into_iter().map(|(_, row)| row).collect();
    }

    fn top(mut self, most: usize) -> Markup {
        self.sort(self.order);
        self.rows.truncate(most);
        self.grid(None)
    }

    /// Filters, sorts and pages the rows as the address asks. `tools` appears beside the filter,
    /// and `nothing` replaces a table that has no rows at all.
    fn list(mut self, tools: &Markup, nothing: Markup) -> Markup {
        let s = self.s;
        let all = self.rows.len();

        let find = s.get("find").to_lowercase();
        if !find.is_empty() {
            let has =
                |value| matches!(value, Key::Text(text) if text.to_lowercase().contains(&find));
            self.rows.retain(|row| self.columns.iter().any(|column| has((column.value)(*row))));
        }

        let requested = s.get("sort");
        let is_known = |c: &Column| !c.key.is_empty() && c.key == requested.trim_start_matches('-');
        let order = if self.columns.iter().any(is_known) { requested } else { self.order };
        self.sort(order);

        let found = self.rows.len();
        let pages = found.div_ceil(ROWS_OF_A_PAGE).max(1);
        let page = s.get("page").parse().unwrap_or(1_usize).clamp(1, pages);
        let first = (page - 1) * ROWS_OF_A_PAGE;
        self.rows = self.rows.into_iter().skip(first).take(ROWS_OF_A_PAGE).collect();
        let to = |page: usize| s.with(&[("page", &page.to_string())]);
        let [from, until, total] =
            [first + 1, first + self.rows.len(), found].map(|n| count(n as i64));

        html! {
            div.bar { @if all > FEW_ROWS || !find.is_empty() { (filter(s)) } (tools) }
            @if all == 0 { (nothing) }
            @else if found == 0 { (empty(s.say("Nothing matches the filter"), "")) }
            @else { (self.grid(Some(order))) }
            @if pages > 1 {
                nav.pages aria-label=(s.say("Pages of this table")) {
                    span.dim { (s.fill("{0}–{1} of {2}", &[&from, &until, &total])) }
                    @if page > 1 { a.button href=(to(page - 1)) { (s.say("Previous")) } }
                    @if page < pages { a.button href=(to(page + 1)) { (s.say("Next")) } }
                }
            }
        }
    }

    /// With an `order`, the headings are links that sort.
    fn grid(&self, order: Option<&str>) -> Markup {
        let s = self.s;
        html! {
            table.sortable[order.is_some()] {
                thead { tr { @for column in &self.columns { (heading(s, column, order)) } } }
                tbody {
                    @for row in &self.rows {
                        tr {
                            @for column in &self.columns {
                                td class=[column.is_number.then_some("number")] data-label=(s.say(column.name)) {
                                    ((column.cell)(*row))
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// A click sorts by the column, numbers in descending order first.
fn heading(s: &Scene, column: &Column, order: Option<&str>) -> Markup {
    let key = column.key;
    let descending = format!("-{}", column.key);
    let order = if key.is_empty() { None } else { order };
    let (state, next) = match order {
        Some(order) if order == key => (Some("ascending"), descending.as_str()),
        Some(order) if order == descending => (Some("descending"), key),
        _ => (None, if column.is_number { descending.as_str() } else { key }),
    };
    html! {
        th class=[column.is_number.then_some("number")] scope="col" aria-sort=[state] {
            @if order.is_some() { a href=(s.with(&[("sort", next), ("page", "")])) { (s.say(column.name)) } }
            @else { (s.say(column.name)) }
        }
    }
}

fn filter(s: &Scene) -> Markup {
    let kept = s
        .values
        .query
        .iter()
        .filter(|(name, _)| !matches!(name.as_str(), "find" | "page" | "wait"));
    html! {
        form.filter action=(s.path()) {
            input type="search" name="find" value=(s.get("find")) placeholder=(s.say("Filter")) aria-label=(s.say("Filter"));
            @for (name, value) in kept { input type="hidden" name=(name) value=(value); }
        }
    }
}
