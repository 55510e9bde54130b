//! Tables of JSON rows. The address keeps the filter (`find`), the order (`sort`) and the page (`page`).

use std::cmp::Ordering;

use maud::{Markup, Render, html};
use serde_json::Value;

use super::numbers::{DASH, count, moment, rate};
use super::parts::{empty, link};
use crate::commands::console::data::fields::Fields;
use crate::commands::console::scene::Scene;
use crate::engine::util::generics::SortIndirect;
use crate::engine::util::text::escaping::one_line;

const ROWS_OF_A_PAGE: usize = 50;
/// Tables with more rows have a filter.
const FEW_ROWS: usize = 5;

struct Column<'t> {
    name: &'static str,
    /// The field by which the column is sorted and searched; empty if there is none.
    key: &'static str,
    is_number: bool,
    cell: Box<dyn Fn(&Value) -> Markup + 't>,
}

pub struct Table<'t> {
    s: &'t Scene<'t>,
    rows: Vec<&'t Value>,
    columns: Vec<Column<'t>>,
    /// The field by which rows are sorted at first; with `-` in descending order.
    order: &'static str,
}

impl<'t> Table<'t> {
    pub fn new(s: &'t Scene<'t>, rows: impl IntoIterator<Item = &'t Value>) -> Self {
        Self { s, rows: rows.into_iter().collect(), columns: Vec::new(), order: "" }
    }

    pub fn sorted_by(self, order: &'static str) -> Self {
        Self { order, ..self }
    }

    /// Adds a column that is aligned to the left.
    pub fn column<R: Render>(
        mut self,
        name: &'static str,
        key: &'static str,
        cell: impl Fn(&Value) -> R + 't,
    ) -> Self {
        let cell = Box::new(move |row: &Value| cell(row).render());
        self.columns.push(Column { name, key, is_number: false, cell });
        self
    }

    /// Adds a column that is aligned to the right.
    pub fn number<R: Render>(
        self,
        name: &'static str,
        key: &'static str,
        cell: impl Fn(&Value) -> R + 't,
    ) -> Self {
        let mut table = self.column(name, key, cell);
        table.columns.last_mut().into_iter().for_each(|column| column.is_number = true);
        table
    }

    pub fn text(self, name: &'static str, key: &'static str) -> Self {
        self.column(name, key, move |row| match row.field(key) {
            Value::String(text) => one_line(text).into_owned(),
            Value::Array(_) => one_line(&row.texts(key).join(", ")).into_owned(),
            Value::Null => DASH.to_owned(),
            other => other.to_string(),
        })
    }

    /// Adds a column of links to pages below `parent`.
    pub fn link(self, name: &'static str, key: &'static str, parent: &'static str) -> Self {
        self.column(name, key, move |row| link(parent, row.text(key)))
    }

    pub fn count(self, name: &'static str, key: &'static str) -> Self {
        self.number(name, key, move |row| row.field(key).as_i64().map_or(DASH.to_owned(), count))
    }

    pub fn rate(self, name: &'static str, key: &'static str) -> Self {
        let s = self.s;
        self.number(name, key, move |row| rate(s, row.number(key)))
    }

    pub fn time(self, name: &'static str, key: &'static str) -> Self {
        self.column(name, key, move |row| moment(row.int(key)))
    }

    fn sort(&mut self, order: &str) {
        let (key, is_falling) = order.strip_prefix('-').map_or((order, false), |key| (key, true));
        if key.is_empty() {
            return;
        }
        let mut keyed: Vec<_> = self.rows.iter().map(|row| (row.field(key), *row)).collect();
        keyed.order_by(|a, b| if is_falling { compare(b.0, a.0) } else { compare(a.0, b.0) });
        self.rows = keyed.into_iter().map(|(_, row)| row).collect();
    }

    /// The first `most` rows, without controls.
    pub fn top(mut self, most: usize) -> Markup {
        self.sort(self.order);
        self.rows.truncate(most);
        self.grid(None)
    }

    /// The table with a filter, sortable columns and pages. A page can have one such table.
    pub fn list(mut self, tools: impl Render, nothing: Markup) -> Markup {
        let (s, all) = (self.s, self.rows.len());
        let find = s.get("find").to_lowercase();
        if !find.is_empty() {
            let keys: Vec<_> = self.columns.iter().map(|column| column.key).collect();
            self.rows
                .retain(|row| keys.iter().any(|key| row.text(key).to_lowercase().contains(&find)));
        }
        let asked = s.get("sort");
        let is_known = |c: &Column| !c.key.is_empty() && c.key == asked.trim_start_matches('-');
        let order = if self.columns.iter().any(is_known) { asked } else { self.order };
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
                                    ((column.cell)(row))
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn compare(a: &Value, b: &Value) -> Ordering {
    match (a.as_f64(), b.as_f64()) {
        (Some(a), Some(b)) => a.total_cmp(&b),
        _ => (!a.is_null(), a.as_str(), a.as_bool()).cmp(&(!b.is_null(), b.as_str(), b.as_bool())),
    }
}

/// A click sorts by the column, numbers in descending order first.
fn heading(s: &Scene, column: &Column, order: Option<&str>) -> Markup {
    let (key, falling) = (column.key, format!("-{}", column.key));
    let order = order.filter(|_| !key.is_empty());
    let (state, next) = match order {
        Some(order) if order == key => (Some("ascending"), falling.as_str()),
        Some(order) if order == falling => (Some("descending"), key),
        _ => (None, if column.is_number { falling.as_str() } else { key }),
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
