//! Handles the request of `rmq fast-forward`.

use std::sync::Arc;

use crate::Broker;
use crate::handlers::transactions::check;
use crate::operations::fast_forward;
use crate::operations::pop::receive::not_serving;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::faults::FastForwarded;
use rmq_protocol::delay_level::LONGEST_DELAY;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::rmq_only::FastForwardHeader;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

/// FAST_FORWARD (51146). A repeated request would advance everything again, so no member forwards it.
pub fn serve(
    broker: &Arc<Broker>,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let refuse = |remark: String| Response::refuse(ResponseCode::SystemError, remark);
    broker.faults.check_allowed()?;
    let FastForwardHeader { time_ms } = request.header()?;
    if !(1..=LONGEST_DELAY.as_millis() as i64).contains(&time_ms) {
        return Err(refuse(format!(
            "a fast-forward takes between 1 ms and a year, not {time_ms} ms"
        )));
    }
    if broker.config().is_slave() || !*broker.pops.is_ready.borrow() {
        return Err(not_serving());
    }
    if broker.store.refusal().is_some() {
        return Err(refuse(
            "nothing has advanced, because the store accepts no messages".to_owned(),
        ));
    }

    let mut counts = FastForwarded::default();
    fast_forward::advance(broker, time_ms, &mut counts)
        .and_then(|()| check::fast_forward(broker, time_ms, &mut counts))
        .map_err(|error| refuse(format!("only a part has advanced: {error}")))?;
    Ok(Response::with_body(counts.encode()))
}
