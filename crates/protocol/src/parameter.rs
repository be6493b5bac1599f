//! The parameters of a query or job, and the values that its approvers allow for them.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use time::{Date, format_description::BorrowedFormatItem, macros::format_description};

/// Maximum number of choices for a text parameter.
const MAX_CHOICES: usize = 256;
/// Maximum length of a text parameter's choice, in characters.
const MAX_CHOICE_CHARS: usize = 200;
/// Largest integer that every JSON parser represents exactly.
pub const MAX_INTEGER: u64 = (1 << 53) - 1;

const DATE_FORMAT: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]");

/// The type and approved values of a parameter. Both bounds are included.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
pub enum Parameter {
    Date { least: String, most: String },
    Integer { least: i64, most: i64 },
    Text { choices: Vec<String> },
}

impl Parameter {
    /// Reads a definition as the service does, which treats the choices as a sorted set.
    ///
    /// # Errors
    /// A phrase that states the rule that the definition breaks.
    pub fn from_json(value: &Value) -> Result<Self, String> {
        let mut parameter = Self::deserialize(value).map_err(|why| why.to_string())?;
        if let Self::Text { choices } = &mut parameter {
            choices.sort();
            choices.dedup();
        }
        let is_right = match &parameter {
            Self::Date { least, most } => is_date(least) && is_date(most) && least <= most,
            Self::Integer { least, most } => {
                [least, most].iter().all(|bound| bound.unsigned_abs() <= MAX_INTEGER) && least <= most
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

    /// Returns whether `value` has this parameter's type and is within its range.
    pub fn admits(&self, value: &Value) -> bool {
        match self {
            // `YYYY-MM-DD` strings sort in chronological order.
            Self::Date { least, most } => {
                value.as_str().is_some_and(|day| is_date(day) && (least.as_str()..=most.as_str()).contains(&day))
            }
            Self::Integer { least, most } => value.as_i64().is_some_and(|number| (*least..=*most).contains(&number)),
            Self::Text { choices } => choices.iter().any(|choice| value == choice),
        }
    }
}

impl fmt::Display for Parameter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Date { least, most } => write!(f, "a date from {least} to {most}"),
            Self::Integer { least, most } => write!(f, "a whole number from {least} to {most}"),
            Self::Text { choices } => {
                let choices: Vec<String> = choices.iter().map(|choice| format!("{choice:?}")).collect();
                write!(f, "one of {}", choices.join(", "))
            }
        }
    }
}

/// Returns whether a text is an existing date of exactly the form `2025-01-31`.
pub fn is_date(text: &str) -> bool {
    Date::parse(text, DATE_FORMAT).is_ok_and(|day| day.to_string() == text)
}
