//! Reads messages from CSV as spreadsheets save it: with any usual separator and encoding, with
//! title rows above the header, and with empty rows.
//!
//! With a column `body` or `bodyHex`, unknown columns are properties. Otherwise each row becomes a
//! JSON object of strings.

use std::io::{Cursor, Read, Take};

use csv::{ByteRecord, ReaderBuilder};
use encoding_rs::GB18030;
use serde_json::{Map, Value};

use super::jsonl::{Incoming, OF_THE_ORIGINAL};
use crate::commands::messages::lines::{Lines, MAX_LINE_LEN};
use crate::commands::output::spreadsheet::unmarked;
use crate::engine::util::text::INPUT_LOG;
use crate::engine::util::text::reading::{DAMAGED, Text};

/// Separator, header row and encoding are detected in this many bytes at the start of the input.
const SAMPLE_LEN: u64 = 64 << 10;
/// Rows of the sample that are examined.
const SAMPLE_ROWS: usize = 100;
const SEPARATORS: [u8; 4] = *b",;\t|";
/// Follows the input as a row of its own. A cell with an open quote swallows it.
const END: &[u8] = b"\n\0\n";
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

/// The rows below the header.
pub(crate) struct Sheet {
    reader: csv::Reader<Take<Box<dyn Read + Send>>>,
    is_gbk: bool,
    columns: Vec<String>,
}

impl Sheet {
    /// Reads the input up to its header. `line` is set to the line that was read last.
    pub(crate) fn open(input: impl Read + Send + 'static, line: &mut u64) -> Result<Self, String> {
        let (mut input, mut sample) = (Lines::new(input), Vec::new());
        input.by_ref().take(SAMPLE_LEN).read_to_end(&mut sample).map_err(|e| e.to_string())?;
        let (separator, above) = layout(&sample);
        let is_gbk = is_gbk(&sample[..sample.iter().rposition(|b| *b == b'\n').unwrap_or(0)]);
        let input: Box<dyn Read + Send> = Box::new(Cursor::new(sample).chain(input).chain(END));
        let reader = builder(separator).from_reader(input.take(0));
        let mut sheet = Self { reader, is_gbk, columns: Vec::new() };
        for _ in 0..=above {
            let row = sheet.row(line)?.unwrap_or_default();
            sheet.columns = row.iter().map(|name| name.trim().to_owned()).collect();
        }
        if above > 0 {
            tracing::warn!(target: INPUT_LOG, line = *line, "the rows above the header are skipped");
        }
        let named = || sheet.columns.iter().filter(|name| !name.is_empty());
        match named().enumerate().find(|(at, name)| named().take(*at).any(|other| other == *name)) {
            Some((_, name)) => Err(format!("the header has two columns `{name}`")),
            None => Ok(sheet),
        }
    }

    /// Reads the next message. `line` is set to its first line.
    pub(crate) fn read(&mut self, line: &mut u64) -> Result<Option<Incoming>, String> {
        let Some(mut cells) = self.row(line)? else { return Ok(None) };
        let is_named = |at: usize| self.columns.get(at).is_some_and(|name| !name.is_empty());
        if let Some(at) =
            (0..cells.len()).find(|at| !is_named(*at) && !cells[*at].trim().is_empty())
        {
            return Err(format!("column {} has a value, but no name in the header", at + 1));
        }
        cells.resize(self.columns.len(), String::new());
        let cells = self.columns.iter().zip(cells).filter(|(name, _)| !name.is_empty());
        let mut message = Incoming::default();
        if !self.columns.iter().any(|name| is_body(name.as_bytes())) {
            let row: Map<_, _> = cells.map(|(name, cell)| (name.clone(), cell.into())).collect();
            for (name, cell) in &row {
                if let Some(key @ ("tag" | "keys")) = field(name) {
                    message.set(key, cell.clone())?;
                }
            }
            message.record.body = Value::Object(row).to_string().into_bytes();
            return Ok(Some(message));
        }
        let is_of_rmq = self.columns.iter().any(|name| name == "offsetMsgId");
        for (name, cell) in cells.filter(|(_, cell)| !cell.is_empty()) {
            let cell = if is_of_rmq { unmarked(cell) } else { cell };
            match field(name) {
                Some(key @ ("keys" | "properties")) if cell.starts_with(['[', '{']) => {
                    let value = serde_json::from_str(&cell);
                    message.set(key, value.map_err(|_| format!("`{name}` is no valid JSON"))?)?;
                }
                Some(key) => drop(message.set(key, cell.into())?),
                None if is_of_rmq && OF_THE_ORIGINAL.contains(&name.as_str()) => {}
                None if cell.trim().is_empty() => {}
                None => message.record.properties.push((name.clone(), cell)),
            }
        }
        if message.record.body.is_empty() {
            return Err("the row has no body".to_owned());
        }
        Ok(Some(message))
    }

    /// Returns the cells of the next row that is not empty.
    fn row(&mut self, line: &mut u64) -> Result<Option<Vec<String>>, String> {
        let mut record = ByteRecord::new();
        loop {
            self.reader.get_mut().set_limit(MAX_LINE_LEN as u64);
            let is_row = self.reader.read_byte_record(&mut record).map_err(|e| e.to_string())?;
            *line = record.position().map_or(0, csv::Position::line);
            if self.reader.get_ref().limit() == 0 {
                return Err(format!("the row is longer than {} MiB", MAX_LINE_LEN >> 20));
            }
            if record.as_slice().ends_with(END) {
                return Err("a quote is not closed".to_owned());
            }
            if !is_row || record.as_slice() == END.trim_ascii() {
                return Ok(None);
            }
            if filled(&record) > 0 {
                self.is_gbk |= is_gbk(record.as_slice());
                return record
                    .iter()
                    .map(|cell| self.text(cell))
                    .collect::<Result<_, _>>()
                    .map(Some);
            }
        }
    }

    fn text(&self, cell: &[u8]) -> Result<String, String> {
        let text = match self.is_gbk {
            true => GB18030.decode_without_bom_handling_and_without_replacement(cell),
            false => str::from_utf8(cell).ok().map(Into::into),
        };
        text.map(Into::into).ok_or_else(|| DAMAGED.to_owned())
    }
}

fn is_gbk(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_err() && Text::decode(bytes.to_vec()).is_ok_and(|text| text.is_gbk())
}

fn builder(separator: u8) -> ReaderBuilder {
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(separator);
    builder
}

fn field(column: &str) -> Option<&'static str> {
    let found = FIELDS.iter().find(|(name, _)| column.trim().eq_ignore_ascii_case(name));
    found.map(|(_, key)| *key)
}

fn is_body(cell: &[u8]) -> bool {
    matches!(str::from_utf8(cell).ok().and_then(field), Some("body" | "bodyHex"))
}

fn filled(record: &ByteRecord) -> usize {
    record.iter().filter(|cell| !cell.trim_ascii().is_empty()).count()
}

/// Returns the separator, and the number of rows with text above the header.
fn layout(sample: &[u8]) -> (u8, usize) {
    let rows = |separator: u8| -> Vec<ByteRecord> {
        let records = builder(separator).from_reader(sample).into_byte_records();
        let records = records.map_while(Result::ok);
        records.filter(|record| filled(record) > 0).take(SAMPLE_ROWS).collect()
    };
    let candidates = SEPARATORS.map(|separator| {
        let rows = rows(separator);
        // The width of the table is the most frequent one.
        let frequency = |width: usize| rows.iter().filter(|row| row.len() == width).count();
        let width =
            rows.iter().map(ByteRecord::len).max_by_key(|w| (frequency(*w), *w)).unwrap_or(1);
        let by_name = rows.iter().position(|row| row.len() >= width && row.iter().any(is_body));
        let most = rows.iter().map(filled).max().unwrap_or(0).min(width);
        let by_form = rows.iter().position(|row| row.len() >= width && filled(row) * 2 > most);
        let score = (by_name.is_some(), width > 1, frequency(width), width);
        (score, separator, by_name.or(by_form).unwrap_or(0))
    });
    let best = candidates.into_iter().rev().max_by_key(|(score, ..)| *score);
    best.map_or((b',', 0), |(_, separator, above)| (separator, above))
}

#[cfg(test)]
mod tests {
    use super::Sheet;

    /// Returns tag and body of each message, or the line and the error.
    fn read(input: &[u8]) -> Result<Vec<String>, String> {
        let (mut line, mut messages) = (0, Vec::new());
        let mut sheet = Sheet::open(std::io::Cursor::new(input.to_vec()), &mut line)?;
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
            "Orders\ntag\tid\tname\t\nA\t007\t订单, 1\t\nB\t8\t\t\n",
        ] {
            let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let gbk = encoding_rs::GBK.encode(text.trim_start_matches('\u{feff}')).0.into_owned();
            for bytes in [text.as_bytes(), &utf16, &gbk] {
                assert_eq!(read(bytes), Ok(expected.map(String::from).to_vec()), "{text}");
            }
        }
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
            (b"body,tag\nx,T\n,T\n", "3: the row has no body"),
            (b"a,b\n1,caf\xe9\n", "2: the text is not UTF-8"),
            (b"a,a\n1,2\n", "the header has two columns"),
        ] {
            let found = read(text).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
