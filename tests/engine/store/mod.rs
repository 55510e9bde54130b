//! Tests the store without a broker. The tests cover files from Apache RocketMQ 4.9.7 and from rmq,
//! recovery after crashes and disk errors, and the offline tools.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod checkpoints;
mod cleaning;
mod crashes;
pub mod disk;
mod dledger;
mod ext;
mod failing;
mod faults;
mod file_systems;
mod flips;
mod flushes;
mod foreign_entries;
mod golden;
mod inspect;
mod ledger;
mod log_paths;
mod mend;
mod model;
mod own;
mod queue_ends;
mod reading;
mod replica;
mod rot;
mod turn;
pub mod waiting;
