//! Protocol, storage, servers and clients. A module may depend only on modules that are listed
//! above it.

pub mod util;

pub mod protocol;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod store;

pub mod remoting;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod replication;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod consensus;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod namesrv;

mod controller;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod broker;

pub mod client;

pub mod admin;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod doctor;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod node;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod cluster;

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod bench;
