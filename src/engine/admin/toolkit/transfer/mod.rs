//! Reads what a cluster holds: its queues, its waiting messages and its open work.

pub mod cluster_handle;
pub(crate) mod deliveries;
mod dispatch;
pub mod error;
pub mod holdings;
pub mod light;
mod purged;
pub(crate) mod reading;
pub mod tables;
mod uncommitted;
pub(crate) mod unsettled;
pub mod waiting;
