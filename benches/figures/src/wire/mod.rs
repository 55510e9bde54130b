//! The parts of the two RocketMQ protocols that the floor and the load generator share.

pub mod frame;
pub mod grpc;
