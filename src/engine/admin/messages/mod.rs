//! Finds messages, and reads their traces.

pub(crate) mod by_id;
pub(crate) mod cursor;
pub(crate) mod dead_letters;
pub(crate) mod fate;
pub mod find;
pub mod message;
pub(crate) mod store_host;
pub(crate) mod timeline;
pub mod trace;
pub mod waiting;
