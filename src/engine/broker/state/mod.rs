//! The state of a broker. Each module owns its data and its locks, and none of them knows the
//! `Broker`.

pub mod appends;
pub mod audit;
pub mod catalog;
pub mod failover;
pub mod pop;
pub mod state_logs;
pub mod tables;
pub mod timers;

pub mod limiters;
pub mod lite;
pub mod marks;
pub mod online;
pub mod registration;

pub(super) mod letter_case;
pub mod transactions;
pub mod waiting;
