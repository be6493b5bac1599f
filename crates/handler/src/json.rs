use std::{borrow::Cow, io};

use serde::{Serialize, ser::Error as _};
use serde_json::{
    Serializer, Value,
    ser::{CompactFormatter, Formatter},
};

use crate::{ApiError, Result};

/// 2^53, the limit up to which JavaScript represents every integer exactly.
const MAX_EXACT_INTEGER: u64 = 1 << 53;
/// 2^32 - 2, the largest property name that JavaScript treats as an array index.
const MAX_INDEX: u32 = u32::MAX - 1;

/// Serialises JSON like JavaScript's `JSON.stringify`, so that the output is the same whether or not the value passed
/// through a script. The output is compact, numbers are formatted as doubles, and keys that are array indices come
/// first.
pub fn to_js_text(value: &Value) -> String {
    // Serialisation cannot fail: the writer is in memory, all keys are strings, and the output is UTF-8.
    let mut text = write(to_js_key_order(value).as_ref(), estimate_length(value)).unwrap_or_else(|_| value.to_string());
    // Release spare capacity, because the string may be stored for a long time.
    text.shrink_to_fit();
    text
}

/// Like [`to_js_text`], but for a type whose fields are already in their final order.
///
/// # Errors
/// Returns 500 if the value contains a map with non-string keys.
pub fn typed_to_js_text<T: Serialize>(value: &T) -> Result<String> {
    write(value, 0).map_err(|why| ApiError::internal(format!("failed to serialise the response: {why}")))
}

/// Serialises JSON as CCF's native code does: compactly, with object keys sorted bytewise.
pub fn sorted_text(value: &Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    value.to_string()
}

fn write<T: Serialize>(value: &T, capacity: usize) -> serde_json::Result<String> {
    let mut text = Vec::with_capacity(capacity);
    value.serialize(&mut Serializer::with_formatter(&mut text, JavaScriptFormatter))?;
    String::from_utf8(text).map_err(serde_json::Error::custom)
}

/// Estimates the serialised length of a value. The estimate is exact for strings that need no escaping.
fn estimate_length(value: &Value) -> usize {
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => 5,
        Value::String(text) => text.len() + 2,
        Value::Array(items) => 1 + items.iter().map(|item| estimate_length(item) + 1).sum::<usize>().max(1),
        Value::Object(members) => {
            1 + members.iter().map(|(name, item)| name.len() + 4 + estimate_length(item)).sum::<usize>().max(1)
        }
    }
}

struct JavaScriptFormatter;

impl Formatter for JavaScriptFormatter {
    fn write_i64<W: ?Sized + io::Write>(&mut self, writer: &mut W, value: i64) -> io::Result<()> {
        if value.unsigned_abs() <= MAX_EXACT_INTEGER {
            return CompactFormatter.write_i64(writer, value);
        }
        #[expect(clippy::cast_precision_loss, reason = "as JavaScript does")]
        self.write_f64(writer, value as f64)
    }

    fn write_u64<W: ?Sized + io::Write>(&mut self, writer: &mut W, value: u64) -> io::Result<()> {
        if value <= MAX_EXACT_INTEGER {
            return CompactFormatter.write_u64(writer, value);
        }
        #[expect(clippy::cast_precision_loss, reason = "as JavaScript does")]
        self.write_f64(writer, value as f64)
    }

    fn write_f64<W: ?Sized + io::Write>(&mut self, writer: &mut W, value: f64) -> io::Result<()> {
        writer.write_all(format_number(value).as_bytes())
    }
}

/// Formats a number like `Number.prototype.toString` (ECMA-262, Number::toString), using the fewest digits that
/// round-trip.
fn format_number(value: f64) -> String {
    let shortest = format!("{:e}", value.abs());
    let (mantissa, exponent) = shortest.split_once('e').unwrap_or((&shortest, "0"));
    let digits = mantissa.replace('.', "");
    let length = i32::try_from(digits.len()).unwrap_or(i32::MAX);
    let exponent = exponent.parse::<i32>().unwrap_or(0);
    let point = exponent + 1;
    let zeros = |count: i32| "0".repeat(usize::try_from(count).unwrap_or(0));
    let split = |at: i32| digits.split_at_checked(usize::try_from(at).unwrap_or(0)).unwrap_or((&digits, ""));
    let text = match point {
        _ if (length..=21).contains(&point) => digits.clone() + &zeros(point - length),
        1..=21 => format!("{}.{}", split(point).0, split(point).1),
        -5..=0 => format!("0.{}{digits}", zeros(-point)),
        _ => format!("{mantissa}e{exponent:+}"),
    };
    if value < 0.0 { format!("-{text}") } else { text }
}

/// Returns the value with all object keys in JavaScript's property order.
fn to_js_key_order(value: &Value) -> Cow<'_, Value> {
    if has_index(value) { Cow::Owned(reorder_keys(value)) } else { Cow::Borrowed(value) }
}

fn parse_array_index(name: &str) -> Option<u32> {
    let plain = name == "0" || (name.starts_with(|first: char| first.is_ascii_digit()) && !name.starts_with('0'));
    name.parse().ok().filter(|index| plain && *index <= MAX_INDEX)
}

fn has_index(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_index),
        Value::Object(members) => {
            members.iter().any(|(name, item)| parse_array_index(name).is_some() || has_index(item))
        }
        _ => false,
    }
}

fn reorder_keys(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(reorder_keys).collect(),
        Value::Object(members) => {
            let mut members: Vec<(&String, &Value)> = members.iter().collect();
            members.sort_by_key(|(name, _)| parse_array_index(name).map_or((true, 0), |index| (false, index)));
            Value::Object(members.into_iter().map(|(name, item)| (name.clone(), reorder_keys(item))).collect())
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reserialise(text: &str) -> String {
        to_js_text(&serde_json::from_str(text).unwrap())
    }

    #[test]
    fn number_formatting_matches_javascript() {
        for (given, written) in [
            ("[1.0,2.5,-0.0,-0,1e3,null]", "[1,2.5,0,0,1000,null]"),
            ("[9007199254740993,-9007199254740993]", "[9007199254740992,-9007199254740992]"),
            (
                "[18446744073709551615,1e20,123456789012345678901]",
                "[18446744073709552000,100000000000000000000,123456789012345680000]",
            ),
            ("[1e21,-1.5e300,5e-324]", "[1e+21,-1.5e+300,5e-324]"),
            ("[0.000001,0.00000123,1e-7,-1.25e-9]", "[0.000001,0.00000123,1e-7,-1.25e-9]"),
            ("[123456.789,0.1]", "[123456.789,0.1]"),
        ] {
            assert_eq!(reserialise(given), written);
        }
    }

    #[test]
    fn floats_round_trip_exactly() {
        for exact in ["0.30000000000000004", "0.36298962312359884", "0.9768813373382741", "2.225073858507201e-308"] {
            assert_eq!(reserialise(exact), exact);
        }
    }

    #[test]
    fn array_index_keys_are_serialised_first() {
        let given = r#"{"b":{"1":1,"0":2},"10":[{"2":1,"x":2,"1":3}],"2":3,"01":4,"-1":5,"4294967295":6,"4294967294":7,"+1":8}"#;
        assert_eq!(
            reserialise(given),
            r#"{"2":3,"10":[{"1":3,"2":1,"x":2}],"4294967294":7,"b":{"0":2,"1":1},"01":4,"-1":5,"4294967295":6,"+1":8}"#
        );
    }
}
