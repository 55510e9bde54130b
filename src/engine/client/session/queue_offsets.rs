//! Requests the offsets of a queue or of a consumer group from brokers.

use super::Session;
use crate::error::{ClientError, Result, none_on, unreadable};
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::offsets::{
    EarliestStoreTimeResponseHeader, OffsetResponseHeader, QueryConsumerOffsetHeader,
    SearchOffsetHeader, TopicQueueHeader, UpdateConsumerOffsetHeader,
};
use rmq_protocol::headers::rmq_only::IS_PROGRESS;
use rmq_protocol::names::{GroupName, MessageQueue, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::clock::TimestampMs;

impl Session {
    /// Returns the address of the master that holds `queue`. Fetches the route if needed.
    pub async fn master_of(&self, queue: &MessageQueue) -> Result<String> {
        if let Ok(address) = self.routes.master_address(&queue.broker_name) {
            return Ok(address);
        }
        self.routes.refresh(&self.namesrv, &queue.topic).await?;
        self.routes.master_address(&queue.broker_name)
    }

    /// The first offset of `queue`.
    pub async fn min_offset(&self, queue: &MessageQueue) -> Result<QueueOffset> {
        let request = Request::with_header(RequestCode::GetMinOffset, &queue_header(queue));
        match self.request_offset(queue, &request).await {
            // With ACL 2.0, this request needs `Get`, and a search only `Sub`.
            Err(ClientError::Broker { code: ResponseCode::NoPermission, .. }) => {
                self.search_offset(queue, TimestampMs(0)).await
            }
            result => result,
        }
    }

    /// One past the last offset of `queue`.
    pub async fn max_offset(&self, queue: &MessageQueue) -> Result<QueueOffset> {
        let request = Request::with_header(RequestCode::GetMaxOffset, &queue_header(queue));
        self.request_offset(queue, &request).await
    }

    /// The offset of the message stored nearest to `time`, see `broker.md` 5.5.
    pub async fn search_offset(
        &self,
        queue: &MessageQueue,
        time: TimestampMs,
    ) -> Result<QueueOffset> {
        let topic = queue.topic.clone();
        let queue_id = queue.queue_id;
        let header = SearchOffsetHeader { topic, queue_id, timestamp: time };
        let request = Request::with_header(RequestCode::SearchOffsetByTimestamp, &header);
        self.request_offset(queue, &request).await
    }

    /// Store time of the first message of `queue`, or `None` if the queue is empty.
    pub async fn earliest_store_time(&self, queue: &MessageQueue) -> Result<Option<TimestampMs>> {
        let code = RequestCode::GetEarliestMsgStoreTime;
        let request = Request::with_header(code, &queue_header(queue));
        let (response, address) = self.call_broker_of(queue, &request).await?;
        let header: EarliestStoreTimeResponseHeader =
            response.header().map_err(unreadable(code, &address))?;
        Ok((header.timestamp.0 >= 0).then_some(header.timestamp))
    }

    /// Returns the next offset that `group` will consume in `queue`, or `None` if the group has
    /// committed none. For a queue that still has its first message, brokers may return 0 instead
    /// of `None` (`broker.md` 5.7).
    pub async fn committed_offset(
        &self,
        group: &GroupName,
        queue: &MessageQueue,
    ) -> Result<Option<QueueOffset>> {
        let header = QueryConsumerOffsetHeader {
            consumer_group: group.clone(),
            topic: queue.topic.clone(),
            queue_id: queue.queue_id,
        };
        let request = Request::with_header(RequestCode::QueryConsumerOffset, &header);
        let outcome = self.request_offset(queue, &request).await;
        none_on(ResponseCode::QueryNotFound, outcome)
    }

    /// Commits the next offset that `group` will consume in `queue`. The offset may move backwards.
    pub async fn commit_offset(
        &self,
        group: &GroupName,
        queue: &MessageQueue,
        offset: QueueOffset,
    ) -> Result<()> {
        let mut request = offset_update(group, queue, offset);
        request.fields.set(IS_PROGRESS, true.to_string());
        self.call_broker_of(queue, &request).await.map(drop)
    }

    /// Sends a request to the master that holds `queue`, or to its slaves if the master is
    /// unreachable. Returns the response and the address of the broker that sent it.
    async fn call_broker_of(
        &self,
        queue: &MessageQueue,
        request: &Request,
    ) -> Result<(Frame, String)> {
        let broker = &queue.broker_name;
        let mut addresses = self.routes.addresses_of(broker);
        if addresses.is_empty() {
            self.routes.refresh(&self.namesrv, &queue.topic).await?;
            addresses = self.routes.addresses_of(broker);
        }

        let mut last_error = ClientError::NoBroker { broker: broker.clone() };
        for address in addresses {
            match self.ask(&address, Some(broker), request).await {
                Ok(response) => {
                    if self.routes.broker_address(broker, MASTER_ID).as_ref() != Some(&address) {
                        self.record_slave_response(broker);
                    }
                    return Ok((response, address));
                }
                Err(error) if error.is_unreachable() => last_error = error,
                Err(error) => return Err(error),
            }
        }
        Err(last_error)
    }

    async fn request_offset(&self, queue: &MessageQueue, request: &Request) -> Result<QueueOffset> {
        let (response, address) = self.call_broker_of(queue, request).await?;
        let header: OffsetResponseHeader =
            response.header().map_err(unreadable(request.code, &address))?;
        header.offset.ok_or_else(|| {
            ClientError::bad_response(request.code, &address, "the field `offset` is missing")
        })
    }
}

fn queue_header(queue: &MessageQueue) -> TopicQueueHeader {
    TopicQueueHeader { topic: queue.topic.clone(), queue_id: queue.queue_id }
}

pub fn offset_update(group: &GroupName, queue: &MessageQueue, offset: QueueOffset) -> Request {
    let header = UpdateConsumerOffsetHeader {
        consumer_group: group.clone(),
        topic: queue.topic.clone(),
        queue_id: queue.queue_id,
        commit_offset: offset,
    };
    Request::with_header(RequestCode::UpdateConsumerOffset, &header)
}
