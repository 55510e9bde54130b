//! Reads the JSON object of a header pair by pair, without copying it.
//!
//! Every message has such a header, of short strings and small numbers. This file only finds where
//! they begin and end. `serde_json` reads all other values and describes all errors. The small
//! functions are always inlined: passing on their results would take longer than the reading.

use std::borrow::Cow;

use serde::Deserialize;
use serde::de::{Error as _, IgnoredAny};
use serde_json::{Deserializer, Error};

use rmq_util::text::search::first_of;

/// A key or a value, as it is in the text.
#[derive(Clone, Copy, Debug)]
pub struct Json<'a> {
    text: &'a str,
    /// Whether it is a string that contains a backslash.
    has_escapes: bool,
}

impl<'a> Json<'a> {
    /// The JSON text, for a string with its quotes.
    pub fn text(self) -> &'a str {
        self.text
    }

    /// Reads the value as a `T`.
    pub fn read<T: Deserialize<'a>>(self) -> Result<T, Error> {
        serde_json::from_str(self.text)
    }

    /// Reads the value as an integer.
    #[inline(always)]
    pub fn integer(self) -> Result<i32, Error> {
        let digits = self.text.as_bytes();
        // The reader has checked the number, and nine digits always fit.
        if digits.len() > 9 || !digits.iter().all(u8::is_ascii_digit) {
            return self.read();
        }
        Ok(digits.iter().fold(0, |sum, digit| sum * 10 + i32::from(digit - b'0')))
    }

    /// Reads a string that has escapes.
    fn unescaped(self) -> Result<String, Error> {
        let mut rest = &self.text[1..self.text.len() - 1];
        let mut text = String::with_capacity(rest.len());
        while let Some(at) = first_of(rest.as_bytes(), 0, *b"\\") {
            text.push_str(&rest[..at]);
            // The separators of properties are in every message; other escapes are rare.
            match rest.as_bytes()[at..] {
                [_, b'u', b'0', b'0', b'0', digit @ (b'1' | b'2'), ..] => {
                    text.push(char::from(digit - b'0'))
                }
                _ => return self.read(),
            }
            rest = &rest[at + 6..];
        }
        text.push_str(rest);
        Ok(text)
    }

    /// Reads a string, and any other scalar as its text. Null is `None`.
    #[inline(always)]
    pub fn scalar(self) -> Result<Option<Cow<'a, str>>, Error> {
        match self.text.as_bytes() {
            [b'"', .., b'"'] if !self.has_escapes => {
                Ok(Some(Cow::Borrowed(&self.text[1..self.text.len() - 1])))
            }
            [b'"', ..] => self.unescaped().map(|text| Some(Cow::Owned(text))),
            [b'{' | b'[', ..] => Err(Error::custom("a header field must be a string")),
            b"null" => Ok(None),
            _ => Ok(Some(Cow::Borrowed(self.text))),
        }
    }
}

/// Calls `each` with the name and the value of every pair of the object in `text`, until it returns an
/// error.
pub fn for_each_pair<'a, E: From<Error>>(
    text: &'a str,
    mut each: impl FnMut(Json<'a>, Json<'a>) -> Result<(), E>,
) -> Result<(), E> {
    let malformed = || E::from(describe(text));
    let mut reader = Reader { rest: text };
    if !reader.skip_byte(b'{') {
        return Err(malformed());
    }

    let mut has_more = !reader.skip_byte(b'}');
    while has_more {
        let key = reader.string().ok_or_else(malformed)?;
        let value = if reader.skip_byte(b':') { reader.value() } else { None };
        each(key, value.ok_or_else(malformed)?)?;
        has_more = reader.skip_byte(b',');
        if !has_more && !reader.skip_byte(b'}') {
            return Err(malformed());
        }
    }

    reader.skip_space();
    if reader.rest.is_empty() { Ok(()) } else { Err(malformed()) }
}

struct Reader<'a> {
    rest: &'a str,
}

impl<'a> Reader<'a> {
    /// Skips white space, and then `byte` if it comes next. Returns whether it does.
    #[inline(always)]
    fn skip_byte(&mut self, byte: u8) -> bool {
        self.skip_space();
        let is_next = self.rest.as_bytes().first() == Some(&byte);
        if is_next {
            self.rest = &self.rest[1..];
        }
        is_next
    }

    #[inline(always)]
    fn skip_space(&mut self) {
        if let Some(b' ' | b'\t' | b'\n' | b'\r') = self.rest.as_bytes().first() {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
        }
    }

    #[inline(always)]
    fn string(&mut self) -> Option<Json<'a>> {
        self.skip_space();
        let (len, has_escapes) = string_len(self.rest.as_bytes())?;
        Some(self.take(len, has_escapes))
    }

    #[inline(always)]
    fn value(&mut self) -> Option<Json<'a>> {
        self.skip_space();
        let len = match self.rest.as_bytes().first()? {
            b'"' => return self.string(),
            b'{' | b'[' => nested_len(self.rest.as_bytes()),
            _ => small_number(self.rest).or_else(|| any_value(self.rest)),
        };
        Some(self.take(len?, false))
    }

    #[inline(always)]
    fn take(&mut self, len: usize, has_escapes: bool) -> Json<'a> {
        let (text, rest) = self.rest.split_at(len);
        self.rest = rest;
        Json { text, has_escapes }
    }
}

/// Length of the string at the start of `bytes`, and whether it contains a backslash. The escapes are
/// checked when the string is read.
#[inline(always)]
fn string_len(bytes: &[u8]) -> Option<(usize, bool)> {
    if bytes.first() != Some(&b'"') {
        return None;
    }

    let mut has_escapes = false;
    let mut at = 1;
    loop {
        at += first_of(bytes.get(at..)?, 0x20, *b"\"\\")?;
        match bytes[at] {
            b'"' => return Some((at + 1, has_escapes)),
            b'\\' => {
                has_escapes = true;
                at += 2;
            }
            _ => return None,
        }
    }
}

/// Length of the object or array at the start of `bytes`. What is in it is checked when it is read.
fn nested_len(bytes: &[u8]) -> Option<usize> {
    flat_object_len(bytes).or_else(|| any_nested_len(bytes))
}

/// Like [`nested_len`], for an object without inner brackets and escaped quotes. Such an object ends at
/// its first closing brace, if the quotes before it are in pairs. The compiler uses vectors for the loop.
fn flat_object_len(bytes: &[u8]) -> Option<usize> {
    let end = memchr::memchr(b'}', bytes.strip_prefix(b"{")?)? + 1;
    let mut is_in_string = false;
    let mut is_unusual = false;
    for (before, byte) in bytes[..end].iter().zip(&bytes[1..end]) {
        let is_quote = *byte == b'"';
        is_in_string ^= is_quote;
        is_unusual |= is_quote & (*before == b'\\') | matches!(byte, b'{' | b'[' | b']');
    }
    (!is_in_string && !is_unusual).then_some(end + 1)
}

fn any_nested_len(bytes: &[u8]) -> Option<usize> {
    let mut at = 0;
    let mut depth = 0;
    loop {
        match bytes.get(at)? {
            b'"' => {
                at += string_len(&bytes[at..])?.0;
                continue;
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
        if depth == 0 {
            return Some(at);
        }
    }
}

/// Length of the integer at the start of `text`, if it has at most 18 digits and a pair ends there.
fn small_number(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let digits = bytes.iter().take(18).take_while(|byte| byte.is_ascii_digit()).count();
    let has_padding = digits > 1 && bytes[0] == b'0';
    let ends = matches!(bytes.get(digits), Some(b',' | b'}'));
    (digits > 0 && !has_padding && ends).then_some(digits)
}

/// Length of the value at the start of `text`.
fn any_value(text: &str) -> Option<usize> {
    let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    Some(values.byte_offset())
}

/// What is wrong with `text`.
fn describe(text: &str) -> Error {
    match serde_json::from_str::<IgnoredAny>(text) {
        Err(error) => error,
        Ok(_) => Error::custom("expected an object"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::string::string_regex;
    use serde_json::{Map, Value};

    use super::*;

    fn pairs(text: &str) -> Result<Map<String, Value>, Error> {
        let mut pairs = Map::new();
        for_each_pair(text, |key, value| {
            if value.text().starts_with('"') {
                assert_eq!(
                    value.scalar().ok().flatten(),
                    value.read::<String>().ok().map(Cow::Owned)
                );
            }
            assert_eq!(value.integer().ok(), value.read().ok());
            pairs.insert(key.read()?, value.read()?);
            Ok::<_, Error>(())
        })?;
        Ok(pairs)
    }

    /// Objects in many forms. Numbers and escapes can be invalid.
    fn objects() -> impl Strategy<Value = String> {
        let string = r#""([a-z]|\\u00[01][12f]|\\"|\\x){0,4}""#;
        let number = r"-?(0|01|[1-9][0-9]{0,20})(\.5|e2)?";
        let inner = r#"\{("a":\[1,"\}"\])?\}"#;
        let pair = format!(r#" ?"[a-zé]{{0,3}}" ?:\n?({string}|{number}|{inner}|null|true|x) ?"#);
        string_regex(&format!(r" ?\{{({pair}(,{pair}){{0,3}})?\}} ?")).unwrap()
    }

    proptest! {
        #[test]
        fn a_flat_object_ends_where_any_object_would(text in r#"\{["\\a{}\[\]]{0,12}"#) {
            if let Some(len) = flat_object_len(text.as_bytes()) {
                prop_assert_eq!(Some(len), any_nested_len(text.as_bytes()));
            }
        }

        /// `serde_json` is the reference: it accepts the same texts, and finds the same in them.
        #[test]
        fn reads_what_serde_json_reads(
            mut text in objects(),
            removed in any::<Option<prop::sample::Index>>(),
        ) {
            if let Some(removed) = removed {
                let at = removed.index(text.chars().count());
                text = text.chars().enumerate().filter(|(n, _)| *n != at).map(|(_, c)| c).collect();
            }
            let expected = serde_json::from_str::<Map<String, Value>>(&text);
            prop_assert_eq!(pairs(&text).ok(), expected.ok(), "{}", text);
        }
    }

    #[test]
    fn a_scalar_is_read_as_its_text() {
        let text = r#"{"a":"x\u0001y","b":12,"c":true,"d":null,"e":"","f":{}}"#;
        let mut values = Vec::new();
        for_each_pair(text, |_, value| {
            values.push(value.scalar().ok().flatten());
            Ok::<_, Error>(())
        })
        .unwrap();
        let expected = [Some("x\u{1}y"), Some("12"), Some("true"), None, Some(""), None];
        assert_eq!(values, expected.map(|text| text.map(Cow::Borrowed)));
    }
}
