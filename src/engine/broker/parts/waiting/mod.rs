//! Requests that wait for a message or for a thread.

pub mod busy;
pub mod lanes;
pub mod long_poll;
