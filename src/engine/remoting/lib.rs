//! Exchanges requests and responses over TCP. This module contains the server, the client, and the
//! connections that servers and clients use.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-protocol` and `rmq-util`.

pub mod socket;

pub mod unread;

pub mod outbox;

pub mod connection;

pub mod dial;

mod stalled;

pub mod http;
pub mod limits;

pub mod faults;
pub mod gate;
pub mod server;

pub mod exporter;

pub mod client;
mod vouching;

pub mod address_server;

pub mod tls;

pub mod forwarding;

pub mod budget;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;
