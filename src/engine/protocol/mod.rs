//! Encodes and decodes everything that is sent or stored: headers, bodies and messages. Performs no
//! I/O.

pub(crate) mod light;
pub mod message;
pub mod names;
pub mod request;

pub mod version;

pub mod headers;

pub mod bodies;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod grpc;

pub mod delay_level;

pub mod name_rules;
