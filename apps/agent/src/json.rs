//! Adds fields to serialised values.

use serde_json::Value;

/// Sets a field of a JSON object. Any other kind of value is returned unchanged.
pub(crate) fn with_field(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.insert(name.into(), value.into());
    }
    object
}

/// Like [`with_field`], but does nothing if there is no value.
pub(crate) fn with_optional_field(object: Value, name: &str, value: Option<impl Into<Value>>) -> Value {
    match value {
        Some(value) => with_field(object, name, value),
        None => object,
    }
}
