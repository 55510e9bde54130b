//! Continues the work of an Apache 5 broker that has used the store, and leaves the store in a state
//! in which Apache 5 can continue (`docs/switching.md`). The functions block on disk I/O.

pub mod pop_deliveries;
pub mod receive_modes;
pub mod timers;
