//! Checks that acknowledged messages are stored, and that clients saw a consistent log. Each check
//! compares two lists.

use std::collections::HashMap;

use crate::faults::history::{self, History};
use crate::faults::producers::{Acknowledged, Id, RETRIES};
use crate::faults::stored::{Queues, Stored};

/// Asserts that every acknowledged message is stored at the acknowledged offset, and that no
/// message is stored more often than it was sent.
pub fn acknowledged_is_stored(acknowledged: &[Acknowledged], masters: &[Queues]) {
    for told in acknowledged {
        let found = masters[told.pair][told.queue].get(told.offset);
        let place = found.map(|entry| (entry.physical, entry.id));
        assert_eq!(place, Some((told.physical, Some(told.id))), "{told:?}");
    }
    let mut copies: HashMap<Id, usize> = HashMap::new();
    for id in masters.iter().flatten().flatten().filter_map(|entry| entry.id) {
        *copies.entry(id).or_default() += 1;
    }
    for (id, copies) in copies {
        assert!(copies <= 1 + RETRIES, "{id} is there {copies} times");
    }
    for queue in masters.iter().flatten() {
        assert!(queue.is_sorted_by_key(|entry| entry.physical), "a queue leads back in the log");
    }
}

/// Asserts that the history is that of a log with one writer.
pub fn history_is_of_a_log(history: &History) {
    let violations = history::check(history);
    println!("{} sends and {} reads are checked", history.sends.len(), history.reads.len());
    let first = &violations[..violations.len().min(10)];
    assert!(violations.is_empty(), "{} violations, first {first:#?}", violations.len());
}

/// Asserts that slaves and masters answer pulls with the same messages.
pub fn slaves_serve_the_same(stored: &Stored) {
    for (pair, (slave, master)) in stored.slaves.iter().zip(&stored.masters).enumerate() {
        for (queue, (copy, original)) in slave.iter().zip(master).enumerate() {
            assert_eq!(copy.len(), original.len(), "pair {pair}, queue {queue}");
            let differs = copy.iter().zip(original).position(|(copy, original)| copy != original);
            assert_eq!(differs, None, "pair {pair}, queue {queue}");
        }
    }
}
