//! Defines how a problem in a cluster is reported to users.

use serde::Serialize;

use super::rule::{Hit, Rule, Severity};
use crate::engine::util::text::escaping::quoted;

/// A problem that a rule found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// Severity of the problem.
    pub severity: Severity,
    /// Code of the rule.
    pub code: &'static str,
    /// The server, topic or consumer group.
    #[serde(rename = "where")]
    pub place: String,
    /// Details of the problem.
    pub found: String,
    /// How to solve the problem.
    pub fix: String,
    /// Short description of the problem.
    pub title: &'static str,
    /// The most frequent cause.
    pub cause: &'static str,
}

impl Finding {
    /// Creates the finding for `hit` and fills the names into the fix of `rule`.
    pub fn new(rule: &Rule, hit: Hit) -> Self {
        let (mut fix, mut is_command) = (String::new(), false);
        // Each piece is filled once, because a name can contain a placeholder too.
        for piece in rule.fix.split_inclusive(['`', '>']) {
            let named = hit.names.iter().find_map(|(word, name)| {
                Some((piece.strip_suffix(&format!("<{word}>"))?, name.as_str()))
            });
            match named {
                Some((before, name)) if is_command => fix.extend([before, &quoted(name)]),
                Some((before, name)) => fix.extend([before, name]),
                None => fix.push_str(piece),
            }
            is_command ^= piece.ends_with('`');
        }
        let Hit { severity, place, found, .. } = hit;
        let Rule { code, title, cause, .. } = rule;
        Self { severity, code, place, found, fix, title, cause }
    }
}
