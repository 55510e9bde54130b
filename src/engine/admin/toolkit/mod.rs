//! The work of `rmq apply`, `backup`, `mirror`, `compare`, `broker join` and `broker retire`.
//! Everything works over the protocol, so most of it also works with the brokers of Apache.
//!
//! `backup/` and `mirror/` read with `transfer/`, and write with `copy/`. When in doubt, they repeat a message
//! and never skip one.

pub mod apply;
pub mod backup;
pub mod compare;
pub mod copy;
pub mod coverage;
pub mod masters;
pub mod mirror;
pub mod retire;
pub mod transfer;
