//! Parses numbers in the formats that people and spreadsheets use. All arithmetic is on integers, so decimals are
//! exact.

use std::fmt;

use super::{ExactNumber, Reason};
use crate::{MAX_DECIMALS, NumberForm, decimal_scale};

/// Maximum number of digits before the decimal separator.
const MAX_DIGITS: u32 = 16;
/// Number of decimal places that are parsed. One place beyond the last that a column can keep decides the rounding.
const PARSED_PLACES: u8 = MAX_DECIMALS + 1;

/// A number with the precision that a table for queries can keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WrittenNumber {
    /// The value, scaled by and truncated to [`PARSED_PLACES`] decimal places.
    scaled: i128,
    is_exact: bool,
}

impl WrittenNumber {
    pub(crate) fn new(number: &ExactNumber) -> Result<Self, Reason> {
        if number.is_shortened {
            return Err(Reason::Shortened);
        }
        let value = number.truncated(PARSED_PLACES).filter(|_| number.whole_digits <= MAX_DIGITS);
        value.map(|(scaled, is_exact)| Self { scaled, is_exact }).ok_or(Reason::NoNumber)
    }

    pub(crate) fn read(text: &str, form: Option<NumberForm>) -> Result<Self, Reason> {
        Self::new(&ExactNumber::read(text, form)?)
    }

    /// Returns whether `text` is a number in either format.
    pub(crate) fn is_readable(text: &str) -> bool {
        NumberForm::ALL.into_iter().any(|form| Self::read(text, Some(form)).is_ok())
    }

    /// Returns the value as a multiple of the last of `decimals` decimal places. Halves are rounded away from zero.
    pub(crate) fn rounded_to(self, decimals: u8) -> i128 {
        let unit = unit(decimals);
        (self.scaled + self.scaled.signum() * unit / 2) / unit
    }

    /// Returns the number of decimal places that the value has after rounding to [`MAX_DECIMALS`] places. The rounding
    /// removes the noise in a floating-point export such as `0.30000000000000004`.
    pub(crate) fn places(self) -> u8 {
        let rounded = self.rounded_to(MAX_DECIMALS);
        let is_enough = |places: &u8| rounded % i128::from(decimal_scale(MAX_DECIMALS - places)) == 0;
        (0..MAX_DECIMALS).find(is_enough).unwrap_or(MAX_DECIMALS)
    }

    /// Returns the value rounded away from zero to a whole number.
    pub(crate) fn outer_whole(self) -> i64 {
        let unit = unit(0);
        let whole = (self.scaled + self.scaled.signum() * (unit - 1)) / unit;
        // Cannot fail, because the value has at most `MAX_DIGITS` digits.
        i64::try_from(whole).unwrap_or(i64::MAX)
    }

    pub(crate) fn has_same_value(self, other: Self) -> bool {
        self == other && self.is_exact
    }
}

/// A scaled integer, displayed with exactly `decimals` decimal places. For example, 650 with two decimals is `6.50`.
#[derive(Debug, Clone, Copy)]
pub struct FixedPoint {
    /// The value, as a multiple of its last decimal place.
    pub scaled: i128,
    pub decimals: u8,
}

impl FixedPoint {
    pub(crate) fn write(self, text: &mut Vec<u8>) {
        let mut buffer = itoa::Buffer::new();
        let magnitude = self.scaled.unsigned_abs();
        let digits = match u64::try_from(magnitude) {
            Ok(short) => buffer.format(short),
            Err(_) => buffer.format(magnitude),
        };
        let places = usize::from(self.decimals);
        let (whole, fraction) = digits.as_bytes().split_at(digits.len().saturating_sub(places));
        text.extend((self.scaled < 0).then_some(b'-'));
        text.extend_from_slice(if whole.is_empty() { b"0" } else { whole });
        if places > 0 {
            text.push(b'.');
            text.resize(text.len() + places - fraction.len(), b'0');
            text.extend_from_slice(fraction);
        }
    }
}

impl fmt::Display for FixedPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = Vec::new();
        self.write(&mut text);
        f.write_str(&String::from_utf8_lossy(&text))
    }
}

/// Returns the value of the last of `decimals` decimal places, in the scale of [`WrittenNumber::scaled`].
fn unit(decimals: u8) -> i128 {
    decimal_scale(PARSED_PLACES.saturating_sub(decimals)).into()
}

/// Returns whether `text` contains nothing but ASCII digits, which is also true if it is empty.
pub(crate) fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Expands an integer written in exact scientific notation. For example, R writes 100000 as `1e+05`.
pub(crate) fn without_exponent(text: &str) -> Option<String> {
    let (digits, exponent) = text.split_once("e+")?;
    let exponent: usize = exponent.parse().ok().filter(|exponent| *exponent < MAX_DIGITS as usize)?;
    let (whole, fraction) = digits.split_once(['.', ',']).unwrap_or((digits, ""));
    let is_whole = whole.len() == 1 && is_digits(whole) && is_digits(fraction) && fraction.len() <= exponent;
    is_whole.then(|| format!("{whole}{fraction:0<exponent$}"))
}

#[cfg(test)]
mod tests {
    use super::{
        NumberForm::{DecimalComma, DecimalPoint},
        *,
    };

    fn written(text: &str, form: Option<NumberForm>, decimals: u8) -> Result<String, Reason> {
        let scaled = WrittenNumber::read(text, form)?.rounded_to(decimals);
        Ok(FixedPoint { scaled, decimals }.to_string())
    }

    #[test]
    fn number_parses_only_if_unambiguous() {
        for (text, form, expected) in [
            ("1234", None, "1234.000"),
            ("-7", None, "-7.000"),
            ("7-", None, "-7.000"),
            ("+7", None, "7.000"),
            ("1,234,567", None, "1234567.000"),
            ("1.234.567 €", None, "1234567.000"),
            ("1'234", None, "1234.000"),
            ("1\u{202f}234,00", None, "1234.000"),
            ("1.234,50", None, "1234.500"),
            ("1,234.49", None, "1234.490"),
            ("0,125", None, "0.125"),
            ("-$12.5", None, "-12.500"),
            ("($83.00)", None, "-83.000"),
            ("$ (0.25)", None, "-0.250"),
            ("45%", None, "45.000"),
            ("-4,5 %", None, "-4.500"),
            (".5", None, "0.500"),
            ("-1.5e+06", None, "-1500000.000"),
            ("1.29975E+03", None, "1299.750"),
            ("1,234E+00", None, "1.234"),
            ("5e-03", None, "0.005"),
            ("1e-300", None, "0.000"),
            ("1,234", Some(DecimalPoint), "1234.000"),
            ("1,234", Some(DecimalComma), "1.234"),
            ("-1.234,5", Some(DecimalComma), "-1234.500"),
        ] {
            assert_eq!(written(text, form, 3).as_deref(), Ok(expected), "{text}");
        }
        assert_eq!(written("1,234", None, 0), Err(Reason::NumberTwoWays));
        assert_eq!(written("4.91522E+12", None, 0), Err(Reason::Shortened));
        for text in [
            "",
            "-",
            "€",
            ".",
            "%",
            "()",
            "(-1)",
            "1e5",
            "e+5",
            "1e+300",
            "1,23,456",
            "1.234.56",
            "--1",
            "1-2",
            "12345678901234567",
        ] {
            assert_eq!(written(text, None, 0), Err(Reason::NoNumber), "{text}");
        }
        for text in ["0.5", "0.125"] {
            assert_eq!(written(text, Some(DecimalComma), 0), Err(Reason::NoNumber));
        }
    }

    #[test]
    fn rounding_is_exact_where_floating_point_is_not() {
        for (text, decimals, expected, is_exact) in [
            ("1.005", 2, "1.01", false),
            ("-1.005", 2, "-1.01", false),
            ("1.00499999999999999999", 2, "1.00", false),
            ("-0.004", 2, "0.00", false),
            ("0.9999995", 6, "1.000000", false),
            ("0.30000000000000004", 1, "0.3", false),
            ("6.500", 1, "6.5", true),
            ("9007199254.740991", 6, "9007199254.740991", true),
        ] {
            assert_eq!(written(text, Some(DecimalPoint), decimals).as_deref(), Ok(expected));
            let number = ExactNumber::read(text, Some(DecimalPoint)).unwrap();
            assert_eq!(number.scaled(decimals).is_some(), is_exact, "{text}");
        }
    }
}
