//! Messages that wait for their time: those with a delay level, and timer messages.

pub mod apache_files;
pub mod levels;
pub mod timer_records;
pub mod timer_state;
pub mod timers;
