//! Code that all commands share: options, contexts, the parser, output, errors and exit codes.
//!
//! A command implements [`command::Command`], and gets an [`invocation::Cli`] with the global options.
//! Only [`output`] writes to standard output and standard error.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use the engine, but reaches servers and stores only through `rmq-node` and
//! `rmq-cluster`.

pub mod change;
pub mod client_errors;
pub mod command;
pub mod common_args;
mod connections;
pub mod contexts;
pub mod credentials;
mod disturbance;
pub mod encoding;
pub mod encryption;
pub mod error;
pub mod invocation;
pub mod java;
pub mod lines;
mod local_contexts;
pub mod logging;
mod missing_topic;
mod node_errors;
pub mod output;
pub mod parser;
pub mod plan;
pub mod scope;
pub mod seen_brokers;
pub mod signals;
pub mod spellings;
pub mod stopping;
pub mod table;
pub mod target;
pub mod times;
mod toolkit_errors;
pub mod topic_patterns;
mod used_clusters;
pub mod values;
pub mod views;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;
