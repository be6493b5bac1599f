//! Loads recorded Azure CGS responses and reduces them to their structure.

use serde_json::{Map, Value};
use suites::{Result, repository};

/// Returns the recorded response body for an exchange in the conformance kit, with any wrapped content unwrapped.
pub fn recorded(area: &str, exchange: &str) -> Result<Value> {
    let file = repository().join("tests/conformance/expected").join(format!("{area}.json"));
    let mut all: Value = serde_json::from_slice(&std::fs::read(file)?)?;
    let mut body = all["exchanges"][exchange]["body"].take();
    match body.pointer_mut("/value/$wrapped").map(Value::take) {
        // The sidecar returns unwrapped JSON content directly. Any other content stays inside a `value` field.
        Some(wrapped) if wrapped.is_object() && wrapped.get("$jwt").is_none() => Ok(wrapped),
        Some(_) => Ok(serde_json::json!({"value": "text"})),
        None => Ok(body),
    }
}

/// Reduces a JSON value to its field names and types. Placeholders from the conformance kit, such as
/// `{"$certificate": …}`, count as strings.
pub fn shape(value: &Value) -> Value {
    match value {
        Value::Object(object) if object.keys().any(|name| name.starts_with('$')) => "text".into(),
        Value::Object(object) => {
            let mut members: Vec<_> = object.iter().map(|(name, value)| (name.clone(), shape(value))).collect();
            members.sort_by(|left, two| left.0.cmp(&two.0));
            Value::Object(Map::from_iter(members))
        }
        Value::Array(items) => items.first().map(shape).into_iter().collect(),
        Value::String(_) => "text".into(),
        Value::Number(_) => "number".into(),
        Value::Bool(_) => "boolean".into(),
        Value::Null => Value::Null,
    }
}
