//! Applies the filter of the pulling member, and counts the messages that only other members want.
//!
//! Members that pull divide the queues themselves, so a message that the owner of its queue rejects
//! reaches no member.

use crate::Broker;
use crate::filter::message_filter::MessageFilter;
use crate::state::online::consumers::PullerFilters;
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::message::record::Record;
use rmq_protocol::message::sys_flag;
use rmq_store::{ReadResult, ReadStatus};

/// The filters for one pull.
pub struct PullFilters {
    /// Selects what is read.
    pub of_read: MessageFilter,
    /// Selects the messages that the member receives. Set only if other members subscribe differently.
    of_member: Option<MessageFilter>,
}

impl PullFilters {
    /// `checked` is the filter in the header of the pull, or else the newest one of its group.
    pub fn of(
        broker: &Broker,
        connection: u64,
        header: &PullMessageHeader<'_>,
        checked: MessageFilter,
    ) -> Self {
        let known =
            broker.consumers.puller_filters(&header.consumer_group, &header.topic, connection);
        let Some(PullerFilters { own: registered, others }) = known else {
            return Self { of_read: checked, of_member: None };
        };
        // The broker does not evaluate a filter that names a Java class.
        if checked.is_by_class() {
            return Self { of_read: checked, of_member: None };
        }

        let of_member = match header.sys_flag & sys_flag::PULL_SUBSCRIPTION {
            // The broker ignores a heartbeat that a newer heartbeat of the same member has overtaken.
            0 if checked.is_from(connection) || checked.is_same(&registered) => checked,
            // The member's SQL filter is not used while `enablePropertyFilter` is off.
            0 if registered.needs_record() && !broker.config().enable_property_filter => checked,
            0 => registered,
            // The pull carries its own filter.
            _ => checked,
        };

        // The read selects what any member wants, so that `remove_foreign` sees the messages that
        // are lost.
        if others.is_empty() {
            Self { of_read: of_member, of_member: None }
        } else {
            Self { of_read: of_member.or(others.into()), of_member: Some(of_member) }
        }
    }

    /// The tag expression of the member, if it alone decides what the member gets.
    pub fn tags(&self) -> Option<&str> {
        self.of_member.as_ref().unwrap_or(&self.of_read).tags()
    }

    /// Removes the messages that only other members want from `read`, and records them as lost.
    pub fn remove_foreign(
        &self,
        broker: &Broker,
        header: &PullMessageHeader<'_>,
        read: &mut ReadResult,
    ) {
        let Some(of_member) = &self.of_member else { return };
        if read.records.is_empty() {
            return;
        }

        let mut lost = Vec::new();
        for bytes in read.records.extract_if(.., |bytes| !of_member.selects(bytes)) {
            read.total_bytes -= bytes.len();
            // The read compares only the hashes of tags.
            if self.of_read.selects(&bytes) {
                lost.extend(Record::decode(&bytes).map(|record| record.queue_offset));
            }
        }

        if read.records.is_empty() {
            read.status = ReadStatus::NoMatchedMessage;
        }
        let place = (&*header.consumer_group, &*header.topic, header.queue_id);
        broker.loss_counter().count_filtered(place, &lost);
    }
}
