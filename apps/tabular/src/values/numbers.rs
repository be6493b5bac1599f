//! Parses numbers in the formats that people and spreadsheets use.

use super::{Reason, is_shortened};
use crate::NumberForm;

/// Maximum number of digits in an integer.
const MAX_DIGITS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WrittenNumber {
    /// The value rounded to the nearest integer.
    pub(crate) whole: i64,
    /// The number's format, if it has a fractional part.
    pub(crate) decimals: Option<NumberForm>,
}

impl WrittenNumber {
    /// Parses a number, which can include separators and a currency symbol.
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
        let magnitude = parse_grouped_integer(whole, decimal)?;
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

/// Expands an integer written in exact scientific notation. For example, R writes 100000 as `1e+05`.
pub(super) fn without_exponent(text: &str) -> Option<String> {
    let (digits, exponent) = text.split_once("e+")?;
    let exponent: usize = exponent.parse().ok().filter(|exponent| *exponent < MAX_DIGITS)?;
    let (whole, fraction) = digits.split_once(['.', ',']).unwrap_or((digits, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_whole = whole.len() == 1 && is_number(whole) && is_number(fraction) && fraction.len() <= exponent;
    is_whole.then(|| format!("{whole}{fraction:0<exponent$}"))
}

/// Returns the number's decimal separator, if it has one.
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
        // A repeated mark is a thousands separator, as in `1,234,567`.
        return Ok(None);
    }
    let has_groups = before.contains(|c: char| !c.is_ascii_digit());
    let can_be_group = after.len() == 4 && (1..=3).contains(&before.len()) && !before.starts_with('0');
    if can_be_group && !has_groups {
        return Err(Reason::NumberTwoWays);
    }
    Ok(Some(mark))
}

/// Parses an integer whose digits may be grouped in threes.
fn parse_grouped_integer(text: &str, decimal: Option<char>) -> Result<i64, Reason> {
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
    // An empty integer part means zero, as in `,5`.
    let number = number.or_else(|| (digits.is_empty() && decimal.is_some()).then_some(0));
    number.ok_or(Reason::NoNumber)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_parses_only_if_unambiguous() {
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
}
