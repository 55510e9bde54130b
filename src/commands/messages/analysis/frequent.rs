//! Finds the most frequent values of a stream in bounded memory.
//!
//! When the table is full, the rarer half of its values is forgotten. A value that returns may have been missed as
//! often as the most frequent forgotten one had appeared. Every value that is more frequent than that stays.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

use foldhash::fast::RandomState;

/// Maximum number of values in a table.
const MAX_VALUES: usize = 1 << 14;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub(super) messages: u64,
    pub(super) bytes: u64,
    /// At most this many earlier messages are not counted.
    pub(super) missed: u64,
}

impl Amount {
    pub(super) fn add(&mut self, bytes: u64) {
        self.messages += 1;
        self.bytes += bytes;
    }

    fn upper_bound(&self) -> u64 {
        self.messages + self.missed
    }
}

pub(super) struct Frequent<V> {
    amounts: HashMap<V, Amount, RandomState>,
    /// No forgotten value has appeared more often.
    forgotten: u64,
    /// Forgotten values, whose memory the next new ones take.
    spare: Vec<V>,
}

impl<V> Default for Frequent<V> {
    fn default() -> Self {
        Self { amounts: HashMap::default(), forgotten: 0, spare: Vec::new() }
    }
}

impl<V: Hash + Ord> Frequent<V> {
    /// Counts a message with `value` and this many `bytes`.
    pub(super) fn add<Q>(&mut self, value: &Q, bytes: u64)
    where
        Q: Hash + Eq + ToOwned<Owned = V> + ?Sized,
        V: Borrow<Q>,
    {
        if let Some(amount) = self.amounts.get_mut(value) {
            return amount.add(bytes);
        }
        if self.amounts.len() >= MAX_VALUES {
            let mut bounds = Vec::from_iter(self.amounts.values().map(Amount::upper_bound));
            self.forgotten = *bounds.select_nth_unstable(MAX_VALUES / 2).1;
            let rare = self.amounts.extract_if(|_, amount| amount.upper_bound() <= self.forgotten);
            self.spare.extend(rare.map(|(value, _)| value));
        }
        let owned = match self.spare.pop() {
            Some(mut spare) => {
                value.clone_into(&mut spare);
                spare
            }
            None => value.to_owned(),
        };
        self.amounts.insert(owned, Amount { messages: 1, bytes, missed: self.forgotten });
    }

    /// The number of different values; `None` if they are too many to count.
    pub(super) fn distinct(&self) -> Option<usize> {
        (self.forgotten == 0).then_some(self.amounts.len())
    }

    /// The values that are more frequent than every forgotten one, the most frequent first.
    pub(super) fn into_sorted(self) -> Vec<(V, Amount)> {
        let mut sorted = Vec::from_iter(
            self.amounts.into_iter().filter(|(_, amount)| amount.messages > self.forgotten),
        );
        sorted.sort_by(|(a, of_a), (b, of_b)| {
            of_b.messages.cmp(&of_a.messages).then_with(|| a.cmp(b))
        });
        sorted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_value_is_found_among_many_unique_ones() {
        let mut frequent = Frequent::<u64>::default();
        for number in 0..200_000 {
            frequent.add(&(number + 10), 1);
            if number % 100 == 0 {
                frequent.add(&1, 2);
            }
            // This one becomes hot after the table was full.
            if number >= 150_000 && number % 10 == 0 {
                frequent.add(&2, 1);
            }
            assert!(frequent.amounts.len() <= MAX_VALUES);
        }

        assert_eq!(frequent.distinct(), None);
        let [(2, late), (1, early)] = frequent.into_sorted()[..] else {
            panic!("other values are listed")
        };
        assert_eq!(early, Amount { messages: 2000, bytes: 4000, missed: 0 });
        assert!((late.messages..=late.upper_bound()).contains(&5000), "{late:?}");
    }
}
