//! Names of light queues, and the properties with which a record says that it belongs to one
//! (`format.md`, "Light queues").
//!
//! A lite topic is the light queue `%LMQ%$PARENT$NAME`. Its messages are stored in the topic `PARENT`.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::message::properties::{property, property_values, with_properties};
use super::message::record::Record;
use super::message::sys_flag;
use super::name_rules::is_system_topic;
use super::names::{QueueOffset, is_group_topic};

/// Prefix of the names of light queues. They have no route of their own.
pub const LIGHT_QUEUE_PREFIX: &str = "%LMQ%";
const LITE_PREFIX: &str = "%LMQ%$";
/// Stands for an offset until the append thread knows it. Every offset fits into these digits.
pub const UNNUMBERED: &str = "0000000000000000000";

/// Stands for the name of a light queue in memory. It has 128 bits of a cryptographic hash, so that no
/// client can find two names with the same digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Digest([u8; 16]);

impl Digest {
    fn of(parts: &[&str]) -> Self {
        let mut hash = Sha256::new();
        parts.iter().for_each(|part| hash.update(part.as_bytes()));
        let mut digest = [0; 16];
        digest.copy_from_slice(&hash.finalize()[..16]);
        Self(digest)
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Names the light queue of a lite topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LightName<'a> {
    pub parent: &'a str,
    pub digest: Digest,
}

impl<'a> LightName<'a> {
    /// The lite topic `name` of `parent`.
    pub fn lite(parent: &'a str, name: &str) -> Self {
        Self { parent, digest: Digest::of(&[LITE_PREFIX, parent, "$", name]) }
    }

    /// `None` unless `queue` is the full name of a lite topic.
    fn parse(queue: &'a str) -> Option<Self> {
        let (parent, name) = queue.strip_prefix(LITE_PREFIX)?.split_once('$')?;
        Some(Self::lite(parent, name))
    }
}

/// Why a text cannot be the name of a lite topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadLiteName {
    #[error("the name of a lite topic consists of letters, digits, `-` and `_`")]
    Characters,
    #[error("the name of a lite topic may have {0} bytes (maxLiteTopicSize)")]
    TooLong(u64),
}

pub fn check_lite_name(name: &str, longest: u64) -> Result<(), BadLiteName> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if name.len() as u64 > longest {
        return Err(BadLiteName::TooLong(longest));
    }
    if name.is_empty() || !name.bytes().all(is_allowed) {
        return Err(BadLiteName::Characters);
    }
    Ok(())
}

/// The full name of the lite topic `name` of `parent`.
pub fn lite_queue(parent: &str, name: &str) -> String {
    format!("{LITE_PREFIX}{parent}${name}")
}

/// Returns `properties` for a message in the light queue `queue`. Its offset is [`UNNUMBERED`].
pub fn with_place(properties: &str, queue: &str) -> String {
    let changes = [
        (property::INNER_MULTI_DISPATCH, Some(queue)),
        (property::INNER_MULTI_QUEUE_OFFSET, Some(UNNUMBERED)),
    ];
    with_properties(properties, &changes)
}

/// Whether the messages of `topic` can be in light queues. Retries, dead letters and waiting messages are
/// copies, which still have the properties of their originals.
pub fn has_light_queues(topic: &str) -> bool {
    !is_group_topic(topic) && !is_system_topic(topic)
}

/// The place of a message in one light queue.
pub struct Place<'a> {
    pub name: LightName<'a>,
    pub offset: QueueOffset,
    /// The offset as the properties have it.
    pub digits: &'a str,
}

/// The place of `record` in a lite topic, which gets messages only through its parent. Apache can list
/// further light queues in the same properties.
pub fn place<'a>(record: &Record<'a>) -> Option<Place<'a>> {
    // Faster than parsing the properties of every message.
    let may_have_place = record.properties.contains(property::INNER_MULTI_QUEUE_OFFSET)
        && sys_flag::is_queued(record.sys_flag)
        && has_light_queues(record.topic);
    let names = [property::INNER_MULTI_DISPATCH, property::INNER_MULTI_QUEUE_OFFSET];
    let [queues, offsets] = may_have_place.then(|| property_values(record.properties, names))?;
    queues?.split(',').zip(offsets?.split(',')).find_map(|(queue, digits)| {
        let name = LightName::parse(queue).filter(|name| name.parent == record.topic)?;
        let offset = digits.parse().ok().filter(|offset| (0..i64::MAX).contains(offset))?;
        Some(Place { name, offset: QueueOffset(offset), digits })
    })
}

#[cfg(test)]
mod tests {
    use super::{BadLiteName, LightName, check_lite_name, lite_queue};

    #[test]
    fn a_lite_topic_is_a_light_queue_of_its_parent() {
        assert_eq!(lite_queue("P", "x"), "%LMQ%$P$x");
        assert_eq!(LightName::parse("%LMQ%$P$x"), Some(LightName::lite("P", "x")));
        assert_ne!(LightName::lite("P", "x").digest, LightName::lite("Q", "x").digest);
        assert_eq!(LightName::parse("%LMQ%a%b"), None);
    }

    #[test]
    fn names_are_short_and_plain() {
        assert_eq!(check_lite_name("a-B_1", 5), Ok(()));
        assert_eq!(check_lite_name("a-B_12", 5), Err(BadLiteName::TooLong(5)));
        for name in ["", "a,b", "a$b", "a b", "é"] {
            assert_eq!(check_lite_name(name, 5), Err(BadLiteName::Characters), "{name}");
        }
    }
}
