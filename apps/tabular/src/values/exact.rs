//! The exact value of a written number, whatever its size and number of decimal places.

use super::{Reason, numbers::is_digits};
use crate::NumberForm;

/// The number of decimal digits that always fit into an `i128`.
const MAX_DIGITS: usize = 38;
/// The number of decimal digits that always fit into an `i64`.
const MAX_SHORT_DIGITS: usize = 18;
/// The number of decimal digits that always survive a conversion to `f64`.
const DOUBLE_DIGITS: u32 = 15;
/// The number of decimal digits of the largest 64-bit integers.
const INTEGER_DIGITS: u32 = 20;
/// Spreadsheets show numbers of 12 or more digits in scientific notation, and export only the digits that they show.
const MIN_SHORTENED_EXPONENT: i16 = 11;
const CURRENCY_SYMBOLS: [char; 4] = ['€', '$', '£', '¥'];

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ExactNumber {
    is_negative: bool,
    /// The magnitude is `digits` times ten to the power of `exponent`.
    digits: u128,
    exponent: i32,
    /// Whether there are significant digits beyond [`MAX_DIGITS`].
    is_truncated: bool,
    /// The number of digits before the decimal separator, without leading zeros.
    pub(crate) whole_digits: u32,
    /// The number of decimal places, including zeros at the end.
    pub(crate) places: u32,
    /// The format that the separators imply, if any.
    pub(crate) form: Option<NumberForm>,
    pub(crate) thousands_separator: Option<char>,
    /// A currency symbol or the percent sign.
    pub(crate) symbol: Option<char>,
    pub(crate) is_parenthesised: bool,
    pub(crate) has_leading_zeros: bool,
    pub(crate) has_exponent: bool,
    /// Whether a spreadsheet seems to have dropped the last digits.
    pub(crate) is_shortened: bool,
    /// Whether only the column's format determines the value, as for `1.234`.
    pub(crate) is_ambiguous: bool,
}

impl ExactNumber {
    /// Parses a number, which can include separators, an exponent, and a currency symbol or percent sign.
    #[inline]
    pub(crate) fn read(text: &str, form: Option<NumberForm>) -> Result<Self, Reason> {
        Self::read_plain(text.as_bytes(), form).map_or_else(|| Self::read_any(text, form), Ok)
    }

    #[cold]
    fn read_any(text: &str, form: Option<NumberForm>) -> Result<Self, Reason> {
        if !text.bytes().any(|byte| byte.is_ascii_digit()) {
            return Err(Reason::NoNumber);
        }
        let currency = text.chars().find(|c| CURRENCY_SYMBOLS.contains(c));
        let text = without_currency(text);
        let inner = text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
        let text = without_currency(inner.unwrap_or(text));
        let percentage = text.strip_suffix('%');
        let text = percentage.unwrap_or(text).trim_end();

        let minus = ['-', '\u{2212}'];
        // SAP writes the sign after the number.
        let without_minus = text.strip_prefix(minus).or_else(|| text.strip_suffix(minus));
        let magnitude = without_currency(match without_minus {
            _ if inner.is_some() => text,
            Some(digits) => digits,
            None => text.strip_prefix('+').unwrap_or(text),
        });
        let (digits, exponent) = split_exponent(magnitude)?;
        let mark = match exponent {
            // Scientific notation has no thousands separators.
            Some(_) => digits.chars().find(|c| matches!(c, '.' | ',')),
            None => decimal_mark(digits, form)?,
        };
        let (grouped, fraction) = mark.and_then(|mark| digits.rsplit_once(mark)).unwrap_or((digits, ""));
        let whole = without_groups(grouped, mark)?;
        if (whole.is_empty() && fraction.is_empty()) || !is_digits(&whole) || !is_digits(fraction) {
            return Err(Reason::NoNumber);
        }
        let lacks_digits = |exponent| exponent >= MIN_SHORTENED_EXPONENT && fraction.len() < exponent as usize;
        let thousands_separator = grouped.chars().find(|c| !c.is_ascii_digit());

        let all = [whole.as_str(), fraction].concat();
        let from_first = all.trim_start_matches('0');
        let significant = from_first.trim_end_matches('0');
        let kept = significant.get(..MAX_DIGITS).unwrap_or(significant);
        let length = |text: &str| i32::try_from(text.len()).map_err(|_| Reason::NoNumber);
        let shift = i32::from(exponent.unwrap_or(0)) - length(fraction)?;
        let order = if kept.is_empty() { 0 } else { length(from_first)? + shift };
        Ok(Self {
            is_negative: without_minus.is_some() || inner.is_some(),
            digits: kept.parse().unwrap_or(0),
            exponent: order - length(kept)?,
            is_truncated: kept.len() < significant.len(),
            whole_digits: order.max(0).unsigned_abs(),
            places: shift.min(0).unsigned_abs(),
            form: match (mark, thousands_separator) {
                (Some(','), _) | (None, Some('.')) => Some(NumberForm::DecimalComma),
                (Some(_), _) | (None, Some(',')) => Some(NumberForm::DecimalPoint),
                (None, _) => None,
            },
            thousands_separator,
            symbol: currency.or(percentage.map(|_| '%')),
            is_parenthesised: inner.is_some(),
            has_leading_zeros: whole.len() > 1 && whole.starts_with('0'),
            has_exponent: exponent.is_some(),
            is_shortened: exponent.is_some_and(lacks_digits) && magnitude.contains('E'),
            is_ambiguous: exponent.is_none() && decimal_mark(digits, None).is_err(),
        })
    }

    /// Reads the most common notation, such as `-12.50`, without allocating.
    fn read_plain(text: &[u8], form: Option<NumberForm>) -> Option<Self> {
        let magnitude = text.strip_prefix(b"-").unwrap_or(text);
        let first = *magnitude.first().filter(|first| first.is_ascii_digit())?;
        if magnitude.len() > MAX_SHORT_DIGITS + 1 {
            return None;
        }
        let (mut digits, mut mark) = (0_u64, None);
        for (at, byte) in (0_u32..).zip(magnitude) {
            match byte {
                b'0'..=b'9' => digits = digits * 10 + u64::from(byte - b'0'),
                b'.' if mark.is_none() => mark = Some((at, NumberForm::DecimalPoint)),
                b',' if mark.is_none() => mark = Some((at, NumberForm::DecimalComma)),
                _ => return None,
            }
        }
        let length = u32::try_from(magnitude.len()).ok()?;
        let (whole, places) = mark.map_or((length, 0), |(at, _)| (at, length - at - 1));
        let written = mark.map(|(_, written)| written);
        let may_be_group = places == 3 && whole <= 3 && first != b'0';
        let is_certain = written.is_none() || form == written || (form.is_none() && !may_be_group);
        (is_certain && (first != b'0' || whole == 1)).then(|| Self {
            is_negative: magnitude.len() < text.len(),
            digits: digits.into(),
            exponent: -places.cast_signed(),
            whole_digits: if first == b'0' { 0 } else { whole },
            places,
            form: written,
            is_ambiguous: may_be_group,
            ..Self::default()
        })
    }

    /// Returns the value as a multiple of the last of `scale` decimal places, if that is exact and fits.
    pub(crate) fn scaled(&self, scale: u8) -> Option<i128> {
        self.truncated(scale).and_then(|(scaled, is_exact)| is_exact.then_some(scaled))
    }

    /// Returns the value cut to `scale` decimal places as a multiple of the last, if that fits, and whether it is exact.
    pub(super) fn truncated(&self, scale: u8) -> Option<(i128, bool)> {
        let shift = self.exponent + i32::from(scale);
        if let (Ok(digits), Some(unit)) = (i64::try_from(self.digits), power_of_ten(shift)) {
            let magnitude = i128::from(digits) * i128::from(unit);
            return Some((if self.is_negative { -magnitude } else { magnitude }, !self.is_truncated));
        }
        let (magnitude, rest) = match 10_u128.checked_pow(shift.unsigned_abs()) {
            _ if shift == 0 || self.digits == 0 => (self.digits, 0),
            unit if shift > 0 => (self.digits.checked_mul(unit?)?, 0),
            Some(unit) => (self.digits / unit, self.digits % unit),
            None => (0, self.digits),
        };
        let magnitude = i128::try_from(magnitude).ok()?;
        Some((if self.is_negative { -magnitude } else { magnitude }, rest == 0 && !self.is_truncated))
    }

    /// Returns the value quickly, to about 15 digits.
    pub(crate) fn approximate(&self) -> f64 {
        #[cold]
        fn general(digits: u128, exponent: i32) -> f64 {
            digits as f64 / 10_f64.powi(-exponent)
        }

        let magnitude = match (i64::try_from(self.digits), power_of_ten(-self.exponent)) {
            (Ok(digits), Some(unit)) => digits as f64 / unit as f64,
            _ => general(self.digits, self.exponent),
        };
        if self.is_negative { -magnitude } else { magnitude }
    }

    /// Returns the nearest floating-point number.
    pub(crate) fn nearest<T: std::str::FromStr>(&self) -> Option<T> {
        let sign = if self.is_negative { "-" } else { "" };
        format!("{sign}{}e{}", self.digits, self.exponent).parse().ok()
    }

    /// Returns whether the nearest double gives back the written digits.
    pub(crate) fn survives_as_double(&self) -> bool {
        // The shortest form of a double can equal a long integer that the double only comes close to.
        if self.places == 0 && !self.has_exponent && (DOUBLE_DIGITS + 1..=INTEGER_DIGITS).contains(&self.whole_digits) {
            return self.scaled(0).is_some_and(|whole| whole as f64 as i128 == whole);
        }
        let is_short = self.digits < 10_u128.pow(DOUBLE_DIGITS) && self.exponent.abs() < 290;
        is_short || self.nearest::<f64>().is_some_and(|double| self.is_printed_by(double))
    }

    /// Returns whether a floating-point number has the written digits, in its shortest form or at their length.
    pub(crate) fn is_printed_by(&self, float: impl std::fmt::LowerExp) -> bool {
        let written = self.digits.to_string();
        let written = written.trim_end_matches('0');
        let has_digits = |printed: String| {
            let digits = printed.split_once('e').map(|(digits, _)| digits.replace(['-', '.'], ""));
            digits.is_some_and(|digits| digits.trim_end_matches('0') == written)
        };
        let places = written.len().saturating_sub(1);
        !self.is_truncated && (has_digits(format!("{float:e}")) || has_digits(format!("{float:.places$e}")))
    }
}

/// Returns the powers that most numbers need, without a calculation.
fn power_of_ten(exponent: i32) -> Option<i64> {
    [1, 10, 100, 1000, 10_000, 100_000, 1_000_000, 10_000_000].get(usize::try_from(exponent).ok()?).copied()
}

fn without_currency(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || CURRENCY_SYMBOLS.contains(&c))
}

/// Splits off an exponent such as `E+03`. The sign is required, because `1E5` is more often a code than a number.
fn split_exponent(text: &str) -> Result<(&str, Option<i16>), Reason> {
    let Some((digits, exponent)) = text.split_once(['e', 'E']) else {
        return Ok((text, None));
    };
    let exponent = exponent.parse().ok().filter(|_| exponent.starts_with(['+', '-']));
    Ok((digits, Some(exponent.ok_or(Reason::NoNumber)?)))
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

/// Removes the separators from an integer whose digits may be grouped in threes.
fn without_groups(text: &str, decimal: Option<char>) -> Result<String, Reason> {
    let Some(separator) = text.chars().find(|c| !c.is_ascii_digit()) else {
        return Ok(text.to_owned());
    };
    let is_separator = matches!(separator, ',' | '.' | '\'' | '\u{2019}' | ' ' | '\u{a0}' | '\u{202f}' | '\u{2009}');
    let mut groups = text.split(separator);
    let first = groups.next().unwrap_or_default();
    // No program groups a number that starts with zero, so `0,125` can only be a fraction.
    let is_grouped = (1..=3).contains(&first.len()) && !first.starts_with('0') && groups.all(|group| group.len() == 3);
    if is_separator && Some(separator) != decimal && is_grouped {
        return Ok(text.replace(separator, ""));
    }
    Err(Reason::NoNumber)
}
