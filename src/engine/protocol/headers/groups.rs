//! Headers of requests about consumer groups (207, 208, 303, 308, 314, 317, 343, 345, 352 and 353).

use crate::names::{GroupName, TopicName};
use crate::request::header_macro::header;

header! {
    /// DELETE_SUBSCRIPTIONGROUP (207).
    DeleteSubscriptionGroupHeader {
        /// Group.
        group_name: GroupName = "groupName",
        /// Whether to delete the offsets of the group too.
        remove_offset: bool = "removeOffset",
    }
}

header! {
    /// GET_CONSUME_STATS (208).
    GetConsumeStatsHeader {
        /// Group.
        consumer_group: GroupName = "consumerGroup",
        /// Topic. Absent or empty for all topics.
        topic: Option<TopicName> = "topic",
    }
}

header! {
    /// QUERY_CONSUME_TIME_SPAN (303).
    QueryConsumeTimeSpanHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Group.
        group: GroupName = "group",
    }
}

header! {
    /// QUERY_CORRECTION_OFFSET (308).
    QueryCorrectionOffsetHeader {
        /// Comma-separated groups to exclude.
        filter_groups: Option<String> = "filterGroups",
        /// Group to compare the result with.
        compare_group: GroupName = "compareGroup",
        /// Topic.
        topic: TopicName = "topic",
    }
}

header! {
    /// CLONE_GROUP_OFFSET (314).
    CloneGroupOffsetHeader {
        /// Group to copy from.
        src_group: GroupName = "srcGroup",
        /// Group to copy to.
        dest_group: GroupName = "destGroup",
        /// Topic. Absent or empty for all topics.
        topic: Option<TopicName> = "topic",
        /// Whether to include topics to which the members of the source group are not subscribed.
        offline: bool = "offline",
    }
}

header! {
    /// GET_BROKER_CONSUME_STATS (317).
    GetBrokerConsumeStatsHeader {
        /// Whether to include ordered topics only.
        is_order: bool = "isOrder",
    }
}

header! {
    /// QUERY_TOPICS_BY_CONSUMER (343) and GET_SUBSCRIPTIONGROUP_CONFIG (352).
    GroupHeader {
        /// Group.
        group: GroupName = "group",
    }
}

header! {
    /// QUERY_SUBSCRIPTION_BY_CONSUMER (345) and UPDATE_AND_GET_GROUP_FORBIDDEN (353).
    GroupTopicHeader {
        /// Group.
        group: GroupName = "group",
        /// Topic.
        topic: TopicName = "topic",
        /// For 353: whether the group may read the topic from now on.
        readable: Option<bool> = "readable",
    }
}
