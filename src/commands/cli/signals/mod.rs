//! Makes sure that a signal ends a command at every moment: between its tasks, and while it is busy.

pub(super) mod ctrl_c;
pub mod watchdog;
