//! Applies the filters of a group to the messages that were moved into its retry topic.
//!
//! `rmq broker retire` moves all unread messages of a group, which may be offline, without knowing its
//! filters. Members that pull subscribe to everything in their retry topic, and would get them all.

use crate::Broker;
use crate::operations::retry::is_moved_unread;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::RETRY_TOPIC_PREFIX;
use rmq_store::{ReadResult, ReadStatus};

/// Removes the moved messages from `read` that no member would have received from their original topic.
pub fn remove_unwanted(broker: &Broker, header: &PullMessageHeader<'_>, read: &mut ReadResult) {
    let group = &*header.consumer_group;
    if header.topic.strip_prefix(RETRY_TOPIC_PREFIX) != Some(group) || read.records.is_empty() {
        return;
    }
    for bytes in read.records.extract_if(.., |bytes| is_unwanted(broker, group, bytes)) {
        read.total_bytes -= bytes.len();
    }
    if read.records.is_empty() {
        read.status = ReadStatus::NoMatchedMessage;
    }
}

fn is_unwanted(broker: &Broker, group: &str, bytes: &[u8]) -> bool {
    let Ok(record) = Record::decode(bytes) else { return false };
    let topic = property_value(record.properties, property::RETRY_TOPIC);
    let Some(topic) = topic.filter(|_| is_moved_unread(&record)) else { return false };
    let members = broker.consumers.filters(group, topic);
    let mut filters = members.iter().filter_map(|member| member.filter.as_ref()).peekable();
    // Without a known filter, the message is delivered.
    filters.peek().is_some() && !filters.any(|filter| filter.selects(bytes))
}
