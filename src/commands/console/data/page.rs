//! The address of a page, and the changes that it offers.

use super::source::AnySource;
use super::template::Values;
use rmq_protocol::request::codes::RequestCode;

/// A page.
pub struct Page {
    /// Its address. Words in braces stand for any text.
    pub path: &'static str,
    /// Its title.
    pub title: &'static str,

    /// The changes that the page offers.
    pub changes: &'static [ChangeCommand],
}

/// A command that changes something.
pub struct ChangeCommand {
    pub heading: &'static str,
    /// The command, without `rmq`. It must have `--dry-run`.
    pub command: &'static str,
    /// Whether the user must type the name of the page's subject, because the change can lose messages.
    pub is_final: bool,
    /// Whether a final change can be undone nevertheless.
    pub has_undo: bool,
    /// The page to return to, if the change removes what this page shows.
    pub parent: Option<&'static str>,
    /// The source that fetches the object of the change. If that is a message, it prefills the form.
    /// If the object is missing, the preview fails.
    pub filled_by: Option<AnySource>,
    /// A request that an account must be allowed to send.
    pub needs: Option<RequestCode>,
}

pub const fn page(
    path: &'static str,
    title: &'static str,
    changes: &'static [ChangeCommand],
) -> Page {
    Page { path, title, changes }
}

pub const fn change(heading: &'static str, command: &'static str) -> ChangeCommand {
    ChangeCommand {
        heading,
        command,
        is_final: false,
        has_undo: false,
        parent: None,
        filled_by: None,
        needs: None,
    }
}

/// Stands for the command that undoes a recorded change.
pub const UNDO: &str = "undo";

/// Path of the page to which the search field of all pages leads.
pub const FIND: &str = "/find";

/// The page for all other addresses.
pub const NOT_FOUND: Page = page("", "Not found", &[]);

impl Page {
    /// The name of the topic, group or other object of the page: the last word of its path. `None` for pages in the menu.
    pub fn subject<'v>(&self, values: &'v Values) -> Option<&'v str> {
        let word = self.path.rsplit('{').next()?;
        values.path.get(word.trim_end_matches('}')).map(String::as_str)
    }

    /// The text that confirms a final change: the subject, or else the verb of the command.
    pub fn confirmation<'v>(&self, change: &ChangeCommand, values: &'v Values) -> &'v str {
        self.subject(values).or(change.command.split(' ').nth(1)).unwrap_or_default()
    }
}

impl ChangeCommand {
    /// For a change that can skip or repeat messages until it is undone.
    pub const fn named_with_undo(self) -> Self {
        Self { has_undo: true, ..self.named() }
    }

    /// For a change that cannot be undone.
    pub const fn named(self) -> Self {
        Self { is_final: true, ..self }
    }

    /// For a change that removes what the page shows. The page `parent` follows.
    pub const fn leading_to(self, parent: &'static str) -> Self {
        Self { parent: Some(parent), ..self }
    }

    pub const fn needing(self, request: RequestCode) -> Self {
        Self { needs: Some(request), ..self }
    }

    /// For a change whose form `source` fills.
    pub const fn filled_by(self, source: AnySource) -> Self {
        Self { filled_by: Some(source), ..self }
    }
}
