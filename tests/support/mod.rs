//! Contains helpers for several test binaries. The helpers start servers as processes, open
//! connections, and provide captured frames, random input, stores, and a disk that can hang.
//!
//! A test binary includes this folder with one `mod support;` line. A test binary that needs only
//! one file of this folder includes that file instead; `store` is an example. `gated_disk.rs` is
//! always included in this way.
#![allow(dead_code, reason = "no test binary uses all of it")]
#![allow(clippy::print_stdout, reason = "a run prints its seed")]

pub mod captured_frames;
pub mod connection;
pub mod node_process;
pub mod random_input;
pub mod stores;
pub mod waiting;
