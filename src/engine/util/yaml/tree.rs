//! Parses a YAML document into a tree that keeps each value as it is written, and its line.
//!
//! Like the parser of Apache's tools, it accepts repeated keys and merges mappings with `<<`. The
//! limits apply to the document after its aliases are replaced. Errors never quote a value.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use libyaml_safer::{Event, EventData, Parser, ScalarStyle};

use crate::text::reading::{has_placeholder, not_utf8};

/// Maximum number of levels of lists and mappings.
const MAX_DEPTH: usize = 64;
/// Maximum number of values in a document.
const MAX_VALUES: usize = 1_000_000;
/// Maximum number of bytes in all values.
const MAX_BYTES: usize = 32 << 20;
/// Words that Java reads as `true`, and as `false`.
const TRUE: [&str; 6] = ["true", "yes", "on", "y", "t", "1"];
const FALSE: [&str; 7] = ["false", "no", "off", "n", "f", "0", ""];

/// A value and its position. Nodes are equal if their values are.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub value: Value,
    /// First line, from 1; 0 for a node that is not from a file.
    pub line: usize,
    pub(super) last_line: usize,
    /// Number of characters before the node in its first line.
    pub(super) column: usize,
    /// Whether the value is a scalar without quotes.
    pub(super) is_plain: bool,
    /// Whether aliases can refer to the node.
    pub has_anchor: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    #[default]
    Null,
    /// Any scalar, including numbers.
    Text(String),
    List(Vec<Node>),
    /// Keys and values in their order. If a key is repeated, the last value counts.
    Map(Vec<(Node, Node)>),
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl From<Value> for Node {
    fn from(value: Value) -> Self {
        Self { value, ..Self::default() }
    }
}

impl From<&str> for Node {
    fn from(text: &str) -> Self {
        Value::Text(text.to_owned()).into()
    }
}

impl Node {
    /// Parses a document of keys and values. An empty document has no keys.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::parse_file(text, Path::new("FILE"))
    }

    /// Like [`Node::parse`], for the text of the file at `path`.
    pub fn parse_file(text: &str, path: &Path) -> Result<Self, String> {
        let is_forbidden = |c: char| c.is_control() && !matches!(c, '\t' | '\r' | '\u{85}');
        if let Some(at) = text.lines().position(|line| line.contains(is_forbidden)) {
            return Err(format!("line {}: invalid YAML: remove the control character", at + 1));
        }

        let text = format!("{}\n", text.strip_suffix('\n').unwrap_or(text));
        let mut parser = Parser::new();
        parser.set_input(text.as_bytes());
        let mut reader =
            Reader { parser, path, anchors: HashMap::new(), size: Size::default(), line: 1 };
        let mut root = Self::from(Value::Map(Vec::new()));
        loop {
            let event = reader.next()?;
            match event.data {
                EventData::StreamEnd => return Ok(root),
                EventData::StreamStart { .. }
                | EventData::DocumentStart { .. }
                | EventData::DocumentEnd { .. } => {}
                _ => match reader.node(event, 0)? {
                    Self { value: Value::Null, .. } => {}
                    // `root.line` is 0 until the first document is read.
                    node @ Self { value: Value::Map(_), .. } if root.line == 0 => root = node,
                    node if root.line == 0 => return Err(node.problem("expected keys and values")),
                    node => return Err(node.problem("a second document begins; remove `---`")),
                },
            }
        }
    }

    /// A number or a boolean, which is written without quotes.
    pub fn plain(value: impl ToString) -> Self {
        Self { is_plain: true, ..Value::Text(value.to_string()).into() }
    }

    /// Prefixes `problem` with the line of the node.
    pub fn problem(&self, problem: impl std::fmt::Display) -> String {
        format!("line {}: {problem}", self.line)
    }

    pub fn text(&self) -> Option<&str> {
        if let Value::Text(text) = &self.value { Some(text) } else { None }
    }

    /// The value as Java converts it to a boolean.
    pub fn boolean(&self) -> Option<bool> {
        let text = self.text()?.to_ascii_lowercase();
        let is_true = TRUE.contains(&text.as_str());
        if is_true || FALSE.contains(&text.as_str()) { Some(is_true) } else { None }
    }

    /// Whether Java reads the value as a number that it writes differently, such as `0123` (octal),
    /// `0x1F`, `1_000` or `1e10`.
    pub fn is_changed_by_java(&self) -> bool {
        if !self.is_plain {
            return false;
        }

        let text = self.text().unwrap_or_default();
        let digits = text.trim_start_matches(['+', '-']).replace('_', "");
        let has_radix = |prefix, radix| {
            let rest = digits.strip_prefix(prefix).filter(|rest| !rest.is_empty());
            rest.is_some_and(|rest| rest.chars().all(|c| c.is_digit(radix)))
        };
        let is_number =
            digits.starts_with(|c: char| c.is_ascii_digit()) && digits.parse::<f64>().is_ok();
        has_radix("0", 8)
            || has_radix("0x", 16)
            || (is_number && text.contains(['_', '+', '.', 'e', 'E']))
    }

    /// The items of a list; none for other values.
    pub fn items(&self) -> &[Self] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    /// The keys and values of a mapping; none for other values.
    pub fn entries(&self) -> &[(Self, Self)] {
        if let Value::Map(entries) = &self.value { entries } else { &[] }
    }

    /// The value of `key`, unless it is null.
    pub fn get(&self, key: &str) -> Option<&Self> {
        let entry = self.entries().iter().rev().find(|(name, _)| name.text() == Some(key));
        entry.map(|(_, value)| value).filter(|node| node.value != Value::Null)
    }

    /// The value of `key`, which is added if it is missing. Makes the node a mapping.
    pub fn entry(&mut self, key: &str) -> &mut Self {
        if !matches!(self.value, Value::Map(_)) {
            self.value = Value::Map(Vec::new());
        }
        let Value::Map(entries) = &mut self.value else { unreachable!("the node is a mapping") };
        let at = entries.iter().rposition(|(name, _)| name.text() == Some(key));
        let at = at.unwrap_or_else(|| {
            entries.push((key.into(), Self::default()));
            entries.len() - 1
        });
        &mut entries[at].1
    }

    /// The items of a list. Makes the node a list.
    pub fn items_mut(&mut self) -> &mut Vec<Self> {
        if !matches!(self.value, Value::List(_)) {
            self.value = Value::List(Vec::new());
        }
        let Value::List(items) = &mut self.value else { unreachable!("the node is a list") };
        items
    }

    /// Whether `is_wanted` accepts a scalar in this node.
    pub fn has_text(&self, is_wanted: &dyn Fn(&str) -> bool) -> bool {
        let entries = self.entries().iter().flat_map(|(key, value)| [key, value]);
        self.text().is_some_and(is_wanted)
            || self.items().iter().chain(entries).any(|node| node.has_text(is_wanted))
    }

    fn size(&self) -> Size {
        let entries = self.entries().iter().flat_map(|(key, value)| [key, value]);
        let this_node = Size { values: 1, bytes: self.text().map_or(0, str::len), depth: 0 };
        self.items().iter().chain(entries).map(Self::size).fold(this_node, |sum, inner| Size {
            values: sum.values + inner.values,
            bytes: sum.bytes + inner.bytes,
            depth: sum.depth.max(inner.depth + 1),
        })
    }
}

#[derive(Clone, Copy, Default)]
struct Size {
    values: usize,
    bytes: usize,
    depth: usize,
}

struct Reader<'t> {
    parser: Parser<&'t [u8]>,
    path: &'t Path,
    anchors: HashMap<String, Node>,
    /// Size of all nodes so far, including the copies for anchors and aliases.
    size: Size,
    /// Line of the last event.
    line: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Result<Event, String> {
        // The parser panics at a tag that a comma follows, as in `[!a, b]`.
        let parsed = catch_unwind(AssertUnwindSafe(|| self.parser.parse()));
        let parsed = parsed.map_err(|_| self.problem("invalid YAML; put values in quotes"))?;
        let event = parsed.map_err(|error| match error.problem_mark() {
            Some(at) => {
                let line = at.line + 1;
                let column = at.column + 1;
                format!("line {line}, column {column}: invalid YAML: {}", error.problem())
            }
            None => self.problem(&format!("invalid YAML: {}", error.problem())),
        })?;
        self.line = event.start_mark.line as usize + 1;
        Ok(event)
    }

    fn problem(&self, problem: &str) -> String {
        format!("line {}: {problem}", self.line)
    }

    /// Adds a node at the level `depth` to the size of the document.
    fn count(&mut self, size: Size, depth: usize) -> Result<(), String> {
        self.size.values += size.values;
        self.size.bytes += size.bytes;
        if depth + size.depth > MAX_DEPTH {
            return Err(self.problem(&format!("more than {MAX_DEPTH} levels are nested")));
        }
        if self.size.values > MAX_VALUES || self.size.bytes > MAX_BYTES {
            return Err(self.problem(&format!(
                "with its aliases replaced, the file has more than {MAX_VALUES} values or {} MiB",
                MAX_BYTES >> 20
            )));
        }
        Ok(())
    }

    /// Reads the node that begins with `event`.
    fn node(&mut self, event: Event, depth: usize) -> Result<Node, String> {
        let start = event.start_mark;
        let end = event.end_mark;
        let line = self.line;
        let column = start.column as usize;
        // A block of text ends at the start of the next line.
        let last_line = line.max(end.line as usize + usize::from(end.column > 0));
        let mut node = Node { line, last_line, column, ..Node::default() };
        self.count(Size { values: 1, ..Size::default() }, depth)?;

        let anchor = match event.data {
            EventData::Alias { anchor } => {
                let unknown = || node.problem("unknown alias; put a value with `*` in quotes");
                self.count(self.anchors.get(&anchor).ok_or_else(unknown)?.size(), depth)?;
                return Ok(Node { line, last_line, column, ..self.anchors[&anchor].clone() });
            }
            EventData::Scalar { anchor, tag, value, style, .. } => {
                if tag.as_ref().is_some_and(|tag| tag.starts_with('!')) && value.is_empty() {
                    return Err(node.problem("put a value that begins with `!` in quotes"));
                }
                if has_placeholder(&value) {
                    return Err(node.problem(not_utf8(self.path)));
                }
                self.count(Size { bytes: value.len(), ..Size::default() }, depth)?;
                node.is_plain = style == ScalarStyle::Plain && tag.is_none();
                if !(node.is_plain && ["", "~", "null", "Null", "NULL"].contains(&&*value)) {
                    node.value = Value::Text(value);
                }
                anchor
            }
            EventData::SequenceStart { anchor, .. } => {
                node.value = Value::List(self.inner(&mut node.last_line, depth)?);
                anchor
            }
            EventData::MappingStart { anchor, .. } => {
                node.value = Value::Map(merged(self.inner(&mut node.last_line, depth)?));
                anchor
            }
            _ => return Err(node.problem("invalid YAML")),
        };

        if let Some(anchor) = anchor {
            // The copy that is kept for aliases counts towards the limits too.
            self.count(node.size(), depth)?;
            self.anchors.insert(anchor, node.clone());
            node.has_anchor = true;
        }
        Ok(node)
    }

    /// Reads the nodes up to the end of a list or mapping.
    fn inner(&mut self, last_line: &mut usize, depth: usize) -> Result<Vec<Node>, String> {
        let mut nodes = Vec::new();
        loop {
            let event = self.next()?;
            if matches!(event.data, EventData::SequenceEnd | EventData::MappingEnd) {
                // Only a closing bracket has a length.
                if event.end_mark.index > event.start_mark.index {
                    *last_line = self.line;
                }
                return Ok(nodes);
            }
            let node = self.node(event, depth + 1)?;
            *last_line = node.last_line.max(*last_line);
            nodes.push(node);
        }
    }
}

/// Pairs keys and values, and adds the entries under `<<` whose keys are missing.
fn merged(nodes: Vec<Node>) -> Vec<(Node, Node)> {
    let mut nodes = nodes.into_iter();
    let pairs = std::iter::from_fn(|| nodes.next().zip(nodes.next()));
    let is_merge = |(key, value): &(Node, Node)| {
        key.is_plain && key.text() == Some("<<") && value.text().is_none()
    };
    let (merges, mut entries): (Vec<_>, Vec<_>) = pairs.partition(is_merge);
    if merges.is_empty() {
        return entries;
    }

    let name = |key: &Node| key.text().map(str::to_owned);
    let mut keys: std::collections::HashSet<_> = entries.iter().map(|(key, _)| name(key)).collect();
    for (_, value) in &merges {
        for source in std::iter::once(value).chain(value.items()) {
            let missing = source.entries().iter().rev().filter(|(key, _)| keys.insert(name(key)));
            entries.extend(missing.cloned());
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::Node;

    #[test]
    fn values_stay_as_they_are_written() {
        let text = "base: &b {a: 1, b: 2}\nx:\n  <<: *b\n  a: 0123\n  a: 123456789012345678901234\n  c: Yes\n  d:\n";
        let file = Node::parse(text).unwrap();
        let x = file.get("x").unwrap();
        assert_eq!(x.get("a").and_then(Node::text), Some("123456789012345678901234"));
        assert_eq!(x.get("b").and_then(Node::text), Some("2"));
        assert_eq!(x.get("c").map(|c| (c.boolean(), c.line)), Some((Some(true), 6)));
        assert_eq!(x.get("d"), None);
        for (value, is_changed) in
            [("0123", true), ("1e10", true), ("'0123'", false), ("120", false)]
        {
            let file = Node::parse(&format!("a: {value}")).unwrap();
            assert_eq!(file.get("a").unwrap().is_changed_by_java(), is_changed, "{value}");
        }
    }

    #[test]
    fn errors_name_the_line_and_the_cause() {
        let aliases = format!("a: &a [{}]\nb: [{}]", "x,".repeat(10_000), "*a,".repeat(10_000));
        for (text, start) in [
            (aliases.as_str(), "line 2: with its aliases replaced"),
            (&format!("a: {}", "[".repeat(100_000)), "line 1: more than 64 levels"),
            ("a: 1\n---\nb: 2", "line 3: a second document"),
            ("a: 1\n\tb: 2", "line 2, column 1: invalid YAML"),
            ("a: 1\nb: !secret", "line 2: put a value that begins with `!` in quotes"),
            ("a: [!secret, b]", "line 1: invalid YAML"),
            ("a: *secret", "line 1: unknown alias"),
            ("- a", "line 1: expected keys and values"),
        ] {
            let error = Node::parse(text).unwrap_err();
            assert!(error.starts_with(start) && !error.contains("secret"), "{error}");
        }
    }
}
