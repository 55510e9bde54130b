//! Protocol, storage, servers and clients.

pub mod admin;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod bench;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod broker;
pub mod client;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod cluster;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod consensus;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod doctor;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod namesrv;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod node;
pub mod protocol;
pub mod remoting;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod replication;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod store;
pub mod util;
