//! How long a change waits for consumers to read new queues, and for which.

use std::fmt;
use std::time::Duration;

use rmq_protocol::names::{BrokerName, GroupName, TopicName};

/// Enough for a Java client to fetch the route, to send a heartbeat, and to rebalance.
pub const DEFAULT_WAIT: Duration = Duration::from_secs(120);
/// Pause between two checks of the consumers.
pub(super) const POLL: Duration = Duration::from_millis(500);
/// Time between two reports of the awaited groups.
pub(super) const REPORT_PAUSE: Duration = Duration::from_secs(20);

/// How long to wait for consumers, and for which.
pub struct ConsumerWait {
    pub limit: Duration,
    /// Groups that are not waited for. `*` stands for all.
    pub skipped: Vec<GroupName>,
}

impl ConsumerWait {
    pub(super) fn skips_all(&self) -> bool {
        self.skipped.iter().any(|group| **group == *"*")
    }

    pub(super) fn skips(&self, group: &GroupName) -> bool {
        self.skips_all() || self.skipped.contains(group)
    }
}

/// A group that is online, and does not read the new queues of a topic yet.
#[derive(Debug)]
pub struct AwaitedGroup {
    pub group: GroupName,
    pub(super) topic: TopicName,
    pub(super) broker: BrokerName,
}

impl fmt::Display for AwaitedGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} on {})", self.group, self.topic, self.broker)
    }
}
