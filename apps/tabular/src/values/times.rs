//! Parses the time of day that can follow a date.

use super::{Reason, clock::MICROS_PER_SECOND, numbers::is_digits};

/// The time of day in a date value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeOfDay {
    Absent,
    /// A time without a UTC offset, which therefore cannot be converted to another time zone.
    Local,
    /// An instant, in seconds after midnight UTC on the written date. It can be negative or exceed a day.
    Instant(i64),
}

/// The clock reading in a date value, before any conversion between time zones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WrittenTime {
    /// Seconds after midnight.
    pub(super) seconds: i64,
    /// The remainder in microseconds, which never affects the date and which [`TimeOfDay::Instant`] omits.
    pub(super) micros: i64,
    /// Whether `micros` omits further digits that are not zero.
    pub(super) is_truncated: bool,
}

/// Splits a value such as `2025-01-31T12:30:00Z` or `31.01.2025, 12:30` into its date and its time of day. The clock
/// reading is `None` if it is absent or has invalid seconds.
pub(super) fn split_time(text: &str) -> Result<(&str, TimeOfDay, Option<WrittenTime>), Reason> {
    let Some((before, after)) = text.split_once(':') else {
        return Ok((text, TimeOfDay::Absent, None));
    };
    let (date, hours) = before.rsplit_once(['T', ' ']).ok_or(Reason::NoDay)?;
    let (time, written) = parse_time(hours, after).ok_or(Reason::NoDay)?;
    Ok((date.trim_end_matches([',', ' ']), time, written))
}

/// Parses a time of day, given the text on each side of its first colon.
fn parse_time(hours: &str, rest: &str) -> Option<(TimeOfDay, Option<WrittenTime>)> {
    let end = rest.find(|c: char| !c.is_ascii_digit() && !matches!(c, ':' | '.' | ','));
    let (clock, suffix) = rest.split_at_checked(end.unwrap_or(rest.len()))?;
    // Seconds never affect the date, because UTC offsets are whole minutes.
    let minutes = parse_at_most(clock.split([':', '.', ',']).next()?, 59)?;
    let hours = parse_at_most(hours, 24)?;
    let suffix = suffix.trim_start();
    let half_day = |names: [&str; 3]| names.iter().find_map(|name| suffix.strip_prefix(name));
    let (hours, zone) = match (half_day(["AM", "am", "a.m."]), half_day(["PM", "pm", "p.m."])) {
        (Some(zone), _) => (hours % 12, zone),
        (_, Some(zone)) => (hours % 12 + 12, zone),
        _ => (hours, suffix),
    };
    let time = match zone.trim_start() {
        "" => TimeOfDay::Local,
        zone => TimeOfDay::Instant((hours * 60 + minutes - parse_offset(zone)?) * 60),
    };
    let seconds = (hours * 60 + minutes) * 60;
    let micros = parse_seconds(clock.trim_start_matches(|c: char| c.is_ascii_digit()));
    Some((time, micros.map(|(micros, is_truncated)| WrittenTime { seconds, micros, is_truncated })))
}

/// Parses the text after the minutes, such as `:05.25`, as microseconds. Also returns whether that omits any digits.
fn parse_seconds(text: &str) -> Option<(i64, bool)> {
    if text.is_empty() {
        return Some((0, false));
    }
    let text = text.strip_prefix(':')?;
    // SQL Server puts a colon before the milliseconds.
    let (seconds, fraction) = text.split_once(['.', ',', ':']).unwrap_or((text, ""));
    let seconds = parse_at_most(seconds, 60).filter(|_| is_digits(fraction))?;
    let is_truncated = fraction.bytes().skip(6).any(|digit| digit != b'0');
    Some((seconds * MICROS_PER_SECOND + leading_digits(fraction, 6), is_truncated))
}

/// Returns the first `count` decimal places of a fraction as an integer.
pub(super) fn leading_digits(fraction: &str, count: usize) -> i64 {
    let digits = fraction.chars().filter_map(|digit| digit.to_digit(10));
    let padded = digits.chain(std::iter::repeat(0)).take(count);
    padded.fold(0, |number, digit| number * 10 + i64::from(digit))
}

/// Parses a UTC offset such as `Z`, `UTC`, `-08:00` or `GMT+1`, in minutes. Other abbreviations are rejected, because
/// several time zones share names such as `CST` and `IST`.
fn parse_offset(text: &str) -> Option<i64> {
    let after_name = ["UTC", "GMT", "Z"].iter().find_map(|name| text.strip_prefix(name));
    if after_name == Some("") {
        return Some(0);
    }
    // Go and Java add the zone's name after the offset, as in `+0100 CET` and `+01:00[Europe/Berlin]`.
    let offset = after_name.unwrap_or(text).split([' ', '[']).next()?;
    let (sign, digits) = offset.split_at_checked(1)?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let minutes = parse_at_most(hours, 23)? * 60 + parse_at_most(minutes, 59)?;
    match sign {
        "+" => Some(minutes),
        "-" => Some(-minutes),
        _ => None,
    }
}

/// Parses a number of one or two digits.
pub(super) fn parse_at_most(text: &str, most: i64) -> Option<i64> {
    let number = text.parse().ok().filter(|number| *number <= most);
    number.filter(|_| text.len() <= 2 && is_digits(text))
}
