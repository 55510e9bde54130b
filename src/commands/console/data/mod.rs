//! Fetches and caches the data that pages show, and records the history of each cluster.

pub mod cache;
pub mod clusters;
pub mod collector;
pub mod command;
mod expression;
pub mod history;
pub mod monitor;
pub mod nodes;
pub mod page;
pub mod rights;
pub mod source;
pub mod sources;
pub mod template;
