//! Directories for the run records and local clusters of the current user.

use std::env;
use std::path::PathBuf;

use rmq_util::platform::{self, UserFolder};

/// Environment variable that names the run directory.
pub const RUN_DIR_VARIABLE: &str = "RMQ_RUN_DIR";
/// Environment variable in which `rmq run` passes the directory of its cluster to its command.
pub const THROWAWAY_VARIABLE: &str = "RMQ_RUN_CLUSTER";

/// The state directory: `$XDG_STATE_HOME/rmq`, by default `~/.local/state/rmq`; on Windows
/// `%LOCALAPPDATA%\rmq`. Without a home directory, it is in the system's temporary directory.
pub fn state_dir() -> PathBuf {
    platform::user_folder(UserFolder::State).unwrap_or_else(platform::temporary_state_folder)
}

/// The run directory: `$RMQ_RUN_DIR`, by default `run` in the state directory.
pub fn run_dir() -> PathBuf {
    match env::var_os(RUN_DIR_VARIABLE).filter(|path| !path.is_empty()) {
        Some(path) => PathBuf::from(path),
        None => state_dir().join("run"),
    }
}
