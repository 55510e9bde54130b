//! Recalls timer messages, and exchanges their progress with Apache 5.

pub mod apache;
pub mod recall;
