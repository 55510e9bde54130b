//! Commands that start, show and stop nodes on this machine.

pub mod controller;
pub mod down;
pub mod kill;
pub mod logs;
pub mod namesrv;
pub mod nodes;
pub mod outage;
pub mod proxy;
pub mod ps;
pub mod ready;
pub mod run;
pub mod shutdown;
pub mod standalone;
pub mod start;
pub mod up;
