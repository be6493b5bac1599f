//! Parses individual values as users and spreadsheets write them.
//!
//! An ambiguous value is an error, unless the table description specifies the column's format.

mod dates;
mod numbers;

use std::{borrow::Cow, fmt};

use crate::{NumberForm, PersonKind};
pub(crate) use dates::WrittenDay;
pub(crate) use numbers::WrittenNumber;
use numbers::without_exponent;

/// Strings that programs commonly write for a missing value.
const MISSING: [&str; 10] = ["NULL", "null", "\\N", "NA", "N/A", "n/a", "#N/A", "NaN", "nan", "None"];

/// Maximum length of a person identifier, in characters.
const MAX_PERSON_CHARS: usize = 200;

/// The reason why a value does not match the table description.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The row ends before this column.
    ShortRow,
    /// The row has more fields than the header row.
    LongRow,
    /// The field is not valid UTF-8, so its intended text is uncertain.
    Encoding,
    /// The value contains a tab, line break or other control character.
    Control,
    /// The value is not one of the column's choices.
    NoChoice,
    NoDay,
    /// The date is ambiguous.
    DayTwoWays,
    /// The date is outside the column's range.
    DayOutside,
    NoNumber,
    /// The number is ambiguous.
    NumberTwoWays,
    /// The number has a fractional part, but the description does not enable rounding.
    Decimals(NumberForm),
    /// The number is outside the column's range.
    NumberOutside,
    NoEmail,
    /// The value is not a hex-encoded SHA-256 hash.
    NoHash,
    /// A spreadsheet has converted the number to scientific notation, losing its last digits.
    Shortened,
    /// The value is not in the format that the description specifies.
    OtherForm,
    LongId,
    /// The person already has a row, but the description allows only one row per person.
    SecondRow,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ShortRow => {
                "the row ends before this column. If a value contains a line break, enclose the value in quotation \
                 marks"
            }
            Self::LongRow => {
                "the row has too many fields. If a value contains the separator, enclose the value in quotation marks"
            }
            Self::Encoding => "the value is not valid UTF-8. Save the file as UTF-8 (in Excel, choose \"CSV UTF-8\")",
            Self::Control => "the value contains a tab, line break or other control character. Remove that character",
            Self::NoChoice => "the value is not one of the choices. Correct it, or add it to the choices",
            Self::NoDay => "the value is not a date such as 2025-01-31",
            Self::DayTwoWays => {
                "the date is ambiguous. Add \"written\": \"31/12/2025\" or \"12/31/2025\" to the column's description"
            }
            Self::DayOutside => "the value is not between least and most. Correct it, or widen the range",
            Self::NoNumber => "the value is not a whole number",
            Self::NumberTwoWays => {
                "the number is ambiguous. Add \"written\": \"1.234,5\" or \"1,234.5\" to the column's description"
            }
            Self::Decimals(NumberForm::DecimalComma) => {
                "the number has decimals. To round it, add \"written\": \"1.234,5\" to the column's description"
            }
            Self::Decimals(NumberForm::DecimalPoint) => {
                "the number has decimals. To round it, add \"written\": \"1,234.5\" to the column's description"
            }
            Self::NumberOutside => "the value is not between least and most. Correct it, or widen the range",
            Self::NoEmail => "the value is not an email address",
            Self::NoHash => "the value is not a SHA-256 hash of 64 hex digits",
            Self::Shortened => {
                "a spreadsheet has shortened this number to a form such as 4.9E+12. Format the column as text and \
                 export the file again"
            }
            Self::OtherForm => "the value does not match the \"written\" format in the column's description",
            Self::LongId => "the value is longer than 200 characters",
            Self::SecondRow => {
                "this person already has a row, but the description allows only one row per person. Correct the file \
                 or the description"
            }
        })
    }
}

/// Returns whether a trimmed field represents a missing value.
pub(crate) fn is_missing(text: &str) -> bool {
    text.is_empty() || MISSING.contains(&text)
}

// Person identifiers.

/// Validates a person identifier of the given kind.
pub(crate) fn check_person(text: &str, kind: PersonKind) -> Result<(), Reason> {
    match kind {
        PersonKind::Email if !is_email(text) => Err(Reason::NoEmail),
        PersonKind::EmailSha256 if !is_hash(text) => Err(Reason::NoHash),
        PersonKind::Id if is_shortened(text) => Err(Reason::Shortened),
        _ if text.len() > MAX_PERSON_CHARS && text.chars().count() > MAX_PERSON_CHARS => Err(Reason::LongId),
        _ => Ok(()),
    }
}

/// Restores a numeric ID to its plain form, so that it matches across tables. Programs that treat IDs as numbers write
/// `1001.0` if the column has missing values, or use notation such as `1e+05`.
pub(crate) fn whole_id(text: &str) -> Cow<'_, str> {
    let is_whole = |digits: &&str| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    match text.strip_suffix(".0").filter(is_whole) {
        Some(whole) => whole.into(),
        None => without_exponent(text).map_or(text.into(), Cow::Owned),
    }
}

/// Normalises a person identifier to the lower-case form in which clean rooms compare it.
pub(crate) fn normalise_person_id(text: &str) -> String {
    whole_id(text).to_lowercase()
}

fn is_email(text: &str) -> bool {
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || matches!(c, ',' | ';' | '<' | '>' | '@' | '"');
    text.split_once('@').is_some_and(|(local, host)| {
        let has_parts = !local.is_empty() && host.contains('.') && !host.starts_with('.') && !host.ends_with('.');
        has_parts && !local.contains(is_odd) && !host.contains(is_odd)
    })
}

fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns whether `text` is a number in a spreadsheet's lossy scientific notation, such as `4.91522E+12`.
fn is_shortened(text: &str) -> bool {
    text.split_once("E+").is_some_and(|(digits, exponent)| {
        let is_number = digits
            .bytes()
            .all(|byte| byte.is_ascii_digit() || b".,".contains(&byte));
        let has_exponent = !exponent.is_empty() && exponent.bytes().all(|byte| byte.is_ascii_digit());
        is_number && !digits.is_empty() && has_exponent
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_person_identifiers_are_rejected() {
        assert_eq!(check_person("ann@ada.example", PersonKind::Email), Ok(()));
        for text in [
            "ann",
            "@ada.example",
            "ann@ada",
            "Ann <ann@ada.example>",
            "a@b.example;c@d.example",
        ] {
            assert_eq!(check_person(text, PersonKind::Email), Err(Reason::NoEmail), "{text}");
        }
        assert_eq!(check_person("007", PersonKind::Id), Ok(()));
        assert_eq!(check_person("4,91522E+12", PersonKind::Id), Err(Reason::Shortened));
        assert_eq!(check_person("E+12", PersonKind::Id), Ok(()));
        assert_eq!(check_person(&"0f".repeat(32), PersonKind::EmailSha256), Ok(()));
        assert_eq!(check_person("0f", PersonKind::EmailSha256), Err(Reason::NoHash));
        for (text, id) in [
            ("1001.0", "1001"),
            ("1e+05", "100000"),
            ("1001.5", "1001.5"),
            ("v.0", "v.0"),
            (".0", ".0"),
        ] {
            assert_eq!(whole_id(text), id);
        }
    }
}
