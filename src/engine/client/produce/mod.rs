//! Sends single messages, batches, transactional messages, and requests that expect a reply.

pub mod outgoing;
pub mod pipeline;
pub mod placement;
pub mod prepared;
pub mod producer;
pub mod request_reply;
pub mod resend;
mod slow_brokers;
pub mod transaction;
