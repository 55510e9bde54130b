//! Operations that involve several parts of the broker. They take and return typed values, so that
//! remoting handlers and gRPC calls share them.

pub mod acknowledge;
pub mod apache;
pub mod blocking;
pub mod caller;
pub mod half_messages;
pub mod lifecycle;
pub mod presence;
pub mod read_checks;
pub mod receive;
pub mod rescue;
pub mod retry;
pub mod save_progress;
pub mod send;
pub mod transaction;
