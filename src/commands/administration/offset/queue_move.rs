//! The change of a consumer group's offset in one queue, as commands plan and show it.

use serde::Serialize;

use super::received::Received;
use rmq_admin::groups::moving::OffsetChange;
use rmq_admin::groups::offset::Place;
use rmq_admin::impl_result_row;
use rmq_admin::servers::outcome::Failure;
use rmq_cli::output::changes::{UNCHANGED, WOULD_CHANGE};
use rmq_cli::output::view::{AnyRow, Column, View};
use rmq_cli::values::or_dash;
use rmq_protocol::names::{BrokerName, MessageQueue, QueueId, QueueOffset, TopicName};

/// Result for a queue whose offset the online members were asked to change.
pub(super) const REQUESTED: &str = "told";

/// A queue in which the offset of a consumer group changes, or would change.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OffsetMove {
    /// The topic.
    pub topic: TopicName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Old offset; null if the group had none.
    pub before: Option<QueueOffset>,
    /// New offset.
    pub after: Option<QueueOffset>,
    /// Number of messages between the two offsets: skipped if positive, consumed again if negative.
    pub by: Option<i64>,
    /// `done`, `told` (online members were asked to change their offsets), `would change`,
    /// `unchanged` or `failed`.
    pub result: &'static str,
    /// Why the offset was not changed.
    pub error: Option<String>,
    #[serde(skip)]
    pub(crate) failure: Option<Failure>,
    /// The offset of the oldest message. A group without an offset has its lag from there on.
    #[serde(skip)]
    oldest: QueueOffset,
    /// The offset after the newest message.
    #[serde(skip)]
    end: QueueOffset,
    /// Number of received messages after the old offset that the change makes due again.
    #[serde(skip)]
    pub(super) reopened: i64,
}

impl_result_row! { OffsetMove: broker_name, failure; }

impl OffsetMove {
    /// Creates the row for a planned change.
    pub fn planned(place: &Place, after: QueueOffset) -> Self {
        let before = place.stored;
        let result = if before == Some(after) { UNCHANGED } else { WOULD_CHANGE };
        let by = before.map(|before| after.since(before));
        let row = Self::failed(place.queue.clone(), None);
        Self { before, after: Some(after), by, result, oldest: place.min, end: place.max, ..row }
    }

    /// Creates the row for a queue whose offsets are not known because of `failure`.
    pub fn failed(queue: MessageQueue, failure: Option<Failure>) -> Self {
        let MessageQueue { topic, broker_name, queue_id } = queue;
        let error = failure.as_ref().map(|failure| failure.message.clone());
        Self {
            topic,
            broker_name,
            queue_id,
            before: None,
            after: None,
            by: None,
            result: "failed",
            error,
            failure,
            oldest: QueueOffset(0),
            end: QueueOffset(0),
            reopened: 0,
        }
    }

    /// Replaces the planned offset by `after`.
    pub(super) fn move_to(&mut self, after: QueueOffset) {
        self.after = Some(after);
        self.by = self.before.map(|before| after.since(before));
        self.result = if self.before == Some(after) { UNCHANGED } else { WOULD_CHANGE };
    }

    /// The offset from which the group has its lag before the change.
    pub(super) fn start(&self) -> QueueOffset {
        self.before.unwrap_or(self.oldest)
    }

    /// Cancels a planned change that would skip messages.
    pub(super) fn keep_from_skipping(&mut self) {
        let skips =
            self.after.is_some() && self.before.is_none_or(|before| Some(before) < self.after);
        if skips {
            self.after = self.before;
            self.by = self.before.map(|_| 0);
            self.result = UNCHANGED;
        }
    }

    /// A group can be ahead of its stored offset. Online members commit late, and a gRPC or POP group
    /// keeps its offset at the first open message. A move to that offset makes the messages after it
    /// due again, so it is a change. So is a move `backward_only` to one of them; it goes to the
    /// offset, and skips no open message.
    pub(super) fn reopen_received(&mut self, received: Received, backward_only: bool) {
        let (Some(before), Some(after)) = (self.before, self.after) else { return };
        let count = match received {
            Received::ByMembers { count } if before < self.end => count,
            Received::BeforeStop { count, acknowledged } if acknowledged > 0 => count,
            Received::ByMembers { .. } | Received::BeforeStop { .. } => return,
        };

        if after == before || (backward_only && (before..before.plus(count)).contains(&after)) {
            self.after = Some(before);
            self.by = Some(0);
            self.result = WOULD_CHANGE;
            self.reopened = match received {
                Received::ByMembers { count } => count,
                Received::BeforeStop { acknowledged, .. } => acknowledged,
            };
        }
    }

    /// Whether [`OffsetMove::reopen_received`] can change this row.
    pub(super) fn may_reopen(&self, backward_only: bool) -> bool {
        self.by.is_some_and(|by| by == 0 || (backward_only && by > 0))
    }

    pub fn queue(&self) -> MessageQueue {
        let topic = self.topic.clone();
        let broker_name = self.broker_name.clone();
        MessageQueue { topic, broker_name, queue_id: self.queue_id }
    }

    /// `None` unless the row has this planned `result`.
    pub(super) fn change(&self, result: &str) -> Option<OffsetChange> {
        if self.result != result {
            return None;
        }
        Some(OffsetChange { queue: self.queue(), before: self.before, after: self.after? })
    }

    /// Records the outcome of the change. `success` is the result to show if there is no `failure`.
    pub(super) fn record_outcome(&mut self, success: &'static str, failure: Option<Failure>) {
        self.result = if failure.is_some() { "failed" } else { success };
        self.error = failure.as_ref().map(|failure| failure.message.clone());
        if failure.is_some() {
            self.after = self.before;
            self.by = None;
        }
        self.failure = failure;
    }
}

impl View for OffsetMove {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("TOPIC", |r: &Self| r.topic.to_string()),
            Column::text("BROKER", |r| r.broker_name.to_string()),
            Column::number("QUEUE", |r| r.queue_id.to_string()),
            Column::number("BEFORE", |r| or_dash(r.before)),
            Column::number("AFTER", |r| or_dash(r.after)),
            Column::number("CHANGE", |r| or_dash(r.by.map(|by| format!("{by:+}")))),
            Column::text("RESULT", |r| match &r.error {
                Some(error) => format!("{}: {error}", r.result),
                // Scripts read `told` from the JSON output.
                None if r.result == REQUESTED => "requested".to_owned(),
                None => r.result.to_owned(),
            }),
        ]
    }

    fn name(&self) -> String {
        format!("{}:{}:{}", self.topic, self.broker_name, self.queue_id)
    }

    fn for_console(&self) -> Option<AnyRow> {
        Some(Box::new(self.clone()))
    }
}
