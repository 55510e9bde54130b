//! Counts the bytes of all responses that the clients of one server have not read yet.
//!
//! The count is not persisted. It only includes copied data, because data that is sent directly
//! from memory-mapped files needs no memory of its own. The count of each connection is rounded
//! down to a multiple of 64 KiB, so a connection with less than 64 KiB counts 0. Invariants: the
//! total is the sum of the counts of all connections; a closed connection counts 0.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Step in which the data of a connection is counted, in bytes.
pub const STEP: usize = 64 * 1024;
/// Highest limit for the unread data of one connection, in bytes.
pub const MAX_PER_CONNECTION: usize = 8 * 1024 * 1024;
/// Limit for the unread data of all connections, in bytes. Above it, each connection may still have
/// [`STEP`] bytes.
const MAX_TOTAL: usize = 64 * 1024 * 1024;
/// The limit of one connection is the free part of [`MAX_TOTAL`] divided by this number. The more
/// peers are slow, the lower the limit, but there is always some memory left for another
/// connection.
const SHARE_DIVISOR: usize = 4;

/// The unread responses of one server.
#[derive(Debug, Default)]
pub struct Unread {
    bytes: AtomicUsize,
}

impl Unread {
    /// The counted bytes of all connections.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Current limit for the unread data of one connection, in bytes. At this limit, the server
    /// stops reading from the connection.
    pub fn share(&self) -> usize {
        let free = MAX_TOTAL.saturating_sub(self.bytes());
        (free / SHARE_DIVISOR).clamp(STEP, MAX_PER_CONNECTION)
    }
}

/// The share of one queue in the count.
#[derive(Debug)]
pub struct Counted {
    unread: Arc<Unread>,
    bytes: usize,
}

impl Counted {
    /// A share of 0 bytes.
    pub fn of(unread: &Arc<Unread>) -> Self {
        Self { unread: unread.clone(), bytes: 0 }
    }

    /// Sets the share to `bytes`, rounded down to whole steps.
    pub fn set(&mut self, bytes: usize) {
        let bytes = bytes - bytes % STEP;
        if bytes == self.bytes {
            return;
        }
        let total = &self.unread.bytes;
        if bytes > self.bytes {
            total.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else {
            total.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each connection uses all that it may: the total stays limited, and the last connection still
    /// gets a share.
    #[test]
    fn the_total_is_limited_for_any_number_of_connections() {
        let unread = Arc::new(Unread::default());
        let mut all = Vec::new();
        for _ in 0..1000 {
            let mut one = Counted::of(&unread);
            one.set(unread.share());
            assert!(one.bytes >= STEP);
            all.push(one);
        }
        assert_eq!(all[0].bytes, MAX_PER_CONNECTION);
        assert_eq!(unread.bytes(), all.iter().map(|one| one.bytes).sum::<usize>());
        assert!(unread.bytes() <= MAX_TOTAL + all.len() * STEP);
        all.truncate(1);
        all[0].set(STEP - 1);
        assert_eq!((unread.bytes(), unread.share()), (0, MAX_PER_CONNECTION));
        all[0].set(2 * STEP + 1);
        assert_eq!(unread.bytes(), 2 * STEP);
        drop(all);
        assert_eq!(unread.bytes(), 0);
    }
}
