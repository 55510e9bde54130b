//! Ends a jq expression that runs for too long, recurses too deeply or fills the memory.
//!
//! jaq has no limits of its own, but it fetches its table of terms before it evaluates each term.
//! The budget is checked at that moment. jaq cannot take an error there, so a check that fails
//! unwinds the stack, up to [`Budget::spend`].

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

use jaq_core::Lut;
use jaq_core::data::{DataT, HasLut};
use jaq_json::Val;
use rand::rngs::Xoshiro256PlusPlus;

use rmq_util::platform::own_memory;

/// Longest run for one message.
pub(super) const MAX_TIME: Duration = Duration::from_secs(10);
/// Most bytes by which the process may grow during the run for one message.
pub(super) const MAX_MEMORY: usize = 200 << 20;
/// Most bytes of stack. The main thread has 8 MiB, and so has that of `input.rs`.
const MAX_STACK: usize = 6 << 20;
/// Time between two readings of the memory. Most runs end before the first one.
const MEMORY_INTERVAL: Duration = Duration::from_millis(1);

/// The limit that an expression has exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Excess {
    #[error("it has run for more than {MAX_TIME:?}")]
    Time,
    #[error("it needs more than {} MiB of memory", MAX_MEMORY >> 20)]
    Memory,
    #[error("it calls itself too often")]
    Recursion,
}

impl Excess {
    /// Ends the running expression. Unlike an error of jq, `try` cannot catch this.
    pub(super) fn raise(self) -> ! {
        resume_unwind(Box::new(self))
    }
}

/// What one run of an expression has used.
pub(super) struct Budget {
    deadline: Instant,
    stack_start: usize,
    /// Memory of the process at the first reading.
    first_memory: Cell<Option<u64>>,
    next_reading: Cell<Instant>,
}

impl Budget {
    /// Calls `run`, which may take `time`, and returns its result unless it exceeds a limit.
    pub(super) fn spend<T>(time: Duration, run: impl FnOnce(&Self) -> T) -> Result<T, Excess> {
        let now = Instant::now();
        let budget = Self {
            deadline: now + time,
            stack_start: stack_position(),
            first_memory: Cell::new(None),
            next_reading: Cell::new(now + MEMORY_INTERVAL),
        };
        match catch_unwind(AssertUnwindSafe(|| run(&budget))) {
            Ok(result) => Ok(result),
            Err(payload) => Err(*payload.downcast().unwrap_or_else(|panic| resume_unwind(panic))),
        }
    }

    /// Ends the running expression if it has exceeded a limit.
    pub(super) fn check(&self) {
        if self.stack_start.abs_diff(stack_position()) > MAX_STACK {
            Excess::Recursion.raise();
        }

        let now = Instant::now();
        if now < self.next_reading.get() {
            return;
        }
        if now >= self.deadline {
            Excess::Time.raise();
        }

        self.next_reading.set(now + MEMORY_INTERVAL);
        // Only Linux tells the memory of a process.
        let Some(memory) = own_memory() else { return };
        let first = self.first_memory.get().unwrap_or(memory);
        self.first_memory.set(Some(first));
        if memory.saturating_sub(first) > MAX_MEMORY as u64 {
            Excess::Memory.raise();
        }
    }
}

fn stack_position() -> usize {
    let marker = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&marker)).addr()
}

/// Tells jaq that its filters work on JSON values, and run with a [`Budget`].
pub(super) struct Budgeted;

impl DataT for Budgeted {
    type V<'a> = Val;
    // Each level of an expression has a copy on the stack, so it is one reference.
    type Data<'a> = &'a Terms<'a>;
}

/// The compiled terms of an expression, with the budget of one run.
pub(super) struct Terms<'a> {
    pub(super) table: &'a Lut<Budgeted>,
    pub(super) budget: &'a Budget,
    /// The source of the random values of `random.rs`.
    pub(super) random: &'a RefCell<Xoshiro256PlusPlus>,
}

impl<'a> HasLut<'a, Budgeted> for &'a Terms<'a> {
    fn lut(&self) -> &'a Lut<Budgeted> {
        self.budget.check();
        self.table
    }
}
