//! Single values, as people and spreadsheets write them.
//!
//! A value that can be read in two ways is an error, unless the description says how its column is written.

use std::{borrow::Cow, fmt};

use time::{Date, Month};

use crate::{DateForm, NumberForm, PersonKind};

/// Texts that programs write for a missing value.
const MISSING: [&str; 10] = ["NULL", "null", "\\N", "NA", "N/A", "n/a", "#N/A", "NaN", "nan", "None"];

/// Longest value by which a person is known, in characters.
const MAX_PERSON_CHARS: usize = 200;

/// Most digits of a whole number.
const MAX_DIGITS: usize = 16;

/// Two-digit years from this one on are of the twentieth century, if no range says otherwise (POSIX `strptime`).
const LAST_CENTURY: i32 = 69;

/// Reason why a value does not fit the description.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The row ends before this column.
    ShortRow,
    /// The row has more fields than the line with the names.
    LongRow,
    /// The field is not UTF-8, and could be one of several texts.
    Encoding,
    /// The text has a tab, a line end or another control character.
    Control,
    /// The text is none of the described ones.
    NoChoice,
    /// The value is no day.
    NoDay,
    /// The day can be read in two ways.
    DayTwoWays,
    /// The day is outside of the described range.
    DayOutside,
    /// The value is no number.
    NoNumber,
    /// The number can be read in two ways.
    NumberTwoWays,
    /// The number has decimals, and the description does not say that they are rounded.
    Decimals(NumberForm),
    /// The number is outside of the described range.
    NumberOutside,
    /// The value is no email address.
    NoEmail,
    /// The value is no SHA-256 in hexadecimal digits.
    NoHash,
    /// A spreadsheet has shortened the number, so that its last digits are lost.
    Shortened,
    /// The value is written otherwise than the description says.
    OtherForm,
    /// The id is too long.
    LongId,
    /// The person has a row already, and the description promises one row a person.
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

/// Returns whether a trimmed field has no value.
pub(crate) fn is_missing(text: &str) -> bool {
    text.is_empty() || MISSING.contains(&text)
}

// Days.

/// A day as it is written, with what its form tells of the others in its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WrittenDay {
    year: i32,
    has_century: bool,
    month: Month,
    day: u8,
}

impl WrittenDay {
    /// Reads a day, with or without a time, which does not count.
    pub(crate) fn read(text: &str, form: Option<DateForm>) -> Result<Self, Reason> {
        let text = without_time(text);
        if let Some((year, month, day)) = compact(text) {
            return Self::new(year, month, day);
        }
        let separator = text.chars().find(|c| !c.is_ascii_alphanumeric()).ok_or(Reason::NoDay)?;
        if !matches!(separator, '-' | '/' | '.' | ' ') {
            return Err(Reason::NoDay);
        }
        let mut parts = text.split(separator);
        let (Some(first), Some(second), Some(third), None) = (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(Reason::NoDay);
        };
        if first.len() == 4 {
            return Self::new(first, second, third);
        }
        let is_named = second.bytes().all(|byte| byte.is_ascii_alphabetic());
        if separator == '.' || is_named {
            return Self::new(third, second, first);
        }
        let day_first = Self::new(third, second, first);
        let month_first = Self::new(third, first, second);
        match (form, day_first, month_first) {
            (Some(DateForm::DayFirst), day, _) | (Some(DateForm::MonthFirst), _, day) => day,
            (None, Ok(day), Ok(other)) if day == other => Ok(day),
            (None, Ok(_), Ok(_)) => Err(Reason::DayTwoWays),
            (None, Ok(day), Err(_)) | (None, Err(_), Ok(day)) => Ok(day),
            (None, Err(why), Err(_)) => Err(why),
        }
    }

    fn new(year: &str, month: &str, day: &str) -> Result<Self, Reason> {
        let number = |text: &str| -> Option<u8> {
            let is_short = (1..=2).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
            is_short.then(|| text.parse().ok())?
        };
        let is_year = matches!(year.len(), 2 | 4) && year.bytes().all(|byte| byte.is_ascii_digit());
        let month = match number(month) {
            Some(number) => Month::try_from(number).ok(),
            None => named_month(month),
        };
        let (Some(month), Some(day), true) = (month, number(day), is_year) else {
            return Err(Reason::NoDay);
        };
        let read = Self {
            year: year.parse().map_err(|_| Reason::NoDay)?,
            has_century: year.len() == 4,
            month,
            day,
        };
        read.usual().map(|_| read)
    }

    fn in_year(self, year: i32) -> Result<Date, Reason> {
        Date::from_calendar_date(year, self.month, self.day).map_err(|_| Reason::NoDay)
    }

    /// Returns the day, in the usual century if it names none.
    pub(crate) fn usual(self) -> Result<Date, Reason> {
        let century = match self.has_century {
            true => 0,
            false if self.year >= LAST_CENTURY => 1900,
            false => 2000,
        };
        self.in_year(century + self.year)
    }

    /// Returns the day if it is in a range. The range decides on the century of a year with two digits.
    pub(crate) fn within(self, least: Date, most: Date) -> Result<Date, Reason> {
        let is_inside = |day: &Date| (least..=most).contains(day);
        if self.has_century {
            return self
                .in_year(self.year)
                .and_then(|day| is_inside(&day).then_some(day).ok_or(Reason::DayOutside));
        }
        let centuries = [1900, 2000].map(|century| self.in_year(century + self.year).ok().filter(is_inside));
        match centuries {
            [Some(_), Some(_)] => Err(Reason::DayTwoWays),
            [Some(day), None] | [None, Some(day)] => Ok(day),
            [None, None] => Err(Reason::DayOutside),
        }
    }
}

/// Splits a day such as `20250131`.
fn compact(text: &str) -> Option<(&str, &str, &str)> {
    let is_compact = text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_digit());
    let (year, rest) = text.split_at_checked(4).filter(|_| is_compact)?;
    let (month, day) = rest.split_at_checked(2)?;
    Some((year, month, day))
}

/// Removes a time after the day, as in `2025-01-31T12:30:00Z` or `31.01.2025, 12:30`.
fn without_time(text: &str) -> &str {
    let is_time_byte = |byte: u8| byte.is_ascii_digit() || b"T :.,+-ZAPMapm".contains(&byte);
    let mut days = text.match_indices(['T', ' ']).filter_map(|(at, _)| {
        let (day, time) = text.split_at(at);
        let day = day.trim_end_matches(',');
        let is_day = day.ends_with(|c: char| c.is_ascii_digit());
        (is_day && time.contains(':') && time.bytes().all(is_time_byte)).then_some(day)
    });
    days.next().unwrap_or(text)
}

/// Reads the English name of a month, or its first three letters.
fn named_month(text: &str) -> Option<Month> {
    let mut months = (1..=12).filter_map(|number| Month::try_from(number).ok());
    months.find(|month| {
        let name = month.to_string();
        let short = name.get(..3).unwrap_or(&name);
        name.eq_ignore_ascii_case(text) || short.eq_ignore_ascii_case(text)
    })
}

// Numbers.

/// A number as it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WrittenNumber {
    /// The nearest whole number.
    pub(crate) whole: i64,
    /// Form of the number if it has decimals.
    pub(crate) decimals: Option<NumberForm>,
}

impl WrittenNumber {
    /// Reads a number with or without separators and a currency sign.
    pub(crate) fn read(text: &str, form: Option<NumberForm>) -> Result<Self, Reason> {
        let is_plain = (1..=MAX_DIGITS).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
        if is_plain {
            let whole = text.parse().map_err(|_| Reason::NoNumber)?;
            return Ok(Self { whole, decimals: None });
        }
        let is_around = |c: char| c.is_whitespace() || matches!(c, '€' | '$' | '£' | '¥');
        let text = text.trim_matches(is_around);
        if is_shortened(text) {
            return Err(Reason::Shortened);
        }
        let minus = ['-', '\u{2212}'];
        // SAP writes the sign after the number.
        let without_sign = text.strip_prefix(minus).or_else(|| text.strip_suffix(minus));
        let is_negative = without_sign.is_some();
        let digits = without_sign.unwrap_or(text).trim_matches(is_around);
        let digits = digits.strip_prefix('+').filter(|_| !is_negative).unwrap_or(digits);
        let expanded = without_exponent(digits);
        let digits = expanded.as_deref().unwrap_or(digits);
        let decimal = decimal_mark(digits, form)?;
        let (whole, fraction) = match decimal {
            Some(mark) => digits.rsplit_once(mark).ok_or(Reason::NoNumber)?,
            None => (digits, ""),
        };
        let magnitude = grouped(whole, decimal)?;
        if whole.is_empty() && fraction.is_empty() {
            return Err(Reason::NoNumber);
        }
        if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(Reason::NoNumber);
        }
        let rounded = magnitude + i64::from(fraction.starts_with(['5', '6', '7', '8', '9']));
        let has_decimals = fraction.bytes().any(|byte| byte != b'0');
        Ok(Self {
            whole: if is_negative { -rounded } else { rounded },
            decimals: decimal.filter(|_| has_decimals).map(|mark| match mark {
                ',' => NumberForm::DecimalComma,
                _ => NumberForm::DecimalPoint,
            }),
        })
    }
}

/// Writes out a whole number that a program has written in its short and exact form: R writes 100000 as `1e+05`.
fn without_exponent(text: &str) -> Option<String> {
    let (digits, exponent) = text.split_once("e+")?;
    let exponent: usize = exponent.parse().ok().filter(|exponent| *exponent < MAX_DIGITS)?;
    let (whole, fraction) = digits.split_once(['.', ',']).unwrap_or((digits, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_whole = whole.len() == 1 && is_number(whole) && is_number(fraction) && fraction.len() <= exponent;
    is_whole.then(|| format!("{whole}{fraction:0<exponent$}"))
}

/// Returns the character before the decimals of a number, if it has any.
fn decimal_mark(digits: &str, form: Option<NumberForm>) -> Result<Option<char>, Reason> {
    let mark = match form {
        Some(NumberForm::DecimalComma) => Some(','),
        Some(NumberForm::DecimalPoint) => Some('.'),
        None => None,
    };
    if let Some(mark) = mark {
        return Ok(digits.contains(mark).then_some(mark));
    }
    let Some(last) = digits.rfind([',', '.']) else {
        return Ok(None);
    };
    let (before, after) = digits.split_at(last);
    let mark = if after.starts_with(',') { ',' } else { '.' };
    if before.contains(mark) {
        // As in 1,234,567.
        return Ok(None);
    }
    let has_groups = before.contains(|c: char| !c.is_ascii_digit());
    let can_be_group = after.len() == 4 && (1..=3).contains(&before.len()) && !before.starts_with('0');
    if can_be_group && !has_groups {
        return Err(Reason::NumberTwoWays);
    }
    Ok(Some(mark))
}

/// Reads a whole number, whose digits may be in groups of three.
fn grouped(text: &str, decimal: Option<char>) -> Result<i64, Reason> {
    let is_separator = |c: char| {
        matches!(
            c,
            ',' | '.' | '\'' | '\u{2019}' | ' ' | '\u{a0}' | '\u{202f}' | '\u{2009}'
        )
    };
    let separator = text.chars().find(|c| !c.is_ascii_digit());
    let digits = match separator {
        None => text.to_owned(),
        Some(separator) if is_separator(separator) && Some(separator) != decimal => {
            let mut groups = text.split(separator);
            let first = groups.next().unwrap_or_default();
            let is_grouped = (1..=3).contains(&first.len()) && groups.all(|group| group.len() == 3);
            let joined = text.replace(separator, "");
            is_grouped.then_some(joined).ok_or(Reason::NoNumber)?
        }
        Some(_) => return Err(Reason::NoNumber),
    };
    let is_number = (1..=MAX_DIGITS).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number = digits.parse().ok().filter(|_| is_number);
    // As in ,5.
    let number = number.or_else(|| (digits.is_empty() && decimal.is_some()).then_some(0));
    number.ok_or(Reason::NoNumber)
}

// People.

/// Checks a value by which a person is known.
pub(crate) fn check_person(text: &str, kind: PersonKind) -> Result<(), Reason> {
    match kind {
        PersonKind::Email if !is_email(text) => Err(Reason::NoEmail),
        PersonKind::EmailSha256 if !is_hash(text) => Err(Reason::NoHash),
        PersonKind::Id if is_shortened(text) => Err(Reason::Shortened),
        _ if text.len() > MAX_PERSON_CHARS && text.chars().count() > MAX_PERSON_CHARS => Err(Reason::LongId),
        _ => Ok(()),
    }
}

/// Returns an id as other tables have it. Programs that take ids for numbers write `1001.0` if the column has gaps, and `1e+05`.
pub(crate) fn whole_id(text: &str) -> Cow<'_, str> {
    let is_whole = |digits: &&str| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    match text.strip_suffix(".0").filter(is_whole) {
        Some(whole) => whole.into(),
        None => without_exponent(text).map_or(text.into(), Cow::Owned),
    }
}

/// Returns a value as clean rooms compare people by it: in lower case.
pub(crate) fn compared(text: &str) -> String {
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

/// Returns whether a text is a number in the short form of spreadsheets, as in `4.91522E+12`.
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
    fn a_day_is_read_if_it_can_be_one_only() {
        let read = |text, form| {
            WrittenDay::read(text, form)
                .and_then(WrittenDay::usual)
                .map(|day| day.to_string())
        };
        for text in [
            "2025-01-31",
            "2025-01-31 00:00:00",
            "2025-01-31T23:59:59.5+01:00",
            "2025/1/31",
            "20250131",
            "31.01.2025",
            "31.1.25",
            "31.01.2025, 12:30",
            "31/01/2025",
            "1/31/2025 12:30 PM",
            "31-JAN-25",
            "31 January 2025",
        ] {
            assert_eq!(read(text, None).as_deref(), Ok("2025-01-31"), "{text}");
        }
        assert_eq!(read("01/02/2025", None), Err(Reason::DayTwoWays));
        assert_eq!(
            read("01/02/2025", Some(DateForm::DayFirst)).as_deref(),
            Ok("2025-02-01")
        );
        assert_eq!(
            read("01/02/2025", Some(DateForm::MonthFirst)).as_deref(),
            Ok("2025-01-02")
        );
        assert_eq!(read("02/02/2025", None).as_deref(), Ok("2025-02-02"));
        for text in [
            "45688",
            "2025-02-30",
            "31.01.",
            "31.01.2025 x",
            "soon",
            "1.2.3.4",
            "13/13/2025",
            "２025-01-31",
        ] {
            assert_eq!(read(text, None), Err(Reason::NoDay), "{text}");
        }
    }

    #[test]
    fn a_range_decides_on_the_century() {
        let day = |year, month: u8| Date::from_calendar_date(year, Month::try_from(month).unwrap(), 1).unwrap();
        let born = WrittenDay::read("01.05.31", None).unwrap();
        assert_eq!(born.within(day(1920, 1), day(2010, 1)), Ok(day(1931, 5)));
        assert_eq!(born.within(day(1920, 1), day(2040, 1)), Err(Reason::DayTwoWays));
        assert_eq!(born.within(day(1940, 1), day(2010, 1)), Err(Reason::DayOutside));
    }

    #[test]
    fn a_number_is_read_if_it_can_be_one_only() {
        use NumberForm::{DecimalComma, DecimalPoint};
        for (text, form, whole, decimals) in [
            ("1234", None, 1234, None),
            ("-7", None, -7, None),
            ("7-", None, -7, None),
            ("+7", None, 7, None),
            ("1,234,567", None, 1_234_567, None),
            ("1.234.567 €", None, 1_234_567, None),
            ("1'234", None, 1234, None),
            ("1\u{202f}234,00", None, 1234, None),
            ("1.234,50", None, 1235, Some(DecimalComma)),
            ("1,234.49", None, 1234, Some(DecimalPoint)),
            ("0,125", None, 0, Some(DecimalComma)),
            ("$12.5", None, 13, Some(DecimalPoint)),
            (".5", None, 1, Some(DecimalPoint)),
            ("-1.5e+06", None, -1_500_000, None),
            ("1,234", Some(DecimalPoint), 1234, None),
            ("1,234", Some(DecimalComma), 1, Some(DecimalComma)),
            ("-1.234,5", Some(DecimalComma), -1235, Some(DecimalComma)),
        ] {
            let read = WrittenNumber::read(text, form);
            assert_eq!(read, Ok(WrittenNumber { whole, decimals }), "{text}");
        }
        assert_eq!(WrittenNumber::read("1,234", None), Err(Reason::NumberTwoWays));
        for text in [
            "",
            "-",
            "€",
            ".",
            "1e5",
            "12%",
            "1,23,456",
            "1.234.56",
            "--1",
            "1-2",
            "12345678901234567",
        ] {
            assert_eq!(WrittenNumber::read(text, None), Err(Reason::NoNumber), "{text}");
        }
        assert_eq!(WrittenNumber::read("0.5", Some(DecimalComma)), Err(Reason::NoNumber));
    }

    #[test]
    fn people_are_known_by_values_that_nobody_has_changed() {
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
