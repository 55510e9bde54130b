//! The limit of open files and connections of this process.

use rmq_util::platform;

/// Raises the limit of open files to the maximum that the system allows an ordinary process. Login
/// shells and service managers often set it to 1024, which is too low for a broker.
pub fn raise_limit() {
    if let Err(error) = platform::raise_open_files_limit() {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
}
