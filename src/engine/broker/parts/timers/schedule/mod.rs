//! Decides which timer messages are due and which are delivered. The state machines of this module
//! know no broker, socket or clock; `parts/timers/state.rs` feeds them.

mod due_queue;
mod timetable;

pub use self::due_queue::Entry;
pub use self::timetable::{Delivered, Timetable};
