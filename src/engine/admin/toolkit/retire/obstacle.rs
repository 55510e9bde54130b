//! Decides which messages stay on a retiring broker until they are consumed there.

/// Why messages are waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    Transaction,
    /// This broker, or each other master, is one of Apache or of an earlier rmq.
    OtherBroker,
    NoTimers,
    InOrder,
    Forbidden,
    NoRetries,
    NoRetryQueue,
    Broadcast,
    OfflineBroadcast,
    NoReader,
    WasInOrder,
    OrderedTopic,
    HasLeft,
    RetriesUnknown,
}

impl Obstacle {
    pub fn words(self) -> &'static str {
        match self {
            Self::Transaction => "only their producers can end them",
            Self::OtherBroker => "a move needs this version of rmq on both brokers",
            Self::NoTimers => "no other master has timerWheelEnable",
            Self::InOrder => "the group consumes in order",
            Self::Forbidden => "the group may not read the topic",
            Self::NoRetries => "the group does not read its retry topic",
            Self::NoRetryQueue => "no other master has a retry queue for the group",
            Self::Broadcast => "each member must consume them here",
            Self::OfflineBroadcast => "the group broadcasts, and is offline",
            Self::NoReader => "no consumer group has read the topic",
            Self::WasInOrder => "the group has consumed in order",
            Self::OrderedTopic => "the topic is ordered",
            Self::HasLeft => "the members no longer share this topic",
            Self::RetriesUnknown => "the group is not known to read its retry topic",
        }
    }

    /// Whether an operator can overrule it.
    pub fn is_doubt(self) -> bool {
        matches!(self, Self::WasInOrder | Self::OrderedTopic | Self::HasLeft | Self::RetriesUnknown)
    }
}

/// How a group reads a topic. Its unread messages would move to its retry topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) is_in_order: bool,
    pub(super) was_in_order: bool,
    pub(super) is_forbidden: bool,
    /// Whether no other master has or will get the group with a retry queue.
    pub(super) lacks_retry_queue: bool,
    /// `None` if that is unknown.
    pub(super) reads_retries: Option<bool>,
    pub(super) has_left: bool,
    pub(super) is_topic_ordered: bool,
    /// Whether the operator has named the group.
    pub(super) is_forced: bool,
}

impl Reading {
    pub(super) fn obstacle(self) -> Option<Obstacle> {
        match self {
            // The retry topic is read beside the topic, so new messages would overtake moved ones.
            Self { is_in_order: true, .. } => Some(Obstacle::InOrder),
            // The retry topic would get around the prohibition.
            Self { is_forbidden: true, .. } => Some(Obstacle::Forbidden),
            // The group would never get the messages.
            Self { reads_retries: Some(false), .. } => Some(Obstacle::NoRetries),
            Self { lacks_retry_queue: true, .. } => Some(Obstacle::NoRetryQueue),
            // The remaining cases are doubts, which the operator has settled.
            Self { is_forced: true, .. } => None,
            Self { was_in_order: true, .. } => Some(Obstacle::WasInOrder),
            // The group may not have read from this broker yet.
            Self { is_topic_ordered: true, .. } => Some(Obstacle::OrderedTopic),
            // The listeners would get messages of a topic that they no longer expect.
            Self { has_left: true, .. } => Some(Obstacle::HasLeft),
            Self { reads_retries: None, .. } => Some(Obstacle::RetriesUnknown),
            Self { reads_retries: Some(true), .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Obstacle, Reading};

    const PLAIN: Reading = Reading {
        is_in_order: false,
        was_in_order: false,
        is_forbidden: false,
        lacks_retry_queue: false,
        reads_retries: Some(true),
        has_left: false,
        is_topic_ordered: false,
        is_forced: false,
    };

    #[test]
    fn an_operator_overrules_doubts_and_no_certainty() {
        assert_eq!(PLAIN.obstacle(), None);
        for (reading, expected) in [
            (Reading { is_in_order: true, ..PLAIN }, Obstacle::InOrder),
            (Reading { is_forbidden: true, ..PLAIN }, Obstacle::Forbidden),
            (Reading { reads_retries: Some(false), ..PLAIN }, Obstacle::NoRetries),
            (Reading { is_topic_ordered: true, ..PLAIN }, Obstacle::OrderedTopic),
            (Reading { was_in_order: true, ..PLAIN }, Obstacle::WasInOrder),
            (Reading { lacks_retry_queue: true, ..PLAIN }, Obstacle::NoRetryQueue),
            (Reading { has_left: true, ..PLAIN }, Obstacle::HasLeft),
            (Reading { reads_retries: None, ..PLAIN }, Obstacle::RetriesUnknown),
        ] {
            assert_eq!(reading.obstacle(), Some(expected));
            let forced = Reading { is_forced: true, ..reading }.obstacle();
            assert_eq!(forced.is_none(), expected.is_doubt(), "{expected:?}");
        }
    }
}
