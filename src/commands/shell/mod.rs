//! Completion scripts, live completion, manual pages and the reference of JSON keys.

mod choices;
pub mod completions;
pub(crate) mod help;
pub mod json_keys;
pub mod live;
pub mod man;
