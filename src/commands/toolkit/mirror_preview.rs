//! The rows of `rmq mirror --dry-run`.

use serde::Serialize;

use rmq_admin::toolkit::mirror::Mirror;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::or_dash;

/// What a mirror would do for a topic or a consumer group.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct PreviewRow {
    /// `topic` or `group`.
    kind: &'static str,
    /// Name of the topic or consumer group.
    name: String,
    /// `create`, `add queues`, or `keep` if the target has all that is needed.
    action: &'static str,
    /// Number of queues that the target would get; null for a group.
    new_queues: Option<usize>,
    /// Number of stored messages that would be copied; null for a group.
    messages: Option<u64>,
}

impl PreviewRow {
    pub(super) async fn all_of(mirror: &Mirror) -> Vec<Self> {
        let mut rows = Vec::new();
        for (name, topic) in mirror.preview_topics().await {
            let action = match topic.new_queues {
                0 => "keep",
                new if new == topic.queues => "create",
                _ => "add queues",
            };
            let new_queues = Some(topic.new_queues);
            rows.push(Self {
                kind: "topic",
                name: name.to_string(),
                action,
                new_queues,
                messages: Some(topic.messages),
            });
        }
        for group in mirror.preview_groups() {
            let action = if group.is_new { "create" } else { "keep" };
            rows.push(Self {
                kind: "group",
                name: group.name.to_string(),
                action,
                new_queues: None,
                messages: None,
            });
        }
        rows
    }
}

impl View for PreviewRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("KIND", |r: &Self| r.kind.to_owned()),
            Column::text("NAME", Self::name),
            Column::text("ACTION", |r| r.action.to_owned()),
            Column::number("NEW QUEUES", |r| or_dash(r.new_queues)),
            Column::number("MESSAGES", |r| or_dash(r.messages)),
        ]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}
