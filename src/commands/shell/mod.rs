//! Completion scripts, live completion, manual pages and the reference of JSON keys.

mod choices;
pub mod completions;
pub mod json_keys;
pub mod live;
pub mod man;
