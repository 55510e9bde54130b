//! Serves the consumers of lite topics.

pub mod member;
pub mod state;
pub mod subscribe;
