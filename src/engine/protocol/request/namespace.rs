//! Reads and removes the namespace that a Java client with `namespaceV2` names in each request.
//!
//! Such a client knows only plain names. On a broker, a name in a namespace is `NAMESPACE%NAME`, and the
//! retry topic of such a group is `%RETRY%NAMESPACE%NAME`.

use bytes::Bytes;

use super::ext::FieldList;
use crate::frame::Frame;
use crate::message::properties::{property, property_value, with_properties};
use crate::message::record::{Record, split_log};
use crate::names::{RETRY_TOPIC_PREFIX, check_len};

/// Header field with the name of the namespace.
const NAME: &str = "ns";
/// Header field that says whether [`NAME`] counts.
const IS_NAMED: &str = "nsd";

/// The header fields of requests that name a consumer group.
pub const GROUP_FIELDS: [&str; 2] = ["consumerGroup", "group"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Namespace(String);

impl Namespace {
    /// The namespace that `request` names.
    pub fn of(request: &Frame) -> Option<Self> {
        // Most requests have none, and a search is much faster than decoding their fields.
        memchr::memmem::find(request.encoded_fields(), IS_NAMED.as_bytes())?;
        let field = |name| request.fields().get(name).ok().flatten();
        let name = field(NAME).filter(|name| !name.is_empty() && check_len(name).is_ok())?;
        field(IS_NAMED)?.eq_ignore_ascii_case("true").then(|| Self(name.into_owned()))
    }

    /// Removes the namespace from the `fields` of a request whose names are resolved.
    pub fn remove_from(fields: &mut FieldList) {
        fields.0.retain(|(name, _)| name != NAME && name != IS_NAMED);
    }

    /// The name that the topic or group `name` has in this namespace.
    pub fn full(&self, name: &str) -> String {
        match name.strip_prefix(RETRY_TOPIC_PREFIX) {
            Some(group) => format!("{RETRY_TOPIC_PREFIX}{}%{group}", self.0),
            None => format!("{}%{name}", self.0),
        }
    }

    /// The opposite of [`Namespace::full`]; `None` if `name` is not in this namespace.
    pub fn plain(&self, name: &str) -> Option<String> {
        let prefix = if name.starts_with(RETRY_TOPIC_PREFIX) { RETRY_TOPIC_PREFIX } else { "" };
        let plain = name[prefix.len()..].strip_prefix(&self.0)?.strip_prefix('%')?;
        Some(format!("{prefix}{plain}"))
    }

    /// Whether `topic` is in another namespace.
    pub fn excludes(&self, topic: &str) -> bool {
        let name = topic.strip_prefix(RETRY_TOPIC_PREFIX).unwrap_or(topic);
        name.split_once('%')
            .is_some_and(|(namespace, _)| !namespace.is_empty() && namespace != self.0)
    }

    /// Appends `frame`, which a broker sends to a client of this namespace, with plain names.
    pub fn write_plain(&self, frame: &Frame, out: &mut Vec<u8>) {
        let mut fields = frame.fields().to_list().unwrap_or_default();
        for (name, value) in &mut fields.0 {
            if (name == "topic" || GROUP_FIELDS.contains(&&**name))
                && let Some(plain) = self.plain(value)
            {
                *value = plain;
            }
        }
        let body = self.plain_queues(frame.body()).or_else(|| self.plain_records(frame.body()));
        frame.write_with(&fields, &body.map_or_else(|| frame.body_bytes(), Bytes::from), out);
    }

    /// `None` unless `body` is JSON. Brokers write it without spaces, and names need no escapes.
    fn plain_queues(&self, body: &[u8]) -> Option<Vec<u8>> {
        let mut json = str::from_utf8(body).ok().filter(|text| text.starts_with('{'))?.to_owned();
        for prefix in ["", RETRY_TOPIC_PREFIX] {
            let plain = format!(r#""topic":"{prefix}"#);
            json = json.replace(&format!("{plain}{}%", self.0), &plain);
        }
        Some(json.into_bytes())
    }

    /// `None` unless `body` consists of records.
    fn plain_records(&self, body: &[u8]) -> Option<Vec<u8>> {
        let mut plain = Vec::with_capacity(body.len());
        let mut read = 0;
        for bytes in split_log(body) {
            read += bytes.len();
            let record = Record::decode(bytes).ok()?;
            let topic = self.plain(record.topic);
            let retried = property_value(record.properties, property::RETRY_TOPIC);
            let properties = retried.and_then(|topic| self.plain(topic)).map(|topic| {
                with_properties(record.properties, &[(property::RETRY_TOPIC, Some(&topic))])
            });
            let topic = topic.as_deref().unwrap_or(record.topic);
            let properties = properties.as_deref().unwrap_or(record.properties);
            Record { topic, properties, ..record }.encode_in_any_format(&mut plain).ok()?;
        }
        (read == body.len()).then_some(plain)
    }
}

impl std::fmt::Display for Namespace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::Namespace;

    #[test]
    fn names_go_into_a_namespace_and_back() {
        let dev = Namespace("dev".to_owned());
        for (plain, full) in [("Orders", "dev%Orders"), ("%RETRY%billing", "%RETRY%dev%billing")] {
            assert_eq!(dev.full(plain), full);
            assert_eq!(dev.plain(full).as_deref(), Some(plain));
            assert!(dev.plain(plain).is_none() && !dev.excludes(plain) && !dev.excludes(full));
        }
        assert!(dev.plain("develop%Orders").is_none() && dev.excludes("develop%Orders"));
    }
}
