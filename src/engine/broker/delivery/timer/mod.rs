//! Timer messages, which are delivered at any time that their producer sets.

pub mod recall;

pub use crate::engine::broker::parts::delayed::timers::{IllegalTime, Timers, detour, due};

/// The delivery of timer messages.
pub mod deliver {
    pub use crate::engine::broker::delivery::delay_delivery::run;
    pub use crate::engine::broker::parts::delayed::timer_records::recall_key;
    pub use crate::engine::broker::parts::delayed::timer_state::{
        BATCH_BYTES, NotDelivered, State, UNITS,
    };
}

#[doc(hidden)]
pub mod keep {}
