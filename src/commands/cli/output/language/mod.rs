//! The languages of the web console.

pub mod chinese;

use std::borrow::Cow;

/// Language of a page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Language {
    #[default]
    English,
    Chinese,
}

impl Language {
    /// The value of the attribute `lang`.
    pub fn code(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::Chinese => "zh",
        }
    }

    /// Returns `english` in this language; unchanged if there is no translation.
    pub fn say(self, english: &'static str) -> &'static str {
        match self {
            Self::English => english,
            Self::Chinese => chinese::TEXTS.get(english).copied().unwrap_or(english),
        }
    }

    /// Like [`Language::say`], for the finished text of a command, with its names and numbers.
    pub fn translate(self, english: &str) -> Cow<'_, str> {
        if self == Self::Chinese { chinese::translated(english, 0) } else { english.into() }
    }
}
