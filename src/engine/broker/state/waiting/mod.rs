//! Requests that wait for a message, a thread or a rate limit.

pub mod busy;
mod by_queue;
pub(crate) mod gathering;
pub mod long_poll;
pub mod oneway;
pub mod workers;
