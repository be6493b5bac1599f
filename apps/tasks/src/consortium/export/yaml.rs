//! Writes human-editable YAML in which every scalar is a string.

use std::{borrow::Cow, fmt::Write as _};

use itertools::Itertools;
use serde_json::Value;

/// Words that YAML 1.1 or 1.2 parses as something other than a string.
const RESERVED: [&str; 12] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null", "nan", "inf", "infinity"];
/// Maximum length of an unquoted scalar, in bytes.
const MAX_PLAIN_BYTES: usize = 120;

/// Serialises a mapping whose values are strings, lists of strings or nested mappings.
pub(super) fn write(document: &Value) -> String {
    let mut out = String::new();
    write_members(&mut out, document, 0);
    out
}

fn write_members(out: &mut String, value: &Value, indent: usize) {
    for (name, value) in value.as_object().into_iter().flatten() {
        // Writing to a String cannot fail.
        let _ = write!(out, "{:indent$}{}:", "", scalar(name));
        match value {
            Value::Object(members) if !members.is_empty() => {
                out.push('\n');
                write_members(out, value, indent + 2);
            }
            Value::Object(_) => out.push_str(" {}\n"),
            Value::Array(items) => {
                let items = items.iter().map(text).join(", ");
                let _ = writeln!(out, " [{items}]");
            }
            other => {
                let _ = writeln!(out, " {}", text(other));
            }
        }
    }
}

fn text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::String(text) => scalar(text),
        other => other.to_string().into(),
    }
}

/// Leaves a string unquoted if every YAML parser reads it back unchanged, even inside a list. Other strings get
/// JSON-style quotes and escapes, which are valid YAML.
fn scalar(text: &str) -> Cow<'_, str> {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || " ._/@+-".contains(c);
    let body = text.replacen("://", "/", 1);
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && body.chars().all(is_safe)
        && !text.ends_with(' ')
        && text.len() <= MAX_PLAIN_BYTES
        && !RESERVED.contains(&text.to_ascii_lowercase().as_str());
    if is_plain {
        return text.into();
    }
    let mut quoted = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            '\t' => quoted.push_str("\\t"),
            // Escape all non-printable characters, which include those that YAML forbids.
            c if c != '\'' && !c.escape_debug().eq([c]) => {
                let _ = write!(quoted, "\\U{:08x}", u32::from(c));
            }
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted.into()
}

#[cfg(test)]
mod tests {
    use deployment::yaml::read_as_strings;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn plain_scalars_are_not_quoted() {
        let document = json!({
            "cgs": "1",
            "members": {"Ada Hospital": "ab12", "no": "x"},
            "https://login.example": {"audience": ["https://cgs.example", "a, b"], "until": "2027-06-30"},
            "limit": ["secret ada/vitals: 20", "it's", "a\u{202e}\"b\\\n"],
            "empty": {}, "none": "",
        });
        let expected = "cgs: 1\nmembers:\n  Ada Hospital: ab12\n  \"no\": x\nhttps://login.example:\n  audience: \
                        [https://cgs.example, \"a, b\"]\n  until: 2027-06-30\nlimit: [\"secret ada/vitals: 20\", \"it's\", \
                        \"a\\U0000202e\\\"b\\\\\\n\"]\nempty: {}\nnone: \"\"\n";
        assert_eq!(write(&document), expected);
        assert_eq!(read_as_strings(expected), Ok(document));
    }

    proptest! {
        #[test]
        fn arbitrary_strings_round_trip(key in ".{0,40}", text in any::<String>(), items in prop::collection::vec(any::<String>(), 0..4)) {
            let document = json!({ "a": { key: text }, "b": items });
            prop_assert_eq!(read_as_strings(&write(&document)), Ok(document));
        }
    }
}
