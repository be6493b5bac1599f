//! Strict JSON parsing that rejects duplicate keys and numbers that JavaScript would round.
//!
//! ```
//! assert!(strict_input::json::from_unique_json(br#"{"a": 1, "a": 2}"#).is_err());
//! assert!(strict_input::json::from_storable_json(b"9007199254740993").is_err());
//! ```
//!
//! Parsers disagree on which of two duplicate keys wins, so a validator could see a different value from the program
//! that uses the document. Programs that read numbers as doubles round any number with too many digits.

mod numbers;

use std::{error::Error, fmt};

use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value};

pub use numbers::{ChangedNumber, changed_number};

/// Parses JSON and rejects objects with duplicate keys. The input must be UTF-8, and nesting is limited to 128 levels.
///
/// # Errors
/// Returns any `serde_json` parse error, or `duplicate member "…"` for a duplicate key.
pub fn from_unique_json(text: &[u8]) -> Result<Value, serde_json::Error> {
    serde_json::from_slice::<UniqueKeysValue>(text).map(|unique| unique.0)
}

/// Returns a string's content, or any other value as JSON.
pub fn unquoted(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns an array's elements, or any other value as a list of one. Policies accept both forms.
pub fn as_list(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// Parses JSON that will be stored. Works like [`from_unique_json`], but also rejects numbers that do not round-trip
/// through a double.
///
/// Use this function for new input. Documents that are already stored may contain any number, so parse them with
/// [`from_unique_json`].
///
/// # Errors
/// Returns [`StorableJsonError`] if the input is rejected.
pub fn from_storable_json(text: &[u8]) -> Result<Value, StorableJsonError> {
    match from_unique_json(text) {
        Ok(value) => changed_number(text).map_or(Ok(value), |number| Err(StorableJsonError::Number(number))),
        Err(why) if why.to_string().starts_with(OUT_OF_RANGE) => {
            Err(changed_number(text).map_or(StorableJsonError::Json(why), StorableJsonError::Number))
        }
        Err(why) => Err(StorableJsonError::Json(why)),
    }
}

/// Start of the `serde_json` error message for a number that is too large for a double.
const OUT_OF_RANGE: &str = "number out of range";

#[derive(Debug, derive_more::Display)]
pub enum StorableJsonError {
    /// The input is not valid JSON, or an object has duplicate keys.
    Json(serde_json::Error),
    /// A number does not round-trip through a double.
    Number(ChangedNumber),
}

impl Error for StorableJsonError {}

/// Maximum length of a key quoted in an error, in characters.
const MAX_SHOWN_CHARS: usize = 64;

struct UniqueKeysValue(Value);

impl<'de> Deserialize<'de> for UniqueKeysValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(UniqueKeysVisitor).map(Self)
    }
}

/// A serde visitor that builds a JSON value and rejects duplicate keys.
struct UniqueKeysVisitor;

impl<'de> DeserializeSeed<'de> for UniqueKeysVisitor {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for UniqueKeysVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Value, E> {
        Number::from_f64(value).map(Value::Number).ok_or_else(|| E::custom("number is too large for a 64-bit float"))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(UniqueKeysVisitor)? {
            list.push(item);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(name) = members.next_key::<String>()? {
            if object.contains_key(&name) {
                let shown: String = name.chars().take(MAX_SHOWN_CHARS).collect();
                return Err(de::Error::custom(format_args!("duplicate member {shown:?}")));
            }
            object.insert(name, members.next_value_seed(UniqueKeysVisitor)?);
        }
        Ok(Value::Object(object))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_keys_are_rejected_at_any_depth() {
        for text in [r#"{"a":1,"a":1}"#, r#"{"a":1,"\u0061":2}"#, r#"[{"b":{"":0,"":0}}]"#] {
            let error = from_unique_json(text.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with("duplicate member"), "{error}");
        }
        let long = "x".repeat(1 << 20);
        let error = from_unique_json(format!(r#"{{"{long}":1,"{long}":2}}"#).as_bytes()).unwrap_err().to_string();
        assert!(error.len() < 200, "a long name is cut: {error:.300}");
    }

    #[test]
    fn storable_json_rejects_numbers_that_do_not_round_trip() {
        assert_eq!(from_storable_json(br#"{"a":[1.50,1e3]}"#).unwrap(), serde_json::json!({"a": [1.5, 1000.0]}));
        for (text, says) in [
            (r#"{"a":[9007199254740993]}"#, "a[0]: the number 9007199254740993 would be rounded to"),
            (r#"{"a":{"b":1e400}}"#, "a.b: the number 1e400 is too large"),
            (r#"{"a":9007199254740993"#, "EOF while parsing an object at line 1"),
            (r#"{"a":1,"a":1}"#, "duplicate member"),
        ] {
            let error = from_storable_json(text.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(says), "{text}: {error}");
        }
    }

    #[test]
    fn other_json_parses_as_with_serde_json() {
        for text in [r#"{"a":[1,-2,0.5,1e300,true,null,"x\n"],"b":{"a":{}}}"#, "[]", "18446744073709551615", "\"\""] {
            let expected: Value = serde_json::from_str(text).unwrap();
            assert_eq!(from_unique_json(text.as_bytes()).unwrap(), expected);
        }
        for text in ["", "{", "[1] 2", "1e999", r#""\ud800""#, &"[".repeat(200)] {
            assert!(from_unique_json(text.as_bytes()).is_err(), "{text}");
        }
        assert!(from_unique_json(b"\"\xff\"").is_err());
    }
}
