//! Protocol, storage, servers and clients. A module may depend only on modules that are listed
//! above it.

pub mod util;

pub mod protocol;

pub mod store;

pub mod remoting;

pub mod replication;

pub mod consensus;

pub mod namesrv;

pub mod broker;

pub mod client;

pub mod admin;

pub mod doctor;

pub mod node;

pub mod cluster;

pub mod bench;
