//! The formats in which a column can write dates, numbers and person identifiers.

use serde::{Deserialize, Serialize};

/// Kind of value by which a person is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PersonKind {
    /// Any text, such as a customer number.
    Id,
    /// An email address.
    Email,
    /// SHA-256 of an email address in lower case, in hexadecimal digits.
    EmailSha256,
}

/// Form of days with slashes or hyphens, by example.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DateForm {
    /// The day comes first.
    #[serde(rename = "31/12/2025")]
    DayFirst,
    /// The month comes first.
    #[serde(rename = "12/31/2025")]
    MonthFirst,
}

/// Form of numbers with separators, by example.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NumberForm {
    /// Decimals follow a comma.
    #[serde(rename = "1.234,5")]
    DecimalComma,
    /// Decimals follow a point.
    #[serde(rename = "1,234.5")]
    DecimalPoint,
}
