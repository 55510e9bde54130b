//! Sorts any number of small entries in bounded memory. Temporary files have no names,
//! so that a killed process leaves none behind.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Once;

use rmq_util::platform;
use rmq_util::text::INPUT_LOG;

pub(super) type Entry = [u64; 4];

/// Maximum number of entries that a sorter keeps in memory: 4 MiB.
const RUN_LEN: usize = if cfg!(test) { 16 } else { 1 << 17 };
/// Maximum number of entries in one read or write.
pub(super) const PAGE_LEN: usize = if cfg!(test) { 5 } else { 1 << 11 };

/// A list of entries. The oldest ones can be in a file.
#[derive(Default)]
pub(super) struct Tape {
    file: Option<File>,
    written: usize,
    newest: Vec<Entry>,
}

impl Tape {
    fn len(&self) -> usize {
        self.written + self.newest.len()
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok)?;
        let file = self.file.insert(file);
        for page in self.newest.chunks(PAGE_LEN) {
            let words: Vec<_> = page.as_flattened().iter().map(|word| word.to_ne_bytes()).collect();
            file.write_all(words.as_flattened())?;
        }
        self.written += self.newest.len();
        self.newest.clear();
        Ok(())
    }

    /// Takes the first entries of `range`, at most `most`. Returns none only for an empty range.
    pub(super) fn take(&self, range: &mut Range<usize>, most: usize) -> io::Result<Vec<Entry>> {
        let count = range.len().min(most);
        let entries = match &self.file {
            Some(file) if range.start < self.written => {
                let mut page = vec![[[0; 8]; 4]; count.min(self.written - range.start)];
                let at = (range.start * size_of::<Entry>()) as u64;
                platform::read_exact_at(file, page.as_flattened_mut().as_flattened_mut(), at)?;
                page.into_iter().map(|entry| entry.map(u64::from_ne_bytes)).collect()
            }
            _ => self.newest[range.start - self.written..][..count].to_vec(),
        };
        range.start += entries.len();
        Ok(entries)
    }

    /// The number of entries that are less than `entry`. The list must be sorted.
    pub(super) fn rank(&self, entry: Entry) -> io::Result<usize> {
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low.midpoint(high);
            if self.take(&mut (middle..high), 1)?[0] < entry {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }
}

/// Collects entries. Its file consists of sorted runs of [`RUN_LEN`] entries.
#[derive(Default)]
pub(super) struct Sorter(Tape);

impl Sorter {
    /// If the file cannot be written, all further entries stay in memory: a restore must also work
    /// where nothing is writable.
    pub(super) fn push(&mut self, entry: Entry) {
        static WARNING: Once = Once::new();
        if self.0.newest.len() == RUN_LEN {
            self.0.newest.sort_unstable();
            if let Err(error) = self.0.spill() {
                WARNING.call_once(|| {
                    tracing::warn!(target: INPUT_LOG, %error,
                        "TMPDIR cannot be written, so the comparison needs memory for each message");
                });
            }
        }
        self.0.newest.push(entry);
    }

    pub(super) fn sorted(self) -> io::Result<Sorted> {
        let Self(mut tape) = self;
        tape.newest.sort_unstable();
        let run = |start| (Vec::new().into_iter(), start..tape.len().min(start + RUN_LEN));
        let runs = (0..tape.len()).step_by(RUN_LEN).map(run).collect();
        let mut sorted = Sorted { tape, runs, heads: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|run| sorted.advance(run))?;
        Ok(sorted)
    }
}

/// Returns the entries of a sorter in ascending order.
pub(super) struct Sorted {
    tape: Tape,
    /// The entries of each run that were read ahead, and the places of its other entries.
    runs: Vec<(std::vec::IntoIter<Entry>, Range<usize>)>,
    /// The lowest entry of each run that has one left.
    heads: BinaryHeap<Reverse<(Entry, usize)>>,
}

impl Sorted {
    fn advance(&mut self, run: usize) -> io::Result<()> {
        let share = (RUN_LEN / self.runs.len()).clamp(1, PAGE_LEN);
        let (ahead, rest) = &mut self.runs[run];
        if ahead.as_slice().is_empty() {
            *ahead = self.tape.take(rest, share)?.into_iter();
        }
        if let Some(entry) = ahead.next() {
            self.heads.push(Reverse((entry, run)));
        }
        Ok(())
    }

    pub(super) fn peek(&self) -> Option<Entry> {
        self.heads.peek().map(|Reverse((entry, _))| *entry)
    }

    /// Takes the next entry if it begins with `prefix`.
    pub(super) fn next_with(&mut self, prefix: &[u64]) -> io::Result<Option<Entry>> {
        let entry = self.peek().filter(|entry| entry.starts_with(prefix));
        if entry.is_some()
            && let Some(Reverse((_, run))) = self.heads.pop()
        {
            self.advance(run)?;
        }
        Ok(entry)
    }

    pub(super) fn into_tape(mut self) -> io::Result<Tape> {
        let mut all = Sorter::default();
        while let Some(entry) = self.next_with(&[])? {
            all.push(entry);
        }
        Ok(all.0)
    }
}

#[cfg(test)]
mod tests {
    use super::{Entry, PAGE_LEN, RUN_LEN, Sorter};

    proptest::proptest! {
            #[test]
            fn the_order_is_that_of_a_sort_in_memory(mut entries: Vec<Entry>, sought: Entry) {
                let mut sorter = Sorter::default();
                entries.iter().for_each(|entry| sorter.push(*entry));
                assert!(sorter.0.newest.capacity() <= RUN_LEN);
                let tape = sorter.sorted()?.into_tape()?;
    let mut rest = 0..tape.len();
    let mut read = Vec::new();
                while !rest.is_empty() {
                    read.extend(tape.take(&mut rest, PAGE_LEN)?);
                }
                entries.sort_unstable();
                assert_eq!(read, entries);
                assert_eq!(tape.rank(sought)?, entries.partition_point(|entry| *entry < sought));
            }
        }
}
