//! Handlers of requests and calls, and background tasks. A handler decodes a request, checks the caller's
//! rights, calls an operation, and encodes the response.
//!
//! `requests` passes each remoting request to its handler, and each gRPC call to `grpc`.

pub mod admin;
pub mod clients;
pub mod failover;
mod faults;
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
