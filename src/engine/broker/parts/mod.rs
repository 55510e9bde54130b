//! The state of a broker. Each part owns its data and its locks, and none of them knows the `Broker`.

pub mod appends;
pub mod catalog;
pub mod delayed;
pub mod membership;
pub mod online;
pub mod progress;
pub mod registration;

pub mod schedule;
pub mod transactions;
pub mod waiting;
