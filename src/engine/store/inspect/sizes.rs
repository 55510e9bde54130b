//! Determines the file sizes of a store from its files, so that an inspection does not need the
//! configuration of the broker.

use std::collections::HashMap;
use std::path::Path;

use crate::config::StoreConfig;
use crate::disk::Disk;
use crate::disk::foreign;
use crate::error::{IoContext, StoreError};
use crate::layout::{self, INDEX_ENTRY_LEN, INDEX_HEADER_LEN, INDEX_SLOT_LEN, index_file_len};

/// Number of index entries per slot, in Apache's defaults and in most other configurations.
const ENTRIES_PER_SLOT: u32 = 4;

/// File sizes of a store. `None` if there is no file that shows them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreSizes {
    /// `mappedFileSizeCommitLog`.
    pub commit_log_file: Option<u64>,
    /// `mappedFileSizeConsumeQueue`.
    pub consume_queue_file: Option<u64>,
    /// `maxHashSlotNum` and `maxIndexNum`.
    pub index: Option<(u32, u32)>,
}

impl StoreSizes {
    /// Determines the sizes from the files of the store that `config` selects.
    pub fn look(disk: &dyn Disk, config: &StoreConfig) -> Result<Self, StoreError> {
        let queues = config.root_dir.join(layout::CONSUME_QUEUE_DIR);
        let mut queue_lengths = Vec::new();
        for topic in disk.list(&queues).or_io("list", &queues)?.iter().filter(|e| e.is_dir) {
            let dir = queues.join(&topic.name);
            for queue in
                foreign::list_queues(disk, &dir).or_io("list", &dir)?.iter().filter(|e| e.is_dir)
            {
                queue_lengths
                    .extend(lengths(disk, &dir.join(&queue.name))?.iter().map(|(_, len)| *len));
            }
        }

        let mut log_files = Vec::new();
        for dir in config.log_dirs() {
            log_files.extend(lengths(disk, dir)?);
        }
        log_files.sort();
        Ok(Self {
            commit_log_file: commit_log_size(&log_files),
            consume_queue_file: most_common(queue_lengths.into_iter()),
            index: index_length(disk, config)?.and_then(index_shape),
        })
    }

    /// Whether the store has index files whose length does not show their slots and entries.
    pub fn has_unknown_index_shape(
        disk: &dyn Disk,
        config: &StoreConfig,
    ) -> Result<bool, StoreError> {
        Ok(index_length(disk, config)?.is_some_and(|len| index_shape(len).is_none()))
    }
}

/// Returns the length that most index files have.
fn index_length(disk: &dyn Disk, config: &StoreConfig) -> Result<Option<u64>, StoreError> {
    let dir = config.root_dir.join(layout::INDEX_DIR);
    let entries = disk.list(&dir).or_io("list", &dir)?;
    let files = entries.iter().filter(|entry| layout::is_index_file_name(&entry.name));
    Ok(most_common(files.map(|file| file.len)))
}

/// Returns the offset and the length of each file that is named after its offset.
fn lengths(disk: &dyn Disk, dir: &Path) -> Result<Vec<(u64, u64)>, StoreError> {
    let entries = disk.list(dir).or_io("list", dir)?;
    let place = |name: &str| layout::parse_offset_file_name(name);
    Ok(entries.iter().filter_map(|e| Some((place(&e.name)?, e.len))).collect())
}

/// Returns the distance between neighbouring files. For a single file, returns its length; if the
/// file was truncated, the next power of two.
fn commit_log_size(files: &[(u64, u64)]) -> Option<u64> {
    let apart = files.windows(2).map(|pair| pair[1].0 - pair[0].0).min();
    let alone = || match files.first() {
        Some((_, len)) if *len > 0 && len % 1024 == 0 => Some(*len),
        Some((_, len)) => len.checked_next_power_of_two(),
        None => None,
    };
    apart.or_else(alone).filter(|size| *size >= 1024 && *size <= i32::MAX as u64)
}

fn most_common(lengths: impl Iterator<Item = u64>) -> Option<u64> {
    let mut counts: HashMap<u64, u64> = HashMap::new();
    for len in lengths.filter(|len| *len > 0) {
        *counts.entry(len).or_default() += 1;
    }
    counts.into_iter().max_by_key(|(len, count)| (*count, *len)).map(|(len, _)| len)
}

/// Returns the slots and entries of an index file of `len` bytes, if both have Apache's ratio.
fn index_shape(len: u64) -> Option<(u32, u32)> {
    let per_slot = INDEX_SLOT_LEN as u64 + u64::from(ENTRIES_PER_SLOT) * INDEX_ENTRY_LEN as u64;
    let slots = u32::try_from(len.checked_sub(INDEX_HEADER_LEN as u64)? / per_slot).ok()?;
    let entries = slots.checked_mul(ENTRIES_PER_SLOT)?;
    (slots > 0 && index_file_len(slots, entries) == len).then_some((slots, entries))
}

#[cfg(test)]
mod tests {
    use super::{commit_log_size, index_shape};

    #[test]
    fn sizes_follow_from_the_files() {
        assert_eq!(commit_log_size(&[]), None);
        assert_eq!(commit_log_size(&[(0, 131_072)]), Some(131_072));
        assert_eq!(commit_log_size(&[(0, 131_071)]), Some(131_072));
        assert_eq!(commit_log_size(&[(0, 9), (1 << 30, 9), (3 << 30, 1)]), Some(1 << 30));
        assert_eq!(index_shape(420_000_040), Some((5_000_000, 20_000_000)));
        assert_eq!(index_shape(42_040), Some((500, 2000)));
        assert_eq!(index_shape(42_041), None);
    }
}
