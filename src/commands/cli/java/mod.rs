//! Applies the system properties and environment variables of Apache's programs, by the table in
//! `rmq_node::settings::java`.

pub mod options;
pub(crate) mod properties;
pub(crate) mod socks;

use std::path::PathBuf;
use std::sync::Once;

use self::options::{JvmOptions, Property};
use self::properties::{
    ADOPTED, TIME_ZONE, is_true, properties, read_tls_file, skips_verification, tls_setting,
};
pub use self::properties::{adopt, property, rocketmq_home, unknown_zone};
use crate::common_args::GlobalArgs;
use crate::error::{CommandError, CommandResult};
use crate::invocation::name_servers_of_environment;
use crate::output::Printer;
use rmq_node::settings::java::{self, Effect, Pairs, Program, SETTINGS, Source};
use rmq_remoting::address_server::{AddressServer, DEFAULT_DOMAIN, DEFAULT_SUBGROUP};
use rmq_util::time_zone::AmbiguousZone;

/// The configuration keys that the system properties set for a server.
pub fn keys(program: Program) -> Pairs {
    properties().filter_map(|set| java::keys(program, &set.name, &set.value)).flatten().collect()
}

/// Applies the system properties to the global options of a tool. Options that are set stay.
pub fn apply_to_tool(global: &mut GlobalArgs) -> CommandResult {
    if global.namesrv.is_none() && global.context.is_none() {
        global.namesrv = name_servers()?;
    }

    if !is_true("tls.enable") || global.tls || global.insecure || global.ca.is_some() {
        return Ok(());
    }

    read_tls_file()?;
    // Both `ca` and `insecure` switch TLS on.
    if skips_verification() {
        global.insecure = true;
    } else {
        let missing = "tls.client.authServer=true needs tls.client.trustCertPath";
        let path = tls_setting("tls.client.trustCertPath").ok_or(CommandError::usage(missing))?;
        global.ca = Some(path.into());
    }

    let is_test =
        tls_setting("tls.test.mode.enable").is_some_and(|on| on.eq_ignore_ascii_case("true"));
    if !is_test && global.cert.is_none() {
        global.cert = tls_setting("tls.client.certPath").map(PathBuf::from);
        global.cert_key = tls_setting("tls.client.keyPath").map(PathBuf::from);
    }
    Ok(())
}

/// The name servers or the address server that the system properties name.
fn name_servers() -> CommandResult<Option<String>> {
    if let Some(addresses) = property("rocketmq.namesrv.addr") {
        return Ok(Some(addresses.to_owned()));
    }
    let domain = property("rocketmq.namesrv.domain");
    let subgroup = property("rocketmq.namesrv.domain.subgroup");
    if domain.or(subgroup).is_none() || name_servers_of_environment().is_some() {
        return Ok(None);
    }

    let domain = domain.unwrap_or(DEFAULT_DOMAIN);
    match AddressServer::of_domain(domain, subgroup.unwrap_or(DEFAULT_SUBGROUP)) {
        Some(server) => Ok(Some(server.to_string())),
        None => Err(CommandError::usage(format!("`{domain}` is no domain of an address server"))),
    }
}

/// Warns of the properties and variables that Apache's `program` would follow, and rmq does not.
pub fn warn(out: &Printer, program: Program) {
    for Property { name, value, .. } in properties() {
        match java::effect(program, Source::Property, name) {
            Some(Effect::Warning { harmless, advice }) if is_harmful(value, harmless) => {
                out.warn(&format!("-D{name} has no effect: {advice}"));
            }
            Some(Effect::Percentage(_)) if java::keys(program, name, value).is_none() => {
                out.warn(&format!("-D{name}={value} has no effect: write a ratio such as 0.85"));
            }
            _ => {}
        }
    }

    if let Some(name) = unknown_zone() {
        out.warn(&format!(
            "-D{TIME_ZONE}={name} has no effect, because Java knows no such zone; write a name such \
             as Asia/Shanghai"
        ));
    }

    let variables = SETTINGS.iter().filter(|setting| setting.source == Source::Variable);
    for setting in variables.filter(|setting| setting.programs.contains(&program)) {
        let Effect::Warning { harmless, advice } = setting.effect else { continue };
        for name in setting.names.split(' ') {
            if std::env::var(name).is_ok_and(|value| is_harmful(&value, harmless)) {
                out.warn(&format!("{name} has no effect: {advice}"));
            }
        }
    }
    warn_of_ambiguous_zone(out);
}

fn is_harmful(value: &str, harmless: &str) -> bool {
    // Apache's manual writes the path of the accounts with a leading slash.
    !value.is_empty() && !value.trim_start_matches('/').eq_ignore_ascii_case(harmless)
}

/// Warns once if Java and the system read `TZ` differently.
pub fn warn_of_ambiguous_zone(out: &Printer) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        if let Some(zone) = AmbiguousZone::of_environment() {
            out.warn(&format!("{zone}, which rmq follows; write a name such as Asia/Shanghai"));
        }
    });
}

/// For a server that no script has started: warns of the properties in the environment that the
/// script would honour.
pub fn warn_of_unread_properties(out: &Printer, program: Program) {
    let options = JvmOptions::from_environment();
    for Property { name, value, .. } in options.properties().filter(|set| !set.is_for_all_programs)
    {
        let advice = match java::keys(program, name, value).as_deref() {
            Some([(key, _), ..]) => format!("use --set {key}=VALUE"),
            _ if name == TIME_ZONE => "set TZ".to_owned(),
            _ => continue,
        };
        out.warn(&format!("-D{name} applies only to the scripts of `rmq shims`; {advice}"));
    }
}

/// Prints one note with the JVM options that cannot matter to `program`.
pub fn note_without_effect(out: &Printer, program: Program) {
    let mut words = ADOPTED.get().map(|options| options.others.clone()).unwrap_or_default();
    for Property { name, value, .. } in properties().filter(|set| !set.is_for_all_programs) {
        if let None | Some(Effect::Irrelevant(_)) = java::effect(program, Source::Property, name) {
            words.push(format!("-D{name}={value}"));
        }
    }
    if !words.is_empty() {
        out.note(&format!("no JVM runs here; without effect: {}", words.join(" ")));
    }
}
