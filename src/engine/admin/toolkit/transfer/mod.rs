//! Reads what a cluster holds: its queues, its waiting messages and its open work.

pub(crate) mod deliveries;
mod dispatch;
pub(crate) mod error;
pub(crate) mod holdings;
pub(crate) mod light;
mod purged;
pub(crate) mod reading;
pub(crate) mod site;
pub(crate) mod tables;
mod uncommitted;
mod unsettled;
pub(crate) mod waiting;
