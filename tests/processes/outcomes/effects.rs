//! Compares dumps with the effects that a row of the table states.
//!
//! A pattern names facts of a dump. In it, `*` is any text, and `{a,b}` makes one pattern for each
//! alternative.

use crate::outcomes::dump::Dump;
use crate::outcomes::findings::Verdict;

/// Notes of commands for their later runs, such as the changes that a master has missed.
const NOTES: &str = "* kv RMQ_*";

#[derive(Clone)]
pub enum Effect {
    Sets { pattern: String, value: String },
    Removes(String),
    MayChange(String),
}

/// Describes the effects that `dump` lacks.
pub fn missing(effects: &[Effect], dump: &Dump) -> Option<String> {
    let mut wrong = Vec::new();
    for effect in effects {
        match effect {
            Effect::Sets { pattern, value } => {
                if dump.matching(pattern).next().is_none() {
                    wrong.push(format!("`{pattern}` is missing"));
                }
                for (fact, found) in dump.matching(pattern).filter(|(_, found)| *found != value) {
                    wrong.push(format!("`{fact}` is {found} instead of {value}"));
                }
            }
            Effect::Removes(pattern) => {
                wrong.extend(
                    dump.matching(pattern).next().map(|(fact, _)| format!("`{fact}` is left")),
                );
            }
            Effect::MayChange(_) => {}
        }
    }
    summary(&wrong)
}

/// Checks that an effect names each difference.
pub fn check_scope(effects: &[Effect], before: &Dump, after: &Dump) -> Verdict {
    let is_named = |fact| {
        effects.iter().any(|effect| {
            let (Effect::Sets { pattern, .. }
            | Effect::Removes(pattern)
            | Effect::MayChange(pattern)) = effect;
            matches(pattern, fact)
        })
    };
    let mut wrong = Vec::new();
    for fact in before.differences(after) {
        if !is_named(fact) && !matches(NOTES, fact) {
            wrong.push(format!("`{fact}` {} -> {}", before.value(fact), after.value(fact)));
        }
    }
    summary(&wrong).map_or(Ok(()), |changes| Err(format!("out of scope: {changes}")))
}

fn summary(wrong: &[String]) -> Option<String> {
    match wrong {
        [] => None,
        [_] | [_, _] | [_, _, _] => Some(wrong.join(", ")),
        [first, between @ .., last] => Some(format!("{first}, {last}, and {} more", between.len())),
    }
}

/// Returns one text for each combination of the alternatives in braces.
pub fn expand(pattern: &str) -> Vec<String> {
    let Some((start, rest)) = pattern.split_once('{') else { return vec![pattern.to_owned()] };
    let (alternatives, end) = rest.split_once('}').unwrap();
    alternatives.split(',').flat_map(|chosen| expand(&format!("{start}{chosen}{end}"))).collect()
}

pub fn matches(pattern: &str, fact: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('*') else { return pattern == fact };
    let Some(mut rest) = fact.strip_prefix(start) else { return false };
    let (middle, end) = pattern.rsplit_once('*').unwrap_or(("", pattern));
    for part in middle.split('*') {
        let Some((_, behind)) = rest.split_once(part) else { return false };
        rest = behind;
    }
    rest.ends_with(end)
}

#[test]
fn patterns_have_alternatives_and_wildcards() {
    assert_eq!(expand("{a,b} x{,y}"), ["a x", "a xy", "b x", "b xy"]);
    assert!(matches("a * c *", "a b c d"));
    assert!(!matches("a * c *", "a b d"));
    assert!(!matches("a * c", "a b c d"));
    assert!(!matches("a", "a b"));
}
