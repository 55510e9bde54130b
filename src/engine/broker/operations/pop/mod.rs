//! Serves the groups that share queues and acknowledge each message: POP and gRPC consumers.

pub mod acknowledge;
pub mod apache_deliveries;
pub mod receive;
pub mod receive_modes;
pub mod roster;
