//! The text form of the ranges and values of parameters, for jobs and queries.

use std::collections::BTreeMap;

use itertools::Itertools;
pub use protocol::parameter::Parameter;
use protocol::parameter::{MAX_INTEGER, is_date};
use serde_json::Value;

const RANGE_EXAMPLES: &str = "1..10, 2025-01-01..2025-12-31 or a,b,c";

/// Reads and writes a [`Parameter`] as people type it.
pub trait ParameterText: Sized {
    /// Parses an inclusive range of integers or dates, or a list of text choices.
    ///
    /// # Errors
    /// A phrase that quotes the range and gives the accepted forms.
    fn parse(range: &str) -> Result<Self, String>;

    /// Returns the range in the form that [`Self::parse`] reads.
    fn to_text(&self) -> String;

    /// Converts typed text to this parameter's type. Text of another type stays text, which the range does not admit.
    fn value_from_text(&self, text: &str) -> Value;

    /// Returns the value of a range that admits only one.
    fn only_value(&self) -> Option<Value>;

    /// Returns the first allowed value, or the last if the parameter is the upper bound of a range.
    fn default_value(&self, is_end: bool) -> Value;

    /// Returns the bounds of a date or integer range, or empty strings for a set of choices.
    fn bounds(&self) -> (String, String);

    /// Describes the allowed values without their type.
    fn describe(&self) -> String;

    /// Reads a form field's value.
    ///
    /// # Errors
    /// A phrase that states the range, if the value is outside it.
    fn read_field(&self, typed: &str) -> Result<Value, String>;
}

impl ParameterText for Parameter {
    fn parse(range: &str) -> Result<Self, String> {
        let bounds = range.split_once("..").filter(|_| !range.contains(','));
        let Some((least, most)) = bounds.map(|(least, most)| (least.trim(), most.trim())) else {
            return parse_choices(range);
        };
        let (is_ordered, parameter) = match (parse_integer(least), parse_integer(most)) {
            (Some(least), Some(most)) => (least <= most, Self::Integer { least, most }),
            _ if is_date(least) && is_date(most) => {
                let parameter = Self::Date { least: least.to_owned(), most: most.to_owned() };
                (least <= most, parameter)
            }
            _ => {
                return Err(format!(
                    "the range {range:?} must have two whole numbers below 2^53, or two dates. Use a form such as \
                     {RANGE_EXAMPLES}"
                ));
            }
        };
        if !is_ordered {
            return Err(format!("the range {range:?} is empty. Write it as {most}..{least}"));
        }
        Ok(parameter)
    }

    fn to_text(&self) -> String {
        match self {
            Self::Integer { least, most } => format!("{least}..{most}"),
            Self::Date { least, most } => format!("{least}..{most}"),
            Self::Text { choices } => choices.join(","),
        }
    }

    fn value_from_text(&self, text: &str) -> Value {
        match self {
            Self::Integer { .. } => parse_integer(text.trim()).map_or_else(|| text.into(), Value::from),
            Self::Date { .. } => text.trim().into(),
            Self::Text { .. } => text.into(),
        }
    }

    fn only_value(&self) -> Option<Value> {
        let is_fixed = match self {
            Self::Integer { least, most } => least == most,
            Self::Date { least, most } => least == most,
            Self::Text { choices } => choices.len() == 1,
        };
        is_fixed.then(|| self.default_value(false))
    }

    fn default_value(&self, is_end: bool) -> Value {
        match self {
            Self::Date { least, most } => if is_end { most } else { least }.as_str().into(),
            Self::Integer { least, most } => (*if is_end { most } else { least }).into(),
            Self::Text { choices } => choices.first().map_or("", String::as_str).into(),
        }
    }

    fn bounds(&self) -> (String, String) {
        match self {
            Self::Date { least, most } => (least.clone(), most.clone()),
            Self::Integer { least, most } => (least.to_string(), most.to_string()),
            Self::Text { .. } => (String::new(), String::new()),
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Date { least, most } => format!("{least} to {most}"),
            Self::Integer { least, most } => format!("{least} to {most}"),
            Self::Text { choices } => choices.join(" or "),
        }
    }

    fn read_field(&self, typed: &str) -> Result<Value, String> {
        let typed = typed.trim();
        match self.value_from_text(typed) {
            value if self.admits(&value) => Ok(value),
            _ if typed.is_empty() => Err(format!("choose {self}")),
            _ => Err(format!("“{typed:.60}” is not {self}")),
        }
    }
}

/// Splits `NAME=VALUE` at the first equals sign.
///
/// # Errors
/// A phrase that quotes the text.
pub fn split_assignment(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(name, _)| !name.trim().is_empty());
    let (name, value) = parts.ok_or_else(|| format!("expected NAME=VALUE, but found {text:?}"))?;
    Ok((name.trim().to_owned(), value.to_owned()))
}

/// Parses parameter declarations of the form `NAME=RANGE`.
///
/// # Errors
/// A phrase that identifies the invalid or repeated parameter.
pub fn parse_parameters(assignments: &[String]) -> Result<BTreeMap<String, Parameter>, String> {
    let mut parameters = BTreeMap::new();
    for assignment in assignments {
        let (name, range) = split_assignment(assignment)?;
        let parameter = Parameter::parse(&range).map_err(|why| format!("parameter {name}: {why}"))?;
        if parameters.insert(name.clone(), parameter).is_some() {
            return Err(format!("the parameter {name} is declared more than once"));
        }
    }
    Ok(parameters)
}

/// Converts typed text to a value when no range gives its type. Text such as `007` stays text, because a number would
/// lose the zeros.
pub fn guess_value(text: &str) -> Value {
    let number = parse_integer(text).filter(|number| number.to_string() == text);
    number.map_or_else(|| text.into(), Value::from)
}

fn parse_choices(list: &str) -> Result<Parameter, String> {
    let choices: Vec<String> = list.split(',').map(str::trim).unique().map(str::to_owned).collect();
    if choices.iter().any(String::is_empty) {
        return Err(format!("the list {list:?} has an empty choice. Use a form such as {RANGE_EXAMPLES}"));
    }
    Ok(Parameter::Text { choices })
}

fn parse_integer(text: &str) -> Option<i64> {
    let number = text.parse::<i64>().ok()?;
    (number.unsigned_abs() <= MAX_INTEGER).then_some(number)
}
