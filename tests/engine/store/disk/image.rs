//! Images of a simulated disk after a crash.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand::{RngExt, rngs::StdRng};

use super::inode::{Content, Inode};
use super::names::Names;
use super::{FileRef, MemDisk};

/// The kind of crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process is killed: all written data remains, and stays as durable as it was.
    Kill,
    /// The machine loses power: of the data that is not durable, only some pages remain.
    PowerCut,
}

/// The files and directories after a crash.
#[derive(Clone)]
pub struct Image {
    /// File names with their index in `files`.
    names: Names<usize>,
    files: Vec<Content>,
}

impl MemDisk {
    /// Returns the image that `crash` would leave at this moment.
    pub fn image(&self, crash: Crash, random: &mut StdRng) -> Image {
        let _gate = self.0.gate.write();
        let names = self.0.names.lock();
        let left = match crash {
            Crash::Kill => names.clone(),
            Crash::PowerCut => {
                for FileRef(inode) in names.live.values().flatten() {
                    if random.random_bool(0.1) {
                        inode.write_back(random);
                    }
                }
                names.after_power_cut(random)
            }
        };
        let mut places = BTreeMap::new();
        let mut files = Vec::new();
        let names = left.map(&mut |FileRef(inode)| {
            *places.entry(Arc::as_ptr(inode)).or_insert_with(|| {
                files.push(match crash {
                    Crash::Kill => inode.after_kill(),
                    Crash::PowerCut => inode.after_power_cut(random),
                });
                files.len() - 1
            })
        });
        Image { names, files }
    }

    /// Creates a disk with the content of `image`.
    pub fn from_image(image: &Image) -> Self {
        let inodes: Vec<FileRef> =
            image.files.iter().map(|content| FileRef(Inode::restore(content))).collect();
        Self::with(image.names.map(&mut |place| inodes[*place].clone()))
    }
}

impl Image {
    /// Returns the content of a file, or `None` if it does not exist.
    pub fn content(&self, path: &Path) -> Option<&[u8]> {
        Some(&self.files[(*self.names.live.get(path)?)?].live)
    }

    /// Writes files and directories below `to`.
    pub fn keep(&self, to: &Path) -> std::io::Result<()> {
        for (path, place) in &self.names.live {
            let path: PathBuf = to.join(path.strip_prefix("/").unwrap_or(path));
            match place {
                None => std::fs::create_dir_all(path)?,
                Some(place) => std::fs::write(path, &self.files[*place].live)?,
            }
        }
        Ok(())
    }
}
