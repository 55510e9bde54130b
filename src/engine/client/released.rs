//! Public paths of earlier releases, which programs still use.

#[doc(hidden)]
pub use super::{
    consume::{pull, push, subscription},
    produce::{outgoing, producer, transaction},
    session::{config, namespace, namesrv, route},
};

#[doc(hidden)]
pub mod process_queue {
    pub use crate::engine::client::consume::push::FlowLimits;
}
