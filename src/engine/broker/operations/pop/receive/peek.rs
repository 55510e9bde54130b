//! Waits until a consumer could receive messages, without taking any.
//!
//! The check reads no message. It can therefore report messages that the filter then rejects, or that wait
//! for an earlier message of their message group, but it misses none.

use std::future::ready;
use std::sync::Arc;

use super::{ReceiveOptions, Request, SearchResult, Subscription, admitted};
use crate::Broker;
use crate::operations::pop::roster::roster;
use crate::state::pop::Progress;
use crate::state::pop::cursor::{Cursor, PlanRequest};
use rmq_protocol::frame::Response;
use rmq_protocol::names::ClientId;
use rmq_remoting::connection::Connection;

/// Like [`super::receive`], but takes no messages.
pub async fn until_deliverable(
    broker: &Arc<Broker>,
    subscription: Subscription<'_>,
    options: ReceiveOptions,
    connection: &Arc<Connection>,
) -> Result<Option<()>, Response> {
    let time = options.arrived..options.deadline;
    let request = admitted(broker, subscription, options, connection).await?;
    request.poll(connection, time, || ready(request.peek())).await
}

impl Request {
    fn peek(&self) -> SearchResult<()> {
        let retries = std::iter::once(&self.retries).chain(&self.inherited);
        let retries = retries
            .filter(|retries| self.has_retries(retries) && !self.is_pulled_by_member(retries));

        let mut next_visible = None;
        for progress in retries.chain([&self.main]) {
            match self.peek_in(progress) {
                Ok(()) => {
                    // The client may take from another broker instead.
                    self.main.wake();
                    return Ok(());
                }
                Err(time) => next_visible = time.into_iter().chain(next_visible).min(),
            }
        }
        Err(next_visible)
    }

    fn peek_in(&self, progress: &Arc<Progress>) -> SearchResult<()> {
        let broker = &self.broker;
        let roster = roster(broker, &self.main);
        let asker = PlanRequest {
            recipient: &self.recipient,
            selection: self.selection_in(progress),
            place: roster.as_ref().map(|roster| roster.place_of(&self.filter)),
        };
        let is_online = |client: &ClientId| broker.consumers.is_present(&progress.group, client);

        let mut next_visible = None;
        for id in self.queues(progress) {
            let plan = |cursor: &mut Cursor| cursor.plan(broker.pops.now(), 1, asker, &is_online);
            // A receive gives the group its cursor.
            let Some(plan) = progress.update(&broker.offsets, id, plan) else { return Ok(()) };
            // A receive also resets a cursor that is beyond the end of its queue.
            let has_new =
                plan.capacity > 0 && plan.next != broker.store.max_offset(&progress.topic, id);
            if has_new || !plan.again.is_empty() {
                return Ok(());
            }
            next_visible = plan.next_visible.into_iter().chain(next_visible).min();
        }
        Err(next_visible)
    }
}
