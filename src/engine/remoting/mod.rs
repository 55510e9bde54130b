//! Exchanges requests and answers over TCP. This module contains the server, the client, and the
//! connections that servers and clients use.

pub mod frame;

pub mod socket;

pub mod unread;

pub mod outbox;

pub mod connection;

mod stalled;

pub mod http;
pub(crate) mod limits;

pub mod server;

pub mod exporter;

pub mod client;

pub mod address_server;

pub mod tls;

pub(crate) mod passing;
