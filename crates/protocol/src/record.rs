//! Typed, borrowed views of JSON records.
//!
//! A constitution can write any JSON to a governance table, and audits replay ledgers of every release. A reader
//! therefore cannot reject a whole record because of one unexpected field, as a derived `Deserialize` would. A view
//! declares the name and type of each field once, copies nothing, and treats a field of another type as absent. The
//! caller decides whether an absent field is an error.

use serde_json::{Map, Value};

/// A type that a field of a [`json_record!`](crate::json_record) view can have.
pub trait RecordField<'a> {
    /// Converts a field's value, which is `None` if the record lacks the field.
    fn from_field(value: Option<&'a Value>) -> Self;
}

/// Declares a struct that borrows the fields of a JSON object. Each field is followed by its name in JSON.
#[macro_export]
macro_rules! json_record {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident<$life:lifetime> {
            $($(#[$field_attribute:meta])* $field:ident: $kind:ty = $key:expr,)+
        }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Copy)]
        $visibility struct $name<$life> {
            $($(#[$field_attribute])* $visibility $field: $kind,)+
        }

        impl<$life> $name<$life> {
            /// Reads the fields of `record`. A value that is not an object has no fields.
            $visibility fn new(record: &$life impl $crate::JsonFields) -> Self {
                Self {
                    $($field: $crate::RecordField::from_field($crate::JsonFields::field(record, $key)),)+
                }
            }
        }
    };
}

/// Any value, including an explicit `null`.
impl<'a> RecordField<'a> for Option<&'a Value> {
    fn from_field(value: Option<&'a Value>) -> Self {
        value
    }
}

/// Any value, with `null` in place of an absent field.
impl<'a> RecordField<'a> for &'a Value {
    fn from_field(value: Option<&'a Value>) -> Self {
        value.unwrap_or(&Value::Null)
    }
}

impl<'a> RecordField<'a> for Option<&'a str> {
    fn from_field(value: Option<&'a Value>) -> Self {
        value?.as_str()
    }
}

impl<'a> RecordField<'a> for Option<&'a Map<String, Value>> {
    fn from_field(value: Option<&'a Value>) -> Self {
        value?.as_object()
    }
}

/// The elements of an array. An absent array has none.
impl<'a> RecordField<'a> for &'a [Value] {
    fn from_field(value: Option<&'a Value>) -> Self {
        value.and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }
}

impl RecordField<'_> for Option<u64> {
    fn from_field(value: Option<&Value>) -> Self {
        value?.as_u64()
    }
}

impl RecordField<'_> for Option<i64> {
    fn from_field(value: Option<&Value>) -> Self {
        value?.as_i64()
    }
}

/// A flag, which only the JSON value `true` sets.
impl RecordField<'_> for bool {
    fn from_field(value: Option<&Value>) -> Self {
        value == Some(&Value::Bool(true))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    json_record! {
        struct Sample<'a> {
            name: Option<&'a str> = "displayName",
            count: Option<u64> = "count",
            items: &'a [Value] = "items",
            is_set: bool = "set",
            extra: Option<&'a Value> = "extra",
        }
    }

    #[test]
    fn fields_are_read_by_their_json_names() {
        let record = json!({"displayName": "ada", "count": 3, "items": [1], "set": true, "extra": null});
        let sample = Sample::new(&record);
        assert_eq!((sample.name, sample.count, sample.is_set), (Some("ada"), Some(3), true));
        assert_eq!((sample.items, sample.extra), (&[json!(1)][..], Some(&Value::Null)));
    }

    #[test]
    fn fields_of_another_type_are_absent() {
        let mistyped = json!({"displayName": 1, "count": -3, "items": {}, "set": "true"});
        for record in [mistyped, json!(["ada", 3]), Value::Null] {
            let sample = Sample::new(&record);
            assert_eq!((sample.name, sample.count, sample.extra), (None, None, None));
            assert!(sample.items.is_empty() && !sample.is_set, "{record}");
        }
    }
}
