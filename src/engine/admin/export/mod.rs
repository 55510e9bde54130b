//! Exports metadata, settings and metrics of a cluster as documents, in the format of mqadmin's
//! export commands.

pub mod configs;
pub mod metadata;
pub mod metrics;
