//! Commands that send, receive and look up messages.

pub mod answering;
pub mod consume;
pub mod dlq;
pub mod input;
pub(crate) mod lines;
pub mod message;
pub mod message_format;
pub mod message_view;
pub mod payload;
pub mod produce;
pub mod reading;
pub mod send_view;
pub mod sending;
pub mod template;
