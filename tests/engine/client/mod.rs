//! Tests clients and admin operations with simulated servers that reject, lose, delay or repeat
//! messages. The simulated responses are those of Apache RocketMQ 4.9.7.

mod admin;
mod assign;
pub mod fake;
mod orderly;
mod producer;
mod push;
mod request_reply;
mod slaves;
mod traces;
mod transaction;
