//! Runs commands for pages, and keeps their results and the history of each cluster.

pub mod cache;
pub mod clusters;
mod expression;
pub mod fields;
pub mod history;
pub mod nodes;
pub mod panel;
pub mod sources;
pub mod template;
