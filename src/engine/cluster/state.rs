//! Directories of local clusters, and the files with their settings.
//!
//! `DIR/cluster.json` contains the settings of a cluster, from which its plan is computed. `DIR`
//! also contains the directories `conf/`, `store/`, `logs/` and `run/`. If the user has chosen
//! `DIR`, the file `NAME.json` in the default directory for clusters contains the path of `DIR`.
//! A file such as `DIR/cluster.keeps-conf` marks a directory that had files before the cluster was
//! created. A purge keeps such directories.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::shape::ShapeChange;
use super::spec::{ConfFile, DEFAULT_NODES, PlanError, Spec, Topology};
use super::{ClusterError, Clusters};
use rmq_util::text::versioned;
use rmq_util::text_file;

/// Name of a cluster if the user gives none.
pub const DEFAULT_NAME: &str = "default";
/// Subdirectories of a cluster's directory.
const DIRECTORIES: &[&str] = &["conf", "store", "logs", "run"];

/// Selects a local cluster: by directory, by name, or the only one that exists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// `--name`.
    pub name: Option<String>,
    /// `--dir`: overrides the name.
    pub dir: Option<PathBuf>,
}

/// Options of `rmq up`. Without an option, an existing cluster keeps its setting.
#[derive(Clone, Debug, Default)]
pub struct UpOptions {
    /// The selected cluster.
    pub place: Place,
    /// `--topology`.
    pub topology: Option<Topology>,
    /// `--conf`: the files of the folder.
    pub conf: Option<Vec<ConfFile>>,
    /// `--base-port`.
    pub base_port: Option<u16>,
    /// `--namesrv-port`.
    pub namesrv_port: Option<u16>,
    /// `--namesrvs`.
    pub namesrvs: Option<usize>,
    /// `--nodes`.
    pub nodes: Option<u16>,
    /// `--set key=value`.
    pub settings: Vec<(String, String)>,
    /// `--masters`, `--copies` and `--replication`.
    pub shape: ShapeChange,
    /// `--secure`.
    pub is_secure: bool,
}

impl UpOptions {
    /// Returns `known` with the requested changes.
    pub(super) fn applied_to(&self, known: &Spec) -> Result<Spec, PlanError> {
        let mut spec = known.clone();
        if let Some(conf) = &self.conf {
            spec.topology = Topology::Folder;
            spec.conf = conf.clone();
        } else if let Some(topology) = self.topology {
            spec.topology = topology;
            spec.conf = Vec::new();
        }
        spec.base_port = self.base_port.unwrap_or(spec.base_port);
        spec.namesrv_port = self.namesrv_port.unwrap_or(spec.namesrv_port);
        spec.namesrvs = self.namesrvs.unwrap_or(spec.namesrvs);
        for (key, value) in &self.settings {
            spec.set(key, value);
        }

        let mut shape = self.shape;
        if spec.topology == Topology::Group {
            spec.nodes = self.nodes.unwrap_or(spec.nodes);
            shape.copies = shape.copies.or(self.nodes);
        } else {
            spec.nodes = self.nodes.unwrap_or(DEFAULT_NODES);
        }
        spec.reshape(shape, known)?;
        if self.is_secure {
            spec.secure(Some(&self.settings))?;
        } else if spec.access().is_some() {
            spec.secure(None)?;
        }
        Ok(spec)
    }
}

/// Content of `NAME.json`: the directory that the user has chosen for the cluster.
#[derive(Serialize, Deserialize)]
struct Pointer {
    dir: PathBuf,
}

/// The settings of an existing cluster, or the defaults for a new one.
pub(super) struct FoundSpec {
    pub spec: Spec,
    pub exists: bool,
}

pub(super) fn state_file(dir: &Path) -> PathBuf {
    dir.join("cluster.json")
}

impl Clusters {
    /// Returns the settings of the selected cluster.
    pub fn find(&self, place: &Place) -> Result<Spec, ClusterError> {
        if let Some(dir) = &place.dir {
            let dir = absolute(dir)?;
            let name = dir.display().to_string();
            return match load(&dir)? {
                Some(spec) => Ok(spec),
                None => Err(ClusterError::NoCluster { name, known: self.names()? }),
            };
        }

        let known = self.names()?;
        let name = match (&place.name, known.as_slice()) {
            (Some(name), _) => name.clone(),
            (None, [only]) => only.clone(),
            (None, known) if known.is_empty() || known.iter().any(|n| n == DEFAULT_NAME) => {
                DEFAULT_NAME.to_owned()
            }
            (None, _) => return Err(ClusterError::WhichCluster { known }),
        };

        match self.find_named(&name)? {
            Some(spec) => Ok(spec),
            None => Err(ClusterError::NoCluster { name, known }),
        }
    }

    /// Returns the settings of the selected cluster and whether it exists. If it does not, the
    /// settings are those of a new cluster.
    pub(super) fn find_or_new(&self, place: &Place) -> Result<FoundSpec, ClusterError> {
        if let Some(dir) = &place.dir {
            let dir = absolute(dir)?;
            if let Some(spec) = load(&dir)? {
                return Ok(FoundSpec { spec, exists: true });
            }
            let name = place.name.clone().unwrap_or_else(|| name_of(&dir));
            return Ok(FoundSpec { spec: Spec::new(name, dir), exists: false });
        }
        let name = place.name.clone().unwrap_or_else(|| DEFAULT_NAME.to_owned());
        match self.find_named(&name)? {
            Some(spec) => Ok(FoundSpec { spec, exists: true }),
            None => {
                let spec = Spec::new(name.clone(), self.home.join(name));
                Ok(FoundSpec { spec, exists: false })
            }
        }
    }

    fn find_named(&self, name: &str) -> Result<Option<Spec>, ClusterError> {
        if let Some(spec) = load(&self.home.join(name))? {
            return Ok(Some(spec));
        }
        match self.pointed_to(name)? {
            Some(dir) => load(&dir),
            None => Ok(None),
        }
    }

    /// Returns the names of all clusters, sorted.
    pub fn names(&self) -> Result<Vec<String>, ClusterError> {
        let entries = match fs::read_dir(&self.home) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(system_error("list", &self.home, error)),
        };

        let mut names = Vec::new();
        for entry in entries.flatten() {
            let Ok(file_name) = entry.file_name().into_string() else { continue };
            let name = match file_name.strip_suffix(".json") {
                Some(name) => name,
                None if entry.path().is_dir() => &file_name,
                // For example, the backup of a `NAME.json`.
                None => continue,
            };
            let exists = match self.find_named(name) {
                // The cluster of a newer release must not prevent the use of the others.
                Err(ClusterError::System { source, .. }) if versioned::is_newer(&source) => true,
                found => found?.is_some(),
            };
            if exists {
                names.push(name.to_owned());
            }
        }

        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Saves `spec` in the directory of the cluster. If this is not the default directory, also
    /// saves a file that points to it.
    pub(super) fn save(&self, spec: &Spec) -> Result<(), ClusterError> {
        write_json(&state_file(&spec.dir), spec)?;
        if spec.dir != self.home.join(&spec.name) {
            write_json(&self.pointer_file(&spec.name), &Pointer { dir: spec.dir.clone() })?;
        }
        Ok(())
    }

    /// Removes the files of the cluster. Other files in its directory are kept.
    pub(super) fn purge(&self, spec: &Spec) -> Result<(), ClusterError> {
        let foreign = foreign_directories(&spec.dir);
        for name in DIRECTORIES.iter().filter(|name| !foreign.contains(name)) {
            let directory = spec.dir.join(name);
            ignore_not_found(rmq_util::platform::remove_folder(&directory))
                .map_err(|error| system_error("remove", &directory, error))?;
        }

        let mut files = vec![state_file(&spec.dir)];
        files.extend(foreign.iter().map(|name| foreign_mark(&spec.dir, name)));
        if self.pointed_to(&spec.name)?.as_deref() == Some(spec.dir.as_path()) {
            files.push(self.pointer_file(&spec.name));
        }

        for file in files {
            for path in [text_file::backup_path(&file), file] {
                ignore_not_found(fs::remove_file(&path))
                    .map_err(|error| system_error("remove", &path, error))?;
            }
        }
        Ok(())
    }

    fn pointer_file(&self, name: &str) -> PathBuf {
        self.home.join(format!("{name}.json"))
    }

    fn pointed_to(&self, name: &str) -> Result<Option<PathBuf>, ClusterError> {
        let path = self.pointer_file(name);
        let pointer = versioned::load::<Pointer>(&path)
            .map_err(|error| system_error("read", &path, error))?;
        Ok(pointer.map(|pointer| pointer.dir))
    }
}

fn foreign_mark(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("cluster.keeps-{name}"))
}

/// Marks the directories in `dir` that already have files. Call it before the cluster writes any.
pub(super) fn mark_foreign_directories(dir: &Path) -> Result<(), ClusterError> {
    for name in DIRECTORIES {
        let is_empty = match fs::read_dir(dir.join(name)) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if !is_empty {
            let mark = foreign_mark(dir, name);
            text_file::replace(&mark, "").map_err(|error| system_error("write", &mark, error))?;
        }
    }
    Ok(())
}

/// The directories in `dir` that a purge keeps, because they had files before the cluster.
pub fn foreign_directories(dir: &Path) -> Vec<&'static str> {
    let is_marked = |name: &&str| foreign_mark(dir, name).try_exists().unwrap_or(true);
    DIRECTORIES.iter().copied().filter(is_marked).collect()
}

fn load(dir: &Path) -> Result<Option<Spec>, ClusterError> {
    let path = state_file(dir);
    versioned::load(&path).map_err(|error| system_error("read", &path, error))
}

fn absolute(dir: &Path) -> Result<PathBuf, ClusterError> {
    std::path::absolute(dir).map_err(|error| system_error("find", dir, error))
}

/// Derives the name of a cluster from its directory.
fn name_of(dir: &Path) -> String {
    dir.file_name().map_or(DEFAULT_NAME.to_owned(), |name| name.to_string_lossy().into_owned())
}

/// Ignores the error if the file to be removed does not exist.
fn ignore_not_found(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Writes a file that only its owner can read, because settings may contain passwords.
fn write_json<T: Serialize + DeserializeOwned>(path: &Path, value: &T) -> Result<(), ClusterError> {
    versioned::save(path, value).map_err(|error| system_error("write", path, error))
}

/// Creates the error for a failed operation on `path`.
pub(super) fn system_error(what: &str, path: &Path, source: io::Error) -> ClusterError {
    ClusterError::System { what: format!("cannot {what} {}", path.display()), source }
}
