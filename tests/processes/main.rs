//! Tests brokers and name servers as separate processes. The processes are killed, run out of disk
//! space, and receive invalid and extreme requests.
#![allow(clippy::print_stdout, reason = "a run prints its seed and what it did")]

mod cluster;
mod copies;
mod damage;
#[cfg(target_os = "linux")]
mod extreme_requests;
mod failover;
mod full_disk;
mod group_members;
mod growing;
mod killed;
mod killed_store;
#[cfg(target_os = "linux")]
mod memory;
#[cfg(target_os = "linux")]
mod mutated_frames;
mod online_consumers;
#[cfg(target_os = "linux")]
mod ordinary_client;
mod pairs;
mod pops;
mod shapes;
mod stopping;
#[path = "../support/mod.rs"]
mod support;
mod takeover;
