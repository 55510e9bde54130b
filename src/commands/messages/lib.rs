//! Commands that send, receive and look up messages.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-cli` and the crates that `rmq-cli` uses.

pub mod analysis;
pub mod answering;
pub mod consume;
pub mod content;
pub mod dlq;
pub mod input;
mod input_file;
pub mod java_text;
pub mod message;
pub mod message_format;
pub mod message_view;
pub mod payload;
pub mod produce;
pub mod reading;
pub mod remember;
pub mod replay;
pub mod send_view;
pub mod sending;
pub mod template;
pub mod transaction;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;
