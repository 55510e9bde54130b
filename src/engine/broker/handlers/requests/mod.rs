//! Passes received requests to their handlers, selects the threads on which the handlers run, and
//! limits the load.

pub mod admission;
pub mod flow_control;
pub mod http;
pub(super) mod namespaces;
pub(super) mod proxied;

pub mod router;
