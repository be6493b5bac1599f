//! Detects JSON numbers that change value when they are read as doubles, as in JavaScript.

use std::fmt;

use crate::visible::shorten;

/// Any decimal with at most this many digits round-trips through a double.
const ALWAYS_EXACT: usize = 15;
/// Maximum nesting depth. The JSON parser rejects deeper documents.
const MAX_NESTING: usize = 128;
/// Maximum length of a key or number quoted in an error, in characters.
const MAX_SHOWN_CHARS: usize = 64;

/// A number that does not round-trip through a double.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedNumber {
    /// Path to the number, such as `items[2].price`. Empty if the number is the whole document.
    pub place: String,
    /// The number as written in the input.
    pub written: String,
    /// The number after the round trip, or `None` if it is too large for a double.
    pub becomes: Option<String>,
}

impl fmt::Display for ChangedNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { place, written, becomes } = self;
        if !place.is_empty() {
            write!(f, "{place}: ")?;
        }
        match becomes {
            Some(becomes) => {
                write!(f, "the number {} would be rounded to {becomes}", shorten(written, MAX_SHOWN_CHARS))?
            }
            None => write!(f, "the number {} is too large", shorten(written, MAX_SHOWN_CHARS))?,
        }
        f.write_str(", because numbers are stored as 64-bit floats, as in JavaScript; write it as a string")?;
        if written.len() <= MAX_SHOWN_CHARS { write!(f, ": \"{written}\"") } else { Ok(()) }
    }
}

/// Returns the first number in a JSON document that does not round-trip through a double. For example, `1.50` and `1e3`
/// keep their values, but `9007199254740993` and `1e400` do not.
///
/// The result is unspecified for invalid JSON.
pub fn changed_number(json: &[u8]) -> Option<ChangedNumber> {
    let mut place = Vec::new();
    let mut rest = json;
    let mut name = &b""[..];
    while let Some((first, after)) = rest.split_first() {
        match first {
            b'"' => {
                (name, rest) = split_string(after);
                continue;
            }
            b'-' | b'0'..=b'9' => {
                let length = rest.iter().take_while(|byte| is_in_number(**byte)).count();
                let (number, after) = rest.split_at(length);
                if let Some((written, becomes)) = round_trip_change(number) {
                    return Some(ChangedNumber { place: path(&place), written, becomes });
                }
                rest = after;
                continue;
            }
            b'{' => place.push(PathSegment::Member(b"")),
            b'[' => place.push(PathSegment::Item(0)),
            b'}' | b']' => drop(place.pop()),
            b':' => {
                if let Some(PathSegment::Member(last)) = place.last_mut() {
                    *last = name;
                }
            }
            b',' => {
                if let Some(PathSegment::Item(position)) = place.last_mut() {
                    *position += 1;
                }
            }
            _ => {}
        }
        if place.len() > MAX_NESTING {
            return None;
        }
        rest = after;
    }
    None
}

enum PathSegment<'a> {
    /// An object key, with its escape sequences not yet decoded.
    Member(&'a [u8]),
    Item(usize),
}

fn is_in_number(byte: u8) -> bool {
    byte.is_ascii_digit() || matches!(byte, b'-' | b'+' | b'.' | b'e' | b'E')
}

/// Splits input that starts inside a JSON string into the string's contents and everything after the closing quote.
fn split_string(text: &[u8]) -> (&[u8], &[u8]) {
    let mut end = 0;
    while let Some(step) = text.get(end..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        end += step;
        if text.get(end) == Some(&b'"') {
            return (text.get(..end).unwrap_or_default(), text.get(end + 1..).unwrap_or_default());
        }
        end += 2;
    }
    (text, &[])
}

/// If a number changes in a round trip through a double, returns it as written together with its new value.
fn round_trip_change(number: &[u8]) -> Option<(String, Option<String>)> {
    if number.len() <= ALWAYS_EXACT && !number.iter().any(|byte| matches!(byte, b'e' | b'E')) {
        return None;
    }
    let written = std::str::from_utf8(number).ok()?;
    let value: f64 = written.parse().ok()?;
    if !value.is_finite() {
        return Some((written.to_owned(), None));
    }
    let same = normalise_decimal(written) == normalise_decimal(&format!("{value:e}"));
    (!same).then(|| (written.to_owned(), Some(format_number(value))))
}

/// Normalises a number to its sign, significant digits and decimal point position, so that equal numbers compare equal.
fn normalise_decimal(written: &str) -> (bool, String, i64) {
    let (mantissa, exponent) = written.split_once(['e', 'E']).unwrap_or((written, "0"));
    let (is_negative, mantissa) = mantissa.strip_prefix('-').map_or((false, mantissa), |rest| (true, rest));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    let digits = all.trim_start_matches('0');
    if digits.is_empty() {
        return (false, String::new(), 0);
    }
    let length = |text: &str| i64::try_from(text.len()).unwrap_or(i64::MAX);
    let point = length(whole) - (length(&all) - length(digits));
    (is_negative, digits.trim_end_matches('0').to_owned(), point.saturating_add(exponent.parse().unwrap_or(0)))
}

fn format_number(value: f64) -> String {
    if value == 0.0 || (1e-6..1e21).contains(&value.abs()) { value.to_string() } else { format!("{value:e}") }
}

fn path(place: &[PathSegment<'_>]) -> String {
    let mut path = String::new();
    for step in place {
        match step {
            PathSegment::Item(position) => path += &format!("[{position}]"),
            PathSegment::Member(name) => {
                let quoted = format!("\"{}\"", String::from_utf8_lossy(name));
                let name = shorten(&serde_json::from_str::<String>(&quoted).unwrap_or(quoted), MAX_SHOWN_CHARS);
                let is_plain = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
                    && name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-'));
                match (is_plain, path.is_empty()) {
                    (true, true) => path += &name,
                    (true, false) => path += &format!(".{name}"),
                    (false, _) => path += &format!("[{name:?}]"),
                }
            }
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_round_trip_are_accepted() {
        for number in [
            "0",
            "-0",
            "-0.0",
            "0e5",
            "0.1",
            "1.50",
            "1e3",
            "1E+3",
            "1000000000000000000000",
            "1e21",
            "1e300",
            "5e-324",
            "9007199254740992",
            "-9007199254740992",
            "9007199254740994",
            "10000000000000000",
            "1000000000000000000",
            "18446744073709552000",
            "9007199254740992.0",
            "0.30000000000000004",
            "0.36298962312359884",
            "123456789.123456",
            "0.000001000000000000000000",
            "1.7976931348623157e308",
        ] {
            assert_eq!(changed_number(number.as_bytes()), None, "{number}");
        }
        assert_eq!(changed_number(br#"{"9007199254740993": ["9007199254740993", "\"9007199254740993"]}"#), None);
    }

    #[test]
    fn numbers_that_do_not_round_trip_are_found() {
        for (number, becomes) in [
            ("9007199254740993", Some("9007199254740992")),
            ("-9007199254740993", Some("-9007199254740992")),
            ("9007199254740993.0", Some("9007199254740992")),
            ("9007199254740993e0", Some("9007199254740992")),
            ("18446744073709551615", Some("18446744073709552000")),
            ("18446744073709551616", Some("18446744073709552000")),
            ("18446744073709551617", Some("18446744073709552000")),
            ("1234567890123456.7", Some("1234567890123456.8")),
            ("3.14159265358979323846", Some("3.141592653589793")),
            ("0.10000000000000001", Some("0.1")),
            ("1e-400", Some("0")),
            ("123456789012345678901234567890", Some("1.2345678901234568e29")),
            ("1e400", None),
            ("-1e999999999999999999999", None),
        ] {
            let found = changed_number(number.as_bytes()).unwrap_or_else(|| unreachable!("{number}"));
            assert_eq!((found.written.as_str(), found.becomes.as_deref()), (number, becomes));
        }
    }

    #[test]
    fn changed_number_is_reported_with_its_path() {
        for (text, place) in [
            (r#"{"a": 1, "b": 9007199254740993}"#, "b"),
            (r#"{"a": {"x": [1]}, "b": [0, {"größe-1": 9007199254740993}]}"#, "b[1].größe-1"),
            (r#"{"pay to \"account\"": 9007199254740993}"#, r#"["pay to \"account\""]"#),
            (r#"[[], {}, {"b": {}}, 9007199254740993]"#, "[3]"),
            (r#"{"a": {"b": "}"}, "7": 9007199254740993}"#, r#"["7"]"#),
            (" 9007199254740993 ", ""),
        ] {
            assert_eq!(changed_number(text.as_bytes()).map(|found| found.place).as_deref(), Some(place), "{text}");
        }
    }

    #[test]
    fn number_error_is_short_and_suggests_fix() {
        let error = |text: &str| changed_number(text.as_bytes()).map(|found| found.to_string()).unwrap_or_default();
        let one = error(r#"{"account": 9007199254740993}"#);
        assert!(one.starts_with("account: the number 9007199254740993 would be rounded to 9007199254740992"), "{one}");
        assert!(one.ends_with(r#"write it as a string: "9007199254740993""#), "{one}");
        let long = error(&format!(r#"{{"{}": {}}}"#, "x".repeat(1000), "9".repeat(1000)));
        assert!(long.len() < 500 && long.ends_with("write it as a string"), "{long}");
    }

    #[test]
    fn invalid_json_is_tolerated() {
        for text in
            ["", "}", "]]:,", "\"", "\"\\", "{\"a", "1-2-3e", "[\"a\":,", "9007199254740993-1", &"[".repeat(5000)]
        {
            assert_eq!(changed_number(text.as_bytes()), None, "{text:.20}");
        }
    }
}
