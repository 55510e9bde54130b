//! Reads and changes text in Java's `.properties` format. Configuration files (option `-c`) and the
//! requests 25, 26, 318 and 319 use this format.

pub mod literal;

use std::io;
use std::path::Path;

use self::literal::Trap;
use super::text::INPUT_LOG;
use super::text::reading::{MAX_SETTINGS_LEN, Text, has_placeholder, invalid_line, not_utf8};
use super::text_file::Replacement;

/// A property and its line number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The key.
    pub key: String,
    /// The value, without surrounding spaces.
    pub value: String,
    /// Line number, starting with 1.
    pub line: usize,
}

/// Parses `.properties` text like `java.util.Properties.load`: comments with `#` or `!`; `=`, `:`
/// or a space after the key; lines that a backslash continues; `\uXXXX` escapes. Unlike Java,
/// removes spaces after a value. Keeps the order and repeated keys.
pub fn parse(text: &str) -> Vec<Property> {
    parse_with_traps(text).into_iter().map(|(property, _)| property).collect()
}

/// Reads a file. Fails if a key or a value is not UTF-8.
pub fn read(path: &Path) -> io::Result<Text> {
    let file = Text::read(path, MAX_SETTINGS_LEN)?;
    if !has_placeholder(file.as_str()) {
        return Ok(file);
    }

    let lines: Vec<&str> = lines(file.as_str()).collect();
    for Property { key, value, line } in parse(file.as_str()) {
        if has_placeholder(&key) || has_placeholder(&value) {
            return Err(invalid_line(line, &not_utf8(path)));
        }
        // A short word in GBK can also be valid UTF-8, with other letters.
        if !lines[line - 1].is_ascii() {
            let file = path.display();
            tracing::warn!(target: INPUT_LOG, %file, line, key, "the value is read as UTF-8, but \
                other lines are not UTF-8; if it is wrong, convert the file with iconv");
        }
    }
    Ok(file)
}

/// Sets keys in an existing file, as [`with_values`] does. The other lines keep their bytes.
pub fn set_in_file(
    path: &Path,
    begin: impl FnOnce(&Path) -> io::Result<Replacement>,
    changes: &[(String, String)],
) -> io::Result<()> {
    let file = Text::read(path, MAX_SETTINGS_LEN)?;
    begin(path)?.finish_encoded(&file_with_values(&file, changes))
}

fn file_with_values(file: &Text, changes: &[(String, String)]) -> Vec<u8> {
    // With escapes, a file whose comments are not UTF-8 does not get a second encoding.
    let needs_escapes = has_placeholder(file.as_str());
    let line = |key: &str, value: &str| {
        if needs_escapes {
            line(key, value).encode_utf16().map(ascii).collect()
        } else {
            line(key, value)
        }
    };
    file.rewritten(&with_lines(file.as_str(), changes, &line))
}

fn ascii(unit: u16) -> String {
    match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).into(),
        _ => format!("\\u{unit:04x}"),
    }
}

/// Splits `text` at LF, CRLF and CR.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split_terminator('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'))
}

/// Like [`parse`]. Also returns for each value its [`Trap`], if any: a part that was probably not
/// meant as a part of the value, such as a comment or quotes.
pub fn parse_with_traps(text: &str) -> Vec<(Property, Option<Trap>)> {
    let mut properties = Vec::new();
    let mut lines = lines(text).enumerate();
    while let Some((number, first)) = lines.next() {
        let first = first.trim_start();
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }

        let mut logical = first.to_owned();
        while ends_in_continuation(&logical) {
            logical.pop();
            match lines.next() {
                Some((_, next)) => logical.push_str(next.trim_start()),
                None => break,
            }
        }

        let (key, value) = split(&logical);
        let key = unescape(key);
        let line = number + 1;
        let trap = Trap::of(&key, value);
        properties.push((Property { key, value: unescape(value).trim().to_owned(), line }, trap));
    }
    properties
}

/// The value of `key`. If the key is repeated, the last value counts.
pub fn value<'p>(properties: &'p [Property], key: &str) -> Option<&'p str> {
    properties
        .iter()
        .rev()
        .find(|property| property.key == key)
        .map(|property| property.value.as_str())
}

/// Sets each key in `changes` to its value. The rest of `text` stays unchanged, including comments
/// and order. For a repeated key, only the last line is kept. New keys are added at the end.
pub fn with_values(text: &str, changes: &[(String, String)]) -> String {
    with_lines(text, changes, &line)
}

/// Like [`with_values`]; `line` formats a key and its value.
fn with_lines(
    text: &str,
    changes: &[(String, String)],
    line: &dyn Fn(&str, &str) -> String,
) -> String {
    let lines: Vec<&str> = lines(text).collect();
    let mut out: Vec<String> = Vec::new();
    let mut done = 0;
    let properties = parse(text);

    // Replace the lines of changed keys. `done` is the number of lines that are copied or replaced.
    for (at, property) in properties.iter().enumerate() {
        let first = property.line - 1;
        let change = changes.iter().rev().find(|(key, _)| *key == property.key);
        let Some((key, value)) = change else { continue };
        let repeated = properties[at + 1..].iter().any(|later| later.key == *key);
        if !repeated && property.value == *value {
            continue;
        }

        out.extend(lines[done..first].iter().map(|line| (*line).to_owned()));
        if !repeated {
            out.push(line(key, value));
        }
        done = first + line_count_of_first(&lines[first..]);
    }
    out.extend(lines[done..].iter().map(|line| (*line).to_owned()));

    // Otherwise, a backslash at the end of the text would join the first new line to the last old
    // one.
    let reaches_end = |last: &Property| {
        let first = last.line - 1;
        first >= done && first + line_count_of_first(&lines[first..]) == lines.len()
    };
    let is_new = |(key, _): &(String, String)| properties.iter().all(|known| known.key != *key);
    if changes.iter().any(is_new)
        && properties.last().is_some_and(reaches_end)
        && lines.last().is_some_and(|last| ends_in_continuation(last))
    {
        out.push(String::new());
    }

    for (at, change @ (key, value)) in changes.iter().enumerate() {
        if is_new(change) && changes[at + 1..].iter().all(|(later, _)| later != key) {
            out.push(line(key, value));
        }
    }

    let mut text = out.join("\n");
    text.push('\n');
    text
}

/// Formats keys and their values, each with [`line()`].
pub fn to_text(settings: &[(String, String)]) -> String {
    Vec::from_iter(settings.iter().map(|(key, value)| line(key, value))).join("\n")
}

/// Formats a property so that [`parse`] reads the same value.
pub fn line(key: &str, value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for c in value.chars() {
        match c {
            '\\' => escaped.push_str("\\\\"),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            c => escaped.push(c),
        }
    }
    format!("{key}={escaped}")
}

/// Number of lines that the first property in `lines` takes.
fn line_count_of_first(lines: &[&str]) -> usize {
    let continued = lines.iter().take_while(|line| ends_in_continuation(line)).count();
    (continued + 1).min(lines.len())
}

fn ends_in_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|b| *b == b'\\').count() % 2 == 1
}

/// Splits a logical line at the first separator that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    for (at, c) in line.char_indices() {
        if escaped {
            escaped = false;
        } else if c == '\\' {
            escaped = true;
        } else if matches!(c, '=' | ':') || c.is_ascii_whitespace() {
            let rest = line[at..].trim_start();
            let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
            return (&line[..at], rest.trim_start());
        }
    }
    (line, "")
}

/// Replaces Java's escapes. A backslash before any other character is dropped, also in an invalid
/// `\u` escape.
fn unescape(text: &str) -> String {
    if !text.contains('\\') {
        return text.to_owned();
    }

    // Collects UTF-16, because two `\u` escapes can form one character.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    let push = |units: &mut Vec<u16>, c: char| {
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    };
    while let Some(c) = chars.next() {
        if c != '\\' {
            push(&mut units, c);
            continue;
        }
        match chars.next() {
            Some('t') => push(&mut units, '\t'),
            Some('n') => push(&mut units, '\n'),
            Some('r') => push(&mut units, '\r'),
            Some('f') => push(&mut units, '\u{c}'),
            Some('u') => {
                let digits: String = chars.clone().take(4).collect();
                match u16::from_str_radix(&digits, 16) {
                    Ok(unit) if digits.len() == 4 && !digits.starts_with('+') => {
                        units.push(unit);
                        chars.by_ref().take(4).for_each(drop);
                    }
                    _ => push(&mut units, 'u'),
                }
            }
            Some(other) => push(&mut units, other),
            None => {}
        }
    }
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::{Text, file_with_values, parse, read, value, with_values};

    /// Encodes `text` as UTF-8, GBK, or UTF-16 in one of its two byte orders.
    fn encoded(text: &str, encoding: usize) -> Vec<u8> {
        match encoding {
            0 => text.as_bytes().to_vec(),
            1 => encoding_rs::GBK.encode(text).0.into_owned(),
            2 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

        #[test]
        fn changing_a_key_keeps_all_other_bytes(
            other in prop::collection::vec("([ \t]?[#!][ -~订单集群]{0,9}|[a-d] ?[=: ] ?[a-z订单 ]{0,5}|e=x\\\\\n y| ?)", 0..8),
            (at, encoding, has_bom, has_last_end) in (0..8_usize, 0..4_usize, any::<bool>(), any::<bool>()),
            end in "\n|\r\n|\r",
            new in "[!-\\[\\]-~]{1,8}",
        ) {
            let saved = |value: &str| {
                let mut lines = other.clone();
                lines.insert(at.min(lines.len()), format!("key={value}"));
                let bom = if encoding > 1 || (has_bom && encoding == 0) { "\u{feff}" } else { "" };
                let text = format!("{bom}{}{}", lines.join("\n"), if has_last_end { "\n" } else { "" });
                encoded(&text.replace('\n', &end), encoding)
            };
            let file = Text::decode(saved("old"), "a.conf".as_ref()).unwrap();
            let changed = file_with_values(&file, &[("key".to_owned(), new.clone())]);
            prop_assert_eq!(&changed, &saved(&new));
            let read = parse(Text::decode(changed, "a.conf".as_ref()).unwrap().as_str());
            prop_assert_eq!(value(&read, "key"), Some(new.as_str()));
        }
    }

    #[test]
    fn only_comments_can_have_another_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"# Gr\xf6\xdfe\na=1\n").unwrap();
        let changed = file_with_values(&read(file.path()).unwrap(), &[("a".into(), "单".into())]);
        assert_eq!(changed, b"# Gr\xf6\xdfe\na=\\u5355\n");

        std::fs::write(&file, b"# \xb6\xa9\na=\xb5\xa5\n").unwrap();
        let error = read(file.path()).err().unwrap().to_string();
        assert!(error.starts_with("line 2: ") && error.contains("`iconv "), "{error}");
    }

    #[test]
    fn changes_touch_their_lines_only() {
        let text = "# head\na=1\n\n! b\nb = 2\\\n  3\nc=4\nc=5\nd:6\n";
        let change = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let changes = [change("b", "x\\y"), change("c", "7"), change("new", "8")];
        assert_eq!(with_values(text, &changes), "# head\na=1\n\n! b\nb=x\\\\y\nc=7\nd:6\nnew=8\n");
        assert_eq!(with_values("", &[change("a", "1")]), "a=1\n");
        assert_eq!(with_values("b=\\\na=1", &[change("a", "1")]), "b=\\\na=1\na=1\n");
        let ends_badly = with_values("b=2\\", &[change("a", "1")]);
        assert_eq!(value(&parse(&ends_badly), "a"), Some("1"));
    }

    #[test]
    fn reads_what_java_reads() {
        let text = "# comment\n! too\n  a = 1  \nb:2\nc 3\nlong=x\\\n   y\npath=C\\:\\\\tmp\nu=\\u4E2D\nempty=\n\na=4\n";
        let properties = parse(text);
        assert_eq!(value(&properties, "a"), Some("4"));
        assert_eq!(value(&properties, "b"), Some("2"));
        assert_eq!(value(&properties, "c"), Some("3"));
        assert_eq!(value(&properties, "long"), Some("xy"));
        assert_eq!(value(&properties, "path"), Some("C:\\tmp"));
        assert_eq!(value(&properties, "u"), Some("中"));
        assert_eq!(value(&properties, "empty"), Some(""));
        assert_eq!(properties[3].line, 6);
    }
}
