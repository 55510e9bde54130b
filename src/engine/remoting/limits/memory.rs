//! Limits the memory for data that a server keeps after it has read a request.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Unit in which memory is reserved, in bytes. Every request reserves at least one unit. That is
/// about what the broker needs for a request in addition to its own bytes.
pub const STEP: usize = 1024;
/// Bytes counted for each byte of an SQL92 expression, which is also kept in compiled form.
pub const EXPRESSION_FACTOR: usize = 16;

/// Limits the total memory of the requests that are kept for the same reason.
pub struct MemoryBudget(Arc<Semaphore>);

/// Reserved memory, which is released when this value is dropped.
pub type Taken = OwnedSemaphorePermit;

impl MemoryBudget {
    /// Creates a limit of `bytes`.
    pub fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes / STEP)))
    }

    /// Reserves memory for a request of `bytes`; `None` if not enough is left.
    pub fn take(&self, bytes: usize) -> Option<Taken> {
        let steps = u32::try_from(bytes.div_ceil(STEP).max(1)).ok()?;
        self.0.clone().try_acquire_many_owned(steps).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::{MemoryBudget, STEP};

    #[test]
    fn memory_is_reserved_in_steps_and_released() {
        let room = MemoryBudget::new(10 * STEP);
        let first = room.take(3 * STEP + 1);
        assert!(first.is_some());
        assert!(room.take(7 * STEP).is_none());
        let _second = room.take(5 * STEP).unwrap();
        let _third = room.take(0).unwrap();
        assert!(room.take(0).is_none());
        drop(first);
        assert!(room.take(4 * STEP).is_some());
    }
}
