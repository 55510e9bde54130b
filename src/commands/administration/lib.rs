//! Commands that show and change a running cluster: its servers, topics, consumer groups and
//! accounts.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use `rmq-cli` and the crates that `rmq-cli` uses.

pub mod acl;
pub mod apply;
pub mod broker;
pub mod clients;
pub mod cluster;
mod consumer_wait;
pub mod context;
pub mod events;
pub mod export;
pub mod fast_forward;
pub mod fault;
pub mod find;
pub mod group;
pub mod kv;
mod missing;
pub mod namesrv_config;
pub mod offset;
pub mod policies;
mod setting_changes;
pub mod stats;
pub mod topic;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

/// For a command that changes only what it names: removes the default from the help text of `option`.
fn without_default(option: clap::Arg) -> clap::Arg {
    let help = option.get_help().map(ToString::to_string).unwrap_or_default();
    match help.split_once(" [default: ") {
        Some((text, _)) => option.help(text.to_owned()),
        None => option,
    }
}
