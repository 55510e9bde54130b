//! Compares JSON with its schema. Finds wrong types, and keys that exist only in the JSON or only
//! in the schema.

use rmq_commands::shell::json_keys::{parts, values_of_any_key};
use serde_json::{Map, Value};

/// Returns all differences between `value` and `schema`, including keys that only one of them has.
/// `at` is the path of `value`, for the messages.
pub fn differences(schema: &Value, value: &Value, at: &str) -> Vec<String> {
    let tried: Vec<Vec<String>> =
        parts(schema).into_iter().map(|part| against(part, value, at)).collect();
    tried.into_iter().min_by_key(Vec::len).unwrap_or_default()
}

fn against(schema: &Value, value: &Value, at: &str) -> Vec<String> {
    if let Some(only) = schema.get("const") {
        return if only == value { Vec::new() } else { vec![format!("{at}: {value}, not {only}")] };
    }
    if let Some(values) = schema["enum"].as_array() {
        let is_one = values.contains(value);
        return if is_one { Vec::new() } else { vec![format!("{at}: {value} is not listed")] };
    }
    let is_of = |name: &str| match name {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        _ => false,
    };
    let fits = match &schema["type"] {
        Value::String(name) => is_of(name),
        Value::Array(several) => several.iter().filter_map(Value::as_str).any(is_of),
        _ => true,
    };
    if !fits {
        return vec![format!("{at}: {value} is no {}", schema["type"])];
    }
    match value {
        Value::Array(elements) => {
            let each = elements.iter().flat_map(|element| match schema.get("items") {
                Some(items) => differences(items, element, &format!("{at}[]")),
                None => Vec::new(),
            });
            each.collect()
        }
        Value::Object(fields) => of_fields(schema, fields, at),
        _ => Vec::new(),
    }
}

fn of_fields(schema: &Value, fields: &Map<String, Value>, at: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (key, value) in fields {
        let at = format!("{at}.{key}");
        match schema["properties"].get(key).or_else(|| values_of_any_key(schema)) {
            Some(known) => found.extend(differences(known, value, &at)),
            None => found.push(format!("{at} is not documented")),
        }
    }
    let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let missing = required.filter(|key| !fields.contains_key(*key));
    found.extend(missing.map(|key| format!("{at}.{key} is missing")));
    found
}

#[cfg(test)]
mod tests {
    use super::differences;
    use rmq_cli::command::JsonForm;
    use schemars::JsonSchema;
    use serde::Serialize;
    use serde_json::json;

    /// A pet.
    #[derive(JsonSchema, Serialize)]
    struct Pet {
        /// What it is called.
        name: String,
        age: Option<u32>,
        friends: Vec<Pal>,
    }

    #[derive(JsonSchema, Serialize)]
    struct Pal {
        legs: i32,
    }

    #[test]
    fn what_differs_is_found() {
        let schema = JsonForm::one::<Pet>("").schema();
        let good = json!({"name": "a", "age": null, "friends": [{"legs": 4}]});
        assert_eq!(differences(&schema, &good, ""), Vec::<String>::new());
        for (bad, expected) in [
            (json!({"name": "a", "friends": []}), ".age is missing"),
            (json!({"name": 1, "age": 2, "friends": []}), ".name: 1 is no \"string\""),
            (json!({"name": "a", "age": "2", "friends": []}), ".age: \"2\" is no"),
            (json!({"name": "a", "age": 2, "friends": [], "fur": 1}), ".fur is not documented"),
            (json!({"name": "a", "age": 2, "friends": [{"arms": 1}]}), "[].arms is not"),
        ] {
            let found = differences(&schema, &bad, "").join("; ");
            assert!(found.contains(expected), "{bad}: {found}");
        }
    }
}
