//! The findings of `rmq doctor`, grouped by rule, each with a button that leads to its fix.

use maud::{Markup, html};

use crate::data::sources::BROKERS;
use crate::scene::{Data, Scene, address};
use crate::ui::frame::dialog;
use crate::ui::numbers::count;
use crate::ui::parts::{Tone, badge, card, command, dot, empty, loaded, page_of};
use rmq_doctor::finding::Finding;
use rmq_doctor::rule::Severity;
use rmq_protocol::names::DEAD_LETTER_TOPIC_PREFIX;

/// Most places that are shown for one kind.
const MAX_PLACES: usize = 10;

/// Groups findings by their rule. They keep their order, which is that of their severity.
pub fn by_kind<'f>(findings: impl IntoIterator<Item = &'f Finding>) -> Vec<Vec<&'f Finding>> {
    let mut kinds: Vec<Vec<&Finding>> = Vec::new();
    for finding in findings {
        match kinds.iter_mut().find(|kind| kind[0].code == finding.code) {
            Some(kind) => kind.push(finding),
            None => kinds.push(vec![finding]),
        }
    }
    kinds
}

/// The card with all findings.
pub fn all(s: &Scene, found: &Data<Vec<Finding>>) -> Markup {
    let content = match found.rows() {
        [] => loaded(s, found, || empty(s.say("No problems found"), "")),
        rows => list(s, rows),
    };
    card(s.say("Findings"), "", html! { (content) (command(s, found)) })
}

/// A card with the findings about the broker or group `name`, if there are any.
pub fn about(s: &Scene, found: &Data<Vec<Finding>>, parent: &str, name: &str) -> Markup {
    let matching: Vec<&Finding> =
        found.rows().iter().filter(|f| subject(f) == (parent, name)).collect();
    html! { @if !matching.is_empty() { (card(s.say("Findings"), "", list(s, matching))) } }
}

fn list<'f>(s: &Scene, findings: impl IntoIterator<Item = &'f Finding>) -> Markup {
    html! { @for kind in by_kind(findings) { (folded(s, &kind)) } }
}

/// One foldable entry for `kind`, the findings of one rule. `kind` must not be empty.
fn folded(s: &Scene, kind: &[&Finding]) -> Markup {
    let first = kind[0];
    let (tone, severity) = match first.severity {
        Severity::Error => (Tone::Bad, "Error"),
        Severity::Warning => (Tone::Warning, "Warning"),
        Severity::Note => (Tone::Plain, "Note"),
    };
    let more = count(kind.len().saturating_sub(MAX_PLACES) as i64);
    html! {
        div.finding id={ "finding-" (first.code) } {
            details {
                summary {
                    (dot(tone)) span.hidden { (s.say(severity)) }
                    strong { (s.translate(first.title)) }
                    @if kind.len() > 1 { " " (badge(Tone::Plain, count(kind.len() as i64))) }
                    span.dim { (first.place) " · " (s.translate(first.found.as_str())) }
                }
                p { strong { (s.say("Cause")) } " " (s.translate(first.cause)) }
                @for finding in kind.iter().take(MAX_PLACES) {
                    @if kind.len() > 1 {
                        p.place { strong { (finding.place) } " " (s.translate(finding.found.as_str())) " " (remedy(s, finding)) }
                    }
                    p { strong { (s.say("Fix")) } " " (s.translate(finding.fix.as_str())) }
                }
                @if kind.len() > MAX_PLACES { p.dim { (s.fill("{0} more are in the download.", &[&more])) } }
            }
            (remedy(s, first))
        }
    }
}

/// Returns the path of the list that contains the subject of a finding, and the name of the subject.
fn subject(finding: &Finding) -> (&'static str, &str) {
    let place = finding.place.as_str();
    match finding.code {
        "dead-letters" => ("/groups", place.trim_start_matches(DEAD_LETTER_TOPIC_PREFIX)),
        code if code.starts_with("topic-") => ("/topics", place),
        "limit-reached" => match place.split_once(' ') {
            Some(("topic", name)) => ("/topics", name),
            Some(("group", name)) => ("/groups", name),
            _ => ("", place),
        },
        "no-broker" | "not-checked" | "certificate-expires" | "strangers-refused" => ("", place),
        "namespace-blocked" => ("/groups", place),
        "member-gone" | "member-abstains" | "member-diverged" | "group-no-leader"
        | "group-no-majority" | "member-slow-link" => ("/brokers", place),
        code if code.starts_with("namesrv-") => ("", place),
        code if ["group-", "queue-", "member-"].iter().any(|p| code.starts_with(p)) => {
            ("/groups", place)
        }
        // A slave is `NAME:ID`.
        _ => ("/brokers", place.split(':').next().unwrap_or(place)),
    }
}

/// A button that opens the change that fixes a finding, or the page on which it is fixed.
fn remedy(s: &Scene, finding: &Finding) -> Markup {
    let code = finding.code;
    let (parent, name) = subject(finding);
    let page = page_of(parent, name);
    let may_change = s.viewer.user.may_change;

    // The number after the path in `dialog` is a position in the changes of that page, in
    // `pages/mod.rs`.
    let (target, text) = match code {
        "broker-not-writable" if may_change => {
            if finding.found.starts_with("brokerPermission") {
                (dialog(&page, 0, &[("setting", "brokerPermission=6")]), "Allow sends")
            } else {
                (dialog(&page, 2, &[]), "Allow sends")
            }
        }
        "topic-queues-differ" if may_change => (dialog(&page, 1, &[]), "Change the queues"),
        "broker-vanished" if may_change => {
            (dialog("/brokers", 0, &[("broker", &finding.place)]), "Forget it")
        }
        "dead-letters" => (page_of("/dead-letters", name), "Review"),
        "delay-stuck" | "transaction-stuck" | "transaction-undecided" => {
            ("/waiting".to_owned(), "Review")
        }
        _ if parent.is_empty()
            || page == s.path()
            || (parent == "/brokers" && !is_broker(s, name)) =>
        {
            (address("/explain", [("text", code)]), "Explain")
        }
        _ if parent == "/groups" => (page, "Open group"),
        _ if parent == "/topics" => (page, "Open topic"),
        _ => (page, "Open broker"),
    };

    html! { a.button.small data-dialog[target.contains("?change=")] href=(target) { (s.say(text)) } }
}

/// Whether `name` has a page. The place of a finding about several brokers is a setting or a cluster.
fn is_broker(s: &Scene, name: &str) -> bool {
    s.load(BROKERS).rows().iter().any(|row| *row.broker_name == *name || row.address == name)
        || s.viewer.cluster.monitor.vanished().iter().any(|absent| *absent.name == *name)
}
