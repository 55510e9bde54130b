//! Operations that involve several parts of the broker. They take and return typed values, so that
//! remoting handlers and gRPC calls share them.

pub mod lifecycle;
pub mod receive;
pub mod rescue;
pub mod save_progress;
mod take;
