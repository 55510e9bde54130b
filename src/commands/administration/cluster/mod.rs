//! `rmq cluster`: list the brokers of a cluster, check their health, and change groups with automatic
//! failover.

pub mod align;
pub mod health;
pub mod list;
pub mod node;
pub mod transfer_leader;
