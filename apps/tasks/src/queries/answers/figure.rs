//! The numbers in an answer, and how they are written.

use serde::{Deserialize, Serialize};

/// Most decimal places that are printed, whatever an answer asks for.
pub(super) const MAX_DECIMALS: u8 = 9;

/// A number from an answer, in the unit of its column. Whole numbers keep all of their digits.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, derive_more::Display)]
#[serde(untagged)]
pub enum Figure {
    Whole(i64),
    Fraction(f64),
}

// JSON cannot represent NaN.
impl Eq for Figure {}

impl Figure {
    /// Returns the nearest floating-point number, for sorting and drawing.
    pub fn to_f64(self) -> f64 {
        match self {
            Self::Whole(number) => number as f64,
            Self::Fraction(number) => number,
        }
    }

    /// Writes the number with exactly `decimals` places and no separators, as programs read it.
    pub fn plain(self, decimals: u8) -> String {
        let decimals = usize::from(decimals.min(MAX_DECIMALS));
        let text = match self {
            Self::Whole(number) if decimals == 0 => number.to_string(),
            _ => format!("{:.decimals$}", self.to_f64()),
        };
        match text.strip_prefix('-') {
            Some(digits) if digits.bytes().all(|digit| matches!(digit, b'0' | b'.')) => digits.to_owned(),
            _ => text,
        }
    }

    /// Rounds the number to a multiple of 10 to the power of `place`, with `f64::floor`, `f64::ceil` or `f64::round`.
    #[must_use]
    pub fn rounded(self, place: i32, direction: fn(f64) -> f64) -> Self {
        if matches!(self, Self::Whole(_)) && place <= 0 {
            return self;
        }
        // Only positive powers of ten are exact in binary.
        let power = 10_f64.powi(place.saturating_abs());
        let (up, down) = if place < 0 { (power, 1.0) } else { (1.0, power) };
        let steps = self.to_f64() * up / down;
        // 0.07 × 100 is slightly above 7, and must not be rounded up to 8.
        let is_multiple = (steps - steps.round()).abs() <= steps.abs() * 1e-12;
        let number = if is_multiple { steps.round() } else { direction(steps) } * down / up;
        if number.is_finite() { Self::Fraction(number) } else { self }
    }
}

impl From<i64> for Figure {
    fn from(number: i64) -> Self {
        Self::Whole(number)
    }
}

/// Writes a share between 0 and 1 as a percentage.
pub(super) fn percentage(share: Figure, decimals: u8) -> String {
    format!("{}%", Figure::Fraction(share.to_f64() * 100.0).plain(decimals))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_keep_their_digits_and_have_no_negative_zero() {
        let plain = |json: &str, decimals| serde_json::from_str::<Figure>(json).unwrap().plain(decimals);
        assert_eq!(plain("9007199254740993", 0), "9007199254740993");
        assert_eq!(plain("6.5", 2), "6.50");
        assert_eq!(plain("-7", 1), "-7.0");
        assert_eq!(plain("-0.04", 1), "0.0");
        assert_eq!(plain("1", 255), "1.000000000");
        assert_eq!(percentage(Figure::Fraction(0.0951), 1), "9.5%");
    }
}
