//! Describes the differences between two JSON values.

use serde_json::Value;

use crate::{
    finding::{quote, show},
    text::from_base64,
};

/// Maximum number of characters of a JSON field name to show in a message.
const MAX_NAME_CHARS: usize = 40;

const MAX_DIFFERENCES: usize = 5;

/// Describes how `found` differs from the value that the contract specifies, or returns `None` if they match.
/// Base64-encoded JSON values are compared as JSON.
pub(super) fn explain_difference(name: &str, wanted: Option<&str>, found: Option<&str>) -> Option<String> {
    // Treat a value as JSON only if it has no duplicate keys, because programs may disagree on which duplicate to use.
    let json = |text: Option<&str>| strict_input::json::from_unique_json(from_base64(text?)?.as_bytes()).ok();
    let json = |text: Option<&str>| json(text).filter(Value::is_object);
    if let (Some(wanted), Some(found)) = (json(wanted), json(found)) {
        return differences(name, &wanted, &found).into_iter().next();
    }
    let text = |value: Option<&str>| value.map_or_else(|| "nothing".to_owned(), quote);
    Some(format!("{name} has {}, but the contract specifies {}", text(found), text(wanted)))
}

/// Describes the first few differences between two JSON documents, each with its path.
pub(super) fn differences(path: &str, wanted: &Value, found: &Value) -> Vec<String> {
    let mut all = Vec::new();
    collect(path, Some(wanted), Some(found), &mut all);
    all
}

fn collect(path: &str, wanted: Option<&Value>, found: Option<&Value>, all: &mut Vec<String>) {
    if all.len() >= MAX_DIFFERENCES {
        return;
    }
    match (wanted, found) {
        (Some(Value::Object(wanted)), Some(Value::Object(found))) => {
            for name in wanted.keys().chain(found.keys().filter(|name| !wanted.contains_key(*name))) {
                let shown: String = name.escape_debug().take(MAX_NAME_CHARS).collect();
                collect(&format!("{path}.{shown}"), wanted.get(name), found.get(name), all);
            }
        }
        (Some(Value::Array(wanted)), Some(Value::Array(found))) => {
            for number in 0..wanted.len().max(found.len()) {
                collect(&format!("{path}[{number}]"), wanted.get(number), found.get(number), all);
            }
        }
        (Some(Value::Number(wanted)), Some(Value::Number(found))) if wanted.as_f64() == found.as_f64() => {}
        (wanted, found) if wanted == found => {}
        // Treat a missing field and a null field as equal, because the compared documents may omit null fields.
        (None | Some(Value::Null), None | Some(Value::Null)) => {}
        (wanted, found) => {
            all.push(format!("{path} is {}, but the contract specifies {}", show(found), show(wanted)));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::text::to_base64;

    #[test]
    fn first_difference_is_reported_with_its_path() {
        let encoded = |value: Value| to_base64(&value.to_string());
        let wanted = encoded(json!({"a": [1.0, {"b": "x"}], "c": null}));
        let of = |found: Value| explain_difference("it", Some(&wanted), Some(&encoded(found)));
        assert_eq!(of(json!({"a": [1, {"b": "x"}]})), None);
        assert_eq!(of(json!({"a": [1, {"b": "y"}]})).unwrap(), r#"it.a[1].b is "y", but the contract specifies "x""#);
        assert_eq!(of(json!({"a": [1, {"b": "x"}], "d": 1})).unwrap(), "it.d is 1, but the contract specifies nothing");
        assert_eq!(
            explain_difference("it", Some("x"), None).unwrap(),
            r#"it has nothing, but the contract specifies "x""#
        );
    }
}
