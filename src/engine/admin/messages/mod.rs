//! Finds messages, and reads their traces.

pub(crate) mod by_id;
pub mod find;
pub mod message;
pub(crate) mod store_host;
pub mod trace;
pub mod waiting;
