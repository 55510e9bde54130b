//! Changes the copy of a message. What an edit does not name keeps its bytes.

use std::collections::BTreeSet;

use jaq_json::Val;

use super::expression::{Strings, json_value};
use super::jsonl::{Incoming, METADATA_KEYS, body_of, field};
use super::{Content, document, ended};
use crate::message_view::MessageView;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_client::produce::outgoing::Message;
use rmq_protocol::message::properties::{property, with_properties};
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::MessageQueue;

const NOT_TEXT: &str = "the body is not text; to change it, add --decode, --proto or --encoding, or replace it \
                        with `.bodyHex = null | .body = ...`";

/// The parts of a message that its copy has differently.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Edit {
    pub(crate) body: Option<Vec<u8>>,
    /// Also the tag and the keys. An empty value removes a property.
    pub(crate) properties: Vec<(String, String)>,
}

impl Edit {
    pub(crate) fn applied_to(&self, mut copy: Message) -> Message {
        if let Some(body) = &self.body {
            copy.body = body.clone().into();
        }
        self.properties.iter().fold(copy, |copy, (name, value)| copy.with_system(name, value))
    }

    /// Makes the edit in `message`.
    pub(crate) fn apply(&self, message: &mut ReceivedMessage) {
        if let Some(body) = &self.body {
            message.body = body.clone().into();
        }
        for (name, value) in &self.properties {
            let change = (name.as_str(), Some(value.as_str()).filter(|value| !value.is_empty()));
            message.properties = with_properties(&message.properties, &[change]);
        }
    }

    /// The view of `message` after the edit.
    pub(crate) fn view(&self, message: &ReceivedMessage, queue: &MessageQueue) -> MessageView {
        let mut message = message.clone();
        self.apply(&mut message);
        MessageView::new(&message, queue)
    }
}

impl Content {
    /// What the expression changes in `message`. Without an expression, nothing.
    pub(crate) fn edit_of(
        &self,
        message: &ReceivedMessage,
        queue: &MessageQueue,
    ) -> CommandResult<Edit> {
        let Some(expression) = &self.select else { return Ok(Edit::default()) };
        let failed = |problem: String| {
            CommandError::usage(format!(
                "{} fails for message {}",
                expression.option,
                message.message_id()
            ))
            .because(problem)
            .hint(
                "assign to .body, .tag, .keys or .properties: '.body.amount = 5 | .tag = \"paid\"'",
            )
        };

        let mut decoded = message.clone();
        if let Some(body) = self.decoded(&message.body).map_err(failed)? {
            decoded.body = body.into();
        }
        let before = document(&decoded, queue);
        let results = expression.results(before.clone(), Strings::Quoted, &|result| result);
        let results = results.map_err(|excess| ended(expression, message, excess))?;
        let after = match (results.problem, &results.texts[..]) {
            (Some(problem), _) if str::from_utf8(&decoded.body).is_err() => {
                return Err(failed(format!("{problem}; {NOT_TEXT}")));
            }
            (Some(problem), _) => return Err(failed(problem)),
            (None, [text]) => json_value(text).unwrap_or_default(),
            (None, texts) => {
                return Err(failed(format!(
                    "it has {} results instead of one message",
                    texts.len()
                )));
            }
        };
        let edit = self.difference(&before, &after, &decoded.body).map_err(failed)?;
        self.has_edited.update(|has_edited| has_edited || edit != Edit::default());
        Ok(edit)
    }

    /// The edit that leads from the document `before` to `after`. `body` has the bytes behind the old body.
    fn difference(&self, before: &Val, after: &Val, body: &[u8]) -> Result<Edit, String> {
        let changed = |key: &str| {
            let value = field(after, key).unwrap_or(&Val::Null);
            (Some(value) != field(before, key)).then(|| value.clone())
        };
        let (Val::Obj(old), Val::Obj(new)) = (before, after) else {
            return Err("its result is no message".to_owned());
        };
        if let Some(key) = new.keys().find(|key| !old.contains_key(*key)) {
            return Err(format!("a message has no key {key}"));
        }
        if let Some(key) = METADATA_KEYS
            .into_iter()
            .chain(["brokerName", "queueId"])
            .find(|key| changed(key).is_some())
        {
            return Err(format!("it changes or leaves out .{key}"));
        }

        let mut edit = Edit::default();
        let parsed = |key, value: &Val| {
            let mut message = Incoming::default();
            message.set(
                key,
                serde_json::from_str(&value.to_string()).map_err(|error| error.to_string())?,
            )?;
            Ok::<_, String>(message.record)
        };
        if let Some(value) = changed("body") {
            // A path such as `.body.id` would turn the `null` of such a body into a new object.
            if str::from_utf8(body).is_err() && changed("bodyHex").is_none() {
                return Err(NOT_TEXT.to_owned());
            }
            // A body that is a JSON string keeps its quotes.
            let is_quoted = matches!(json_value(body), Some(Val::TStr(_)));
            let text = if is_quoted { value.to_string().into_bytes() } else { body_of(&value) };
            edit.body = Some(match &self.decoder {
                Some(decoder) => decoder.encode(text)?,
                None => text,
            });
        } else if let Some(digits) = changed("bodyHex") {
            let bytes = parsed("bodyHex", &digits)?.body;
            edit.body = Some(match &self.decoder {
                Some(decoder) => decoder.encode(bytes)?,
                None => bytes,
            });
        }
        if edit.body.as_ref().is_some_and(Vec::is_empty) {
            return Err("the body is empty".to_owned());
        }

        if let Some(tag) = changed("tag") {
            edit.properties
                .push((property::TAGS.into(), parsed("tag", &tag)?.tag.unwrap_or_default()));
        }
        if let Some(keys) = changed("keys") {
            edit.properties
                .push((property::KEYS.into(), parsed("keys", &keys)?.keys.unwrap_or_default()));
        }
        if let (Some(new), Some(old)) = (changed("properties"), field(before, "properties")) {
            let old = BTreeSet::from_iter(parsed("properties", old)?.properties);
            let new = BTreeSet::from_iter(parsed("properties", &new)?.properties);
            edit.properties
                .extend(old.difference(&new).map(|(name, _)| (name.clone(), String::new())));
            for (name, value) in new.difference(&old) {
                Message::new("", "")
                    .with_property(name, value)
                    .map_err(|error| error.to_string())?;
                edit.properties.push((name.clone(), value.clone()));
            }
        }
        Ok(edit)
    }
}
