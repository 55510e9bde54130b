//! Exchanges requests and answers over TCP. This module contains the server, the client, and the
//! connections that servers and clients use.

pub mod frame;
mod released;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod socket;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod unread;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod outbox;

pub mod connection;

mod stalled;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod http;
pub(crate) mod limits;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod server;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod exporter;

pub mod client;

pub mod address_server;

pub mod tls;

pub(crate) mod passing;

pub(crate) mod budget;
