//! Handles messages that the broker stores more than once: delayed messages, messages that a
//! consumer retries, and messages of transactions.

pub mod delay;
pub mod delay_delivery;
pub mod reply_message;
pub mod send_back;
pub mod timer;
pub mod transaction;
pub mod transaction_check;

/// Messages that consumers cannot see yet.
pub mod hidden_messages {
    pub use crate::engine::broker::parts::appends::hidden_messages::{
        Detour, INDEXING, real_topic,
    };
    pub use crate::engine::broker::released::find_by_id;
}

/// Messages that the broker itself appends.
pub mod put {
    pub use crate::engine::broker::parts::appends::{NotPut, Outcome, Puts};
    pub use crate::engine::broker::released::own_record;
}
