//! The parameters of an analysis, and the values that its approvers allow for them.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;
use time::{Date, format_description::BorrowedFormatItem, macros::format_description};

/// Maximum number of choices for a text parameter.
const MAX_CHOICES: usize = 256;
/// Maximum length of a text parameter's choice, in characters.
const MAX_CHOICE_CHARS: usize = 200;
/// Largest integer that every JSON parser represents exactly.
const MAX_INTEGER: i64 = (1 << 53) - 1;

const DATE_FORMAT: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]");

/// The type and approved values of an analysis parameter.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Parameter {
    Date { least: String, most: String },
    Integer { least: i64, most: i64 },
    Text { choices: BTreeSet<String> },
}

impl Parameter {
    pub(super) fn from_json(value: &Value) -> Result<Self, String> {
        let parameter = Self::deserialize(value).map_err(|why| why.to_string())?;
        let is_right = match &parameter {
            Self::Date { least, most } => is_date(least) && is_date(most) && least <= most,
            Self::Integer { least, most } => {
                [least, most].iter().all(|bound| bound.abs() <= MAX_INTEGER) && least <= most
            }
            Self::Text { choices } => {
                let is_short = |choice: &String| choice.chars().count() <= MAX_CHOICE_CHARS;
                (1..=MAX_CHOICES).contains(&choices.len()) && choices.iter().all(is_short)
            }
        };
        match (is_right, parameter) {
            (true, parameter) => Ok(parameter),
            (false, Self::Date { .. }) => {
                Err("least and most must be dates such as 2025-01-31, and least must not be after most".into())
            }
            (false, Self::Integer { .. }) => {
                Err("least and most must be integers below 2^53, and least must not exceed most".into())
            }
            (false, Self::Text { .. }) => Err(format!(
                "choices must contain 1 to {MAX_CHOICES} strings of at most {MAX_CHOICE_CHARS} characters each"
            )),
        }
    }

    pub(super) fn admits(&self, value: &Value) -> bool {
        match self {
            // `YYYY-MM-DD` strings sort in chronological order.
            Self::Date { least, most } => {
                value.as_str().is_some_and(|day| is_date(day) && (least.as_str()..=most.as_str()).contains(&day))
            }
            Self::Integer { least, most } => value.as_i64().is_some_and(|number| (*least..=*most).contains(&number)),
            Self::Text { choices } => value.as_str().is_some_and(|text| choices.contains(text)),
        }
    }

    /// Describes the approved values for use in an error message.
    pub(super) fn describe_range(&self) -> String {
        match self {
            Self::Date { least, most } => format!("a date from {least} to {most}"),
            Self::Integer { least, most } => format!("a whole number from {least} to {most}"),
            Self::Text { choices } => {
                let choices: Vec<String> = choices.iter().map(|choice| format!("{choice:?}")).collect();
                format!("one of {}", choices.join(", "))
            }
        }
    }
}

fn is_date(text: &str) -> bool {
    Date::parse(text, DATE_FORMAT).is_ok_and(|day| day.to_string() == text)
}
