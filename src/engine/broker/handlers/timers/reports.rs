//! Handles the requests about timer messages that slaves and tools of RocketMQ 5 send.

use std::sync::Arc;

use bytes::BufMut;

use crate::Broker;
use crate::handlers::admin::pending_counts;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::five::timers::{TimerCount, TimerMetrics};
use rmq_protocol::frame::{Frame, Response};
use rmq_remoting::connection::Connection;

/// GET_TIMER_CHECK_POINT (60): up to which time and offset the timer messages are delivered. A slave of
/// Apache continues there when it becomes a master.
pub(crate) fn checkpoint(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Response {
    let progress = broker.delay.timer_progress();
    let slot = i64::from(broker.config().timer_precision_ms.max(1));
    let time = progress.until.0 / slot * slot;
    let next = progress.next.0;
    let mut body = Vec::new();
    // The last three numbers are a version, which changes with the content.
    for number in [time, 0, next, next, 0, time, next] {
        body.put_i64(number);
    }
    Response::with_body(body)
}

/// GET_TIMER_METRICS (61): the waiting timer messages of each topic.
pub(crate) fn counts(broker: &Broker, _: &Arc<Connection>, _: &Frame) -> Response {
    let now = broker.store.now();
    let counts = pending_counts::timers(broker).by_topic;
    let counts = counts.into_iter().filter(|(_, count)| *count > 0);
    let count =
        |count| TimerCount { count: i64::try_from(count).unwrap_or(i64::MAX), time_stamp: now };
    let metrics = TimerMetrics {
        data_version: DataVersion { counter: 0, timestamp: now },
        timing_count: counts.map(|(topic, waiting)| (topic, count(waiting))).collect(),
    };
    Response::with_body(metrics.encode())
}
