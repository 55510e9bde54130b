//! Fields that only rmq has: for repairs, snapshots, purges, policies and the ledger of losses.

use crate::names::{GroupName, PhysicalOffset, QueueId, QueueOffset, TopicName};
use crate::request::header_macro::header;
use rmq_util::clock::TimestampMs;

/// With this field, GET_BROKER_RUNTIME_INFO (28) has the statistic of the same name.
pub const RMQ_VERSION: &str = "rmqVersion";
/// With this field, UPDATE_CONSUMER_OFFSET (15) reports progress, also from a client that is no member.
pub const IS_PROGRESS: &str = "isProgress";
/// With this field, UPDATE_CONSUMER_OFFSET (15) gets its response before the move is saved. Saving writes all offsets.
pub const SAVE_LATER: &str = "saveLater";
/// With this field, UPDATE_CONSUMER_OFFSET (15) gets its response when all offsets of the group are saved.
pub const SAVE_ALL: &str = "saveAll";
/// With this field, QUERY_MESSAGE (12) can return more than `maxMsgsNumBatch` messages. In the response, it says
/// whether further ones match.
pub const HAS_MORE: &str = "hasMore";
/// With this field, UPDATE_BROKER_CONFIG (25) never takes `brokerIP1` and `listenPort` as an address to announce.
pub const AT_NEXT_START: &str = "atNextStart";
/// With this field, GET_SUBSCRIPTIONGROUP_CONFIG (352) does not create a missing group.
pub const EXISTING_ONLY: &str = "existingOnly";
/// In the response to such a request: the milliseconds since the broker has created the group.
pub const CREATED_AGO: &str = "createdAgo";
/// With this field, the response to GET_ALL_TOPIC_CONFIG (21) also has the ages of the topics.
pub const WITH_AGES: &str = "withAges";

/// With this field, FORGET_BROKER (51127) also applies to the next stop of a master that is read-only.
pub const IS_RETIRED: &str = "isRetired";
/// With this field, FORGET_BROKER (51127) only records that a read-only master has no unread messages.
pub const IS_DRAINED: &str = "isDrained";

header! {
    /// The snapshots that have pages (51121, 51128, 51132, 51133, 51137 to 51139).
    SnapshotPageHeader {
        /// The last name of the previous response.
        after: Option<String> = "after",
    }
}

header! {
    /// CHECK_RIGHTS (51140). The other fields and the body are those of the request in question.
    CheckRightsHeader {
        request_code: i32 = "requestCode",
    }
}

/// With this field, END_TRANSACTION (37) is the decision of an operator, which the audit log records.
pub const BY_OPERATOR: &str = "byOperator";

header! {
    /// FAST_FORWARD (51146).
    FastForwardHeader {
        /// Milliseconds by which each waiting item advances.
        time_ms: i64 = "timeMs",
    }
}

header! {
    /// SURVEY_EVENTS (51141).
    EventsHeader {
        /// The earliest time.
        from: TimestampMs = "from",
        /// Only events before this time.
        until: Option<TimestampMs> = "until",
        /// Only events about this topic.
        topic: Option<TopicName> = "topic",
        /// Only events about this consumer group.
        group: Option<GroupName> = "group",
        /// Maximum number of events.
        count: i32 = "count",
    }
}

header! {
    /// SURVEY_KEY (51139).
    KeySearchHeader {
        /// A key or the unique id of a message.
        key: String = "key",
    }
}

header! {
    /// ACKNOWLEDGE_LOSSES (51124).
    AcknowledgeLossesHeader {
        /// The consumer group.
        group: GroupName = "group",
        /// The time of the last loss that the operator has seen.
        until: TimestampMs = "until",
        /// Only the losses in this topic.
        topic: Option<TopicName> = "topic",
        /// Only the losses with this cause.
        cause: Option<String> = "cause",
    }
}

header! {
    /// SURVEY_MESSAGE (51123) and UNBLOCK_QUEUE (51125).
    MessageOfGroupHeader {
        /// The consumer group.
        group: GroupName = "group",
        /// The topic in which the message is stored.
        topic: TopicName = "topic",
        /// Its queue.
        queue_id: QueueId = "queueId",
        /// Its offset in the queue.
        offset: QueueOffset = "offset",
    }
}

/// With this field, GET_BROKER_RUNTIME_INFO (28) has a key of the same name with the changes of the
/// configuration that slaves copy, as JSON.
pub const CHANGED_SETTINGS: &str = "rmqChangedSettings";

/// With this field, GET_BROKER_RUNTIME_INFO (28) also has the statistics about damage that are 0.
pub const ALL_DAMAGE_STATS: &str = "damage";

header! {
    /// READ_LOG (51110). The body of the response has the bytes. It is shorter if they are many, and empty if
    /// the broker does not have them.
    ReadLogHeader {
        /// Offset of the first byte.
        offset: PhysicalOffset = "offset",
        /// Number of bytes.
        length: i64 = "length",
    }
}

header! {
    /// PURGE_TOPIC (51129) and PREVIEW_PURGE (51130). Without further fields, they mean all messages.
    PurgeHeader {
        /// The topic.
        topic: TopicName = "topic",
        /// Only this queue.
        queue_id: Option<QueueId> = "queueId",
        /// Only the messages before this offset.
        offset: Option<QueueOffset> = "offset",
        /// Only the messages that were stored before this time.
        timestamp: Option<TimestampMs> = "timestamp",
    }
}

header! {
    /// SET_POLICY (51131).
    SetPolicyHeader {
        /// `topic`, `group` or `account`.
        kind: String = "ownerKind",
        /// Its name.
        name: String = "owner",
        /// `+name=value` and `-name`, separated by commas.
        changes: String = "attributes",
    }
}
