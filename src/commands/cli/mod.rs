//! Code that all commands share: options, connections, errors and exit codes.

pub mod client_errors;
pub mod command;
pub mod common_args;
pub mod credentials;
mod disturbance;
pub mod encryption;
pub mod error;
pub mod invocation;
pub mod logging;
pub(super) mod peers;
pub(super) mod signals;
pub(crate) mod spellings;
pub mod stopping;
pub mod target;
pub(crate) mod times;
pub mod values;
