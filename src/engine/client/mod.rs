//! Producers, consumers and the session that they share: connections, routes and heartbeats.

pub mod assign;
pub mod consume;
pub mod error;
pub mod produce;
mod released;
pub mod session;
pub mod trace;

// Re-exported for modules that may use `client` but not `remoting`.
pub(crate) use crate::engine::remoting::budget::RequestBudget;
pub use crate::engine::remoting::tls;

#[doc(hidden)]
pub use self::released::{
    config, namespace, namesrv, outgoing, process_queue, producer, pull, push, route, subscription,
    transaction,
};
