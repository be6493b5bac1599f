//! Writes dates, times and periods as ISO 8601 text. The functions return `None` for a value outside the calendar.

use std::io::Write as _;

use jiff::{
    Timestamp,
    tz::{Offset, TimeZone},
};
use time::Date;

use crate::values::{two_digits, write_date};

/// The Julian day number of 1 January 1970.
const UNIX_EPOCH_DAY: i64 = 2_440_588;
const DAY_SECONDS: i64 = 86_400;

/// A unit of time. The discriminant is the number of decimal places of a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Seconds = 0,
    Milliseconds = 3,
    Microseconds = 6,
    Nanoseconds = 9,
}

impl Unit {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Seconds => "seconds",
            Self::Milliseconds => "milliseconds",
            Self::Microseconds => "microseconds",
            Self::Nanoseconds => "nanoseconds",
        }
    }

    /// Splits a value into seconds and nanoseconds.
    pub(super) fn split(self, value: i64) -> (i64, i64) {
        let per_second = 10_i64.pow(self as u32);
        (value.div_euclid(per_second), value.rem_euclid(per_second) * (1_000_000_000 / per_second))
    }
}

/// The numbering of a pandas period. `start` is the distance of period 0 from the start of 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Period {
    Seconds { length: i64 },
    Days { length: i64, start: i64 },
    Months { length: i64, start: i64 },
}

impl Period {
    pub(super) const DAY: Self = Self::Days { length: 1, start: 0 };

    /// Parses a frequency such as `D`, `W-SUN` or `Q-DEC`, whose suffix is the end of the week or fiscal year.
    pub(super) fn from_frequency(frequency: &str) -> Option<Self> {
        let (base, end) = frequency.split_once('-').unwrap_or((frequency, ""));
        let index = |names: &str| names.split(' ').zip(0_i64..).find_map(|(name, at)| (name == end).then_some(at));
        let fiscal = |length| {
            let start = index("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC")? - 11;
            Some(Self::Months { length, start })
        };
        match base {
            "s" | "S" => Some(Self::Seconds { length: 1 }),
            "min" | "T" => Some(Self::Seconds { length: 60 }),
            "h" | "H" => Some(Self::Seconds { length: 3600 }),
            "D" => Some(Self::DAY),
            "W" => Some(Self::Days { length: 7, start: index("SUN MON TUE WED THU FRI SAT")? - 10 }),
            "M" => Some(Self::Months { length: 1, start: 0 }),
            "Q" => fiscal(3),
            "Y" | "A" => fiscal(12),
            _ => None,
        }
    }

    pub(super) fn write_start(self, ordinal: i64, text: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Seconds { length } => write_timestamp((ordinal.checked_mul(length)?, 0), None, text),
            Self::Days { length, start } => write_day(ordinal.checked_mul(length)?.checked_add(start)?, text),
            Self::Months { length, start } => {
                let months = ordinal.checked_mul(length)?.checked_add(start)?;
                let (year, month) = (1970 + months.div_euclid(12), months.rem_euclid(12) + 1);
                (1..=9999).contains(&year).then(|| text.extend(format!("{year:04}-{month:02}-01").bytes()))
            }
        }
    }
}

/// Finds a time zone as Arrow records it: an IANA name, or an offset such as `+01:00`.
pub(super) fn find_zone(name: &str) -> Option<TimeZone> {
    if matches!(name, "UTC" | "utc" | "Etc/UTC" | "Z" | "+00:00") {
        return Some(TimeZone::UTC);
    }
    let Some((hours, minutes)) = name.split_once(':') else {
        return TimeZone::get(name).ok();
    };
    let sign = if hours.starts_with('-') { -1 } else { 1 };
    let (hours, minutes) = (i32::from(hours.parse::<i8>().ok()?), i32::from(minutes.parse::<u8>().ok()?));
    // A description needs a name. The signs in these names are inverted.
    if minutes == 0
        && let Ok(zone) = TimeZone::get(&format!("Etc/GMT{:+}", -hours))
    {
        return Some(zone);
    }
    Offset::from_seconds(hours * 3600 + sign * minutes * 60).ok().map(TimeZone::fixed)
}

/// Writes a number of days since 1970.
pub(super) fn write_day(days: i64, text: &mut Vec<u8>) -> Option<()> {
    let date = Date::from_julian_day(days.checked_add(UNIX_EPOCH_DAY)?.try_into().ok()?).ok()?;
    (1..=9999).contains(&date.year()).then(|| write_date(date, text))
}

/// Writes a number of seconds since midnight.
pub(super) fn write_time(seconds: i64, text: &mut Vec<u8>) -> Option<()> {
    let [[h1, h2], [m1, m2], [s1, s2]] =
        [seconds / 3600, seconds / 60 % 60, seconds % 60].map(|part| two_digits(part as u8));
    (0..DAY_SECONDS).contains(&seconds).then(|| text.extend([h1, h2, b':', m1, m2, b':', s1, s2]))
}

/// Writes a time since 1970. With a `zone`, it is an instant, and is written with that zone's date and offset.
pub(super) fn write_timestamp(
    (seconds, nanoseconds): (i64, i64),
    zone: Option<&TimeZone>,
    text: &mut Vec<u8>,
) -> Option<()> {
    let offset = zone.and_then(|zone| Some(zone.to_offset(Timestamp::from_second(seconds).ok()?)));
    // Historical offsets include seconds. Dropping them from both the time and the offset keeps the instant.
    let minutes = offset.map_or(0, |offset| i64::from(offset.seconds() / 60));
    let local = seconds.checked_add(minutes * 60)?;
    write_day(local.div_euclid(DAY_SECONDS), text)?;
    text.push(b'T');
    write_time(local.rem_euclid(DAY_SECONDS), text)?;
    if nanoseconds > 0 {
        write!(text, ".{nanoseconds:09}").ok()?;
    }
    if minutes != 0 {
        let sign = if minutes < 0 { '-' } else { '+' };
        write!(text, "{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60).ok()?;
    } else if zone.is_some() {
        text.push(b'Z');
    }
    Some(())
}
