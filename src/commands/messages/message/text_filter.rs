//! The options that select messages by tag, key, and a text in the body.

use rmq_protocol::bodies::groups::heartbeat::tags_of;
use rmq_protocol::message::received::ReceivedMessage;

#[derive(Debug, clap::Args)]
pub struct TextFilter {
    /// Only messages with one of these tags: 'TagA || TagB'
    #[arg(long, value_name = "TAGS")]
    pub tag: Option<String>,
    /// Only messages with this key
    #[arg(long)]
    pub key: Option<String>,
    /// Only messages whose body contains this text
    #[arg(long, value_name = "TEXT")]
    pub body: Option<String>,
}

impl TextFilter {
    pub(crate) fn accepts_tag_and_key(&self, message: &ReceivedMessage) -> bool {
        let has_tag =
            |tags: &str| tags_of(tags).any(|tag| tag == "*" || Some(tag) == message.tags());
        self.tag.as_deref().is_none_or(has_tag)
            && self.key.as_deref().is_none_or(|wanted| message.keys().any(|key| key == wanted))
    }

    /// A protobuf body must be decoded before.
    pub(crate) fn accepts_body(&self, message: &ReceivedMessage) -> bool {
        self.body.as_ref().is_none_or(|text| String::from_utf8_lossy(&message.body).contains(text))
    }
}
