//! Defines the messages that a producer sends, and checks their limits (`remoting.md` 3.3, 3.6).

use bytes::Bytes;

use crate::error::{ClientError, Result};
use crate::session::identity::unique_id;
use rmq_protocol::message::properties::{PROPERTY_SEPARATOR, property, push_property};
use rmq_protocol::message::record::MAX_PROPERTIES_LEN;
use rmq_protocol::name_rules::check_topic;
use rmq_protocol::names::{RETRY_TOPIC_PREFIX, TopicName};

/// Maximum length of a message body in bytes (`maxMessageSize`). Brokers have the same default.
pub const MAX_BODY_LEN: usize = 4 * 1024 * 1024;

/// A message to be sent.
#[derive(Clone, Debug)]
pub struct Message {
    /// Target topic.
    pub topic: TopicName,
    /// Message body, not compressed.
    pub body: Bytes,
    /// Flag for use by applications. RocketMQ does not interpret it.
    pub flag: i32,
    properties: Vec<(String, String)>,
}

impl Message {
    /// Creates a message with a new unique id and without tag, keys or other properties.
    pub fn new(topic: impl Into<TopicName>, body: impl Into<Bytes>) -> Self {
        let properties = vec![(property::UNIQUE_KEY.to_owned(), unique_id())];
        Self { topic: topic.into(), body: body.into(), flag: 0, properties }
    }

    /// Sets the tag. An empty tag removes it.
    pub fn with_tag(self, tag: &str) -> Self {
        self.with_system(property::TAGS, tag)
    }

    /// Sets the business keys, by which the message can be queried.
    pub fn with_keys<K: AsRef<str>>(self, keys: impl IntoIterator<Item = K>) -> Self {
        let keys: Vec<String> = keys.into_iter().map(|key| key.as_ref().to_owned()).collect();
        self.with_system(property::KEYS, &keys.join(" "))
    }

    /// Delays delivery by a delay level. Levels start at 1; 0 means no delay.
    pub fn with_delay_level(self, level: i32) -> Self {
        let level = if level > 0 { level.to_string() } else { String::new() };
        self.with_system(property::DELAY, &level)
    }

    /// Sets whether the broker waits for flush and replication before it responds.
    pub fn with_wait(self, wait: bool) -> Self {
        self.with_system(property::WAIT, if wait { "true" } else { "false" })
    }

    /// Sets an application property.
    ///
    /// # Errors
    /// The name is reserved, or name or value is empty or contains a separator (0x01, 0x02).
    pub fn with_property(self, name: &str, value: &str) -> Result<Self> {
        let problem = if property::RESERVED.contains(&name) {
            "is a reserved name"
        } else if name.trim().is_empty() {
            "is an empty name"
        } else if value.trim().is_empty() {
            "has an empty value"
        } else if [name, value].iter().any(|text| text.contains(['\u{1}', '\u{2}'])) {
            "contains a separator (0x01 or 0x02)"
        } else {
            return Ok(self.with_system(name, value));
        };
        Err(ClientError::Illegal {
            what: "message property",
            value: name.to_owned(),
            problem: problem.to_owned(),
        })
    }

    /// Sets a property without checks; an empty value removes it.
    #[doc(hidden)]
    pub fn with_system(mut self, name: &str, value: &str) -> Self {
        self.properties.retain(|(key, _)| key != name);
        if !value.is_empty() {
            self.properties.push((name.to_owned(), value.to_owned()));
        }
        self
    }

    /// The value of a property.
    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The unique id of the message. Retries of a send keep it.
    pub fn unique_id(&self) -> &str {
        self.property(property::UNIQUE_KEY).unwrap_or_default()
    }

    /// Encodes the properties for the wire.
    #[doc(hidden)]
    pub fn properties_text(&self) -> String {
        let mut text = String::with_capacity(self.properties_len());
        for (name, value) in &self.properties {
            push_property(&mut text, name, value);
        }
        text
    }

    /// Length of the encoded properties in bytes. Each property has two separators.
    fn properties_len(&self) -> usize {
        self.properties.iter().map(|(name, value)| name.len() + value.len() + 2).sum()
    }

    /// Checks the message against the limits of brokers.
    ///
    /// # Errors
    /// The topic name is invalid, the body is empty or longer than 4 MiB, the properties are
    /// longer than 32767 bytes, or a tag or key contains the byte 0x02.
    pub fn check(&self) -> Result<()> {
        check_topic(&self.topic)?;
        let illegal = |problem| ClientError::IllegalMessage {
            topic: self.topic.as_str().to_owned(),
            problem,
        };

        if self.body.is_empty() {
            return Err(illegal("the body is empty".to_owned()));
        }
        // A broker has stored the body of a retry before, compressed or under a higher limit.
        let is_retry = self.property(property::ORIGIN_MESSAGE_ID).is_some();
        if self.body.len() > MAX_BODY_LEN && !is_retry {
            let len = self.body.len();
            return Err(illegal(format!("the body has {len} bytes, at most {MAX_BODY_LEN} fit")));
        }

        for (name, value) in &self.properties {
            if value.contains(PROPERTY_SEPARATOR) {
                return Err(illegal(format!("the value of {name} contains the separator 0x02")));
            }
        }
        let properties = self.properties_len();
        if properties > MAX_PROPERTIES_LEN {
            return Err(illegal(format!(
                "the properties have {properties} bytes, at most {MAX_PROPERTIES_LEN} fit"
            )));
        }
        Ok(())
    }

    /// Returns why the message cannot be part of a batch, or `None` if it can.
    #[doc(hidden)]
    pub fn batch_obstacle(&self) -> Option<&'static str> {
        if self.property(property::DELAY).is_some() {
            return Some("a batch cannot be delayed");
        }
        if self.topic.starts_with(RETRY_TOPIC_PREFIX) {
            return Some("a batch cannot go to a retry topic");
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::Message;
    use rmq_protocol::message::properties::{properties, property};

    #[test]
    fn properties_are_encoded_as_pairs() {
        let message = Message::new("T", "x")
            .with_tag("A")
            .with_keys(["k1", "k2"])
            .with_delay_level(3)
            .with_delay_level(0)
            .with_property("color", "red")
            .expect("legal");
        let text = message.properties_text();
        let pairs: Vec<_> = properties(&text).collect();
        let id = message.unique_id();
        assert_eq!(
            pairs,
            [(property::UNIQUE_KEY, id), ("TAGS", "A"), ("KEYS", "k1 k2"), ("color", "red")]
        );
    }

    #[test]
    fn reserved_and_broken_properties_are_refused() {
        for (name, value) in [("TAGS", "x"), ("", "x"), ("a", ""), ("a", "x\u{1}y"), ("\u{2}", "x")]
        {
            assert!(Message::new("T", "x").with_property(name, value).is_err(), "{name:?}");
        }
    }

    #[test]
    fn messages_that_brokers_would_refuse_are_refused_before() {
        assert!(Message::new("T", "x").check().is_ok());
        assert!(Message::new("T", "").check().is_err());
        assert!(Message::new("T", vec![0; 4 * 1024 * 1024 + 1]).check().is_err());
        assert!(Message::new("no blanks", "x").check().is_err());
        assert!(Message::new("t".repeat(128), "x").check().is_err());
        let long = Message::new("T", "x").with_property("p", &"v".repeat(32_768)).expect("legal");
        assert!(long.check().is_err());
    }
}
