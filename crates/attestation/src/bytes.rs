//! Helpers for reading bytes at fixed offsets and for representing dates as numbers.

use time::{Date, Month, OffsetDateTime};

/// Returns the `N` bytes at offset `at`, or zeros if out of bounds. Callers check the length first.
pub(crate) fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes.get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
}

/// Reads a little-endian `u32` at offset `at`.
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(array(bytes, at))
}

/// Reads a little-endian `u64` at offset `at`.
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(array(bytes, at))
}

/// Returns whether every byte in `range` is zero. Returns `false` if the range is out of bounds.
pub(crate) fn is_zero(bytes: &[u8], range: std::ops::Range<usize>) -> bool {
    bytes.get(range).is_some_and(|bytes| bytes.iter().all(|byte| *byte == 0))
}

/// Converts Unix time in seconds to a `YYYYMMDD` number, such as 20260128, which is both human-readable and comparable
/// in policies.
pub(crate) fn date_number(seconds: i64) -> u64 {
    OffsetDateTime::from_unix_timestamp(seconds).map_or(0, |time| {
        let year = u64::try_from(time.year()).unwrap_or_default();
        year * 10_000 + u64::from(u8::from(time.month())) * 100 + u64::from(time.day())
    })
}

/// Returns the number of days from `date`, in the format of [`date_number`], to the Unix time `seconds`. Returns 0 if the date
/// is later, and `None` if either value is invalid.
pub(crate) fn days_since(date: u64, seconds: i64) -> Option<u64> {
    let year = i32::try_from(date / 10_000).ok()?;
    let month = Month::try_from(u8::try_from(date / 100 % 100).ok()?).ok()?;
    let date = Date::from_calendar_date(year, month, u8::try_from(date % 100).ok()?).ok()?;
    let days = OffsetDateTime::from_unix_timestamp(seconds).ok()?.date() - date;
    Some(u64::try_from(days.whole_days()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_convert_to_yyyymmdd_numbers() {
        assert_eq!([0, 1_769_558_400, i64::MAX].map(date_number), [19_700_101, 20_260_128, 0]);
    }

    #[test]
    fn days_since_counts_whole_days() {
        let midnight = 1_769_558_400;
        let of = |date| days_since(date, midnight);
        assert_eq!([20_260_128, 20_260_127, 20_250_128, 20_270_101].map(of), [0, 1, 365, 0].map(Some));
        assert_eq!(days_since(20_260_127, midnight - 1), Some(0));
        assert_eq!([0, 20_260_230, u64::MAX].map(of), [None; 3]);
    }

    #[test]
    fn integer_reads_and_zero_checks_respect_bounds() {
        let bytes = [1, 0, 0, 0, 2, 0, 0, 0, 0];
        assert_eq!((u32_at(&bytes, 4), u64_at(&bytes, 0), u32_at(&bytes, 8)), (2, 0x2_0000_0001, 0));
        assert!(is_zero(&bytes, 1..4) && is_zero(&bytes, 5..9));
        assert!(!is_zero(&bytes, 0..4) && !is_zero(&bytes, 5..10));
    }
}
