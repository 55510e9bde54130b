//! Commands that start, show and stop nodes on this machine.

pub(crate) mod controller;
pub mod down;
pub mod kill;
pub mod logs;
pub mod namesrv;
pub mod nodes;
pub(crate) mod outage;
pub(crate) mod proxy;
pub mod ps;
pub mod ready;
mod released;
pub(crate) mod run;
pub mod shutdown;
pub mod standalone;
pub mod start;
pub mod up;
