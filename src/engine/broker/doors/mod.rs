//! Handlers of requests and calls, and background tasks. They translate, check rights, and call an operation.
//!
//! `requests` passes each remoting request to its door, and each call to `grpc`.

pub mod admin;
pub mod clients;
pub mod failover;
pub(crate) mod grpc;
pub(crate) mod metrics;
pub mod offsets;
pub mod peers;
pub mod pop;
pub(crate) mod pull;
pub mod requests;
pub mod send;
pub mod timers;
pub mod transactions;
