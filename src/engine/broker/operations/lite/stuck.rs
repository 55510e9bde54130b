//! Reports the messages that hold up lite topics, and moves them to the dead letters. The functions block.

use super::find::{ReadBudget, find, read};
use crate::Broker;
use crate::operations::lifecycle::confirm_progress;
use crate::operations::pop::receive::not_serving;
use crate::operations::retry::move_to_dead_letters;
use crate::state::lite::Reading;
use crate::state::lite::backlog::{HeldFront, Name};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::snapshots::{HeldLiteTopic, LossCause, StallCause};
use rmq_protocol::frame::Response;
use rmq_protocol::light::lite_place;
use rmq_protocol::message::properties::{property, property_value};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::ClientId;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::StoreError;

/// Maximum number of lite topics of a group in a snapshot.
const MAX_REPORTED: usize = 100;

/// The lite topics whose first messages the members have held for the longest time.
pub fn held_lite_topics(
    broker: &Broker,
    group: &str,
    parent: &str,
) -> Result<Vec<HeldLiteTopic>, StoreError> {
    let Some(reading) = broker.lite.get(parent, group) else { return Ok(Vec::new()) };
    let mut fronts = Vec::from_iter(reading.backlog().held_fronts());
    for front in &mut fronts {
        front.owner.take_if(|owner| !broker.consumers.is_present(&reading.group, owner));
    }
    // A message that only waits for its retry is no obstacle unless others wait behind it.
    fronts.retain(|front| front.owner.is_some() || (front.deliveries > 0 && front.name.count > 1));
    fronts.sort_by_key(|front| front.since);

    let mut held = Vec::new();
    for HeldFront { name, since, deliveries, owner } in fronts.into_iter().take(MAX_REPORTED) {
        // The ledger reports a message that is gone.
        let Ok(stored) = read(broker, name.from)? else { continue };
        let Ok(record) = Record::decode(&stored.record) else { continue };
        // The listener is the cause if an online member has the message, or if the message has been
        // delivered repeatedly.
        let is_in_listener = owner.is_some() || deliveries > 1;
        held.push(HeldLiteTopic {
            name: property_value(record.properties, property::LITE_TOPIC)
                .unwrap_or_default()
                .to_owned(),
            queue_id: stored.queue,
            offset: stored.offset,
            behind_ms: broker.store.now().since(record.store_timestamp).max(0),
            blocked_ms: broker.pops.now().since(since).max(0),
            cause: if is_in_listener { StallCause::Listener } else { StallCause::Unknown },
            // The name of a connection is the client id and two further words.
            holder: owner.and_then(|name| name.rsplitn(3, ' ').last().map(ClientId::from)),
        });
    }
    Ok(held)
}

/// Moves the message `bytes` to the dead letters of `group`, if it is the first unfinished one of its lite
/// topic. The messages that were delivered with it are delivered again. No other lite topic changes.
pub fn unblock(
    broker: &Broker,
    group: &SubscriptionGroupConfig,
    reading: &Reading,
    bytes: &[u8],
) -> Result<(), Response> {
    let failed = |remark: String| Response::refuse(ResponseCode::SystemError, remark);
    let not_first =
        || failed("the message is not the first unfinished one of a lite topic".to_owned());
    if !*broker.pops.is_ready.borrow() {
        return Err(not_serving());
    }

    let record = Record::decode(bytes).map_err(|error| failed(error.to_string()))?;
    let light = lite_place(&record).ok_or_else(not_first)?.name;
    let seen = reading.backlog().name(light.digest).ok_or_else(not_first)?;
    let found = find(broker, light, &seen, ReadBudget::ONE)?;
    if found.start() != record.physical_offset {
        return Err(not_first());
    }

    move_to_dead_letters(broker, group, bytes).map_err(|error| failed(error.to_string()))?;

    let mut backlog = reading.live_backlog().ok_or_else(not_serving)?;
    let Some(name) = backlog.name(light.digest).filter(|name| name.from == seen.from) else {
        return Err(failed(
            "the group has moved meanwhile; the dead letter is a duplicate".to_owned(),
        ));
    };

    broker.loss_counter().count_in_lite_topics(reading, found.gone.cause, found.gone.count);
    broker.loss_counter().count_in_lite_topics(reading, LossCause::Unblocked, 1);
    let left = name.count.saturating_sub(found.gone.count + 1);
    backlog.replace(light.digest, Some(Name::new(found.next, name.last, name.queue, left)));
    drop(backlog);
    // The end of the delivery can also free capacity for other names.
    broker.lite.offer_all(&reading.group);
    // Succeeds only when the new progress is saved.
    confirm_progress(broker, &reading.group, std::slice::from_ref(&reading.parent))
}
