//! Utilities that all layers use: clock, byte cursor, configuration keys, addresses, file locks, text
//! files, pages for monitoring, and functions that differ between operating systems.

pub mod addresses;
pub mod clock;
pub mod config_keys;
pub mod cursor;
pub mod file_lock;
pub(crate) mod generics;
pub mod holder;
pub mod java_hash;
pub mod monitor;
pub mod platform;
pub mod properties;
pub(crate) mod text;
pub mod text_file;
pub mod yaml;

pub use self::text::nearest;
