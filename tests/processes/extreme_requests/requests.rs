//! Builds one or more requests for every code in the request table. Most of them are captured
//! requests in which the numbers and names are replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rmq_protocol::bodies::topic_config::MAX_QUEUES;
use rmq_protocol::frame::{MAX_FRAME_LEN, Request};
use rmq_protocol::request::codes::RequestCode;

use crate::support::captured_frames;

/// The values for each number. The last one is the maximum number of queues of a topic.
pub const NUMBERS: [i64; 7] =
    [0, -1, i64::MIN, i64::MAX, i32::MIN as i64, i32::MAX as i64, MAX_QUEUES as i64];
/// Topic and group of all requests, so that one request works on what another one changed.
const TOPIC: &str = "Extreme";
const GROUP: &str = "ExtremeGroup";
/// Fields that name a topic or a group; the single letters are those of SEND_MESSAGE_V2.
const TOPIC_FIELDS: [&str; 3] = ["topic", "originTopic", "b"];
const GROUP_FIELDS: [&str; 8] = [
    "consumerGroup",
    "producerGroup",
    "group",
    "groupName",
    "srcGroup",
    "destGroup",
    "compareGroup",
    "a",
];
/// Fields of access control, which is off.
const SIGNATURE_FIELDS: [&str; 3] = ["AccessKey", "Signature", "SecurityToken"];
/// The longest name that fits into a frame with the rest of its request.
pub const LONGEST_NAME: usize = MAX_FRAME_LEN - 16 * 1024;

/// A request with ordinary values.
#[derive(Clone)]
pub struct Template {
    pub code: RequestCode,
    fields: BTreeMap<String, String>,
    body: Vec<u8>,
}

/// Returns at least one template for each code of the request table. A code that was never captured
/// gets the fields of all captured requests, because unknown fields are ignored.
pub fn templates() -> Vec<Template> {
    let mut seen = BTreeSet::new();
    let mut templates = Vec::new();
    let mut all_fields = BTreeMap::new();
    for exchange in captured_frames::exchanges() {
        let frame = captured_frames::frame(&exchange.request);
        let mut fields: BTreeMap<String, String> = BTreeMap::new();
        for (name, value) in frame.fields().to_list().unwrap().0 {
            let name = name.into_owned();
            let value = usual_value(&name).map_or(value, str::to_owned);
            fields.insert(name, value);
        }
        fields.retain(|name, _| !SIGNATURE_FIELDS.contains(&name.as_str()));
        all_fields.extend(fields.clone());
        let names: Vec<String> = fields.keys().cloned().collect();
        if seen.insert((frame.code, names, frame.body().is_empty())) {
            let body = with_usual_values(frame.body());
            templates.push(Template { code: frame.request_code(), fields, body });
        }
    }
    for &code in RequestCode::ALL {
        if !seen.iter().any(|(captured, ..)| *captured == code.code()) {
            templates.push(Template { code, fields: all_fields.clone(), body: Vec::new() });
        }
    }
    // Create topic and group first, and delete them last.
    templates.sort_by_key(|template| match template.code {
        RequestCode::UpdateAndCreateTopic | RequestCode::UpdateAndCreateSubscriptionGroup => 0,
        RequestCode::DeleteTopicInBroker | RequestCode::DeleteSubscriptionGroup => 2,
        _ => 1,
    });
    templates
}

/// Returns the value that a field has in all templates. Other fields keep the captured value.
fn usual_value(field: &str) -> Option<&'static str> {
    match field {
        _ if TOPIC_FIELDS.contains(&field) => Some(TOPIC),
        _ if GROUP_FIELDS.contains(&field) => Some(GROUP),
        // Disables the checksum, because the body changes.
        "bodyCrc32" => Some("0"),
        _ => None,
    }
}

/// Replaces the captured names in a JSON body by [`TOPIC`] and [`GROUP`].
fn with_usual_values(body: &[u8]) -> Vec<u8> {
    let mut body = body.to_vec();
    for (field, range) in texts(&body.clone()).into_iter().rev() {
        if let Some(name) = usual_value(&field) {
            body.splice(range, name.bytes());
        }
    }
    body
}

impl Template {
    /// Returns the request with ordinary values.
    pub fn usual(&self) -> Request {
        self.with(&[], &[], "")
    }

    /// Returns one request with `number` in all numeric fields, and one for each of these fields
    /// alone.
    pub fn with_number(&self, number: i64) -> Vec<Request> {
        let is_number =
            |(name, value): (&String, &String)| value.parse::<i64>().ok().map(|_| name.clone());
        let fields: Vec<String> = self.fields.iter().filter_map(is_number).collect();
        let places = numbers(&self.body);
        let number = number.to_string();
        let mut requests = vec![self.with(&fields, &places, &number)];
        for field in &fields {
            requests.push(self.with(std::slice::from_ref(field), &[], &number));
        }
        for place in &places {
            requests.push(self.with(&[], std::slice::from_ref(place), &number));
        }
        requests
    }

    /// Returns one request for each text field, with a text of `len` bytes in it.
    pub fn with_long_names(&self, len: usize) -> impl Iterator<Item = Request> + '_ {
        let long = move || "n".repeat(len);
        let is_text = |value: &str| value.parse::<i64>().is_err() && value.parse::<bool>().is_err();
        let fields = self.fields.iter().filter(move |(_, value)| is_text(value));
        let in_fields =
            fields.map(move |(name, _)| self.with(std::slice::from_ref(name), &[], &long()));
        let in_body = texts(&self.body).into_iter();
        in_fields.chain(in_body.map(move |(_, place)| self.with(&[], &[place], &long())))
    }

    /// Returns the request with `value` in the given fields and at `places` of the body.
    fn with(&self, fields: &[String], places: &[Range<usize>], value: &str) -> Request {
        let mut request = Request::of(self.code);
        for (name, usual) in &self.fields {
            let value = if fields.contains(name) { value } else { usual };
            request.fields.set(name.clone(), value);
        }
        let mut body = self.body.clone();
        for place in places.iter().rev() {
            body.splice(place.clone(), value.bytes());
        }
        request.with_body(body)
    }
}

/// Returns the positions of numbers in a JSON body or in `key=value` lines. Other bodies have none.
fn numbers(body: &[u8]) -> Vec<Range<usize>> {
    let Ok(text) = std::str::from_utf8(body) else { return Vec::new() };
    let starts = text.match_indices([':', '=', '[', ',']).map(|(at, _)| at + 1);
    let number = |at: usize| {
        let is_part = |c: char| c.is_ascii_digit() || c == '-';
        let len = text[at..].find(|c| !is_part(c)).unwrap_or(text.len() - at);
        (len > 0).then_some(at..at + len)
    };
    starts.filter_map(number).collect()
}

/// Returns the positions of texts in a JSON body, with the names of their fields.
fn texts(body: &[u8]) -> Vec<(String, Range<usize>)> {
    let Ok(text) = std::str::from_utf8(body) else { return Vec::new() };
    let value = |(at, separator): (usize, &str)| {
        let start = at + separator.len();
        let before = &text[..at];
        let name = &before[before.rfind('"')? + 1..];
        Some((name.to_owned(), start..start + text[start..].find('"')?))
    };
    text.match_indices("\":\"").filter_map(value).collect()
}
