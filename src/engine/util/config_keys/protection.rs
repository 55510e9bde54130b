//! Recognizes settings that ask for protection but would have no effect. A server refuses to start
//! with them, because it would otherwise accept clients that its operator wants to keep out, or
//! delete messages that its operator wants to keep.

use crate::nearest::nearest;

/// The switches of access control, each after the beginning of its misspelt names, in lower case.
const SWITCHES: [(&str, &str); 5] = [
    ("authenticationenable", "authenticationEnabled"),
    ("authorizationenable", "authorizationEnabled"),
    ("aclenable", "aclEnable"),
    ("enableacl", "aclEnable"),
    ("enableauth", "aclEnable"),
];
/// The keys that decide where a server listens, whom it admits, and when it deletes messages. They are
/// no switches, so any value can protect more than the default.
const LIMITS: [&str; 11] = [
    "bindAddress",
    "metricsPromExporterHost",
    "slaveAllowList",
    "writeAllowList",
    "routesOnlyPorts",
    "fileReservedTime",
    "keepUnreadHours",
    "deleteWhen",
    "cleanFileForciblyEnable",
    "diskMaxUsedSpaceRatio",
    "diskSpaceCleanForciblyRatio",
];
/// Words with which a value declines protection.
const OFF: [&str; 8] = ["", "false", "no", "off", "0", "disabled", "permissive", "none"];

/// Whether the key `name` decides who can use a server or read its traffic.
pub fn protects(name: &str) -> bool {
    SWITCHES.iter().any(|(_, switch)| *switch == name)
        || ["useTLS", "slaveAllowList", "strictAuthorization", "writeNeedsCertificate"]
            .contains(&name)
        || name.starts_with("tls.")
}

/// Whether `value` of the key `name` may be meant as a protection, however it is written.
pub fn is_asked_for(name: &str, value: &str) -> bool {
    if LIMITS.contains(&name) {
        !value.trim().is_empty()
    } else {
        protects(name) && may_be_on(value)
    }
}

/// Whether `value` may be meant to turn a switch on, however it is written.
pub fn may_be_on(value: &str) -> bool {
    let mut words = value.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    !OFF.contains(&words.next().unwrap_or_default().to_lowercase().as_str())
}

/// Returns the protecting key in `known` that the line `key=value` seems to switch on, but does not set.
pub fn meant<'k>(key: &str, value: &str, known: &[&'k str]) -> Option<&'k str> {
    let protecting =
        || known.iter().copied().filter(|name| protects(name) || LIMITS.contains(name));

    // After a line that ends with a backslash, the next line is a part of its value.
    let joined = protecting().find(|name| {
        let rest = value.split_once(name).map(|(_, rest)| rest.trim_start());
        rest.and_then(|rest| rest.strip_prefix('=')).is_some_and(|rest| is_asked_for(name, rest))
    });
    if joined.is_some() || known.contains(&key) {
        return joined;
    }

    // After a full-width sign, the value is a part of the key.
    let (key, value) = match key.split_once(['＝', '：']) {
        Some((key, rest)) => (key, format!("{rest} {value}")),
        None => (key, value.to_owned()),
    };
    let letters =
        |name: &str| name.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_lowercase();
    // These signs are meant to begin a comment.
    if key.starts_with([';', '/', '＃']) {
        return None;
    }

    // Scripts pass the keys of TLS to Java with `-D`.
    let key = key.strip_prefix("-D").unwrap_or(key);
    let key_letters = letters(key);
    let switch =
        SWITCHES.iter().find(|(start, _)| key_letters.starts_with(start)).map(|(_, name)| *name);
    protecting()
        .find(|name| letters(name) == key_letters || switch == Some(name))
        .or_else(|| nearest(key, known.iter().copied()))
        .filter(|name| is_asked_for(name, &value))
}

/// Explains why a server does not start with `key`, which [`meant`] has taken for `name`.
pub fn refusal(key: &str, name: &str) -> String {
    format!(
        "the line with `{key}` has no effect, and the default of `{name}` may do harm; set that \
         key on a line of its own with an ASCII `=`, or remove the line"
    )
}

#[cfg(test)]
mod tests {
    use super::{may_be_on, meant};

    #[test]
    fn lines_that_ask_for_protection_are_recognized() {
        let known = [
            "aclEnable",
            "authenticationEnabled",
            "tls.server.mode",
            "tls.enable",
            "traceOn",
            "storePathRootDir",
            "cleanFileForciblyEnable",
            "bindAddress",
        ];
        for (key, value, name) in [
            ("authenticationEnable", "true", Some("authenticationEnabled")),
            ("aclenable", "true", Some("aclEnable")),
            ("acl.enabled", "yes", Some("aclEnable")),
            ("aclEnable＝true", "", Some("aclEnable")),
            ("aclEnable\u{200b}", "true", Some("aclEnable")),
            ("storePathRootDir", "D:storeaclEnable=true", Some("aclEnable")),
            ("-Dtls.server.mode", "enforcing", Some("tls.server.mode")),
            ("tls.sever.mode", "enforcing", Some("tls.server.mode")),
            ("cleanFileForciblyEnabled", "false", Some("cleanFileForciblyEnable")),
            ("bindAdress", "::1", Some("bindAddress")),
            ("bindAdress", "", None),
            ("authenticationEnable", "false", None),
            ("//aclEnable", "true", None),
            ("tls.protocols", "TLSv1.3", None),
            ("traceon", "true", None),
        ] {
            assert_eq!(meant(key, value, &known), name, "{key}={value}");
        }
        assert!(
            may_be_on("true # 开启")
                && may_be_on("\"true\"")
                && may_be_on("开启")
                && !may_be_on("False # 关闭")
        );
    }
}
