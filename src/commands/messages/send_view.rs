//! Defines how commands print the results of sent messages.

use serde::Serialize;

use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::output::view::{AnyRow, Column, View};
use rmq_cli::values::counted;
use rmq_client::produce::producer::{SendResult, SendStatus};
use rmq_client::produce::transaction::LocalState;
use rmq_protocol::names::{BrokerName, QueueId, QueueOffset, TopicName};

/// A sent message or batch.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SendView {
    /// SEND_OK, or which flush or replication did not finish in time.
    pub send_status: &'static str,
    /// Message id that the producer assigned; several ids of a batch are separated by commas.
    pub msg_id: String,
    /// Offset id: the broker's address and the offset in its commit log; several ids of a batch are
    /// separated by commas.
    pub(crate) offset_msg_id: String,
    /// The topic.
    pub topic: TopicName,
    /// Name of the broker.
    pub broker_name: BrokerName,
    /// Id of the queue.
    pub queue_id: QueueId,
    /// Offset in the queue.
    pub(crate) queue_offset: QueueOffset,
    /// Result of the transaction, as in Java's `LocalTransactionState`: `COMMIT_MESSAGE`,
    /// `ROLLBACK_MESSAGE` or `UNKNOW`; missing without a transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) transaction_state: Option<&'static str>,
}

impl From<SendResult> for SendView {
    fn from(result: SendResult) -> Self {
        Self {
            send_status: result.status.name(),
            msg_id: result.msg_id,
            offset_msg_id: result.offset_msg_id,
            topic: result.queue.topic,
            broker_name: result.queue.broker_name,
            queue_id: result.queue.queue_id,
            queue_offset: result.queue_offset,
            transaction_state: None,
        }
    }
}

impl SendView {
    /// Creates the view of a half message whose transaction ended with `state`.
    pub fn in_transaction(half: SendResult, state: LocalState) -> Self {
        Self { transaction_state: Some(state.name()), ..Self::from(half) }
    }

    /// Like [`SendView::line`] if that fits into `width` columns, otherwise a short form.
    pub(crate) fn line_within(&self, width: usize) -> String {
        let Self { send_status, msg_id, broker_name, queue_id, queue_offset, .. } = self;
        let line = self.line();
        if line.len() <= width + 1 {
            return line;
        }
        format!("{send_status}  {msg_id}  {broker_name}:{queue_id}@{queue_offset}\n")
    }

    /// Formats the result like Java's `SendResult.toString` (`mqadmin.md` 7.2), with a newline.
    pub fn line(&self) -> String {
        format!(
            "SendResult [sendStatus={}, msgId={}, offsetMsgId={}, messageQueue=MessageQueue \
             [topic={}, brokerName={}, queueId={}], queueOffset={}]\n",
            self.send_status,
            self.msg_id,
            self.offset_msg_id,
            self.topic,
            self.broker_name,
            self.queue_id,
            self.queue_offset
        )
    }
}

/// Counts the messages that a broker has stored without the flush or the copy that it promises.
#[derive(Default)]
pub(crate) struct Unsecured {
    count: u64,
    /// The broker and the status of the first one.
    first: Option<String>,
}

impl Unsecured {
    pub(crate) fn add(&mut self, sent: &SendView, messages: u64) {
        if sent.send_status != SendStatus::SendOk.name() {
            self.count += messages;
            self.first.get_or_insert_with(|| format!("{}: {}", sent.broker_name, sent.send_status));
        }
    }

    /// The result of a command that has sent all its messages.
    pub(crate) fn conclude(&self) -> CommandResult {
        let Some(first) = &self.first else { return Ok(()) };
        let some = counted(self.count, "message");
        let headline =
            format!("all messages are stored, but {some} without the promised flush or copy");
        Err(CommandError::new(Kind::Partial, headline)
            .because(first)
            .hint("do not send them again; `rmq doctor` finds the cause"))
    }
}

impl View for SendView {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("STATUS", |v: &Self| v.send_status.to_owned()),
            Column::text("ID", |v| v.msg_id.clone()),
            Column::text("BROKER", |v| v.broker_name.to_string()),
            Column::number("QUEUE", |v| v.queue_id.to_string()),
            Column::number("OFFSET", |v| v.queue_offset.to_string()),
        ]
    }

    fn name(&self) -> String {
        self.msg_id.clone()
    }

    fn for_console(&self) -> Option<AnyRow> {
        Some(Box::new(self.clone()))
    }
}
