//! Template with the topic, queue and properties that all messages of one `rmq produce` share.

use std::time::Duration;

use super::message_format::Record;
use super::payload::numbered;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_client::error::ClientError;
use rmq_client::produce::outgoing::Message;
use rmq_client::produce::producer::QueueChoice;
use rmq_protocol::message::properties::property;
use rmq_protocol::message::received::split_keys;
use rmq_protocol::names::{QueueId, TopicName};
use rmq_util::clock::TimestampMs;

/// When the broker delivers a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    Now,
    /// After the delay of this level of the broker.
    AfterLevel(i32),
    After(Duration),
    At(TimestampMs),
}

impl Delivery {
    /// Whether the broker must support any time, and not only its delay levels.
    pub fn needs_timers(self) -> bool {
        matches!(self, Self::After(_) | Self::At(_))
    }
}

/// Topic, properties and queue of the messages. In `keys`, values of `properties`, and `hash_key`,
/// `%i` stands for the number of the message, counted from 1.
pub struct Template {
    pub topic: TopicName,
    pub tag: Option<String>,
    pub keys: Vec<String>,
    pub properties: Vec<(String, String)>,
    pub delivery: Delivery,
    /// `None` if `hash_key` or the client chooses the queue.
    pub queue: Option<QueueId>,
    pub hash_key: Option<String>,
}

impl Template {
    /// Creates the message with this number from a record of the input. The tag of the template has
    /// priority over that of the record; keys and properties are combined.
    pub fn message(&self, record: Record, number: u64) -> Result<Message, ClientError> {
        let mut message = Message::new(self.topic.clone(), record.body);
        if let Some(tag) = self.tag.as_ref().or(record.tag.as_ref()) {
            message = message.with_tag(tag);
        }

        let fixed: Vec<String> = self.keys.iter().map(|key| numbered(key, number)).collect();
        let read = record.keys.unwrap_or_default();
        let keys: Vec<&str> = fixed.iter().map(String::as_str).chain(split_keys(&read)).collect();
        if !keys.is_empty() {
            message = message.with_keys(keys);
        }

        for (name, value) in &self.properties {
            message = message.with_property(name, &numbered(value, number))?;
        }
        for (name, value) in &record.properties {
            message = message.with_property(name, value)?;
        }

        match self.delivery {
            Delivery::Now => Ok(message),
            Delivery::AfterLevel(level) => Ok(message.with_delay_level(level)),
            Delivery::After(delay) => {
                message.with_property(property::TIMER_DELAY_MS, &delay.as_millis().to_string())
            }
            Delivery::At(time) => {
                message.with_property(property::TIMER_DELIVER_MS, &time.to_string())
            }
        }
    }

    /// Like [`Template::choice`], with the fields of `message` in the hash key.
    pub(super) fn choice_for(&self, message: &Message, number: u64) -> CommandResult<QueueChoice> {
        match (self.queue, &self.hash_key) {
            (None, Some(key)) => Ok(QueueChoice::HashKey(with_fields_of(key, message, number)?)),
            _ => Ok(self.choice(number)),
        }
    }

    /// Returns the queue for the message with this number.
    pub fn choice(&self, number: u64) -> QueueChoice {
        match (self.queue, &self.hash_key) {
            (Some(id), _) => QueueChoice::Id(id),
            (None, Some(key)) => QueueChoice::HashKey(numbered(key, number)),
            (None, None) => QueueChoice::Any,
        }
    }
}

/// A piece of a text in which fields of a message can stand.
enum Piece<'t> {
    Text(&'t str),
    Number,
    /// `written` is the field as the user has written it.
    Property {
        name: &'t str,
        written: &'t str,
    },
}

/// Splits the first piece off `text`, which is not empty.
fn first_piece(text: &str) -> (Piece<'_>, &str) {
    if let Some((name, rest)) = text.strip_prefix("%p{").and_then(|rest| rest.split_once('}')) {
        return (Piece::Property { name, written: &text[..text.len() - rest.len()] }, rest);
    }
    match text.split_at_checked(2) {
        Some(("%%", rest)) => (Piece::Text("%"), rest),
        Some(("%i", rest)) => (Piece::Number, rest),
        Some((written @ "%k", rest)) => (Piece::Property { name: property::KEYS, written }, rest),
        Some((written @ "%g", rest)) => (Piece::Property { name: property::TAGS, written }, rest),
        _ => {
            let next_mark = text.match_indices('%').map(|(at, _)| at).find(|at| *at > 0);
            let (plain, rest) = text.split_at(next_mark.unwrap_or(text.len()));
            (Piece::Text(plain), rest)
        }
    }
}

fn pieces(mut text: &str) -> impl Iterator<Item = Piece<'_>> {
    std::iter::from_fn(move || {
        if text.is_empty() {
            return None;
        }
        let (piece, rest) = first_piece(text);
        text = rest;
        Some(piece)
    })
}

/// Whether `text` refers to a property of the message, such as its keys or its tag.
pub(super) fn has_fields(text: &str) -> bool {
    pieces(text).any(|piece| matches!(piece, Piece::Property { .. }))
}

/// Like [`numbered`], and replaces `%k`, `%g` and `%p{NAME}` by the keys, the tag and a property of `message`.
/// Fails if the message lacks one of them: it would share a queue with all others that do.
pub(super) fn with_fields_of(text: &str, message: &Message, number: u64) -> CommandResult<String> {
    let mut result = String::new();
    for piece in pieces(text) {
        match piece {
            Piece::Text(plain) => result.push_str(plain),
            Piece::Number => result.push_str(&number.to_string()),
            Piece::Property { name, written } => {
                let value = message.property(name).filter(|value| !value.is_empty());
                result.push_str(value.ok_or_else(|| {
                    CommandError::failed(format!("message {number} has no value for `{written}`"))
                        .hint(
                            "with -f '%k,%v', each line has a key and a body; %% is a percent sign",
                        )
                })?);
            }
        }
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::{Message, has_fields, with_fields_of};

    #[test]
    fn fields_of_the_message_replace_their_marks() {
        let message = Message::new("T", "body")
            .with_keys(["k1"])
            .with_tag("A")
            .with_property("shop", "%i")
            .unwrap();
        let filled = with_fields_of("%k/%g/%p{shop}/%i %%k 订%单 %p{ 9%", &message, 7).unwrap();
        assert_eq!(filled, "k1/A/%i/7 %k 订%单 %p{ 9%");
        assert!(with_fields_of("%p{other}", &message, 7).is_err());
        assert!(has_fields("a-%k") && !has_fields("%%k-%i"));
    }
}
