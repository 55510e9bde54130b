//! The clients that are connected, and the queues that they have locked.

pub mod broadcasters;
pub mod consumers;
mod last_tags;
mod left_topics;
pub mod members;
pub mod order_locks;
pub mod producers;
mod profile;
