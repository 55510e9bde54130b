//! Every captured body is decoded into its type and encoded again without changes.

use rmq_protocol::bodies::json::fastjson::to_standard;
use rmq_protocol::request::codes::RequestCode;
use serde_json::Value;

use crate::support::captured_frames::{exchanges, frame};
use crate::wire::java_order::is_hash_order;
use crate::wire::table::{Again, retell_request, retell_response};

/// Asserts that two JSON texts are equal except for the order of hash maps.
pub fn assert_same_json(place: &str, ours: &[u8], theirs: &[u8]) {
    let shown = || (String::from_utf8_lossy(ours), String::from_utf8_lossy(theirs));
    let value = |text: &[u8]| -> Value {
        serde_json::from_slice(&to_standard(text).unwrap())
            .unwrap_or_else(|e| panic!("{place}: {e}"))
    };
    assert_same_value(place, &value(ours), &value(theirs));
    // Reordered entries have the same total length, unless their notation differs.
    assert_eq!(ours.len(), theirs.len(), "{place}: {:?}", shown());
}

fn assert_same_value(place: &str, ours: &Value, theirs: &Value) {
    match (ours, theirs) {
        (Value::Object(our_map), Value::Object(their_map)) => {
            let our_keys: Vec<&str> = our_map.keys().map(String::as_str).collect();
            let their_keys: Vec<&str> = their_map.keys().map(String::as_str).collect();
            let in_order =
                our_keys == their_keys || is_hash_order(&their_keys) && is_sorted_map(&our_keys);
            assert!(in_order, "{place}: {our_keys:?} should be {their_keys:?}");
            assert_eq!(our_map.len(), their_map.len(), "{place}: {our_keys:?} / {their_keys:?}");
            for (key, theirs) in their_map {
                let ours = our_map.get(key).unwrap_or_else(|| panic!("{place}: `{key}` is lost"));
                assert_same_value(&format!("{place} {key}"), ours, theirs);
            }
        }
        (Value::Array(ours), Value::Array(theirs)) => {
            assert_eq!(ours.len(), theirs.len(), "{place}");
            for (ours, theirs) in ours.iter().zip(theirs) {
                assert_same_value(place, ours, theirs);
            }
        }
        _ => assert_eq!(ours, theirs, "{place}"),
    }
}

/// Whether `keys` have the sort order of maps that rmq writes. Misplaced fields of a struct do not.
fn is_sorted_map(keys: &[&str]) -> bool {
    let number = |key: &&str| key.parse::<i64>().ok();
    keys.is_sorted() || keys.iter().all(|key| number(key).is_some() || key.starts_with('{'))
}

fn assert_same_body(place: &str, ours: Result<Again, String>, theirs: &[u8]) {
    match ours.unwrap_or_else(|e| panic!("{place}: {e}")) {
        Again::Bytes(ours) => assert_eq!(ours, theirs, "{place}"),
        Again::Json(ours) => assert_same_json(place, &ours, theirs),
    }
}

#[test]
fn every_request_body_comes_out_the_same() {
    let mut seen = 0;
    for exchange in exchanges() {
        let request = frame(&exchange.request);
        if !request.body().is_empty() {
            assert_same_body(&exchange.place, retell_request(&request).body, request.body());
            seen += 1;
        }
    }
    assert!(seen > 30, "only {seen} request bodies");
}

#[test]
fn every_answer_body_comes_out_the_same() {
    let mut seen = 0;
    for exchange in exchanges() {
        let code = RequestCode::from(frame(&exchange.request).code);
        let Some(response) = exchange.response.as_deref().map(frame) else { continue };
        if !response.body().is_empty() && !is_strict_route(code, response.body()) {
            assert_same_body(
                &exchange.place,
                retell_response(code, &response).body,
                response.body(),
            );
            seen += 1;
        }
    }
    assert!(seen > 60, "only {seen} answer bodies");
}

/// Clients since 4.9.4 receive routes as standard JSON.
fn is_strict_route(code: RequestCode, body: &[u8]) -> bool {
    code == RequestCode::GetRouteInfoByTopic && serde_json::from_slice::<Value>(body).is_ok()
}

#[test]
fn strict_routes_come_out_the_same() {
    use rmq_protocol::bodies::Body;
    use rmq_protocol::bodies::json::fastjson::Form;
    use rmq_protocol::bodies::route::TopicRouteData;
    let mut seen = 0;
    for exchange in exchanges() {
        let code = RequestCode::from(frame(&exchange.request).code);
        let Some(response) = exchange.response.as_deref().map(frame) else { continue };
        if is_strict_route(code, response.body()) {
            let route = TopicRouteData::decode(response.body()).unwrap();
            let ours = String::from_utf8(route.encode_as(Form::Strict)).unwrap();
            assert_eq!(ours, String::from_utf8_lossy(response.body()), "{}", exchange.place);
            seen += 1;
        }
    }
    assert!(seen > 0);
}
