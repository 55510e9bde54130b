//! `rmq produce --generate`: makes messages from a jq expression, with random values that a seed repeats.

use jaq_json::Val;
use serde_json::Value;

use super::budget::MAX_MEMORY;
use super::expression::{Dialect, Expression, Values};
use super::json_text::json_text;
use super::jsonl::{Incoming, field};
use rmq_cli::error::{CommandError, CommandResult};

/// The expression of `--generate`.
pub(crate) struct Generator(Expression);

impl Generator {
    pub(crate) fn new(code: &str, seed: u64) -> CommandResult<Self> {
        Expression::in_dialect(Dialect::Generator(seed), "--generate", code).map(Self)
    }

    /// The message with this number, counted from 1. Messages must be made in their order.
    pub(crate) fn message(&self, number: u64) -> CommandResult<Incoming> {
        let made = self.0.run((number as usize).into(), |values| message_of(&only(values)?));
        made.unwrap_or_else(|excess| Err(excess.to_string())).map_err(|problem| {
            CommandError::failed(format!("--generate fails for message {number}")).because(problem)
        })
    }
}

fn only(values: Values<'_>) -> Result<Val, String> {
    match (values.next().transpose()?, values.next().transpose()?) {
        (Some(value), None) => Ok(value),
        (None, _) => Err("the expression has no result".to_owned()),
        (Some(_), Some(_)) => {
            Err("the expression has several results; `[...]` collects them in one body".to_owned())
        }
    }
}

/// An object with the key `body` or `bodyHex` describes a message. Any other value is a body.
fn message_of(value: &Val) -> Result<Incoming, String> {
    let json = |value: &Val| json_text(value, MAX_MEMORY).map_err(|error| error.to_string());
    let body = |value: &Val| match value {
        Val::Null => Err("the body is null".to_owned()),
        Val::TStr(text) => Ok(text.to_vec()),
        value => json(value).map(String::into_bytes),
    };

    let mut message = Incoming::default();
    let fields = match value {
        Val::Obj(fields) if field(value, "body").or_else(|| field(value, "bodyHex")).is_some() => {
            fields
        }
        value => {
            message.record.body = body(value)?;
            return Ok(message);
        }
    };
    for (key, value) in fields.iter() {
        let name =
            if let Val::TStr(name) = key { str::from_utf8(name).unwrap_or_default() } else { "" };
        if name == "body" {
            message.record.body = body(value)?;
            continue;
        }
        let value: Value =
            serde_json::from_str(&json(value)?).map_err(|error| error.to_string())?;
        if !message.set(name, value)? {
            return Err(format!(
                "an object with `body` is a message, which has `tag`, `keys` and `properties`, but no {key}; \
                 to send the whole object, write {{body: {{...}}}}"
            ));
        }
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::Generator;

    fn bodies(code: &str, seed: u64) -> Result<Vec<String>, String> {
        let generator = Generator::new(code, seed).map_err(|error| error.to_string())?;
        let body = |number| match generator.message(number) {
            Ok(message) => Ok(String::from_utf8(message.record.body).unwrap()),
            Err(error) => Err(error.to_string()),
        };
        (1..=50).map(body).collect()
    }

    #[test]
    fn a_seed_repeats_all_random_values() {
        let code = r#"[$i, uuid, random, random(1; 6), one_of("a", "b"),
            random_time("2027-01-01T00:00:00Z"; "2027-02-01T00:00:00Z")]"#;
        assert_eq!(bodies(code, 1).unwrap(), bodies(code, 1).unwrap());
        assert_ne!(bodies(code, 1), bodies(code, 2));
    }

    #[test]
    fn random_values_cover_their_range() {
        for code in ["random(1; 3)", "one_of(1, 2, 3)", "one_of([1, 2, 3])"] {
            let mut seen = bodies(code, 1).unwrap();
            seen.sort();
            seen.dedup();
            assert_eq!(seen, ["1", "2", "3"], "{code}");
        }
        let is_uuid = r#"uuid | test("^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$")"#;
        assert!(bodies(is_uuid, 1).unwrap().iter().all(|body| body == "true"));
    }

    #[test]
    fn an_object_with_a_body_is_a_message() {
        let code = r#"{body: {id: $i}, tag: "new", keys: ["k\($i)", 7], properties: {n: 1}}"#;
        let record = Generator::new(code, 1).unwrap().message(3).unwrap().record;
        assert_eq!(record.body, br#"{"id":3}"#);
        assert_eq!((record.tag.as_deref(), record.keys.as_deref()), (Some("new"), Some("k3 7")));
        assert_eq!(record.properties, [("n".to_owned(), "1".to_owned())]);
    }

    #[test]
    fn wrong_results_name_their_fault() {
        for (code, fault) in [
            ("{body: 1, tags: 2}", "no \"tags\""),
            ("1, 2", "several results"),
            ("empty", "no result"),
            ("null", "null"),
            ("random(2; 1)", "smaller one first"),
            ("one_of([])", "nothing to choose"),
            ("$n", "unknown"),
        ] {
            let error = bodies(code, 1).unwrap_err();
            assert!(error.contains(fault), "{error}");
        }
    }
}
