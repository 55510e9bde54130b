//! Encodes and decodes everything that is sent or stored: headers, bodies and messages. Performs no
//! I/O.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use only `rmq-util`, and has no async code.

pub mod light;
pub mod message;
pub mod names;
pub mod request;

pub mod version;

pub mod headers;

pub mod bodies;

pub mod frame;
pub mod grpc;

pub mod delay_level;

pub mod name_rules;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;
