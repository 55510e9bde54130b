//! Commands that find problems in clusters and stores, measure performance, and explain errors.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-compat`, `rmq-messages`, `rmq-cli` and the crates that `rmq-cli` uses.

pub mod bench;
pub mod benchmark_scripts;
pub mod doctor;
pub mod explain;
pub mod store;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;
