//! Gets the messages of all brokers for a simple consumer, which asks only one of them at a time.
//!
//! The call waits on all brokers without taking messages, and then takes from one that has some.
//! Cancelled receives would instead hide messages that no consumer has received.

use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use super::status::{CallResponse, is_temporary};
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::bodies::topic_config::PERM_READ;
use rmq_protocol::grpc::calls::{ReceiveMessageResponse, Received};
use rmq_protocol::grpc::shared::{Code, Status};
use rmq_protocol::names::BrokerName;

/// Header of a receive that takes nothing, and responds with `OK` when messages are deliverable.
pub const WAIT_ONLY: &str = "x-rmq-wait-only";
/// Longest pause before a broker is asked again, after a failure or when another member has taken its
/// messages.
const PAUSE: Duration = Duration::from_millis(100);
/// The first such pause. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(2);

/// The kinds of request that are sent to one broker.
#[derive(Clone, Copy)]
pub enum ReceiveKind {
    /// Whether messages are deliverable now or until this time.
    Wait(Instant),
    /// The messages that are deliverable now.
    Take,
}

type Parts = Vec<ReceiveMessageResponse>;

enum Outcome {
    Messages(Parts),
    Deliverable,
    Nothing,
    Failed(Status),
}

impl Outcome {
    fn of(response: Result<Parts, Status>) -> Self {
        let parts = match response {
            Ok(parts) => parts,
            Err(failure) => return Self::Failed(failure),
        };
        if parts.iter().any(|part| matches!(part.content, Some(Received::Message(_)))) {
            return Self::Messages(parts);
        }
        let status = parts.iter().find_map(CallResponse::status).cloned().unwrap_or_default();
        match Code::try_from(status.code) {
            Ok(Code::Ok) => Self::Deliverable,
            Ok(Code::MessageNotFound) => Self::Nothing,
            _ => Self::Failed(status),
        }
    }
}

/// Returns the response of a broker with messages, or `None` at `until`. Fails only without messages: if a
/// broker refuses the consumer, or if no broker responds.
///
/// The broker `first` is tried before the others. The nearest broker always responds first, so its backlog
/// would delay the messages of the others.
pub async fn gather<'a>(
    route: &'a TopicRouteData,
    first: Option<&'a BrokerName>,
    until: Instant,
    ask: &(dyn Fn(&'a BrokerName, ReceiveKind) -> BoxFuture<'a, Result<Parts, Status>> + Sync),
) -> Result<Option<Parts>, Status> {
    let wait_on = |broker: &'a BrokerName, pause: Duration| async move {
        tokio::time::sleep(pause).await;
        (broker, pause, Outcome::of(ask(broker, ReceiveKind::Wait(until)).await))
    };

    if let Some(broker) = first
        && let Ok(response) =
            tokio::time::timeout(PAUSE, ask(broker, ReceiveKind::Wait(Instant::now()))).await
        && let Outcome::Messages(parts) =
            take_after(Outcome::of(response), ask(broker, ReceiveKind::Take)).await
    {
        return Ok(Some(parts));
    }

    let readable = route.queue_datas.iter().filter(|queues| queues.perm & PERM_READ != 0);
    let mut waits = FuturesUnordered::new();
    for queues in readable {
        waits.push(wait_on(&queues.broker_name, Duration::ZERO));
    }
    let broker_count = waits.len();
    // Permanent refusals go to the front, because only the first failure is returned.
    let mut failures = Vec::new();
    while let Some((broker, last_pause, outcome)) = waits.next().await {
        let pause = (last_pause * 2).clamp(FIRST_PAUSE, PAUSE);
        match take_after(outcome, ask(broker, ReceiveKind::Take)).await {
            Outcome::Messages(parts) => return Ok(Some(parts)),
            Outcome::Failed(refusal) if !is_temporary(&refusal) => failures.insert(0, refusal),
            _ if Instant::now() + PAUSE < until => waits.push(wait_on(broker, pause)),
            Outcome::Failed(failure) => failures.push(failure),
            Outcome::Deliverable | Outcome::Nothing => {}
        }
    }

    let have_all_failed = failures.len() == broker_count;
    match failures.into_iter().next() {
        Some(failure) if have_all_failed || !is_temporary(&failure) => Err(failure),
        _ => Ok(None),
    }
}

/// Runs `take` if the broker has reported deliverable messages.
async fn take_after(waited: Outcome, take: BoxFuture<'_, Result<Parts, Status>>) -> Outcome {
    match waited {
        Outcome::Deliverable => Outcome::of(take.await),
        other => other,
    }
}
