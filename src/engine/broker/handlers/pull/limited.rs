//! Holds pulls that exceed a rate limit. To a consumer, this looks like a long poll.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{redirect, wake};
use crate::Broker;
use crate::filter::message_filter::MessageFilter;
use crate::state::catalog::fences::fence::Redirect;
use crate::state::limiters::LONGEST_HOLD;
use crate::state::waiting::busy::{OVERLOAD, busy};
use crate::state::waiting::long_poll::HeldPull;
use rmq_protocol::bodies::policy::RATE_LIMIT;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::messages::pull::PullMessageHeader;
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::QueueOffset;
use rmq_remoting::connection::Connection;
use rmq_util::tasks::spawn;

/// Longest wait of a pull that has no suspend timeout.
const DEFAULT_WAIT: Duration = Duration::from_secs(2);
/// Maximum random time that a pull waits in addition to the debt. It makes the queues alternate, and spreads
/// the messages evenly: bursts would delay other clients.
const SPREAD: Duration = Duration::from_millis(100);

/// Holds the pull, and runs it again after `debt`. The error is its response if it cannot wait any longer.
pub fn hold(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    frame: &Frame,
    header: &PullMessageHeader<'_>,
    filter: MessageFilter,
    debt: Duration,
) -> Result<(), Response> {
    let topic = &*header.topic;
    let queue = header.queue_id;
    let now = Instant::now();

    let may_suspend = header.sys_flag & sys_flag::PULL_SUSPEND != 0;
    let timeout = Duration::from_millis(header.suspend_timeout_millis.max(0).unsigned_abs());
    let requested = if may_suspend && !timeout.is_zero() { Some(timeout) } else { None };
    let mut frame = frame.without_body();
    // The frame keeps its time of arrival, so the timeout covers all waits of this pull together.
    let remaining =
        requested.unwrap_or(DEFAULT_WAIT).saturating_sub(now - *frame.arrived.get_or_insert(now));
    if remaining.is_zero() {
        return Err(match requested {
            // An empty response, after which the consumer pulls the same offset again.
            Some(_) => redirect(broker, header, Redirect::Continue(header.queue_offset)),
            // A tool would treat an empty response as the end of the queue.
            None => busy(format!("{RATE_LIMIT}a limit for receiving is reached")),
        });
    }

    let reservation = broker.long_polls.room_for(frame.wire_len()).ok_or_else(|| busy(OVERLOAD))?;
    let wait = (debt.min(LONGEST_HOLD) + SPREAD.mul_f64(rand::random())).min(remaining);
    // No arrival is beyond this offset, so only the deadline wakes the pull.
    let offset = QueueOffset(i64::MAX);
    let deadline = now + wait;
    broker.long_polls.hold(
        topic,
        queue,
        HeldPull {
            connection: connection.clone(),
            frame,
            offset,
            filter,
            deadline,
            room: reservation,
        },
    )?;

    // A separate timer, because the periodic check of all deadlines would wake the pulls in a burst.
    let broker = Arc::downgrade(broker);
    let topic = topic.to_owned();
    spawn(async move {
        tokio::time::sleep(wait).await;
        if let Some(broker) = broker.upgrade() {
            wake(
                &broker,
                broker.long_polls.take_from((&topic, queue), |pull| pull.deadline <= deadline),
            );
        }
    });
    Ok(())
}
