//! Saves the newest entries of a table in a file beside it, so that a new topic does not rewrite all
//! others.
//!
//! `X.recent` has one line for each change of the table in `X`: the new entries and the version that
//! they led to, as JSON. If `X` has the version of a line, the later lines are applied to it. If `X` has
//! another version, an Apache broker has rewritten it without reading this file, and the entries that
//! `X` lacks are added.

use std::fs;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::settings::{Listed, Settings, Snapshot};
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::data_version::DataVersion;
use crate::engine::util::text_file::sync_directory_of;

/// The file with the newest entries of a table.
pub struct RecentChanges {
    path: PathBuf,
    /// Open after the first change since the table was written, with its length in bytes.
    file: Option<(File, u64)>,
}

impl RecentChanges {
    /// The file that belongs to the table in `table`.
    pub fn of(table: &Path) -> Self {
        let mut path = table.as_os_str().to_owned();
        path.push(".recent");
        Self { path: path.into(), file: None }
    }

    /// Reads all lines. An incomplete last line was never acknowledged.
    pub fn load<V: Settings>(&self) -> io::Result<Vec<Listed<V>>> {
        let text = match fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            text => text?,
        };
        let lines =
            text.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
        Ok(lines.map_while(|line| V::File::decode(line).ok().map(V::from_file)).collect())
    }

    /// Whether there are changes since the table was written.
    pub fn is_empty(&self) -> bool {
        self.file.is_none()
    }

    /// Length of the file in bytes.
    pub fn len(&self) -> u64 {
        self.file.as_ref().map_or(0, |(_, len)| *len)
    }

    /// Adds `new` entries to the file, and flushes them. Before them, the table had the version
    /// `before`. After an error, the whole table must be written.
    pub fn add<V: Settings>(&mut self, before: DataVersion, new: &Snapshot<V>) -> io::Result<()> {
        let mut text = Vec::new();
        let (file, len) = match self.file.take() {
            Some(open) => open,
            None => {
                text = line::<V>(&Snapshot { version: before, entries: Default::default() });
                (File::create(&self.path)?, 0)
            }
        };
        text.extend(line(new));
        file.write_all_at(&text, len)?;
        file.sync_data()?;
        if len == 0 {
            sync_directory_of(&self.path)?;
        }
        self.file = Some((file, len + text.len() as u64));
        Ok(())
    }

    /// Removes the file, because the table was written with all changes. The removal is flushed: after
    /// a power cut, the file would otherwise bring deleted entries back.
    pub fn clear(&mut self) {
        self.file = None;
        if let Err(error) = fs::remove_file(&self.path).and_then(|()| sync_directory_of(&self.path))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %self.path.display(), %error, "an outdated file is not removed");
        }
    }
}

fn line<V: Settings>(table: &Snapshot<V>) -> Vec<u8> {
    let mut line = V::to_file(table).encode();
    line.push(b'\n');
    line
}
