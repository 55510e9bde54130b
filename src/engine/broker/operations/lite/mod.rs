//! Lite topics: many small ordered queues below one parent topic.
//!
//! The store keeps each name as a light queue. A lite group learns from the queues of the parent which names
//! have messages (`follow.rs`), and its members receive them from the light queues (`receive.rs`).

pub mod acknowledge;
pub mod expiry;
pub mod find;
pub mod follow;
pub mod receive;
pub mod standing;
pub mod stuck;
pub mod subscribe;
pub mod upkeep;
