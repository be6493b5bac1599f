//! Parses individual values as users and spreadsheets write them.
//!
//! An ambiguous value is an error, unless the table description specifies the column's format.

mod clock;
mod dates;
mod exact;
mod numbers;
mod times;

use std::borrow::Cow;

use crate::NumberForm;
pub(crate) use clock::{Clock, ClockCensus};
pub(crate) use dates::{WrittenDay, two_digits, write_date};
pub(crate) use exact::ExactNumber;
pub use numbers::FixedPoint;
pub(crate) use numbers::{WrittenNumber, is_digits, without_exponent};
pub(crate) use times::TimeOfDay;

/// Strings that programs commonly write for a missing value.
pub(crate) const MISSING_WORDS: [&str; 10] = ["NULL", "null", "\\N", "NA", "N/A", "n/a", "#N/A", "NaN", "nan", "None"];
/// The [`MISSING_WORDS`] that databases write for a null. The others can be real values in a text column.
pub(crate) const NULL_MARKERS: [&str; 3] = ["NULL", "null", "\\N"];

/// The reason why a value does not match the table description.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum Reason {
    /// The row ends before this column.
    #[display(
        "the row ends before this column. If a value contains a line break, enclose the value in quotation marks"
    )]
    ShortRow,
    /// The row has more fields than the header row.
    #[display("the row has too many fields. If a value contains the separator, enclose the value in quotation marks")]
    LongRow,
    /// The field has a replacement character, so its intended text is uncertain.
    #[display("the value has the character that marks undecodable text. Export the file again as UTF-8")]
    Encoding,
    /// The value contains a tab, line break or other control character.
    #[display("the value contains a tab, line break or other control character. Remove that character")]
    Control,
    /// The value is not one of the column's choices.
    #[display("the value is not one of the choices. Correct it, or add it to the choices")]
    NoChoice,
    #[display("the value is not a date such as 2025-01-31")]
    NoDay,
    /// The date is ambiguous.
    #[display("the date is ambiguous. Set the column's format (\"written\") to \"31/12/2025\" or \"12/31/2025\"")]
    DayTwoWays,
    /// The year has two digits, and the column's range contains the date in two centuries.
    #[display(
        "the two-digit year is ambiguous. Narrow the column's range to at most 100 years, or export four-digit years"
    )]
    CenturyTwoWays,
    /// The date is outside the column's range.
    #[display("the value is not between least and most. Correct it, or widen the range")]
    DayOutside,
    /// The column keeps the time of day, and the value has a UTC offset, but the column has no time zone.
    #[display(
        "the time has a UTC offset, so it can only be kept in a column with a time zone. Set the column's time zone \
         (timeZone)"
    )]
    NoTimeZone,
    #[display("the value is not a number")]
    NoNumber,
    /// The number is ambiguous.
    #[display("the number is ambiguous. Set the column's format (\"written\") to \"1.234,5\" or \"1,234.5\"")]
    NumberTwoWays,
    /// The number has a fractional part, but the description specifies neither decimals nor a number format.
    #[display(
        "the number has decimals. To keep them, set the column's decimal places (\"decimals\"). To round it, set its \
         format (\"written\") to {}",
        serde_json::json!(_0)
    )]
    Decimals(NumberForm),
    /// The number is outside the column's range.
    #[display("the value is not between least and most. Correct it, or widen the range")]
    NumberOutside,
    #[display("the value is not an email address")]
    NoEmail,
    /// The value is not a phone number of a possible length.
    #[display("the value is not one complete phone number, with an area code and without an extension")]
    NoPhone,
    /// The phone number has no calling code, and the description specifies no region.
    #[display("the phone number has no calling code. Specify the country of such numbers")]
    NoRegion,
    /// The value is not a SHA-256 hash in hex or base64.
    #[display("the value is not a SHA-256 hash of 64 hex digits or 44 base64 characters")]
    NoHash,
    /// A spreadsheet has converted the number to scientific notation, losing its last digits.
    #[display(
        "a spreadsheet has shortened this number to a form such as 4.9E+12. Format the column as text and export the \
         file again"
    )]
    Shortened,
    /// The value is not in the format that the description specifies.
    #[display("the value does not match the \"written\" format in the column's description")]
    OtherForm,
    #[display("the value is longer than 200 characters")]
    LongId,
    /// Two stray quotation marks seem to enclose rows.
    #[display("a quotation mark starts a value whose lines look like rows, which would be lost. Remove the mark")]
    SwallowedRows,
    /// The person already has a row, but the description allows only one row per person.
    #[display(
        "this person already has a row, but the description allows only one row per person. Correct the file or the \
         description"
    )]
    SecondRow,
}

/// Returns whether a trimmed field represents a missing value.
pub(crate) fn is_missing(text: &str) -> bool {
    text.is_empty() || (may_be_missing_word(text) && MISSING_WORDS.contains(&text))
}

/// Returns whether text is a common word for a missing value, in any letter case, or MySQL's date for one.
pub(crate) fn is_missing_word(text: &str) -> bool {
    let mut words = MISSING_WORDS.iter().chain(&["NaT", "<NA>"]);
    (may_be_missing_word(text) && words.any(|word| word.eq_ignore_ascii_case(text)))
        || text.as_bytes().first_chunk() == Some(b"0000-00-00")
}

/// Returns whether text consists of visible ASCII characters. The test has no branches, and is therefore fast.
pub(crate) fn is_graphic(text: &str) -> bool {
    text.bytes().fold(true, |all, byte| all & byte.is_ascii_graphic())
}

/// Like [`str::to_lowercase`], but does not copy ASCII text that has no capital letter.
pub(crate) fn lower_case(text: &str) -> Cow<'_, str> {
    let is_lower_case = text.bytes().fold(true, |all, byte| all & byte.is_ascii() & !byte.is_ascii_uppercase());
    if is_lower_case { text.into() } else { text.to_lowercase().into() }
}

/// Rules out most values quickly.
pub(crate) fn may_be_missing_word(text: &str) -> bool {
    text.len() <= 4 && matches!(text.as_bytes(), [b'n' | b'N' | b'\\' | b'#' | b'<', ..])
}

/// Returns whether `text` is a number in a spreadsheet's lossy scientific notation, such as `4.91522E+12`.
pub(crate) fn is_shortened(text: &str) -> bool {
    text.split_once("E+").is_some_and(|(digits, exponent)| {
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit() || b".,".contains(&byte));
        let has_exponent = !exponent.is_empty() && is_digits(exponent);
        is_number && !digits.is_empty() && has_exponent
    })
}
