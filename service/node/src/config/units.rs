//! Parses settings that have a unit.

use serde::{Deserialize, Deserializer, de::Error as _};

use super::Duration;

/// A size in bytes, together with its original spelling in the configuration for use in error messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Size {
    pub bytes: u64,
    /// The size as written in the configuration, such as `1MB`.
    pub text: String,
}

const SIZES: [(&str, u64); 6] = [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("B", 1), ("", 1)];

const MICROSECONDS: [(&str, u64); 5] =
    [("us", 1), ("ms", 1_000), ("min", 60_000_000), ("s", 1_000_000), ("h", 3_600_000_000)];

impl Size {
    /// Parses a size such as `5MB`. Units are powers of 1024, as in CCF.
    ///
    /// # Errors
    /// Returns a message that describes the expected format.
    pub fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            bytes: parse_with_unit(text, &SIZES).ok_or("must be a size such as 512KB, 5MB or 1GB")?,
            text: text.to_owned(),
        })
    }
}

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(value)?).map_err(D::Error::custom)
    }
}

/// Formats a byte count in the largest unit that divides it exactly.
pub(super) fn format_size(bytes: u64) -> String {
    let unit = SIZES.iter().find(|(_, factor)| bytes.is_multiple_of(*factor));
    unit.map(|(name, factor)| format!("{}{name}", bytes / factor)).unwrap_or_default()
}

/// Parses a duration such as `1000ms`.
pub(super) fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || "must be a duration such as 100ms, 10s, 30min or 1h".to_owned();
    parse_with_unit(text, &MICROSECONDS).map(Duration::from_micros).ok_or_else(wrong)
}

fn parse_with_unit(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let factor = units.iter().find(|(name, _)| *name == unit.trim_start()).map(|(_, factor)| *factor)?;
    number.parse::<u64>().ok()?.checked_mul(factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_units_are_powers_of_1024() {
        let bytes = |text: &str| Size::parse(text).ok().map(|size| size.bytes);
        assert_eq!(bytes("5MB"), Some(5 << 20));
        assert_eq!(bytes("16 KB"), Some(16 << 10));
        assert_eq!(bytes("10"), Some(10));
        for bad in ["", "MB", "-1MB", "1.5MB", "1mb", "1XB", "99999999999TB"] {
            assert_eq!(bytes(bad), None, "{bad}");
        }
    }

    #[test]
    fn durations_need_a_unit() {
        assert_eq!(parse_duration("1000ms"), Ok(Duration::from_secs(1)));
        assert_eq!(parse_duration("30min"), Ok(Duration::from_secs(1800)));
        assert_eq!(parse_duration("2h"), Ok(Duration::from_secs(7200)));
        for bad in ["", "10", "s", "1day", "-1s"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }
}
