//! Acknowledges the delivered messages of lite topics, and changes how long they are invisible.

use std::sync::Arc;

use crate::Broker;
use crate::operations::pop::acknowledge::Attempt;
use crate::operations::pop::acknowledge::NotAcknowledged;
use crate::operations::pop::receive::LONGEST_INVISIBLE_MS;
use crate::state::lite::Reading;
use crate::state::lite::backlog::{Backlog, in_cursor};
use crate::state::pop::cursor::{Delivery, Recipient, Stale};
use rmq_protocol::bodies::snapshots::LossCause;
use rmq_protocol::light::Digest;
use rmq_protocol::message::receipt_handle::ReceiptHandle;
use rmq_protocol::names::ClientId;

/// The open messages of a lite group.
pub struct LiteDeliveries<'b> {
    pub broker: &'b Broker,
    pub reading: Arc<Reading>,
}

impl LiteDeliveries<'_> {
    /// Returns whether the state records may still list the message as open.
    pub fn acknowledge(&self, handle: &ReceiptHandle) -> Result<bool, NotAcknowledged> {
        self.finish(self.named_by(handle)?)
    }

    pub(super) fn finish(&self, delivery: Delivery) -> Result<bool, NotAcknowledged> {
        let now = self.broker.pops.now();
        self.with_backlog(|backlog| {
            let done = backlog.acknowledge(delivery, now)?;
            self.broker.loss_counter().count_in_lite_topics(
                &self.reading,
                LossCause::Damaged,
                done.missing,
            );
            Ok((done.was_saved, Vec::from_iter(done.freed)))
        })
    }

    /// Hides a delivered message, and with it its name, for `ms` milliseconds from now. Returns its new handle.
    pub fn hide(
        &self,
        handle: ReceiptHandle,
        ms: i64,
        attempt: Attempt,
    ) -> Result<ReceiptHandle, NotAcknowledged> {
        let delivery = self.named_by(&handle)?;
        let pop_time = self.broker.pops.now();
        let invisible_ms = ms.clamp(0, LONGEST_INVISIBLE_MS);
        self.with_backlog(|backlog| {
            let digest = backlog.change(delivery, |cursor| {
                attempt.hide(cursor, delivery, pop_time, invisible_ms)
            })?;
            Ok(((), self.release(backlog, [digest], &Recipient::default())))
        })?;
        Ok(ReceiptHandle { pop_time, invisible_ms, ..handle })
    }

    /// Makes messages visible again that have not reached their consumer.
    pub(super) fn give_back(&self, deliveries: impl Iterator<Item = Delivery>) {
        self.change_even_if_paused(|backlog| {
            let give_back = |delivery: Delivery| {
                backlog.change(delivery, |cursor| cursor.change(delivery, delivery.popped, -1)).ok()
            };
            let names = Vec::from_iter(deliveries.filter_map(give_back));
            self.release(backlog, names, &Recipient::default())
        });
    }

    /// Makes `names` deliverable again if the response to the repeated request of `recipient` has
    /// held them.
    pub(super) fn repeat(&self, names: Vec<Digest>, recipient: &Recipient) {
        self.change_even_if_paused(|backlog| self.release(backlog, names, recipient));
    }

    /// Makes the names deliverable again whose messages have become visible.
    pub(crate) fn release_due(&self) {
        self.change_even_if_paused(|backlog| {
            let due = backlog.due(self.broker.pops.now());
            self.release(backlog, due, &Recipient::default())
        });
    }

    /// Returns the names that have become deliverable.
    fn release(
        &self,
        backlog: &mut Backlog,
        names: impl IntoIterator<Item = Digest>,
        recipient: &Recipient,
    ) -> Vec<Digest> {
        let is_online =
            |client: &ClientId| self.broker.consumers.is_present(&self.reading.group, client);
        let now = self.broker.pops.now();
        names
            .into_iter()
            .filter(|digest| backlog.release(*digest, now, recipient, &is_online))
            .collect()
    }

    fn named_by(&self, handle: &ReceiptHandle) -> Result<Delivery, NotAcknowledged> {
        if handle.broker_name != self.broker.config().broker_name {
            return Err(NotAcknowledged::Foreign);
        }
        let at = handle.physical_offset.ok_or(NotAcknowledged::Stale)?;
        Ok(Delivery::new(in_cursor(at), handle.pop_time, handle.invisible_ms))
    }

    /// Runs `change` for a client, and offers the names that it has freed.
    fn with_backlog<T>(
        &self,
        change: impl FnOnce(&mut Backlog) -> Result<(T, Vec<Digest>), Stale>,
    ) -> Result<T, NotAcknowledged> {
        // The guard delays a hand-over until the change is made.
        let is_ready = self.broker.pops.is_ready.borrow();
        if !*is_ready {
            return Err(NotAcknowledged::NotServing);
        }
        let mut result = Err(NotAcknowledged::Stale);
        self.change_even_if_paused(|backlog| {
            let Ok((value, freed)) = change(backlog) else { return Vec::new() };
            result = Ok(value);
            freed
        });
        result
    }

    /// Runs `change`, also while deliveries are paused, and offers the names that it returns.
    fn change_even_if_paused(&self, change: impl FnOnce(&mut Backlog) -> Vec<Digest>) {
        let Some(mut backlog) = self.reading.live_backlog() else { return };
        let had_capacity = backlog.has_capacity();
        let freed = change(&mut backlog);
        let has_new_capacity = backlog.has_capacity() && !had_capacity;
        drop(backlog);
        if has_new_capacity {
            self.broker.lite.offer_all(&self.reading.group);
        } else if !freed.is_empty() {
            self.broker.lite.offer(&self.reading.group, freed);
        }
    }
}
