//! Reads settings files as editors save them: UTF-8, or UTF-16 with a byte order mark (BOM), with lines
//! that end in LF, CRLF or CR.
//!
//! Parsers get text without a BOM in which every line ends in LF. Comments can have any encoding, so
//! a byte that is not UTF-8 becomes a placeholder, which is written back as that byte. Each parser
//! refuses placeholders outside of its comments ([`has_placeholder`]).

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16LE};

use super::escaping::quoted;

/// Largest `.properties` or TOML file, in bytes.
pub const MAX_SETTINGS_LEN: u64 = 1 << 20;
/// Largest other text file, in bytes: accounts, certificates, scripts.
pub const MAX_FILE_LEN: u64 = 16 << 20;

const BOM: char = '\u{feff}';
/// The placeholder of a byte is this code point plus the byte, in a private use area of Unicode.
const PLACEHOLDERS: u32 = 0x10_fe00;

/// The content of a text file.
pub struct Text {
    bytes: Vec<u8>,
    encoding: &'static Encoding,
    bom_len: usize,
    text: String,
}

/// Reads the text of a file that has at most `limit` bytes. The text can have placeholders.
pub fn read_text(path: &Path, limit: u64) -> io::Result<String> {
    Ok(Text::read(path, limit)?.text)
}

/// Like [`read_text`], for a format without comments. Fails if a byte is not UTF-8.
pub fn read_strictly(path: &Path, limit: u64) -> io::Result<String> {
    let text = read_text(path, limit)?;
    refuse_placeholders(&text, path)?;
    Ok(text)
}

/// Reads a file that has at most `limit` bytes.
pub fn read_bytes(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(limit + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        let problem = format!("the file is larger than the limit of {} MiB", limit >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, problem));
    }
    Ok(bytes)
}

/// Whether `text` has a placeholder for a byte that is not UTF-8.
pub fn has_placeholder(text: &str) -> bool {
    text.chars().any(|character| byte_of(character).is_some())
}

/// Fails at the first placeholder in `text`, which is the file at `path` without its comments.
pub fn refuse_placeholders(text: &str, path: &Path) -> io::Result<()> {
    match text.lines().position(has_placeholder) {
        Some(at) => Err(invalid_line(at + 1, &not_utf8(path))),
        None => Ok(()),
    }
}

/// Describes a value with a placeholder in the file at `path`, and names the remedy.
pub fn not_utf8(path: &Path) -> String {
    let command = iconv_command("GBK", path);
    format!(
        "the text is not UTF-8; convert the file from its encoding, for example with `{command}`"
    )
}

fn iconv_command(encoding: &str, path: &Path) -> String {
    let source = path.display().to_string();
    let target = format!("{source}.utf8");
    format!("iconv -f {encoding} -t UTF-8 {} > {}", quoted(&source), quoted(&target))
}

/// The error for the content of a line, which is counted from 1.
pub(crate) fn invalid_line(line: usize, problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line}: {problem}"))
}

fn placeholder(byte: u8) -> char {
    char::from_u32(PLACEHOLDERS + u32::from(byte)).expect("a code point for private use")
}

/// The byte for which `character` is the placeholder. ASCII has no placeholders.
fn byte_of(character: char) -> Option<u8> {
    let byte = u8::try_from(u32::from(character).checked_sub(PLACEHOLDERS)?).ok()?;
    if byte.is_ascii() { None } else { Some(byte) }
}

/// Decodes a line as UTF-8, with placeholders for the other bytes.
fn with_placeholders(line: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(line) {
        return text.to_owned();
    }

    // Bytes of another encoding can form characters that YAML forbids, or that end a comment there.
    let is_special = |character: char| {
        matches!(character, '\u{80}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}')
    };
    let mut text = String::new();
    for chunk in line.utf8_chunks() {
        for character in chunk.valid().chars() {
            if is_special(character) {
                text.extend(character.to_string().bytes().map(placeholder));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().iter().copied().map(placeholder));
    }
    text
}

impl Text {
    /// Reads a file that has at most `limit` bytes.
    pub fn read(path: &Path, limit: u64) -> io::Result<Self> {
        Self::decode(read_bytes(path, limit)?, path)
    }

    /// Like [`Text::read`]. A missing file counts as empty.
    pub fn read_or_empty(path: &Path, limit: u64) -> io::Result<Self> {
        match Self::read(path, limit) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::decode(Vec::new(), path),
            read => read,
        }
    }

    /// Decodes `bytes`, the content of the file at `path`. Fails if they are not text.
    pub fn decode(bytes: Vec<u8>, path: &Path) -> io::Result<Self> {
        let (encoding, bom_len) = Encoding::for_bom(&bytes).unwrap_or((UTF_8, 0));
        let mut file = Self { bytes, encoding, bom_len, text: String::new() };

        let mut text = String::with_capacity(file.bytes.len());
        for (number, (content, _)) in (1..).zip(file.lines()) {
            let Some(line) = file.decoded(content) else {
                let problem = "the text is not UTF-16, although the file begins with that byte \
                               order mark; save the file as UTF-8";
                return Err(invalid_line(number, problem));
            };
            if line.contains('\0') {
                let command = iconv_command("UTF-16LE", path);
                let problem = format!(
                    "the text has a zero byte; if the file is UTF-16 without a byte order mark, \
                     convert it with `{command}`"
                );
                return Err(invalid_line(number, &problem));
            }
            // Files that were joined have a BOM in the middle.
            text.push_str(line.trim_start_matches(BOM));
            text.push('\n');
        }
        file.text = text;
        Ok(file)
    }

    /// The text. Every line ends in LF.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Encodes `changed`, a new version of the text. Lines that the file already has keep their
    /// bytes. Other lines get the encoding of the file and the line end of the line before them.
    pub fn rewritten(&self, changed: &str) -> Vec<u8> {
        let mut known: HashMap<&str, VecDeque<_>> = HashMap::new();
        for (text, line) in self.text.lines().zip(self.lines()) {
            known.entry(text).or_default().push_back(line);
        }

        let line_feed = self.encoded("\n");
        let first_end = self.lines().map(|(_, end)| end).find(|end| !end.is_empty());
        let mut end = first_end.unwrap_or(&line_feed);
        let mut bytes = self.bytes[..self.bom_len].to_vec();

        for text in changed.lines() {
            match known.get_mut(text).and_then(VecDeque::pop_front) {
                Some((content, original_end)) => {
                    bytes.extend_from_slice(content);
                    // After a CR, the LF of an empty line would end the line before it.
                    let would_join = content.is_empty()
                        && original_end == line_feed
                        && !end.ends_with(&line_feed);
                    end = if original_end.is_empty() || would_join { end } else { original_end };
                }
                None => bytes.extend(self.encoded(text)),
            }
            bytes.extend_from_slice(end);
        }

        // Keep a missing line end after the last line.
        let had_no_last_end = self.lines().last().is_some_and(|(_, end)| end.is_empty());
        if had_no_last_end && !changed.is_empty() {
            bytes.truncate(bytes.len() - end.len());
        }
        bytes
    }

    /// The bytes of each line, and those of its end.
    fn lines(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let cr = self.encoded("\r");
        let lf = self.encoded("\n");
        let width = lf.len();
        let mut rest = &self.bytes[self.bom_len..];
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let at = rest.chunks(width).position(|unit| unit == lf || unit == cr);
            let (content, after) = rest.split_at(at.map_or(rest.len(), |at| at * width));
            let is_crlf = after.starts_with(&cr) && after[width..].starts_with(&lf);
            let end_len = if is_crlf { 2 * width } else { width };
            let (end, after) = after.split_at(after.len().min(end_len));
            rest = after;
            Some((content, end))
        })
    }

    /// Returns `None` for invalid UTF-16.
    fn decoded(&self, line: &[u8]) -> Option<String> {
        if self.encoding == UTF_8 {
            return Some(with_placeholders(line));
        }
        self.encoding.decode_without_bom_handling_and_without_replacement(line).map(Into::into)
    }

    fn encoded(&self, text: &str) -> Vec<u8> {
        if self.encoding != UTF_8 {
            let bytes = if self.encoding == UTF_16LE { u16::to_le_bytes } else { u16::to_be_bytes };
            return text.encode_utf16().flat_map(bytes).collect();
        }

        let mut bytes = Vec::with_capacity(text.len());
        for character in text.chars() {
            match byte_of(character) {
                Some(byte) => bytes.push(byte),
                None => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::{Text, read_text, refuse_placeholders};
    use crate::yaml::tree::Node;

    fn decode(bytes: &[u8]) -> Result<Text, String> {
        Text::decode(bytes.to_vec(), Path::new("a b.conf")).map_err(|error| error.to_string())
    }

    fn text(bytes: &[u8]) -> String {
        decode(bytes).expect("text").text
    }

    #[test]
    fn all_marks_and_line_ends_give_the_same_text() {
        let clean = "# 订单\nbrokerName=目录\u{fffd}\n\nlistenPort=1\n";
        for end in ["\n", "\r\n", "\r"] {
            let saved = clean.replace('\n', end);
            for saved in [&saved, saved.trim_end()] {
                let marked = format!("\u{feff}{saved}");
                assert_eq!(text(saved.as_bytes()), clean);
                assert_eq!(text(marked.as_bytes()), clean);
                for order in [u16::to_le_bytes, u16::to_be_bytes] {
                    let bytes: Vec<u8> = marked.encode_utf16().flat_map(order).collect();
                    assert_eq!(text(&bytes), clean);
                }
            }
        }
        assert_eq!(text("a=1\n\u{feff}b=2\n".as_bytes()), "a=1\nb=2\n");
    }

    #[test]
    fn other_encodings_are_not_guessed() {
        for value in [&b"\xb6\xa9\xb5\xa5"[..], b"Gr\xf6\xdfe", b"Z\xfcrich"] {
            let text = text(&["a=订单\nb=".as_bytes(), value].concat());
            assert!(text.starts_with("a=订单\n"));
            let error = refuse_placeholders(&text, Path::new("a b")).unwrap_err().to_string();
            assert!(error.starts_with("line 2: the text is not UTF-8"), "{error}");
            assert!(error.ends_with("`iconv -f GBK -t UTF-8 'a b' > 'a b.utf8'`"), "{error}");
        }
    }

    #[test]
    fn binary_and_large_files_are_refused() {
        let error = decode(b"a=1\n\x01\0\0\0").err().expect("no text");
        assert!(error.starts_with("line 2: the text has a zero byte"), "{error}");
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().set_len(4 << 30).expect("a sparse file");
        let error = read_text(file.path(), 1 << 20).expect_err("too large");
        assert_eq!(error.to_string(), "the file is larger than the limit of 1 MiB");
    }

    #[test]
    fn utf16_needs_its_mark_and_keeps_it() {
        let error = decode(b"a\0\n\0").err().expect("no mark");
        assert!(error.starts_with("line 1") && error.contains("iconv -f UTF-16LE"), "{error}");
        let error = decode(b"\xff\xfea\0\n\0b\0\n").err().expect("a stray byte");
        assert!(error.starts_with("line 2: the text is not UTF-16"), "{error}");
        let file = decode(b"\xff\xfea\0\n\0").expect("text");
        assert_eq!(file.rewritten("a\n单\n"), b"\xff\xfea\0\n\0\x55\x53\n\0");
    }

    #[test]
    fn unchanged_lines_keep_their_bytes() {
        let file = decode(b"# \xb6\xa9\xff\r\na=1\r\nb=2").expect("text");
        let changed = file.as_str().replace("a=1", "a=é") + "c=3\n";
        assert_eq!(file.rewritten(&changed), b"# \xb6\xa9\xff\r\na=\xc3\xa9\r\nb=2\r\nc=3");
        let mixed = decode(b"a\rb\n\nc\n").expect("text");
        assert_eq!(mixed.rewritten("a\n\nc\n"), b"a\r\rc\n");
    }

    #[test]
    fn a_comment_is_not_confused_with_a_removed_one() {
        let file = decode(b"# \xb6\xa9\n# \xb5\xa5\n").expect("text");
        let (_, second) = file.as_str().split_once('\n').expect("two lines");
        assert_eq!(file.rewritten(second), b"# \xb5\xa5\n");
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

        #[test]
        fn a_comment_in_any_encoding_survives_a_change_of_its_line(
            bytes in prop::collection::vec(prop::sample::select(&b"\x80\x85\xa8\xbe\xbf\xc2\xe2\xef\\a"[..]), 0..12),
        ) {
            let saved = |start: &[u8]| [start, b" # \xff", &bytes, b"b: 3\n"].concat();
            let file = decode(&saved(b"a: 1")).unwrap();
            prop_assert_eq!(Node::parse(file.as_str()), Node::parse("a: 1"));
            prop_assert_eq!(file.rewritten(&file.as_str().replace("a: 1", "a: 2")), saved(b"a: 2"));
        }
    }
}
