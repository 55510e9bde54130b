//! Producers, consumers and the session that they share: connections, routes and heartbeats.

pub mod assign;
pub mod consume;
pub mod error;
pub mod produce;
pub mod session;
pub mod trace;

// Re-exported for modules that may use `client` but not `remoting`.
pub use crate::engine::remoting::tls;

// Paths of an earlier release, which programs still use.
#[doc(hidden)]
pub use self::{
    consume::{pull, push, subscription},
    produce::{outgoing, producer, transaction},
    session::{config, namespace, namesrv, route},
};

#[doc(hidden)]
pub mod process_queue {
    pub use crate::engine::client::consume::push::FlowLimits;
}
