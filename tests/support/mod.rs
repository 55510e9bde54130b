//! Helpers that all test binaries share: clusters of processes, ports, connections, waiting,
//! captured frames, random input, stores, and a disk that can hang.
#![allow(dead_code, reason = "no test binary uses all of it")]
#![allow(clippy::print_stdout, reason = "a run prints its seed")]

pub mod async_connection;
pub mod captured_frames;
pub mod connection;
pub mod damage;
pub mod gated_disk;
pub mod grpc_client;
pub mod harness;
mod isolation;
pub mod lags;
pub mod link;
pub mod lite_calls;
pub mod node_process;
pub mod ports;
pub mod random_input;
pub mod requests;
pub mod runs;
pub mod skipping;
pub mod slots;
pub mod socks;
pub mod stores;
pub mod waiting;
