//! Utilities that all layers use: clock, byte cursor, configuration keys, addresses, file locks, text
//! files, pages for monitoring, and functions that differ between operating systems.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It uses no other crate of rmq.

pub mod addresses;
pub mod clock;

pub mod config_keys;
pub mod cursor;
pub mod file_lock;
pub mod holder;
pub mod java_hash;
pub mod monitor;
pub mod platform;
pub mod properties;
pub mod tasks;
pub mod text;
pub mod text_file;
pub mod time_zone;
pub mod yaml;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

pub use self::text::nearest;

// Only the code for other systems needs it, which the feature `portable` also builds on Linux.
#[cfg(target_os = "linux")]
use rand as _;
