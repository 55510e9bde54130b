//! Removes the comments of the formats that write them as C does: `.proto` files and Apache's JSON.

/// Removes `// ...` and `/* ... */` outside of strings. Keeps the line ends.
pub fn without_comments(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let len = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if let Some(comment) = rest.strip_prefix("/*") {
            let len = comment.find("*/").map_or(rest.len(), |at| at + 4);
            plain.extend(rest[..len].matches('\n'));
            len
        } else {
            let len = if next == '"' || next == '\'' { string_len(rest) } else { next.len_utf8() };
            plain.push_str(&rest[..len]);
            len
        };
        rest = &rest[len..];
    }
    plain
}

/// The length of the string with which `text` begins, including its quotes.
fn string_len(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut at = 1;
    while at < bytes.len() && bytes[at] != bytes[0] {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    (at + 1).min(bytes.len())
}
