//! Helpers for accessing the JSON object fields of records and requests.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

/// Typed access to the fields of a JSON object. A field of the wrong type is treated as absent.
pub trait JsonFields {
    /// Returns the named field, whatever its type.
    fn field(&self, name: &str) -> Option<&Value>;

    /// Returns the named field if it is a string.
    fn text(&self, name: &str) -> Option<&str> {
        self.field(name)?.as_str()
    }

    /// Returns the named field if it is an unsigned integer.
    fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.as_u64()
    }

    /// Returns the elements of the named array, or an empty slice if it is absent.
    fn list(&self, name: &str) -> &[Value] {
        let list = self.field(name).and_then(Value::as_array);
        list.map(Vec::as_slice).unwrap_or_default()
    }
}

impl JsonFields for Value {
    fn field(&self, name: &str) -> Option<&Value> {
        self.get(name)
    }
}

impl JsonFields for Map<String, Value> {
    fn field(&self, name: &str) -> Option<&Value> {
        self.get(name)
    }
}

impl JsonFields for BTreeMap<String, Value> {
    fn field(&self, name: &str) -> Option<&Value> {
        self.get(name)
    }
}

/// Inserts a field into a JSON object if `value` is `Some`.
pub fn add_some(to: &mut Map<String, Value>, name: &str, value: Option<impl Into<Value>>) {
    to.extend(value.map(|value| (name.to_owned(), value.into())));
}

/// Removes an object's null fields, which represent options that were not given.
pub fn without_nulls(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_of_wrong_type_are_absent() {
        let record = json!({"name": "ada", "count": 3, "all": ["a", 5]});
        assert_eq!((record.text("name"), record.text("count")), (Some("ada"), None));
        assert_eq!((record.number("count"), record.number("name")), (Some(3), None));
        assert_eq!((record.list("all").len(), record.list("name").len()), (2, 0));
        assert_eq!(json!([]).text("name"), None);
    }

    #[test]
    fn add_some_ignores_none() {
        let mut record = Map::new();
        add_some(&mut record, "a", Some("b"));
        add_some(&mut record, "c", None::<u64>);
        assert_eq!(Value::from(record), json!({"a": "b"}));
    }
}
