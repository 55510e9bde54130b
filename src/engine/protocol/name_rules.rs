//! Rules for the names of topics and groups, and names with a special meaning (`remoting.md` 3.6
//! and 4.4).
//!
//! The error texts are those of Apache's `TopicValidator` and `Validators`, because users search
//! for them.

use super::names::TopicName;

/// Longest topic, in characters.
pub const MAX_TOPIC_CHARS: usize = 127;
/// Longest group, in characters.
pub const MAX_GROUP_CHARS: usize = 255;

/// Allowed characters, as Apache's error texts show them.
pub const ALLOWED: &str = "^[%|a-zA-Z0-9_-]+$";

/// Topic whose settings new topics inherit.
pub const AUTO_CREATE_TOPIC: &str = "TBW102";
/// Topic that holds delayed messages, with one queue for each delay level.
pub const SCHEDULE_TOPIC: &str = "SCHEDULE_TOPIC_XXXX";
/// Topic that holds messages until the time that their producer has set.
pub const TIMER_TOPIC: &str = "rmq_sys_wheel_timer";
/// Topic with the progress of timer messages.
pub const TIMER_PROGRESS_TOPIC: &str = "rmq_sys_timer_progress";
/// Topic with the progress of groups that acknowledge messages one by one.
pub const POP_PROGRESS_TOPIC: &str = "rmq_sys_pop_progress";
/// Topic with the state records about purged messages.
pub const PURGE_TOPIC: &str = "rmq_sys_purges";
/// Prefix of the topic in which Apache 5 records deliveries and acknowledgements of POP consumers. The
/// name of the cluster follows.
pub const REVIVE_TOPIC_PREFIX: &str = "rmq_sys_REVIVE_LOG_";
/// Prefix of the topics that Apache 5 creates for transactions in RocksDB.
const ROCKSDB_TOPIC_PREFIX: &str = "RMQ_SYS_ROCKSDB_";
/// Topic for benchmarks.
pub const BENCHMARK_TOPIC: &str = "BenchmarkTest";
/// Topic that holds half messages.
pub const HALF_TOPIC: &str = "RMQ_SYS_TRANS_HALF_TOPIC";
/// Topic whose messages mark half messages as finished.
pub const OP_HALF_TOPIC: &str = "RMQ_SYS_TRANS_OP_HALF_TOPIC";
/// Default topic for message traces.
pub const TRACE_TOPIC: &str = "RMQ_SYS_TRACE_TOPIC";
/// Topic that holds half messages which were neither committed nor rolled back after the last
/// check.
pub const CHECK_MAX_TIME_TOPIC: &str = "TRANS_CHECK_MAX_TIME_TOPIC";
/// Topic for self tests.
pub const SELF_TEST_TOPIC: &str = "SELF_TEST_TOPIC";
/// Topic that holds events about pulls with an invalid offset.
pub const OFFSET_MOVED_TOPIC: &str = "OFFSET_MOVED_EVENT";
/// Prefix of further system topics.
pub const SYSTEM_TOPIC_PREFIX: &str = "rmq_sys_";
/// Suffix of a cluster's reply topic.
const REPLY_TOPIC_POSTFIX: &str = "REPLY_TOPIC";
/// Prefix of system groups.
pub const SYSTEM_GROUP_PREFIX: &str = "CID_RMQ_SYS_";

/// What a system topic is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Clients send to it.
    Open,
    /// Only the broker writes to it.
    Events,
    /// Only the broker writes to it, and its progress is an offset in the topic.
    StateLog,
    /// Like [`Purpose::StateLog`], and the messages belong to other topics.
    HoldsMessages,
}

/// The system topics that are the same on every broker. Those without [`SYSTEM_TOPIC_PREFIX`] come
/// first.
const INTERNAL_TOPICS: [(&str, Purpose); 13] = [
    (AUTO_CREATE_TOPIC, Purpose::Open),
    (SCHEDULE_TOPIC, Purpose::HoldsMessages),
    (BENCHMARK_TOPIC, Purpose::Open),
    (HALF_TOPIC, Purpose::HoldsMessages),
    (TRACE_TOPIC, Purpose::Open),
    (OP_HALF_TOPIC, Purpose::StateLog),
    (CHECK_MAX_TIME_TOPIC, Purpose::HoldsMessages),
    (SELF_TEST_TOPIC, Purpose::Events),
    (OFFSET_MOVED_TOPIC, Purpose::Events),
    (TIMER_TOPIC, Purpose::HoldsMessages),
    (TIMER_PROGRESS_TOPIC, Purpose::StateLog),
    (POP_PROGRESS_TOPIC, Purpose::StateLog),
    (PURGE_TOPIC, Purpose::StateLog),
];

/// System topics that are the same on every broker and lack [`SYSTEM_TOPIC_PREFIX`]. The names of
/// the broker and of its cluster, and the reply topic, are system topics too.
pub const SYSTEM_TOPICS: [&str; 9] = {
    let mut names = [""; 9];
    let mut at = 0;
    while at < names.len() {
        names[at] = INTERNAL_TOPICS[at].0;
        at += 1;
    }
    names
};

fn purpose(topic: &str) -> Purpose {
    let row = INTERNAL_TOPICS.iter().find(|(name, _)| *name == topic);
    row.map_or(Purpose::Open, |(_, purpose)| *purpose)
}

/// Whether `topic` holds state of the broker. Its queues are never removed, so that their offsets
/// continue, and default permissions do not allow reading it.
pub fn holds_state(topic: &str) -> bool {
    matches!(purpose(topic), Purpose::StateLog | Purpose::HoldsMessages)
}

/// Group of Apache's command-line tools (`MixAll.TOOLS_CONSUMER_GROUP`). Every broker has it, so a
/// tool that reads messages with it does not create a new group.
pub const TOOLS_GROUP: &str = "TOOLS_CONSUMER";

/// Groups that exist on every broker.
pub const BUILT_IN_GROUPS: [&str; 7] = [
    TOOLS_GROUP,
    "FILTERSRV_CONSUMER",
    "SELF_TEST_C_GROUP",
    "CID_ONS-HTTP-PROXY",
    "CID_ONSAPI_PULL",
    "CID_ONSAPI_PERMISSION",
    "CID_ONSAPI_OWNER",
];

/// Prefix of the names of light queues. They have no route of their own.
pub const LIGHT_QUEUE_PREFIX: &str = "%LMQ%";

/// Error returned for a name that is not allowed. The texts are Apache's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The topic is empty or consists of whitespace.
    #[error("The specified topic is blank.")]
    BlankTopic,
    /// The topic contains characters that are not allowed.
    #[error("The specified topic contains illegal characters, allowing only {ALLOWED}")]
    TopicCharacters,
    /// The topic is longer than [`MAX_TOPIC_CHARS`].
    #[error("The specified topic is longer than topic max length.")]
    TopicTooLong,
    /// The topic is a system topic.
    #[error("The topic[{0}] is conflict with system topic.")]
    SystemTopic(String),
    /// Only the broker may write to the topic.
    #[error("Sending message to topic[{0}] is forbidden.")]
    ClosedTopic(String),
    /// The group is empty or consists of whitespace.
    #[error("the specified group is blank")]
    BlankGroup,
    /// The group contains characters that are not allowed.
    #[error("the specified group[{0}] contains illegal characters, allowing only {ALLOWED}")]
    GroupCharacters(String),
    /// The group is longer than [`MAX_GROUP_CHARS`].
    #[error("the specified group is longer than group max length 255.")]
    GroupTooLong,
}

/// Whether `name` contains characters that are not allowed in topics and groups.
pub fn has_illegal_characters(name: &str) -> bool {
    !name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'%' | b'|' | b'_' | b'-'))
}

fn is_blank(name: &str) -> bool {
    name.chars().all(char::is_whitespace)
}

/// Length as in Java, in UTF-16 code units.
fn java_len(name: &str) -> usize {
    if name.is_ascii() { name.len() } else { name.encode_utf16().count() }
}

/// Checks the name of a topic. The order of the checks is that of Apache's broker.
pub fn check_topic(topic: &str) -> Result<(), NameError> {
    if is_blank(topic) {
        Err(NameError::BlankTopic)
    } else if has_illegal_characters(topic) {
        Err(NameError::TopicCharacters)
    } else if java_len(topic) > MAX_TOPIC_CHARS {
        Err(NameError::TopicTooLong)
    } else {
        Ok(())
    }
}

/// Checks the name of a group, as Apache's clients do.
pub fn check_group(group: &str) -> Result<(), NameError> {
    if is_blank(group) {
        Err(NameError::BlankGroup)
    } else if java_len(group) > MAX_GROUP_CHARS {
        Err(NameError::GroupTooLong)
    } else if has_illegal_characters(group) {
        Err(NameError::GroupCharacters(group.to_owned()))
    } else {
        Ok(())
    }
}

/// Whether `topic` is a system topic on every broker; see [`SYSTEM_TOPICS`].
pub fn is_system_topic(topic: &str) -> bool {
    SYSTEM_TOPICS.contains(&topic)
        || topic.starts_with(SYSTEM_TOPIC_PREFIX)
        || topic.starts_with(ROCKSDB_TOPIC_PREFIX)
}

/// The topic for replies to requests in `cluster`.
pub fn reply_topic(cluster: &str) -> TopicName {
    TopicName::from(format!("{cluster}_{REPLY_TOPIC_POSTFIX}"))
}

/// Whether `topic` is the reply topic of a cluster, with or without a namespace.
pub fn is_reply_topic(topic: &str) -> bool {
    topic.strip_suffix(REPLY_TOPIC_POSTFIX).is_some_and(|cluster| cluster.ends_with('_'))
}

/// Whether the broker stores messages of other topics in `topic`. The property `REAL_TOPIC` of such
/// a message contains its own topic.
pub fn hides_messages(topic: &str) -> bool {
    purpose(topic) == Purpose::HoldsMessages
}

/// Checks that clients may send to `topic`.
pub fn check_open_to_send(topic: &str) -> Result<(), NameError> {
    let is_reserved =
        topic.starts_with(REVIVE_TOPIC_PREFIX) || topic.starts_with(LIGHT_QUEUE_PREFIX);
    if purpose(topic) != Purpose::Open || is_reserved {
        return Err(NameError::ClosedTopic(topic.to_owned()));
    }
    Ok(())
}

/// Whether `group` is a system group. It is created even if automatic creation of groups is
/// disabled.
pub fn is_system_group(group: &str) -> bool {
    group.starts_with(SYSTEM_GROUP_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::{NameError, check_group, check_open_to_send, check_topic, is_system_topic};

    #[test]
    fn topics_are_checked_as_a_broker_does() {
        assert_eq!(check_topic("%RETRY%a|b-c_1"), Ok(()));
        assert_eq!(check_topic(" \t"), Err(NameError::BlankTopic));
        assert_eq!(check_topic("bad topic!"), Err(NameError::TopicCharacters));
        assert_eq!(check_topic("é"), Err(NameError::TopicCharacters));
        assert_eq!(check_topic(&"a".repeat(127)), Ok(()));
        assert_eq!(check_topic(&"a".repeat(128)), Err(NameError::TopicTooLong));
    }

    /// The texts are the remarks in captured responses of 4.9.7 to 10, 17 and 215.
    #[test]
    fn refusals_have_the_texts_of_a_broker() {
        assert_eq!(
            NameError::TopicCharacters.to_string(),
            "The specified topic contains illegal characters, allowing only ^[%|a-zA-Z0-9_-]+$"
        );
        assert_eq!(
            NameError::SystemTopic("SCHEDULE_TOPIC_XXXX".into()).to_string(),
            "The topic[SCHEDULE_TOPIC_XXXX] is conflict with system topic."
        );
        assert_eq!(
            check_open_to_send("SCHEDULE_TOPIC_XXXX").unwrap_err().to_string(),
            "Sending message to topic[SCHEDULE_TOPIC_XXXX] is forbidden."
        );
    }

    #[test]
    fn system_topics_are_closed_or_open() {
        assert!(is_system_topic("TBW102") && is_system_topic("rmq_sys_x"));
        assert!(!is_system_topic("%RETRY%g"));
        assert_eq!(check_open_to_send("TBW102"), Ok(()));
        assert!(check_open_to_send("SELF_TEST_TOPIC").is_err());
    }

    #[test]
    fn groups_are_checked_as_clients_do() {
        assert_eq!(check_group("CID_ONS-HTTP-PROXY"), Ok(()));
        assert_eq!(check_group(""), Err(NameError::BlankGroup));
        assert_eq!(check_group(&"g".repeat(256)), Err(NameError::GroupTooLong));
        assert!(matches!(check_group("a b"), Err(NameError::GroupCharacters(_))));
    }
}
