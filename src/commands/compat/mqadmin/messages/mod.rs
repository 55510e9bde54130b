//! mqadmin's commands that send, read and find messages.

pub(crate) mod find;
pub(crate) mod read;
pub(crate) mod send;
