//! Selects the version of Apache's mqadmin whose options and output apply where the versions differ.

use rmq_cli::error::{CommandError, CommandResult};

/// The environment variable that selects the version.
const VARIABLE: &str = "RMQ_MQADMIN_VERSION";

/// A version of Apache's mqadmin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// 4.9.7, the default.
    Four,
    /// 5.5.0.
    Five,
}

impl Version {
    /// Returns the version that the environment selects.
    pub fn selected() -> CommandResult<Self> {
        match std::env::var_os(VARIABLE).unwrap_or_default().to_string_lossy().trim() {
            "" | "4" | "4.9" => Ok(Self::Four),
            "5" | "5.5" => Ok(Self::Five),
            other => {
                Err(CommandError::usage(format!("{VARIABLE} must be 4 or 5, found `{other}`")))
            }
        }
    }
}
