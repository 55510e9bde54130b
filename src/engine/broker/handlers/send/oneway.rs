//! Stores the one-way sends that have exceeded a rate limit, at the pace of that limit. When the
//! broker begins to stop, they are stored at once.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::outgoing;
use crate::operations::policies::limits::account_of;
use crate::operations::send::results::{Producer, Respond, When};
use crate::operations::send::{Pace, Sends, Terms};
use crate::state::limiters::{Exceeded, LONGEST_HOLD};
use crate::state::waiting::oneway::BacklogKey;
use crate::stats::requests::Exchange;
use crate::{Broker, Phase};
use rmq_protocol::frame::Frame;
use rmq_protocol::request::codes::RequestCode;
use rmq_remoting::connection::Connection;
use rmq_util::tasks::boxed;

/// Maximum number of sends that are stored together.
const BATCH_SIZE: usize = 256;
/// Shortest pause between two batches while a limit is reached.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);

/// How far a rate limit may be overdrawn for a one-way send to be stored: unlimited once the broker is stopping.
pub fn tolerated_debt(broker: &Broker) -> Duration {
    if *broker.phase.borrow() == Phase::Serving { Duration::ZERO } else { Duration::MAX }
}

/// Queues `send` behind earlier waiting sends to `topic`. Returns false if no send is waiting.
pub fn join_backlog(broker: &Broker, connection: &Connection, topic: &str, send: &Frame) -> bool {
    let backlogs = &broker.oneway_backlogs;
    !backlogs.is_empty()
        && backlogs.join(&BacklogKey { connection: connection.id(), topic: topic.into() }, send)
}

/// Lets `send` wait for the `limit` that it has exceeded.
pub fn hold(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    topic: &str,
    send: &Frame,
    limit: Exceeded,
) {
    let key = BacklogKey { connection: connection.id(), topic: topic.into() };
    let first_pause = limit.debt;
    if broker.oneway_backlogs.begin(&key, send, limit) {
        let storing = store_backlog(broker.clone(), connection.clone(), key, first_pause);
        broker.appender.helpers.runtime.spawn(boxed(storing));
    }
}

/// Stores the backlog until it is empty. Continues after the connection has closed, because the producer
/// considers the messages sent.
async fn store_backlog(
    broker: Arc<Broker>,
    connection: Arc<Connection>,
    key: BacklogKey,
    first_pause: Duration,
) {
    let mut debt = Some(first_pause);
    while !broker.oneway_backlogs.end_if_empty(&key) {
        if let Some(debt) = debt {
            // The pause is capped, because an operator can change the limit meanwhile.
            broker.pause_while_serving(debt.clamp(SHORTEST_PAUSE, LONGEST_HOLD)).await;
        }
        debt = store_batch(&broker, &connection, &key).await;
    }
}

/// Stores the oldest sends, and waits for the results. Returns the debt if a limit has ended the batch.
async fn store_batch(
    broker: &Arc<Broker>,
    connection: &Connection,
    key: &BacklogKey,
) -> Option<Duration> {
    let backlogs = &broker.oneway_backlogs;
    let mut sends = Sends::new(broker, (0, 0));
    let mut taken = 0;
    let mut debt = None;

    while taken < BATCH_SIZE
        && !sends.is_large()
        && let Some(request) = backlogs.first(key)
    {
        let account = account_of(broker, &request);
        let terms = Terms {
            account: account.as_deref(),
            sender: key.connection,
            has_response: false,
            tolerated_debt: tolerated_debt(broker),
        };
        let send = outgoing(connection, &request).ok();
        // A send that is invalid, or whose topic was deleted meanwhile, gets no result from the store.
        if let Some(Ok(Pace::Exceeded(limit))) =
            send.map(|send| sends.add(send, request.request_code(), terms))
        {
            debt = Some(limit.debt);
            backlogs.set_limit(key, limit);
            break;
        }
        backlogs.remove_first(key);
        taken += 1;
    }

    let (stored, mut results) = unbounded_channel();
    sends.submit(move || StoredCounter { broker: broker.clone(), stored });
    // Only stored sends are reported. The channel closes when the store has handled all sends.
    let mut failed = taken;
    while results.recv().await.is_some() {
        failed -= 1;
    }
    if failed > 0 {
        backlogs.count_failed(key, failed as u64);
    }
    debt
}

/// Reports each send that is stored.
#[derive(Clone)]
struct StoredCounter {
    broker: Arc<Broker>,
    stored: UnboundedSender<()>,
}

impl Producer for StoredCounter {
    type Request = RequestCode;

    fn respond(&self, _: When, all: impl FnOnce(Respond<'_, RequestCode>)) {
        all(&mut |request, result| {
            let code = result.as_ref().map_or_else(|refusal| refusal.code, |stored| stored.code);
            self.broker.stats.requests.add(Exchange::Remoting(*request, code), Duration::ZERO, 1);
            if result.is_ok() {
                // The receiver is gone if the runtime is shutting down.
                self.stored.send(()).ok();
            }
        });
    }
}
