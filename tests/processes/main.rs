//! Tests brokers and name servers as separate processes. The processes are killed, run out of disk
//! space, and receive invalid and extreme requests.
//!
//! Cargo runs one test binary at a time, and the last tests of each mostly wait. `faults` and `outcomes`
//! are therefore modules of this binary.
#![allow(clippy::print_stdout, reason = "a run prints its seed, what it did, and its findings")]

#[cfg(target_os = "linux")]
mod closed;
mod cluster;
mod cluster_shapes;
mod copies;
mod damage;
#[cfg(target_os = "linux")]
mod extreme_requests;
mod failover;
mod faults;
mod full_disk;
mod group_members;
mod growing;
mod killed;
mod killed_store;
#[cfg(target_os = "linux")]
mod memory;
mod message_groups;
#[cfg(target_os = "linux")]
mod mutated_frames;
mod online_consumers;
#[cfg(target_os = "linux")]
mod ordinary_client;
mod outcomes;
mod pairs;
mod pops;
mod saved_settings;
mod stalls;
mod stopping;
#[path = "../support/mod.rs"]
mod support;
mod takeover;
