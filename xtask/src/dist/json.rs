//! A minimal JSON writer.

use std::{
    fmt::{self, Display, Formatter, Write as _},
    process::Command,
};

use super::command_output;
use crate::Result;

/// A JSON value. Objects preserve the order of their fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Json {
    Number(u64),
    Text(String),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Json {
    pub(super) fn object<'a>(members: impl IntoIterator<Item = (&'a str, Json)>) -> Self {
        Self::Object(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }
}

impl From<u64> for Json {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Json {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl<T: Into<Json>> FromIterator<T> for Json {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        Self::List(values.into_iter().map(Into::into).collect())
    }
}

impl Display for Json {
    fn fmt(&self, to: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(to, "{number}"),
            Self::Text(text) => write_quoted(text, to),
            Self::List(values) => {
                to.write_char('[')?;
                for (at, value) in values.iter().enumerate() {
                    write!(to, "{}{value}", if at > 0 { "," } else { "" })?;
                }
                to.write_char(']')
            }
            Self::Object(members) => {
                to.write_char('{')?;
                for (at, (name, value)) in members.iter().enumerate() {
                    to.write_str(if at > 0 { "," } else { "" })?;
                    write_quoted(name, to)?;
                    write!(to, ":{value}")?;
                }
                to.write_char('}')
            }
        }
    }
}

/// Formats seconds since the Unix epoch as an RFC 3339 timestamp.
pub(super) fn timestamp(epoch: i64) -> Result<String> {
    command_output(Command::new("date").args(["--utc", &format!("--date=@{epoch}"), "+%Y-%m-%dT%H:%M:%SZ"]))
}

fn write_quoted(text: &str, to: &mut Formatter<'_>) -> fmt::Result {
    to.write_char('"')?;
    for letter in text.chars() {
        match letter {
            '"' | '\\' => write!(to, "\\{letter}")?,
            '\0'..='\x1f' => write!(to, "\\u{:04x}", u32::from(letter))?,
            _ => to.write_char(letter)?,
        }
    }
    to.write_char('"')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_strings_are_escaped() {
        let value = Json::object([
            ("a \"b\"", "c:\\d\n\u{1}é".into()),
            ("list", [1, 2].into_iter().collect()),
            ("empty", Json::object([])),
        ]);
        assert_eq!(value.to_string(), r#"{"a \"b\"":"c:\\d\u000a\u0001é","list":[1,2],"empty":{}}"#);
    }
}
