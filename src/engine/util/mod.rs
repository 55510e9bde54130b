//! Utilities that all layers use: clock, byte cursor, configuration keys, addresses, file locks, text
//! files, pages for monitoring, and functions that differ between operating systems.

#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod addresses;
pub mod clock;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod config_keys;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod cursor;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod file_lock;
pub(crate) mod generics;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod holder;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod java_hash;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod monitor;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod platform;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod properties;
pub(crate) mod released;
pub(crate) mod text;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod text_file;
#[cfg_attr(not(rmq_internals), doc(hidden))]
pub mod yaml;

pub use self::text::nearest;
