//! Replaces Apache's `mqadmin`, and parses options as Apache's Java programs do.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-messages`, `rmq-cli` and the crates that `rmq-cli` uses.

pub mod command_line;
pub mod mqadmin;
pub mod options;
pub mod usage;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;
