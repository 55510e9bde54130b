//! Handles files of the commit log that another program has removed or truncated.
//!
//! Operators remove the oldest files to free a disk: that counts as cleaning. Any other file must exist.

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::PathBuf;
use std::sync::Arc;

use super::CommitLog;
use super::checksum_files::ChecksumFiles;
use super::directories::LogDirs;
use super::segments::{Segment, scratch_dir};
use crate::config::StoreConfig;
use crate::disk::foreign;
use crate::disk::{Disk, create_dir_durably, data_len, restore_file};
use crate::error::{IoContext, StoreError};
use crate::layout::{self, UNFINISHED};
use rmq_protocol::names::PhysicalOffset;

/// Maximum number of files that a log can have after its last saved checksum.
const MAX_UNSAVED: i64 = 64;

/// Bytes copied at once.
const CHUNK: u64 = 1 << 20;

pub const REMOVED_BY_HAND: &str =
    "an old file of the commit log was removed by hand; its messages count as expired";

/// Before the log is opened: gives the files before `kept_to` their size again. Their missing bytes are
/// then damage like any other. A store that `has_copies` can get all its files back.
///
/// Fails with [`StoreError::Gap`] if a missing file may be on a disk that is not mounted, or is far
/// from all known files.
pub fn restore_files(
    disk: &dyn Disk,
    dirs: &LogDirs,
    config: &StoreConfig,
    has_copies: bool,
    kept_to: PhysicalOffset,
    checksums: &ChecksumFiles,
) -> Result<(), StoreError> {
    let size = config.commit_log_file_size;
    let mut may_be_unmounted = false;
    let mut found = BTreeMap::<i64, (PathBuf, u64)>::new();
    for dir in dirs.present(disk)? {
        let entries = foreign::list_files(disk, dir).or_io("list", dir)?;
        may_be_unmounted |= entries.is_empty()
            && (config.log_dirs().len() > 1 || !dir.starts_with(&config.root_dir));
        found.extend(entries.iter().filter(|entry| !entry.is_dir).filter_map(|entry| {
            let base =
                layout::parse_offset_file_name(&entry.name).filter(|base| base % size == 0)?;
            Some((i64::try_from(base).ok()?, (dir.join(&entry.name), entry.len)))
        }));
    }

    let known: Vec<i64> = checksums.extents().iter().map(|(base, _)| base.0).collect();
    // Even if all files are gone, the log keeps its end, and each queue its offsets.
    let first = found
        .keys()
        .next()
        .filter(|first| **first < kept_to.0)
        .or(if has_copies { known.first() } else { known.last() })
        .copied();
    let end = found.keys().next_back().map_or(kept_to.0, |last| kept_to.0.max(*last));

    // Collect the files that are too short or missing.
    let mut wanted: Vec<PathBuf> =
        found.values().filter(|(_, len)| *len < size).map(|(path, _)| path.clone()).collect();
    for base in (first.or(found.keys().next().copied()).unwrap_or(end)..end)
        .step_by(size as usize)
        .filter(|base| !found.contains_key(base))
    {
        let path = dirs
            .for_file(disk, base.unsigned_abs() / size)
            .join(layout::offset_file_name(base.unsigned_abs()));
        // A file that is far from all known ones comes from another store.
        let is_far = known.first().is_some_and(|known| base < *known)
            || base - kept_to.0 > MAX_UNSAVED * size as i64;
        if may_be_unmounted || is_far {
            let found =
                found.range(base..).next().map_or(dirs.home(), |(_, (path, _))| path).to_owned();
            return Err(StoreError::Gap { expected: path, found });
        }
        wanted.push(path);
    }

    for path in &wanted {
        restore_file(disk, path, scratch_dir(path.parent().unwrap_or(path)), size)
            .or_io("restore", path)?;
    }

    // Checksums of files before the first file are left from files that were removed by hand.
    for base in known.into_iter().filter(|base| Some(*base) < first) {
        tracing::warn!(file = base, "{REMOVED_BY_HAND}");
        checksums.remove(PhysicalOffset(base))?;
    }
    Ok(())
}

/// The removed files of an open log that are not its oldest ones.
pub fn missing_files(log: &CommitLog) -> Result<Vec<Arc<Segment>>, StoreError> {
    let mut missing = Vec::new();
    let mut is_oldest = true;
    for segment in log.segments.all() {
        let is_removed = log.segments.is_removed(&segment)?;
        is_oldest &= is_removed && segment.end() < log.written();
        if is_removed && !is_oldest {
            missing.push(segment);
        }
    }
    Ok(missing)
}

/// Writes a removed file again from its open handle. Nothing may be appended to it any more.
pub fn write_again(disk: &dyn Disk, log: &CommitLog, segment: &Segment) -> Result<(), StoreError> {
    tracing::error!(path = %segment.path.display(), "a file of the commit log was removed, and is written again");
    // The folder can be a disk of its own, and the copy must be on that disk.
    let scratch = segment.dir().join(format!("commitlog-removed{UNFINISHED}"));
    let copy = || {
        create_dir_durably(disk, segment.dir())?;
        let file = disk.create(&scratch, &scratch, segment.len, false)?;
        for at in (0..segment.position(log.written()).min(segment.len)).step_by(CHUNK as usize) {
            let mut chunk = vec![0; CHUNK.min(segment.len - at) as usize];
            segment.file.read_at(&mut chunk, at)?;
            file.write_at(&mut [IoSlice::new(&chunk[..data_len(&chunk)])], at)?;
        }
        file.set_modified(segment.file.modified()?)?;
        file.sync_data()?;
        disk.exchange(&segment.path, &scratch)?;
        disk.sync_dir(segment.dir()).map(|()| file)
    };
    let copied = copy().or_io("write", &segment.path);
    disk.remove_file(&scratch).or_io("remove", &scratch)?;
    log.segments.remap(segment, copied?)
}
