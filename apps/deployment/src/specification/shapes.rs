//! The schema table used to validate a specification's fields, apply defaults and put the fields in a fixed order.
//!
//! The table has an entry for each object type. Fields that are not in the table are ignored, as in Azure's tools. The
//! notation is:
//!
//! - A field marked with a question mark defaults to null.
//! - `""` is a string that defaults to empty.
//! - `["Identity"]` is a list.
//! - `=Secure|Open` is one of the listed words.
//!
//! The remaining shapes are defined in [`read()`].

use std::sync::LazyLock;

use protocol::JsonFields as _;
use serde_json::{Map, Number, Value};

use crate::finding::show;

static SHAPES: LazyLock<Map<String, Value>> =
    LazyLock::new(|| serde_json::from_str(include_str!("shapes.json")).unwrap_or_default());

/// Validates `value` against the named shape and applies defaults. `at` is the value's path, which is empty for the
/// document root.
pub(super) fn read(shape: &str, at: &str, value: &Value) -> Result<Value, String> {
    let text = |name: &str| value.text(name);
    let shape = match shape {
        "PolicyDocument" if value.get("policyDocument").is_none() => "Document",
        "TokenIssuer" => {
            text("issuerType").filter(|kind| kind.ends_with(shape) && SHAPES.contains_key(*kind)).unwrap_or(shape)
        }
        _ => shape,
    };
    if let Some(fields) = SHAPES.get(shape) {
        return read_by(fields, at, value);
    }
    if let Some(words) = shape.strip_prefix('=') {
        let is_one = words.split('|').any(|word| value == word);
        let what = format!("one of {}", words.replace('|', ", "));
        return is_one.then(|| value.clone()).ok_or_else(|| expected(at, &what, value));
    }
    let (found, what) = match shape {
        "truth" => (value.is_boolean().then(|| value.clone()), "true or false"),
        // A number can be given as a string. It is always written back with a fractional part.
        "number" => {
            let number = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok());
            let number = number.filter(|number| *number > 0.0).and_then(Number::from_f64);
            (number.map(Value::Number), "a number greater than 0")
        }
        "port" => {
            let port = value.as_u64().or_else(|| value.as_str()?.trim().parse().ok());
            let port = port.filter(|port| (1..=u64::from(u16::MAX)).contains(port));
            (port.map(Value::from), "a port from 1 to 65535")
        }
        "texts" => {
            for (name, value) in value.as_object().into_iter().flatten() {
                read("text", &format!("{at}.{name}"), value)?;
            }
            (value.is_object().then(|| value.clone()), "an object")
        }
        // Restrict the characters of a `name` value, because names from the specification are interpolated into other
        // strings.
        "name" => return name(at, value),
        _ if value.is_string() => return Ok(value.clone()),
        _ => return Err(expected_string(at, value)),
    };
    found.ok_or_else(|| expected(at, what, value))
}

fn read_by(shape: &Value, at: &str, value: &Value) -> Result<Value, String> {
    match shape {
        Value::Object(fields) => object(fields, at, value),
        Value::Array(shapes) => {
            let items = value.as_array().ok_or_else(|| expected(at, "a list", value))?;
            let shape = shapes.first().unwrap_or(shape);
            let items = items.iter().enumerate();
            items.map(|(number, item)| read_by(shape, &format!("{at}[{number}]"), item)).collect()
        }
        name => read(name.as_str().unwrap_or_default(), at, value),
    }
}

fn object(fields: &Map<String, Value>, at: &str, value: &Value) -> Result<Value, String> {
    let Value::Object(from) = value else {
        return Err(format!("{} must be an object, but is {}", path("", at), show(Some(value))));
    };
    let mut read = Map::new();
    for (field, shape) in fields {
        let name = field.trim_end_matches('?');
        let at = path(at, name);
        let value = match from.get(name).filter(|value| !value.is_null()) {
            Some(value) => read_by(shape, &at, value)?,
            None if shape == "" => "".into(),
            None if name != field => Value::Null,
            None if from.contains_key(name) => read_by(shape, &at, &Value::Null)?,
            None => return Err(format!("{at} is missing")),
        };
        read.insert(name.to_owned(), value);
    }
    Ok(read.into())
}

fn path(at: &str, name: &str) -> String {
    match (at, name) {
        ("", "") => "the specification".into(),
        ("", name) => name.into(),
        (at, name) => format!("{at}.{name}"),
    }
}

fn expected(at: &str, what: &str, value: &Value) -> String {
    format!("{at} must be {what}, but is {}", show(Some(value)))
}

fn expected_string(at: &str, value: &Value) -> String {
    let message = expected(at, "a string", value);
    if value.is_object() || value.is_array() { message } else { format!("{message}. Enclose it in quotation marks") }
}

fn name(at: &str, value: &Value) -> Result<Value, String> {
    let name = read("text", at, value)?;
    let is_bad = |c: char| c.is_control() || matches!(c, '"' | '\\' | '$');
    match name.as_str().unwrap_or_default() {
        "" => Err(format!("{at} is empty")),
        text if text.contains(is_bad) => {
            Err(format!("{at} contains a character that is not allowed in a name: {}", show(Some(value))))
        }
        _ => Ok(name),
    }
}
