//! The system properties of this process.
//!
//! As in Java, they belong to the process. It has them after [`adopt`], which only the replacements of
//! Apache's programs call.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use super::options::{JvmOptions, Property};
use crate::error::{CommandError, CommandResult};
use rmq_remoting::tls::DEFAULT_FILE;
use rmq_util::{properties, time_zone};

pub(super) const TIME_ZONE: &str = "user.timezone";

pub(super) static ADOPTED: OnceLock<JvmOptions> = OnceLock::new();
static TLS_FILE: OnceLock<Vec<properties::Property>> = OnceLock::new();

/// Makes `options` those of this process. Only the first call counts.
pub fn adopt(options: JvmOptions) {
    ADOPTED.get_or_init(|| options);
    if let Some(zone) = property(TIME_ZONE).and_then(time_zone::of_java) {
        time_zone::choose(zone);
    }
}

/// The value of `user.timezone`, if Java knows no such zone. It then uses the offset of the machine.
pub fn unknown_zone() -> Option<&'static str> {
    property(TIME_ZONE).filter(|name| time_zone::of_java(name).is_none())
}

/// Reads the file with the TLS settings of a tool. Only the default file may be missing.
pub(super) fn read_tls_file() -> CommandResult {
    let named = property("tls.config.file");
    let path = Path::new(named.unwrap_or(DEFAULT_FILE));
    match properties::read(path) {
        Ok(text) => _ = TLS_FILE.set(properties::parse(text.as_str())),
        Err(error) if named.is_none() && error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(CommandError::io(format!("reading {}", path.display()), &error)),
    }
    Ok(())
}

/// A TLS setting of a tool. As in Java, the file overrides the system property.
pub(crate) fn tls_setting(name: &str) -> Option<&'static str> {
    let in_file = TLS_FILE.get().and_then(|settings| properties::value(settings, name));
    in_file.map(str::trim).filter(|value| !value.is_empty()).or_else(|| property(name))
}

/// The value of a system property, unless it is empty.
pub fn property(name: &str) -> Option<&'static str> {
    ADOPTED.get()?.property(name).filter(|value| !value.is_empty())
}

pub(super) fn properties() -> impl Iterator<Item = &'static Property> {
    ADOPTED.get().into_iter().flat_map(JvmOptions::properties)
}

/// Apache's home directory, which has the folder `conf`.
pub fn rocketmq_home() -> Option<PathBuf> {
    let variable = || std::env::var_os("ROCKETMQ_HOME").filter(|home| !home.is_empty());
    property("rocketmq.home.dir").map(PathBuf::from).or_else(|| variable().map(PathBuf::from))
}

/// Whether the system properties ask for TLS without verifying the servers. Unlike in Java, an authority
/// alone asks for verification.
pub(crate) fn skips_verification() -> bool {
    let verifies = match tls_setting("tls.client.authServer") {
        Some(value) => value.eq_ignore_ascii_case("true"),
        None => tls_setting("tls.client.trustCertPath").is_some(),
    };
    is_true("tls.enable") && !verifies
}

pub(super) fn is_true(name: &str) -> bool {
    property(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
