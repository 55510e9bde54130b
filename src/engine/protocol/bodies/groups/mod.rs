//! Bodies about consumer groups and their members.

pub mod assignment;
pub mod batch_ack;
pub mod connections;
pub mod consumer_filter;
pub mod heartbeat;
pub mod lock_batch;
pub mod offsets;
pub mod retry_policy;
pub mod running_info;
pub mod subscription_group;
pub mod time_span;
