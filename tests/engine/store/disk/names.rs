//! Records which files and directories exist now, which of them would exist after a crash, and
//! which changes (create, rename, remove) are not durable yet.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};

use rand::{RngExt, rngs::StdRng};

/// All names of a disk, with their files. A directory has `None`.
pub type Tree<F> = BTreeMap<PathBuf, Option<F>>;

/// A change that is not durable yet.
#[derive(Clone)]
pub enum Change<F> {
    MakeDir(PathBuf),
    Link(PathBuf, F),
    Rename(PathBuf, PathBuf, F),
    Unlink(PathBuf),
}

impl<F: Clone + PartialEq> Change<F> {
    /// Returns the directory whose flush makes the change durable. For a rename, that is the
    /// directory of the new name.
    fn dir(&self) -> &Path {
        self.path().parent().unwrap_or(self.path())
    }

    fn path(&self) -> &Path {
        match self {
            Self::MakeDir(path) | Self::Link(path, _) | Self::Unlink(path) => path,
            Self::Rename(_, to, _) => to,
        }
    }

    fn apply(&self, tree: &mut Tree<F>) {
        match self {
            Self::MakeDir(path) => {
                tree.insert(path.clone(), None);
            }
            Self::Link(path, file) => {
                tree.insert(path.clone(), Some(file.clone()));
            }
            Self::Rename(from, to, file) => {
                // If changes are applied in any order, another file may have the old name by now.
                if matches!(tree.get(from), Some(Some(there)) if there == file) {
                    tree.remove(from);
                }
                tree.insert(to.clone(), Some(file.clone()));
            }
            Self::Unlink(path) => {
                tree.remove(path);
            }
        }
    }

    fn map<G>(&self, file: &mut impl FnMut(&F) -> G) -> Change<G> {
        match self {
            Self::MakeDir(path) => Change::MakeDir(path.clone()),
            Self::Link(path, linked) => Change::Link(path.clone(), file(linked)),
            Self::Rename(from, to, moved) => Change::Rename(from.clone(), to.clone(), file(moved)),
            Self::Unlink(path) => Change::Unlink(path.clone()),
        }
    }
}

/// The names on a disk, and those that are certain to survive a power cut.
#[derive(Clone)]
pub struct Names<F> {
    /// The names that processes see.
    pub live: Tree<F>,
    /// The names on the device.
    pub durable: Tree<F>,
    pending: Vec<Change<F>>,
    /// Whether directories become durable one by one, in any order.
    strict: bool,
}

impl<F: Clone + PartialEq> Names<F> {
    /// Creates names with only the root directory.
    pub fn new(strict: bool) -> Self {
        let root = Tree::from([(PathBuf::from("/"), None)]);
        Self { live: root.clone(), durable: root, pending: Vec::new(), strict }
    }

    /// Returns the same names with other files.
    pub fn map<G>(&self, file: &mut impl FnMut(&F) -> G) -> Names<G> {
        let mut tree = |tree: &Tree<F>| {
            tree.iter().map(|(path, of)| (path.clone(), of.as_ref().map(&mut *file))).collect()
        };
        let live = tree(&self.live);
        let durable = tree(&self.durable);
        let pending = self.pending.iter().map(|change| change.map(file)).collect();
        Names { live, durable, pending, strict: self.strict }
    }

    /// Changes the current names.
    pub fn change(&mut self, change: Change<F>) -> io::Result<()> {
        if !matches!(self.live.get(change.dir()), Some(None)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        change.apply(&mut self.live);
        self.pending.push(change);
        Ok(())
    }

    /// Creates `path` and its missing parent directories.
    pub fn make_dirs(&mut self, path: &Path) -> io::Result<()> {
        let mut missing: Vec<&Path> =
            path.ancestors().take_while(|at| !self.live.contains_key(*at)).collect();
        while let Some(next) = missing.pop() {
            self.change(Change::MakeDir(next.to_owned()))?;
        }
        Ok(())
    }

    /// Removes `path` and everything below it, one name at a time.
    pub fn remove_below(&mut self, path: &Path) -> io::Result<()> {
        let below: Vec<PathBuf> =
            self.live.keys().filter(|at| at.starts_with(path)).cloned().collect();
        below.into_iter().rev().try_for_each(|at| self.change(Change::Unlink(at)))
    }

    /// Removes `path` and everything below it, so that no crash brings it back.
    pub fn lose(&mut self, path: &Path) {
        self.live.retain(|at, _| !at.starts_with(path));
        self.durable.retain(|at, _| !at.starts_with(path));
        self.pending.retain(|change| !change.path().starts_with(path));
    }

    /// Makes the names in `dir` durable.
    pub fn sync_dir(&mut self, dir: &Path) -> io::Result<()> {
        if !matches!(self.live.get(dir), Some(None)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let pending = std::mem::take(&mut self.pending);
        let last = pending.iter().rposition(|change| change.dir() == dir);
        for (at, change) in pending.into_iter().enumerate() {
            let now =
                if self.strict { change.dir() == dir } else { last.is_some_and(|last| at <= last) };
            if now { change.apply(&mut self.durable) } else { self.pending.push(change) }
        }
        Ok(())
    }

    /// Returns names that a power cut could leave.
    pub fn after_power_cut(&self, random: &mut StdRng) -> Self {
        let mut tree = self.durable.clone();
        let first = random.random_range(0..=self.pending.len());
        let mut left: HashMap<&Path, usize> = HashMap::new();
        for (at, change) in self.pending.iter().enumerate() {
            let now = if self.strict {
                let all = self.pending.iter().filter(|other| other.dir() == change.dir()).count();
                let left = left.entry(change.dir());
                let left = left.or_insert_with(|| random.random_range(0..=all));
                let now = *left > 0;
                *left = left.saturating_sub(1);
                now
            } else {
                at < first
            };
            if now {
                change.apply(&mut tree);
            }
        }
        // Files in a directory that does not exist cannot be reached.
        let whole = tree.clone();
        tree.retain(|path, _| {
            path.ancestors().skip(1).all(|above| matches!(whole.get(above), Some(None)))
        });
        Self { live: tree.clone(), durable: tree, pending: Vec::new(), strict: self.strict }
    }
}
