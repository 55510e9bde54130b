//! Operations that involve several kinds of broker state. They take and return typed values, so that
//! remoting handlers and gRPC calls share them.

pub mod blocking;
pub mod caller;
pub mod dead_letter;
pub mod effects;
pub mod fast_forward;
pub mod hand_over;
pub mod lifecycle;
pub mod light;
pub mod lite;
pub mod losses;
pub mod namespaces;
pub mod policies;
pub mod pop;
pub mod positions;
pub mod presence;
pub mod progress;
pub mod read_checks;
pub mod rescue;
pub mod retry;
pub mod send;
pub mod state_logs;
pub mod timers;
pub mod transactions;
