//! Benchmarks of a cluster.
//!
//! `load` schedules the requests, `senders` sends messages, `measure` runs and counts the requests,
//! `latencies` collects their durations, and `report` contains the result.

pub mod latencies;
pub mod load;
pub mod measure;
pub mod report;
pub mod senders;
