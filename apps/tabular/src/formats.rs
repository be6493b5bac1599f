//! The formats in which a column can write dates and numbers.

use serde::{Deserialize, Serialize};

/// The format of dates that cannot be recognised from their text alone. An order of day, month and year is serialised
/// as an example date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DateForm {
    #[serde(rename = "31/12/2025")]
    DayFirst,
    #[serde(rename = "12/31/2025")]
    MonthFirst,
    #[serde(rename = "25/12/31")]
    YearFirst,
    #[serde(rename = "unix-seconds")]
    UnixSeconds,
    #[serde(rename = "unix-milliseconds")]
    UnixMilliseconds,
    /// Days since 1899-12-30, which is how Excel and LibreOffice store dates.
    #[serde(rename = "spreadsheet")]
    SpreadsheetSerial,
}

impl DateForm {
    pub const ALL: [Self; 6] = [
        Self::DayFirst,
        Self::MonthFirst,
        Self::YearFirst,
        Self::UnixSeconds,
        Self::UnixMilliseconds,
        Self::SpreadsheetSerial,
    ];

    /// Describes the format for the data owner.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::DayFirst => "day, month, year (31/12/2025)",
            Self::MonthFirst => "month, day, year (12/31/2025)",
            Self::YearFirst => "year, month, day (25/12/31)",
            Self::UnixSeconds => "Unix time in seconds",
            Self::UnixMilliseconds => "Unix time in milliseconds",
            Self::SpreadsheetSerial => "spreadsheet dates (45658 is 2025-01-01)",
        }
    }

    /// Returns whether the format writes a date as a single number.
    pub(crate) fn is_number(self) -> bool {
        matches!(self, Self::UnixSeconds | Self::UnixMilliseconds | Self::SpreadsheetSerial)
    }
}

/// The decimal and thousands separators used in numbers. Serialised as an example number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NumberForm {
    #[serde(rename = "1.234,5")]
    DecimalComma,
    #[serde(rename = "1,234.5")]
    DecimalPoint,
}

impl NumberForm {
    pub const ALL: [Self; 2] = [Self::DecimalComma, Self::DecimalPoint];

    /// Describes the format for the data owner.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::DecimalComma => "a decimal comma (1.234,5)",
            Self::DecimalPoint => "a decimal point (1,234.5)",
        }
    }
}
