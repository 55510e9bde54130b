//! A figure that knows what it lacks. Tiles, badges and tabs take figures, so that none shows a part as the whole.

use maud::{Markup, Render, html};

use super::numbers::{DASH, count, rate};
use crate::scene::{Data, Fetched, Scene};
use rmq_admin::ResultRow;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Figure<V> {
    Whole(V),
    /// The sum or the maximum of those servers that have responded.
    AtLeast(V),
    Unknown,
}

impl<V: Default + PartialEq> Figure<V> {
    pub fn new(value: Option<V>, is_whole: bool) -> Self {
        match value {
            Some(value) if is_whole => Self::Whole(value),
            Some(value) if value != V::default() => Self::AtLeast(value),
            _ => Self::Unknown,
        }
    }
}

impl<V> Figure<V> {
    pub fn map<W>(self, convert: impl FnOnce(V) -> W) -> Figure<W> {
        match self {
            Self::Whole(value) => Figure::Whole(convert(value)),
            Self::AtLeast(value) => Figure::AtLeast(convert(value)),
            Self::Unknown => Figure::Unknown,
        }
    }

    /// The value, or the part of it that is known.
    pub fn known(self) -> Option<V> {
        match self {
            Self::Whole(value) | Self::AtLeast(value) => Some(value),
            Self::Unknown => None,
        }
    }
}

impl Figure<i64> {
    pub fn counted(self) -> Figure<String> {
        self.map(count)
    }

    pub fn is_positive(self) -> bool {
        self.known() > Some(0)
    }
}

impl Figure<f64> {
    pub fn per_second(self, s: &Scene) -> Figure<String> {
        self.map(|number| rate(s, Some(number)))
    }
}

impl Figure<String> {
    /// Like [`Scene::fill`]; empty if the figure is unknown.
    pub fn within(self, s: &Scene, sentence: &'static str) -> String {
        if self == Self::Unknown { String::new() } else { s.fill(sentence, &[&self.text()]) }
    }

    fn text(&self) -> String {
        match self {
            Self::Whole(text) => text.clone(),
            Self::AtLeast(text) => format!("≥\u{a0}{text}"),
            Self::Unknown => DASH.to_owned(),
        }
    }
}

impl Render for Figure<String> {
    fn render(&self) -> Markup {
        html! { @if let Self::AtLeast(_) = self { span.partial { (self.text()) } } @else { (self.text()) } }
    }
}

impl Fetched {
    /// A `value` that depends on all results.
    pub fn figure<V: Default + PartialEq>(&self, value: Option<V>) -> Figure<V> {
        Figure::new(value.filter(|_| self.is_known()), self.error().is_none())
    }

    /// A `value` of one `row`. The errors of other rows do not affect it.
    pub fn figure_of<V: Default + PartialEq>(&self, row: &impl ResultRow, value: V) -> Figure<V> {
        Figure::new(Some(value), self.is_whole(row))
    }

    pub fn is_whole(&self, row: &impl ResultRow) -> bool {
        row.failure().is_none() && self.has_all_servers()
    }

    pub fn has_all_servers(&self) -> bool {
        self.is_known() && self.output.as_ref().is_some_and(|output| !output.has_gaps)
    }
}

impl<R: 'static> Data<Vec<R>> {
    pub fn sum(&self, value: impl Fn(&R) -> i64) -> Figure<i64> {
        self.figure(Some(self.rows().iter().map(value).fold(0, i64::saturating_add)))
    }

    /// The `value` of the row about `subject`, which is 0 without such a row.
    pub fn about(&self, subject: &str, value: impl Fn(&R) -> i64) -> Figure<i64>
    where
        R: ResultRow,
    {
        match self.rows().iter().find(|row| row.subject() == subject) {
            Some(row) => self.figure_of(row, value(row)),
            None => Figure::new(Some(0), self.has_all_servers()),
        }
    }
}
