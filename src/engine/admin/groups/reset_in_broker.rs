//! Resets the offsets of a consumer group as the tools of RocketMQ 5 do: the broker moves the group,
//! whether or not it is online, in all queues or in one.

use super::offset::reset_request;
use super::reset::Reset;
use crate::engine::admin::Admin;
use crate::engine::admin::servers::Target;
use crate::engine::admin::servers::maintenance::with_field;
use crate::engine::admin::view::TargetRow;
use crate::engine::client::error::Result;
use crate::engine::protocol::bodies::groups::offsets::ResetOffsetBody;
use crate::engine::protocol::headers::messages::pop::ALL_QUEUES;
use crate::engine::protocol::names::{QueueId, QueueOffset};

impl Admin {
    /// Moves a group in all queues of the broker at `address`. A broker of RocketMQ 4 tells the members
    /// instead, and fails if none is online.
    pub(crate) async fn reset_in_broker(
        &self,
        address: &str,
        reset: &Reset,
    ) -> Result<Vec<TargetRow>> {
        self.reset_queue_in_broker(address, reset, ALL_QUEUES, None).await
    }

    /// Whether the broker at `address` resets single queues. Other brokers ignore the queue in the
    /// request, and reset all.
    pub(crate) async fn resets_single_queues(&self, address: &str) -> Result<bool> {
        let is_of_5 = self.figures_of_5(address).await?.contains_key("brokerActive");
        let rows = self.broker_configs(&Target::Broker(address.to_owned())).await?;
        let mut settings = rows.iter().flat_map(|row| &row.config);
        let is_off = settings.any(|(key, on)| key == "useServerSideResetOffset" && on == "false");
        Ok(is_of_5 && !is_off && rows.iter().all(|row| row.error.is_none()))
    }

    /// Moves a group in one queue to `offset`, or else to the time of `reset`. Ask
    /// [`Admin::resets_single_queues`] first.
    pub(crate) async fn reset_queue_in_broker(
        &self,
        address: &str,
        reset: &Reset,
        queue: QueueId,
        offset: Option<QueueOffset>,
    ) -> Result<Vec<TargetRow>> {
        let request = reset_request(&reset.group, &reset.topic, reset.time, reset.force);
        let request = with_field(request, "queueId", queue);
        let request = with_field(request, "offset", offset.unwrap_or(QueueOffset(-1)));
        let body: ResetOffsetBody = self.body_of(address, None, &request, self.timeout()).await?;
        let rows = body.offset_table.into_iter().map(|(queue, offset)| TargetRow {
            broker_name: queue.broker_name,
            queue_id: queue.queue_id,
            offset,
        });
        Ok(rows.collect())
    }
}
