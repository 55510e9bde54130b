//! Handles the calls with receipt handles. A handle names the broker that has delivered the message.

use std::sync::Arc;

use super::caller::Call;
use super::durations::{LONGEST_INVISIBLE, duration, ms};
use super::forward;
use super::forward::{RoutedCall, Target};
use super::routes::names::topic_and_group;
use super::status::{CallResponse, not_acknowledged, ok, overall, refused, status};
use crate::Broker;
use crate::operations::blocking::blocking;
use crate::operations::lite::acknowledge::LiteDeliveries;
use crate::operations::pop::acknowledge::Attempt;
use crate::operations::pop::acknowledge::Deliveries;
use crate::operations::pop::receive::not_serving;
use crate::operations::retry::dead_letter_at;
use crate::operations::state_logs::{backlogs, cursors};
use crate::state::pop::Progress;
use rmq_protocol::bodies::faults::Operation;
use rmq_protocol::grpc::calls::{
    AckMessageEntry, AckMessageRequest, AckMessageResponse, AckMessageResultEntry,
    ChangeInvisibleDurationRequest, ChangeInvisibleDurationResponse,
    ForwardMessageToDeadLetterQueueRequest, StatusResponse,
};
use rmq_protocol::grpc::shared::{Code, Resource, Status};
use rmq_protocol::message::receipt_handle::ReceiptHandle;
use rmq_store::RefusedReason;

/// Milliseconds for which a message is invisible while it becomes a dead letter.
const DEAD_LETTER_INVISIBLE_MS: i64 = 30_000;

fn parse(handle: &str) -> Result<ReceiptHandle, Status> {
    let invalid = || status(Code::InvalidReceiptHandle, "the text is not a receipt handle");
    ReceiptHandle::parse(handle).ok_or_else(invalid)
}

/// The names of a topic and a group, if the caller may consume there.
async fn allowed(
    call: &Call,
    topic: &Option<Resource>,
    group: &Option<Resource>,
) -> Result<(String, String), Status> {
    let (topic, group) = topic_and_group(call, topic.as_ref(), group.as_ref()).await;
    call.caller.check_consumer(&topic, &group).map_err(refused)?;
    Ok((topic, group))
}

/// AckMessage. Each series of entries for one broker becomes a separate call.
pub async fn acknowledge(
    call: Call,
    mut request: AckMessageRequest,
) -> Result<AckMessageResponse, Status> {
    let (topic, group) = allowed(&call, &request.topic, &request.group).await?;
    if request.entries.chunk_by(has_same_broker).count() == 1 {
        return Ok(acknowledge_series(&call, &topic, &group, &request).await);
    }

    let all = std::mem::take(&mut request.entries);
    let mut entries = Vec::new();
    for series in Vec::from_iter(all.chunk_by(has_same_broker)) {
        request.entries = series.to_vec();
        entries.extend(acknowledge_series(&call, &topic, &group, &request).await.entries);
    }
    Ok(response_with(entries))
}

fn broker_of(entry: &AckMessageEntry) -> &str {
    ReceiptHandle::broker_in(&entry.receipt_handle).unwrap_or_default()
}

fn has_same_broker(a: &AckMessageEntry, b: &AckMessageEntry) -> bool {
    broker_of(a) == broker_of(b)
}

/// Acknowledges entries that are all for one broker. The response has a result for each.
async fn acknowledge_series(
    call: &Call,
    topic: &str,
    group: &str,
    request: &AckMessageRequest,
) -> AckMessageResponse {
    let entries = &request.entries;
    let routed = RoutedCall {
        name: "AckMessage",
        request,
        topic,
        target: Target::Named(broker_of(&entries[0])),
    };
    let here = || acknowledge_here(call, topic, group, entries);
    let response =
        forward::serve_unary(call, routed, here).await.unwrap_or_else(CallResponse::refused);

    if response.entries.len() == entries.len() {
        return response;
    }
    response_with(entries.iter().map(|entry| result_of(entry, response.status.clone())).collect())
}

fn result_of(entry: &AckMessageEntry, status: Option<Status>) -> AckMessageResultEntry {
    let AckMessageEntry { message_id, receipt_handle } = entry.clone();
    AckMessageResultEntry { message_id, receipt_handle, status }
}

fn response_with(entries: Vec<AckMessageResultEntry>) -> AckMessageResponse {
    AckMessageResponse { status: Some(overall(entries.iter().map(|entry| &entry.status))), entries }
}

/// The unacknowledged messages of a consumer group in an ordinary topic or in lite topics.
enum OpenDeliveries<'a> {
    Shared(Deliveries<'a>),
    Lite(LiteDeliveries<'a>),
}

/// Progress in the state log that the next leader must know.
enum LoggedProgress {
    Cursors(Arc<Progress>),
    Backlogs,
}

impl<'a> OpenDeliveries<'a> {
    fn of(broker: &'a Broker, topic: &'a str, group: &'a str) -> Self {
        let reading =
            if broker.store.light().is_kept() { broker.lite.get(topic, group) } else { None };
        match reading {
            Some(reading) => Self::Lite(LiteDeliveries { broker, reading }),
            None => Self::Shared(broker.deliveries(topic, group)),
        }
    }

    /// Acknowledges a message. Returns its progress if the state log may still list it as open.
    fn acknowledge(&self, handle: &ReceiptHandle) -> Result<Option<LoggedProgress>, Status> {
        let logged = match self {
            Self::Shared(open) => {
                open.acknowledge(handle).map(|progress| progress.map(LoggedProgress::Cursors))
            }
            Self::Lite(open) => open
                .acknowledge(handle)
                .map(|was_saved| was_saved.then_some(LoggedProgress::Backlogs)),
        };
        logged.map_err(not_acknowledged)
    }

    /// Hides a message for `ms` milliseconds from now. Returns its new handle.
    fn hide(
        &self,
        handle: &ReceiptHandle,
        ms: i64,
        attempt: Attempt,
    ) -> Result<ReceiptHandle, Status> {
        let hidden = match self {
            Self::Shared(open) => open.hide(handle.clone(), ms, attempt),
            Self::Lite(open) => open.hide(handle.clone(), ms, attempt),
        };
        hidden.map_err(not_acknowledged)
    }

    fn progress_of(&self, handle: &ReceiptHandle) -> Option<LoggedProgress> {
        match self {
            Self::Shared(open) => open.progress_of(handle).map(LoggedProgress::Cursors),
            Self::Lite(_) => Some(LoggedProgress::Backlogs),
        }
    }
}

impl LoggedProgress {
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Cursors(left), Self::Cursors(right)) => Arc::ptr_eq(left, right),
            (Self::Backlogs, Self::Backlogs) => true,
            _ => false,
        }
    }

    /// Writes the progress to the state log, and returns whether that succeeded. Blocks.
    fn save(&self, broker: &Broker) -> bool {
        match self {
            Self::Cursors(progress) => cursors::save(broker, Some(progress)),
            Self::Backlogs => backlogs::save(broker),
        }
    }
}

async fn acknowledge_here(
    call: &Call,
    topic: &str,
    group: &str,
    entries: &[AckMessageEntry],
) -> Result<AckMessageResponse, Status> {
    let fault = call.fault(Operation::Ack, topic, group).await?;
    let mut results = Vec::with_capacity(entries.len());
    let mut logged = Vec::new();
    let open = OpenDeliveries::of(&call.broker, topic, group);
    for entry in entries {
        let result = parse(&entry.receipt_handle).and_then(|handle| open.acknowledge(&handle));
        let status = match result {
            Ok(progress) => {
                logged.extend(progress);
                ok()
            }
            Err(status) => status,
        };
        results.push(result_of(entry, Some(status)));
    }

    logged.dedup_by(|a, b| a.is_same(b));
    save_in_group(call, logged).await?;
    fault.before_response().await?;
    Ok(response_with(results))
}

/// In a failover group, waits until a majority has the acknowledgements of messages that the state log lists
/// as open. The next leader would otherwise keep these messages invisible while their consumer is online.
async fn save_in_group(call: &Call, logged: Vec<LoggedProgress>) -> Result<(), Status> {
    if logged.is_empty() || call.broker.group.get().is_none() {
        return Ok(());
    }
    let saving = blocking(&call.broker, move |broker| {
        let is_saved = logged.iter().all(|progress| progress.save(broker));
        // Consumers must be able to drain a full disk.
        let is_full = broker.store.refusal() == Some(RefusedReason::DiskFull);
        if is_saved || is_full { Ok(()) } else { Err(not_serving().into()) }
    });
    saving.await.map_err(refused)
}

/// ChangeInvisibleDuration: hides a delivered message for the given time from now, and returns its
/// new receipt handle.
pub async fn change_invisible(
    call: Call,
    request: ChangeInvisibleDurationRequest,
) -> Result<ChangeInvisibleDurationResponse, Status> {
    let (topic, group) = allowed(&call, &request.topic, &request.group).await?;
    let time = request.invisible_duration.as_ref().map(duration).unwrap_or_default();
    if time > LONGEST_INVISIBLE {
        let reason = "the invisible duration must not be longer than 12 h";
        return Err(status(Code::IllegalInvisibleTime, reason));
    }

    let handle = parse(&request.receipt_handle)?;
    let name = "ChangeInvisibleDuration";
    let broker = &handle.broker_name;
    let here = || async {
        let open = OpenDeliveries::of(&call.broker, &topic, &group);
        let attempt = if request.suspend { Attempt::Suspended } else { Attempt::Counts };
        let hidden = open.hide(&handle, ms(time), attempt)?;
        let logged = Vec::from_iter(open.progress_of(&hidden));
        // The handle has changed, whether or not the next leader learns of it.
        drop(save_in_group(&call, logged).await);
        let receipt_handle = hidden.to_string();
        Ok(ChangeInvisibleDurationResponse { status: Some(ok()), receipt_handle })
    };
    forward::serve_unary(
        &call,
        RoutedCall { name, request: &request, topic: &topic, target: Target::Named(broker) },
        here,
    )
    .await
}

/// ForwardMessageToDeadLetterQueue: stores a delivered message in the dead-letter topic of its
/// group, and then acknowledges it.
pub async fn dead_letter(
    call: Call,
    request: ForwardMessageToDeadLetterQueueRequest,
) -> Result<StatusResponse, Status> {
    let (topic, group) = allowed(&call, &request.topic, &request.group).await?;
    let handle = parse(&request.receipt_handle)?;

    let name = "ForwardMessageToDeadLetterQueue";
    let broker = &handle.broker_name;
    let here = || async {
        dead_letter_here(&call, &topic, &group, &handle).await?;
        Ok(StatusResponse { status: Some(ok()) })
    };
    forward::serve_unary(
        &call,
        RoutedCall { name, request: &request, topic: &topic, target: Target::Named(broker) },
        here,
    )
    .await
}

/// Like [`dead_letter`], for a message that this broker has delivered.
pub async fn dead_letter_here(
    call: &Call,
    topic: &str,
    group: &str,
    handle: &ReceiptHandle,
) -> Result<(), Status> {
    let offset = handle.physical_offset.ok_or_else(|| {
        status(Code::InvalidReceiptHandle, "the receipt handle does not name its message")
    })?;
    // Only the current delivery of a message may end it.
    let open = OpenDeliveries::of(&call.broker, topic, group);
    let hidden = open.hide(handle, DEAD_LETTER_INVISIBLE_MS, Attempt::Counts)?;

    let caller = call.caller.clone();
    let group = group.to_owned();
    let dead_lettering =
        blocking(&call.broker, move |broker| dead_letter_at(broker, &caller, &group, offset));
    dead_lettering.await.map_err(refused)?;

    let logged = open.acknowledge(&hidden)?;
    // The dead letter is stored, so the call must not be repeated.
    drop(save_in_group(call, Vec::from_iter(logged)).await);
    Ok(())
}
