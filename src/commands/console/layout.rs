//! The HTML around the results of the commands.

use std::collections::BTreeMap;

use maud::{DOCTYPE, Markup, html};

use super::access::User;
use super::pages::{Change, FIND, PAGES, Page, Panel};
use super::panel::Outcome;
use super::template::{Gap, ZONE, gaps, typed};
use crate::commands::output::html::encoded;
use crate::commands::output::language::Language;

/// Pages with more parts than this begin with links to them.
const FEW_PARTS: usize = 3;

/// The values in an address.
pub struct Values {
    pub path: BTreeMap<String, String>,
    pub query: BTreeMap<String, String>,
}

impl Values {
    /// All values. Those of the path have priority.
    pub fn all(&self) -> BTreeMap<String, String> {
        let mut all = self.query.clone();
        all.extend(self.path.clone());
        all
    }
}

/// For whom a page is written.
pub struct Reader<'r> {
    pub user: &'r User,
    pub language: Language,
    /// Addresses of the name servers.
    pub name_servers: &'r str,
}

/// A panel with its results.
pub struct Section {
    pub panel: &'static Panel,
    /// Number of the panel on its page.
    pub number: usize,
    /// The words of the command; `None` if the address lacks some of them.
    pub words: Option<Vec<String>>,
    /// `None` if the command has not run or has not ended yet.
    pub outcome: Option<Outcome>,
}

/// What a page is about: the last word of its path. `None` for pages in the menu.
pub fn subject<'v>(page: &Page, values: &'v Values) -> Option<&'v str> {
    let word = page.path.rsplit('{').next()?;
    values.path.get(word.trim_end_matches('}')).map(String::as_str)
}

impl Reader<'_> {
    fn say(&self, text: &'static str) -> &'static str {
        self.language.say(text)
    }

    /// A whole page with this `content`.
    pub fn page(&self, page: &Page, content: &Markup, values: &Values) -> Markup {
        let title = match subject(page, values) {
            Some(subject) => format!("{} {subject}", self.say(page.title)),
            None => self.say(page.title).to_owned(),
        };
        self.document(&title, &self.header(page.path), content)
    }

    /// What all pages begin with. `path` marks a page in the menu.
    fn header(&self, path: &str) -> Markup {
        let search = self.say("Topic, group, key, message id or client");
        let (other, name) = match self.language {
            Language::English => (Language::Chinese, "中文"),
            Language::Chinese => (Language::English, "English"),
        };
        html! {
            form.find role="search" aria-label=(search) action=(FIND) {
                input type="search" name="text" required placeholder=(search) aria-label=(search);
            }
            span.cluster title=(self.say("Name servers")) { (self.name_servers) }
            button #zone type="button" hidden { "UTC" }
            a href=(format!("?language={}", other.code())) lang=(other.code()) { (name) }
            (self.login())
            nav aria-label=(self.say("Pages")) {
                @for entry in PAGES.iter().filter(|entry| entry.is_in_menu()) {
                    a href=(entry.path) aria-current=[(entry.path == path).then_some("page")] {
                        (self.say(entry.title))
                    }
                }
            }
        }
    }

    fn document(&self, title: &str, header: &Markup, content: &Markup) -> Markup {
        html! {
            (DOCTYPE)
            html lang=(self.language.code()) {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (title) " - rmq" }
                    link rel="icon" href="data:,";
                    link rel="stylesheet" href="/console.css";
                    script src="/console.js" defer {}
                }
                body {
                    header {
                        a.home href="/" { "rmq" }
                        (header)
                    }
                    main {
                        h1 { (title) }
                        (content)
                    }
                }
            }
        }
    }

    fn login(&self) -> Markup {
        html! {
            @match &self.user.name {
                Some(name) => form method="post" action="/sign-out" {
                    button { (self.say("Sign out")) " " (name) }
                },
                None => a href="/sign-in" { (self.say("Sign in")) },
            }
        }
    }

    /// The panels of a page.
    pub fn panels(&self, sections: &[Section], values: &Values) -> Markup {
        html! {
            @if sections.len() > FEW_PARTS {
                nav.parts aria-label=(self.say("Parts of this page")) {
                    @for section in sections {
                        a href=(format!("#part{}", section.number)) { (self.say(section.panel.heading)) }
                    }
                }
            }
            @for section in sections { (self.framed(section, values)) }
        }
    }

    fn framed(&self, section: &Section, values: &Values) -> Markup {
        let Section { panel, number, words, outcome } = section;
        let is_late = words.is_some() && outcome.is_none();
        html! {
            section #{ "part" (number) } data-panel=(number) data-live[words.is_some()] data-late[is_late] {
                h2 { (self.say(panel.heading)) }
                (self.form(*number, panel, values))
                @if let Some(words) = words.as_ref().filter(|_| !panel.is_chart) {
                    p.command { code { (typed(words)) } (self.exports(*number, values)) }
                }
                div.result { (self.results(std::slice::from_ref(section), values)) }
            }
        }
    }

    /// Links to the results as files.
    fn exports(&self, number: usize, values: &Values) -> Markup {
        html! {
            @for format in ["csv", "json"] {
                " " a href=(alone(number, values) + "&as=" + format) { (format.to_uppercase()) }
            }
        }
    }

    /// The results alone, to replace older ones in a page.
    pub fn results(&self, sections: &[Section], values: &Values) -> Markup {
        html! {
            @for Section { number, words, outcome, .. } in sections {
                @match outcome {
                    Some(outcome) => (outcome.html(self.language)),
                    None if words.is_some() => p.note {
                        (self.say("Waiting for the cluster.")) " "
                        noscript { a href=(alone(*number, values)) { (self.say("Show this part")) } }
                    },
                    None => {}
                }
            }
        }
    }

    /// Asks for the gaps of the command that the page's path does not fill.
    fn form(&self, number: usize, panel: &Panel, values: &Values) -> Markup {
        html! {
            @if gaps(panel.command).any(|gap| !values.path.contains_key(gap.name)) {
                form action=(format!("#part{number}")) { (self.inputs(panel.command, values, &BTreeMap::new())) button { (self.say("Show")) } }
            }
        }
    }

    /// Fields for the gaps of `command` that the path does not fill. They contain what was typed before, or
    /// `proposals`.
    fn inputs(
        &self,
        command: &'static str,
        values: &Values,
        proposals: &BTreeMap<String, String>,
    ) -> Markup {
        html! {
            @for gap in gaps(command).filter(|gap| !values.path.contains_key(gap.name)) {
                @let value = values.query.get(gap.name).or(proposals.get(gap.name));
                @let value = value.map(String::as_str).or(gap.proposal);
                label {
                    (self.say(gap.name)) " "
                    @if gap.is_long() {
                        // Browsers drop the first line feed of this element.
                        textarea name=(gap.name) rows="3" placeholder=[gap.example()] required[!gap.is_optional] {
                            "\n" (value.unwrap_or_default())
                        }
                    } @else {
                        input name=(gap.name) value=[value] placeholder=[gap.example()] title=[gap.example()]
                            required[!gap.is_optional && !gap.may_be_empty];
                    }
                }
            }
            @if gaps(command).any(Gap::is_time) { input type="hidden" name=(ZONE) data-zone; }
        }
    }

    /// The changes that a page offers. Each form leads to a preview.
    pub fn changes(&self, page: &Page, values: &Values) -> Markup {
        html! {
            @if !page.changes.is_empty() {
                section {
                    h2 { (self.say("Changes")) }
                    @for (number, change) in page.changes.iter().enumerate() {
                        details {
                            summary { (self.say(change.heading)) }
                            @let none = BTreeMap::new();
                            (self.change_form(number, change, values, change.filled_by.is_none().then_some(&none)))
                        }
                    }
                }
            }
        }
    }

    /// The form of a change. Without `proposals`, it asks for nothing: the next page does.
    pub fn change_form(
        &self,
        number: usize,
        change: &Change,
        values: &Values,
        proposals: Option<&BTreeMap<String, String>>,
    ) -> Markup {
        html! {
            form {
                input type="hidden" name="change" value=(number);
                @if let Some(proposals) = proposals { (self.inputs(change.command, values, proposals)) }
                button { (self.say("Continue")) }
            }
        }
    }

    /// Shows what a change would do, and asks for a confirmation.
    pub fn preview(
        &self,
        page: &Page,
        number: usize,
        words: &[String],
        effect: Option<&Outcome>,
        values: &Values,
    ) -> Markup {
        let change = &page.changes[number];
        let confirmation = html! {
            @if effect.is_none_or(Outcome::is_done) {
                form method="post" action="?" {
                    @for (name, value) in &values.query { input type="hidden" name=(name) value=(value); }
                    @if change.is_final {
                        label {
                            (self.say("This cannot be undone. Type")) " "
                            strong { (subject(page, values).unwrap_or_default()) } " "
                            input name="confirmed" required autocomplete="off";
                        }
                    }
                    button { (self.say(change.heading)) }
                }
            }
        };
        self.changed(change, Some(words), effect, &confirmation)
    }

    /// The results of a change or of its preview, and what follows them.
    pub fn changed(
        &self,
        change: &Change,
        words: Option<&[String]>,
        outcome: Option<&Outcome>,
        next: &Markup,
    ) -> Markup {
        // After this change, the page would only tell that there is nothing.
        let parent =
            change.parent.filter(|_| next.0.is_empty() && outcome.is_some_and(Outcome::is_done));
        html! {
            section {
                h2 { (self.say(change.heading)) }
                @if let Some(words) = words { p.command { code { (typed(words)) } } }
                @if let Some(outcome) = outcome { (outcome.html(self.language)) }
                (next)
                p.back { a href=(parent.unwrap_or("?")) { (self.say("Back")) } }
            }
        }
    }

    /// Asks for a name and a password. `next` is the address of the page that follows.
    pub fn sign_in(&self, problem: Option<&str>, next: &str) -> Markup {
        let content = html! {
            section {
                @if let Some(problem) = problem { div.error role="alert" { p { (problem) } } }
                form.login method="post" action="/sign-in" {
                    input type="hidden" name="next" value=(next);
                    label { (self.say("Name")) " " input name="name" required autocomplete="username"; }
                    label {
                        (self.say("Password or secret key")) " "
                        input type="password" name="secret" required autocomplete="current-password";
                    }
                    button { (self.say("Sign in")) }
                }
            }
        };
        // Strangers learn nothing about the cluster, not even its address.
        self.document(self.say("Sign in"), &Markup::default(), &content)
    }
}

/// The address of one panel alone.
fn alone(number: usize, values: &Values) -> String {
    let mut address = format!("?panel={number}");
    for (name, value) in &values.query {
        address.push_str(&format!("&{}={}", encoded(name), encoded(value)));
    }
    address
}
