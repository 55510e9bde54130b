//! Reads `rmq-proxy.json`, in the dialect of JSON that Apache's proxy accepts.

use std::path::Path;

use serde_json::{Map, Value};

use crate::StartError;
use crate::settings::apache_forms::is_switch;
use crate::settings::{Given, Origin};
use rmq_protocol::bodies::json::fastjson;
use rmq_util::text::comments::without_comments;
use rmq_util::text::reading::{MAX_FILE_LEN, read_text, refuse_placeholders};

/// Keys of the file that have another name in rmq.
pub(super) const RENAMED: [(&str, &str); 4] = [
    ("tlsTestModeEnable", "tls.test.mode.enable"),
    ("tlsKeyPath", "tls.server.keyPath"),
    ("tlsKeyPassword", "tls.server.keyPassword"),
    ("tlsCertPath", "tls.server.certPath"),
];

/// Reads the settings in a JSON object.
pub(super) fn read(path: &Path) -> Result<Vec<Given>, StartError> {
    let unreadable = |source| StartError::ConfigFile { path: path.to_owned(), source };
    let text = without_comments(&read_text(path, MAX_FILE_LEN).map_err(unreadable)?);
    refuse_placeholders(&text, path).map_err(unreadable)?;
    let object = parse(&text).map_err(|problem| unreadable(std::io::Error::other(problem)))?;

    let mut settings = Vec::new();
    for (name, value) in object {
        let renamed = RENAMED.iter().find(|(old, _)| *old == name);
        let key = renamed.map_or(name.as_str(), |(_, new)| new).to_owned();
        let Some(value) = value_text(&key, value) else { continue };
        let has_name = |line: &str| line.replace('\'', "\"").contains(&format!("\"{name}\""));
        let line = text.lines().position(has_name).unwrap_or(0) + 1;
        settings.push(Given { key, value, origin: Origin::File { path: path.to_owned(), line } });
    }
    Ok(settings)
}

fn parse(text: &str) -> Result<Map<String, Value>, String> {
    serde_json::from_str(text).or_else(|error| {
        // The text of either error could quote a password.
        fastjson::read(text.as_bytes()).map_err(|_| {
            format!("no JSON object at line {} column {}", error.line(), error.column())
        })
    })
}

/// `None` for a value that sets nothing.
fn value_text(key: &str, value: Value) -> Option<String> {
    let takes_boolean = is_switch(key) || key == "tls.test.mode.enable";
    match value {
        Value::Null => None,
        Value::String(text) if text.trim().is_empty() => None,
        Value::String(text) => Some(text),
        Value::Number(number) if takes_boolean && matches!(number.as_u64(), Some(0 | 1)) => {
            Some((number.as_u64() == Some(1)).to_string())
        }
        other => Some(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_comments_can_have_another_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"{ // \xb6\xa9\n\"proxyName\": \"a\"}").unwrap();
        assert_eq!(super::read(file.path()).unwrap()[0].value, "a");
        std::fs::write(&file, b"{ // \xb6\xa9\n\"proxyName\": \"\xb6\xa9\"}").unwrap();
        let Err(crate::StartError::ConfigFile { source, .. }) = super::read(file.path()) else {
            panic!("a value in GBK is accepted");
        };
        assert!(source.to_string().starts_with("line 2: the text is not UTF-8"), "{source}");
    }

    #[test]
    fn the_dialect_of_apache_is_read() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = r#"{ /* two
            lines */ 'namesrvAddr': "http://a/*b\"", // it's the address server
            "tlsTestModeEnable": 0,
            "grpcServerPort": 1,
        }"#;
        std::fs::write(&file, text).unwrap();
        let settings = super::read(file.path()).unwrap();
        let lines = settings.iter().map(|given| {
            let line = given.origin.to_string().pop().unwrap();
            format!("{line}: {}={}", given.key, given.value)
        });
        assert_eq!(
            Vec::from_iter(lines),
            [
                "2: namesrvAddr=http://a/*b\"",
                "3: tls.test.mode.enable=false",
                "4: grpcServerPort=1"
            ]
        );
    }
}
