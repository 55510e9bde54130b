//! Exports metadata, settings and metrics of a cluster as documents, in the format of mqadmin's
//! export commands. `cluster_file/` exports and applies the files of `rmq apply`.

pub(crate) mod cluster_file;
pub mod configs;
pub mod metadata;
pub mod metrics;
