//! The formats in which a column can write dates, numbers and person identifiers.

use serde::{Deserialize, Serialize};

/// The type of value that identifies a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PersonKind {
    /// An arbitrary string, such as a customer number.
    Id,
    Email,
    /// The hex-encoded SHA-256 hash of a lower-case email address.
    EmailSha256,
}

/// The order of day and month in dates written with slashes or hyphens. Serialised as an example date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DateForm {
    #[serde(rename = "31/12/2025")]
    DayFirst,
    #[serde(rename = "12/31/2025")]
    MonthFirst,
}

/// The decimal and thousands separators used in numbers. Serialised as an example number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NumberForm {
    #[serde(rename = "1.234,5")]
    DecimalComma,
    #[serde(rename = "1,234.5")]
    DecimalPoint,
}
