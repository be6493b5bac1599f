//! Exact fixed-point amounts for budget accounting.
//!
//! In JSON, an amount is an integer number of thousandths, or a decimal string such as `"0.000001"` if it needs more
//! precision.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// Number of decimal places in an [`Amount`].
const PLACES: usize = 9;

/// Number of internal units (10^-9 each) in one thousandth.
const THOUSANDTH: u64 = 1_000_000;

/// An amount with up to nine decimal places.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Amount(u64);

impl Amount {
    /// The maximum amount, 10^12 thousandths. The same limit applies in JSON.
    pub const MAX: Self = Self(1_000_000_000_000 * THOUSANDTH);

    /// Creates an amount from a number of thousandths, saturating at [`Self::MAX`].
    pub const fn from_thousandths(thousandths: u64) -> Self {
        let amount = thousandths.saturating_mul(THOUSANDTH);
        if amount > Self::MAX.0 { Self::MAX } else { Self(amount) }
    }

    /// Parses a decimal such as `8`, `0.5` or `0.000001`. Returns `None` if it is malformed or exceeds [`Self::MAX`].
    pub fn parse(text: &str) -> Option<Self> {
        let (whole, decimals) = text.split_once('.').unwrap_or((text, "0"));
        let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|digit| digit.is_ascii_digit());
        if !is_digits(whole) || !is_digits(decimals) || decimals.len() > PLACES {
            return None;
        }
        let fraction: u64 = format!("{decimals:0<PLACES$}").parse().ok()?;
        let whole: u64 = whole.parse().ok()?;
        let amount = whole.checked_mul(1000 * THOUSANDTH)?.checked_add(fraction)?;
        (amount <= Self::MAX.0).then_some(Self(amount))
    }

    /// Creates an amount from its representation in ledger records and API responses: a number of thousandths, plus an
    /// `exact` decimal string if more precision is needed. A valid `exact` takes precedence.
    pub fn from_record(thousandths: u64, exact: Option<&str>) -> Self {
        exact.and_then(Self::parse).unwrap_or(Self::from_thousandths(thousandths))
    }

    /// Returns the amount in thousandths, rounded down.
    pub const fn thousandths(self) -> u64 {
        self.0 / THOUSANDTH
    }

    /// Returns the amount in thousandths, rounded up.
    pub const fn thousandths_up(self) -> u64 {
        self.0.div_ceil(THOUSANDTH)
    }

    /// Returns `Some(self)` if the amount is not a whole number of thousandths.
    #[must_use]
    pub fn finer(self) -> Option<Self> {
        (!self.0.is_multiple_of(THOUSANDTH)).then_some(self)
    }

    pub const fn is_zero(self) -> bool {
        self.0 == 0
    }

    /// Adds `other`, saturating at [`Self::MAX`].
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0).min(Self::MAX.0))
    }

    /// Subtracts `other`, saturating at zero.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    /// Returns half the square of this amount, rounded up and saturating at [`Self::MAX`].
    #[must_use]
    pub fn half_square(self) -> Self {
        let half = u128::from(self.0).pow(2).div_ceil(u128::from(2000 * THOUSANDTH));
        u64::try_from(half).map_or(Self::MAX, |half| Self(half).min(Self::MAX))
    }

    /// Returns whether this amount is at least `percent` percent of `whole`.
    pub fn is_at_least_percent_of(self, whole: Self, percent: u64) -> bool {
        u128::from(self.0) * 100 >= u128::from(whole.0) * u128::from(percent)
    }
}

impl fmt::Display for Amount {
    /// Formats the amount with at least three decimal places, such as `0.500` or `0.000001`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = 1000 * THOUSANDTH;
        let decimals = format!("{:0PLACES$}", self.0 % unit);
        let needed = decimals.trim_end_matches('0').len().max(3);
        write!(f, "{}.{}", self.0 / unit, decimals.get(..needed).unwrap_or(&decimals))
    }
}

impl Serialize for Amount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.is_multiple_of(THOUSANDTH) {
            self.thousandths().serialize(serializer)
        } else {
            serializer.collect_str(self)
        }
    }
}

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            Thousandths(u64),
            Text(String),
        }
        let wrong = "an amount must be an integer (in thousandths) or a string with up to nine decimal places, such as \
             \"0.000001\"";
        let read = match Written::deserialize(deserializer).map_err(|_| D::Error::custom(wrong))? {
            Written::Thousandths(number) => (number <= Self::MAX.thousandths()).then(|| Self::from_thousandths(number)),
            Written::Text(text) => Self::parse(&text),
        };
        read.ok_or_else(|| D::Error::custom(wrong))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_square_rounds_up_and_saturates() {
        for (amount, half) in [("0", "0"), ("0.5", "0.125"), ("8", "32"), ("0.000000001", "0.000000001")] {
            assert_eq!(Amount::parse(amount).map(Amount::half_square), Amount::parse(half));
        }
        assert_eq!(Amount::MAX.half_square(), Amount::MAX);
    }

    #[test]
    fn amounts_are_exact_and_serialise_canonically() {
        for (json, shown, again) in [
            ("500", "0.500", "500"),
            ("\"0.5\"", "0.500", "500"),
            ("\"0.000001\"", "0.000001", "\"0.000001\""),
            ("\"0.0000010\"", "0.000001", "\"0.000001\""),
            ("\"1.000000001\"", "1.000000001", "\"1.000000001\""),
            ("1000000000000", "1000000000.000", "1000000000000"),
        ] {
            let amount: Amount = serde_json::from_str(json).unwrap();
            assert_eq!((amount.to_string().as_str(), serde_json::to_string(&amount).unwrap().as_str()), (shown, again));
            assert_eq!(Amount::parse(shown), Some(amount));
        }
    }

    #[test]
    fn inexact_or_malformed_amounts_are_rejected() {
        for json in [
            "0.5",
            "-1",
            "1000000000001",
            "\"1000000000.001\"",
            "\"0.0000000001\"",
            "\"1e-6\"",
            "\"\"",
            "\".5\"",
            "\"5.\"",
            "\"+1\"",
            "null",
        ] {
            assert!(serde_json::from_str::<Amount>(json).is_err(), "{json}");
        }
    }

    #[test]
    fn arithmetic_saturates() {
        let one = Amount::parse("0.000001").unwrap();
        assert_eq!(one.plus(one).to_string(), "0.000002");
        assert_eq!(Amount::MAX.plus(one), Amount::MAX);
        assert_eq!(one.minus(Amount::MAX), Amount::default());
        assert!(one.is_at_least_percent_of(one.plus(one), 50) && !one.is_at_least_percent_of(one.plus(one), 51));
    }
}
