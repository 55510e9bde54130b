//! Reads messages from the rows of a CSV file.
//!
//! With a column `body` or `bodyHex`, unknown columns are properties. Otherwise each row becomes a
//! JSON object of strings.

use std::io::Read;

use serde_json::{Map, Value};

use super::jsonl::{Incoming, METADATA_KEYS};
use rmq_cli::encoding::TextEncoding;
use rmq_cli::output::spreadsheet::unmarked;
use rmq_cli::table::layout::LayoutArgs;
use rmq_cli::table::{Table, TableError};

/// Other spellings of the columns that are fields of a message.
const FIELDS: [(&str, &str); 8] = [
    ("body", "body"),
    ("bodyhex", "bodyHex"),
    ("tag", "tag"),
    ("key", "keys"),
    ("keys", "keys"),
    ("properties", "properties"),
    ("brokername", "brokerName"),
    ("queueid", "queueId"),
];

/// A table whose rows are messages.
pub(crate) struct Sheet(Table);

impl Sheet {
    /// Reads the input up to its header. `line` is set to the line that was read last.
    pub(crate) fn open(
        input: impl Read + Send + 'static,
        given: LayoutArgs,
        encoding: TextEncoding,
        line: &mut u64,
    ) -> Result<Self, String> {
        Table::open(input, given, encoding, line).map(Self).map_err(with_option)
    }

    /// Reads the next message. `line` is set to its first line.
    pub(crate) fn read(&mut self, line: &mut u64) -> Result<Option<Incoming>, String> {
        let Some(mut cells) = self.0.row(line).map_err(with_option)? else { return Ok(None) };
        let columns = self.0.columns();

        cells.resize(columns.len(), String::new());
        let cells = columns.iter().zip(cells).filter(|(name, _)| !name.is_empty());
        let mut message = Incoming::default();

        // Without a body column, the whole row becomes a JSON body.
        if !columns.iter().any(|name| is_body(name.as_bytes())) {
            let row: Map<_, _> = cells.map(|(name, cell)| (name.clone(), cell.into())).collect();
            for (name, cell) in &row {
                if let Some(key @ ("tag" | "keys")) = field(name) {
                    message.set(key, cell.clone())?;
                }
            }
            message.record.body = Value::Object(row).to_string().into_bytes();
            return Ok(Some(message));
        }

        // This column shows that rmq has written the file. rmq puts a `'` before cells that look
        // like formulas, and `unmarked` removes that sign.
        let is_of_rmq = columns.iter().any(|name| name == "offsetMsgId");
        for (name, cell) in cells.filter(|(_, cell)| !cell.is_empty()) {
            let cell = if is_of_rmq { unmarked(cell) } else { cell };
            match field(name) {
                Some(key @ ("keys" | "properties")) if cell.starts_with(['[', '{']) => {
                    let value = serde_json::from_str(&cell);
                    message.set(key, value.map_err(|_| format!("`{name}` is no valid JSON"))?)?;
                }
                Some(key) => drop(message.set(key, cell.into())?),
                None if is_of_rmq && METADATA_KEYS.contains(&name.as_str()) => {
                    message.is_exported |= name == "queueOffset";
                }
                None if cell.trim().is_empty() => {}
                None => message.record.properties.push((name.clone(), cell)),
            }
        }

        if message.record.body.is_empty() {
            return Err("the row has no body".to_owned());
        }
        Ok(Some(message))
    }
}

/// Describes `error`, and names the option of `rmq produce` that avoids it.
fn with_option(error: TableError) -> String {
    match error {
        TableError::AmbiguousHeader { .. } => format!("{error}; choose one with --header-line"),
        TableError::UnnamedColumn(_) => format!("{error}; see --header-line"),
        _ => error.to_string(),
    }
}

fn field(column: &str) -> Option<&'static str> {
    let found = FIELDS.iter().find(|(name, _)| column.trim().eq_ignore_ascii_case(name));
    found.map(|(_, key)| *key)
}

fn is_body(cell: &[u8]) -> bool {
    matches!(str::from_utf8(cell).ok().and_then(field), Some("body" | "bodyHex"))
}

#[cfg(test)]
mod tests {
    use super::{LayoutArgs, Sheet, TextEncoding};

    /// Returns tag and body of each message, or the line and the error.
    fn read(input: &[u8]) -> Result<Vec<String>, String> {
        read_as(input, LayoutArgs::default())
    }

    fn read_as(input: &[u8], given: LayoutArgs) -> Result<Vec<String>, String> {
        let mut line = 0;
        let mut messages = Vec::new();
        let input = std::io::Cursor::new(input.to_vec());
        let sheet = Sheet::open(input, given, TextEncoding::default(), &mut line);
        let mut sheet = sheet.map_err(|e| format!("{line}: {e}"))?;
        while let Some(read) = sheet.read(&mut line).map_err(|e| format!("{line}: {e}"))? {
            let body = String::from_utf8_lossy(&read.record.body);
            messages.push(format!("{} {body}", read.record.tag.unwrap_or_default()));
        }
        Ok(messages)
    }

    #[test]
    fn all_forms_of_a_sheet_give_the_same_messages() {
        let expected =
            [r#"A {"tag":"A","id":"007","name":"订单, 1"}"#, r#"B {"tag":"B","id":"8","name":""}"#];
        for text in [
            "tag,id,name\nA,007,\"订单, 1\"\nB,8,",
            "\u{feff}tag;id;name\r\nA;007;订单, 1\r\n;;\r\n\r\nB;8;\r\n",
            "sep=;\nOrders, May;;\n\ntag;id;name\nA;007;订单, 1\nB;8;\n",
            "tag, id, name\nA, 007, \"订单, 1\"\nB, 8, \n",
            "```csv\ntag;id;name\nA;007;订单, 1;\nB;8;;\n```\n",
            "| tag | id | name |\n|---|--:|---|\n| A | 007 | 订单, 1 |\n| B | 8 | |\n",
            "Orders\ntag\tid\tname\t\nA\t007\t订单, 1\t\nB\t8\t\t\n",
        ] {
            let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
            let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.as_bytes(), &utf16] {
                assert_eq!(read(bytes), Ok(expected.map(String::from).to_vec()), "{text}");
            }
        }
    }

    #[test]
    fn the_first_line_is_the_header() {
        for (text, first) in [
            ("part,kind\nDoor,Body\nFan,Motor\n", r#" {"part":"Door","kind":"Body"}"#),
            (",n\n0,a\n1,b\n", r#" {"index":"0","n":"a"}"#),
            ("\"\",\"n\"\n\"1\",\" a\"\n", r#" {"index":"1","n":" a"}"#),
        ] {
            let rows = read(text.as_bytes()).expect(text);
            assert_eq!((rows.len(), rows[0].as_str()), (text.lines().count() - 1, first));
        }
    }

    #[test]
    fn an_option_decides_in_doubt() {
        let text = b"colours\nred|blue\ngreen|grey\n";
        assert!(read(text).unwrap_err().contains("line 1 or 2; choose one with --header-line"));
        let at = |line| read_as(text, LayoutArgs { header_line: Some(line), separator: None });
        assert_eq!(at(1).unwrap(), [r#" {"colours":"red|blue"}"#, r#" {"colours":"green|grey"}"#]);
        assert_eq!(at(2).unwrap(), [r#" {"red":"green","blue":"grey"}"#]);
        assert!(at(9).is_err());
    }

    #[test]
    fn a_column_can_be_the_body() {
        assert_eq!(read(b"Body,Tag\n\"a\nb\",T\n"), Ok(vec!["T a\nb".to_owned()]));
        assert_eq!(read(b"body\na;b\nc;d\n"), Ok(vec![" a;b".to_owned(), " c;d".to_owned()]));
    }

    #[test]
    fn wrong_rows_name_their_line() {
        for (text, error) in [
            (&b"a,b\n1,2\n3,\"4\n5,6\n"[..], "3: a quote is not closed"),
            (b"a,b\n1,2\n3,4\n5,6,7\n", "4: column 3 has a value"),
            (b"a,b\r\n1,2\r\n3,4\r\n\r\n5,\"6\r\n\",7\r\n", "5: column 3 has a value"),
            (b"body,tag\nx,T\n,T\n", "3: the row has no body"),
            (b"a,b\n1,caf\xe9\n", "2: the text is not UTF-8"),
            (b"a,b\r\n1,2\r\n\r\n3,\"x\r\n\xb6\xa9\"\r\n", "5: the text is not UTF-8"),
            (b"Orders\na,b\n\xb6\xa9,1\n", "3: the text is not UTF-8"),
            (b"\xb6\xa9,b\n1,2\n", "1: the text is not UTF-8"),
            (b"a\0,\0b\0\n\0", "1: the input has a zero byte"),
            (b"a,a\n1,2\n", "1: the header has two columns"),
        ] {
            let found = read(text).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
