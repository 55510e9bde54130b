//! A small text that cannot be derived from the log, kept in two sealed files.
//!
//! The first line counts the writes, so that an old version of one file is noticed too.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Disk;
use super::sealed::{self, Content};
use crate::engine::store::error::StoreError;
use crate::engine::store::layout::SECOND_COPY;
use crate::engine::util::text_file::with_suffix;

const LABEL: &str = "version=";

pub struct TwoCopies {
    disk: Arc<dyn Disk>,
    paths: [PathBuf; 2],
    /// The version in each file; `None` if it is missing or damaged. Locked during a write.
    versions: Mutex<[Option<u64>; 2]>,
}

impl TwoCopies {
    /// Also returns the newest intact text. Writes nothing.
    pub fn load(disk: Arc<dyn Disk>, path: PathBuf) -> Result<(Self, Option<String>), StoreError> {
        let paths = [path.clone(), with_suffix(&path, SECOND_COPY)];
        let found =
            [decode(sealed::read(&*disk, &paths[0])?), decode(sealed::read(&*disk, &paths[1])?)];
        let versions = found.each_ref().map(|found| found.as_ref().map(|(version, _)| *version));
        let newest = found.into_iter().flatten().max().map(|(_, text)| text);
        Ok((Self { disk, paths, versions: versions.into() }, newest))
    }

    /// Writes `text` if the files differ. A failure is only logged, since a store on a full disk must open.
    pub fn mend(&self, text: &str) {
        let [first, second] = *self.versions.lock();
        if first == second {
            return;
        }
        if first.max(second) > Some(0) {
            let path = self.paths[usize::from(first > second)].display();
            tracing::warn!(%path, "the file is damaged, missing or old, and is restored from its copy");
        }
        if let Err(error) = self.write(text) {
            tracing::warn!(%error, "a file has only one copy");
        }
    }

    /// Replaces the text, which consists of complete lines. It counts as soon as one file has it.
    pub fn write(&self, text: &str) -> Result<(), StoreError> {
        let mut versions = self.versions.lock();
        let version = versions[0].max(versions[1]).unwrap_or(0) + 1;
        let write = |path| sealed::write(&*self.disk, path, &format!("{LABEL}{version}\n{text}"));
        write(&self.paths[0])?;
        versions[0] = Some(version);
        match write(&self.paths[1]) {
            Ok(()) => versions[1] = Some(version),
            Err(error) => tracing::warn!(%error, "a file has only one copy"),
        }
        Ok(())
    }
}

/// Version and text of a file. That of release 0.1.0 has neither a version nor a checksum.
fn decode(content: Content) -> Option<(u64, String)> {
    match content {
        Content::Intact(text) | Content::Unsealed(text) if !text.starts_with(LABEL) => {
            Some((0, text))
        }
        Content::Intact(text) => {
            let (version, text) = text[LABEL.len()..].split_once('\n')?;
            Some((version.parse().ok()?, text.to_owned()))
        }
        Content::Unsealed(_) | Content::Lost => None,
    }
}
