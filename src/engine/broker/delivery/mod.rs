//! Handles messages that the broker stores more than once: delayed messages, messages that a
//! consumer retries, and messages of transactions.

pub(super) mod copies;
pub mod delay;
pub mod delay_delivery;
pub mod hidden_messages;
pub mod put;
pub mod reply_message;
pub mod send_back;
pub mod timer;
pub mod transaction;
pub mod transaction_check;
