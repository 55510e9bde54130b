//! Shows, creates, changes and deletes topics.

mod all_traffic;
pub mod change;
pub(crate) mod kind;
pub(crate) mod lite;
pub(crate) mod reports;
pub(crate) mod search;
pub(crate) mod static_plan;
mod static_topic;
pub(crate) mod stranded;
pub mod tables;
pub mod topic;
pub(crate) mod usage;
