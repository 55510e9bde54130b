//! The system properties of this process.
//!
//! As in Java, they belong to the process. It has them after [`adopt`], which only the replacements of
//! Apache's programs call.

use std::path::PathBuf;
use std::sync::OnceLock;

use jiff::tz::TimeZone;

use super::options::{JvmOptions, Property};
use rmq_util::time_zone;

pub(super) const TIME_ZONE: &str = "user.timezone";

pub(super) static ADOPTED: OnceLock<JvmOptions> = OnceLock::new();

/// Makes `options` those of this process. Only the first call counts.
pub fn adopt(options: JvmOptions) {
    ADOPTED.get_or_init(|| options);
    if let Some(name) = property(TIME_ZONE) {
        time_zone::choose(time_zone::of_java(name).unwrap_or(TimeZone::UTC));
    }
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
    let verifies = match property("tls.client.authServer") {
        Some(_) => is_true("tls.client.authServer"),
        None => property("tls.client.trustCertPath").is_some(),
    };
    is_true("tls.enable") && !verifies
}

pub(super) fn is_true(name: &str) -> bool {
    property(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
