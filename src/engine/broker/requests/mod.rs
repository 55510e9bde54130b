//! Passes received requests to their handlers, selects the threads on which the handlers run, and
//! limits the load.

pub mod flow_control;
pub mod http;
mod metrics;
mod proxied;
mod relay;

pub mod router;
pub(super) mod stable;

pub use super::parts::waiting::busy;
pub use crate::engine::remoting::limits::room;

/// The threads for requests that may access files.
pub mod blocking {
    pub use crate::engine::broker::operations::blocking::{run_blocking, run_blocking_group};
    pub use crate::engine::broker::parts::waiting::lanes::{BlockingLanes, Class};
}
