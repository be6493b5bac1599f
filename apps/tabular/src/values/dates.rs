//! Parses dates in the formats that people and spreadsheets use.

use jiff::{Timestamp, tz::TimeZone};
use time::{Date, Month, OffsetDateTime};

use super::{
    Reason,
    clock::{Clock, MICROS_PER_SECOND, SECONDS_PER_DAY},
    numbers::is_digits,
    times::{TimeOfDay, WrittenTime, leading_digits, parse_at_most, split_time},
};
use crate::DateForm;

/// The spreadsheet serial number of 1970-01-01.
const UNIX_EPOCH_SERIAL: i64 = 25_569;
/// The serial number of 1900-03-01. Excel and LibreOffice disagree about earlier dates.
const MIN_SERIAL: i64 = 61;
const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// A date as written in a file, whose year may lack a century.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WrittenDay {
    /// The year as written, which is below 100 if it has no century.
    pub(crate) year: i32,
    pub(crate) has_century: bool,
    month: Month,
    pub(crate) day: u8,
    pub(crate) time: TimeOfDay,
    reading: Option<WrittenTime>,
    /// The format in which the date was read, unless the text is self-explanatory, as `2025-01-31` is.
    pub(crate) form: Option<DateForm>,
}

impl WrittenDay {
    /// Parses a date and any time of day that follows it.
    pub(crate) fn read(text: &str, form: Option<DateForm>) -> Result<Self, Reason> {
        if let Some(form) = form.filter(|form| form.is_number())
            && let Some((number, fraction)) = split_number(text)
        {
            return Self::from_number(number, fraction, form).ok_or(Reason::NoDay);
        }
        Self::read_canonical(text.as_bytes()).map_or_else(|| Self::read_text(text, form), Ok)
    }

    /// Reads the most common notations quickly: `2025-01-31`, and `2025-01-31T12:30:00` with an optional `Z`.
    fn read_canonical(text: &[u8]) -> Option<Self> {
        let pair = |tens: u8, ones: u8| {
            (tens.is_ascii_digit() && ones.is_ascii_digit()).then(|| (tens - b'0') * 10 + (ones - b'0'))
        };
        let (&[c1, c2, y1, y2, b'-', m1, m2, b'-', d1, d2], rest) = text.split_first_chunk()? else {
            return None;
        };
        let (time, reading) = match *rest {
            [] => (TimeOfDay::Absent, None),
            [b'T' | b' ', h1, h2, b':', m1, m2, b':', s1, s2, ref zone @ ..] if matches!(zone, [] | [b'Z']) => {
                let at_most = |tens, ones, most| pair(tens, ones).filter(|number| *number <= most).map(i64::from);
                let seconds = (at_most(h1, h2, 23)? * 60 + at_most(m1, m2, 59)?) * 60;
                let reading =
                    WrittenTime { seconds, micros: at_most(s1, s2, 59)? * MICROS_PER_SECOND, is_truncated: false };
                let time = if zone.is_empty() { TimeOfDay::Local } else { TimeOfDay::Instant(seconds) };
                (time, Some(reading))
            }
            _ => return None,
        };
        let read = Self {
            year: i32::from(pair(c1, c2)?) * 100 + i32::from(pair(y1, y2)?),
            has_century: true,
            month: Month::December.nth_next(pair(m1, m2).filter(|month| (1..=12).contains(month))?),
            day: pair(d1, d2)?,
            time,
            reading,
            form: None,
        };
        read.date(0, None).map(|_| read)
    }

    fn read_text(text: &str, form: Option<DateForm>) -> Result<Self, Reason> {
        let (text, time, reading) = split_time(text)?;
        let day = Self::read_date(without_weekday(text), form)?;
        Ok(Self { time, reading, ..day })
    }

    fn read_date(text: &str, form: Option<DateForm>) -> Result<Self, Reason> {
        if let Some((year, month, day)) = split_compact_date(text) {
            return Self::new(year, month, day, None);
        }
        let [first, second, third] = split_date(text).ok_or(Reason::NoDay)?;
        if !is_digits(first) {
            return Self::new(third, first, without_ordinal(second), None);
        }
        if first.len() == 4 {
            return Self::new(first, second, third, None);
        }
        if form == Some(DateForm::YearFirst) {
            return Self::new(first, second, third, form);
        }
        if !is_digits(second) {
            return Self::new(third, second, first, None);
        }
        let day_first = Self::new(third, second, first, Some(DateForm::DayFirst));
        if text.contains('.') {
            return day_first;
        }
        let month_first = Self::new(third, first, second, Some(DateForm::MonthFirst));
        match (form, day_first, month_first) {
            (Some(DateForm::DayFirst), day, _) | (Some(DateForm::MonthFirst), _, day) => day,
            (_, Ok(day), Ok(other)) if day.day == other.day => Ok(Self { form: None, ..day }),
            (_, Ok(_), Ok(_)) => Err(Reason::DayTwoWays),
            (_, Ok(day), Err(_)) | (_, Err(_), Ok(day)) => Ok(day),
            (_, Err(why), Err(_)) => Err(why),
        }
    }

    fn new(year: &str, month: &str, day: &str, form: Option<DateForm>) -> Result<Self, Reason> {
        let number = |text: &str| parse_at_most(text, 31).and_then(|number| u8::try_from(number).ok());
        let is_year = matches!(year.len(), 2 | 4) && is_digits(year);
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
            time: TimeOfDay::Absent,
            reading: None,
            form,
        };
        read.date(2000, None).map(|_| read).ok_or(Reason::NoDay)
    }

    /// Interprets a Unix time or a spreadsheet's serial number.
    fn from_number(number: i64, fraction: &str, form: DateForm) -> Option<Self> {
        let seconds = match form {
            DateForm::SpreadsheetSerial if number < MIN_SERIAL => return None,
            DateForm::SpreadsheetSerial => (number - UNIX_EPOCH_SERIAL).checked_mul(SECONDS_PER_DAY)?,
            DateForm::UnixMilliseconds => number.div_euclid(1000),
            _ => number,
        };
        let date = OffsetDateTime::from_unix_timestamp(seconds).ok()?.date();
        Some(Self {
            year: date.year(),
            has_century: true,
            month: date.month(),
            day: date.day(),
            time: match form {
                DateForm::SpreadsheetSerial => TimeOfDay::Absent,
                _ => TimeOfDay::Instant(seconds.rem_euclid(SECONDS_PER_DAY)),
            },
            reading: time_in_number(number, fraction, form),
            form: Some(form),
        })
    }

    /// Returns whether the date is in the year that databases use for a period without an end.
    pub(crate) fn is_never(self) -> bool {
        self.year == 9999
    }

    /// Returns whether databases use this date for "never" or "unknown".
    pub(crate) fn is_placeholder(self) -> bool {
        let date = (self.year, u8::from(self.month), self.day);
        self.has_century && matches!(date, (1 | 1900, 1, 1) | (1899, 12, 30) | (9999, 12, 31))
    }

    /// Returns the time of day, if it is known. The arguments are the same as for [`Self::date`].
    pub(crate) fn clock(self, century: i32, zone: Option<&TimeZone>) -> Option<Clock> {
        let reading = self.reading?;
        let clock = match (self.time, zone) {
            (TimeOfDay::Instant(seconds), Some(zone)) => {
                let midnight = self.date(century, None)?.midnight().assume_utc();
                Clock::in_zone(midnight.unix_timestamp() + seconds, zone)?
            }
            _ => Clock::from_seconds(reading.seconds),
        };
        Some(clock.plus(reading.micros))
    }

    /// Returns the date. `century` is added to a two-digit year, and an instant is converted to `zone` if one is given.
    pub(crate) fn date(self, century: i32, zone: Option<&TimeZone>) -> Option<Date> {
        let year = self.year + if self.has_century { 0 } else { century };
        let date = Date::from_calendar_date(year, self.month, self.day).ok()?;
        let (TimeOfDay::Instant(seconds), Some(zone)) = (self.time, zone) else {
            return Some(date);
        };
        let instant = date.midnight().assume_utc().unix_timestamp() + seconds;
        let offset = zone.to_offset(Timestamp::from_second(instant).ok()?).seconds();
        let local = OffsetDateTime::from_unix_timestamp(instant + i64::from(offset));
        local.ok().map(OffsetDateTime::date)
    }

    /// Returns the microseconds since 1970, which are in UTC for an instant. Returns `None` for invalid seconds and for
    /// a leap second, which such a count cannot express.
    pub(crate) fn unix_micros(self, century: i32) -> Option<i64> {
        let midnight = self.date(century, None)?.midnight().assume_utc().unix_timestamp();
        let (seconds, micros) = match (self.time, self.reading) {
            (TimeOfDay::Absent, _) => (0, 0),
            (TimeOfDay::Local, Some(reading)) => (reading.seconds, reading.micros),
            (TimeOfDay::Instant(seconds), Some(reading)) => (seconds, reading.micros),
            (_, None) => return None,
        };
        (micros < 60 * MICROS_PER_SECOND).then_some((midnight + seconds) * MICROS_PER_SECOND + micros)
    }

    /// Makes the fraction of a spreadsheet's serial number a local time.
    pub(crate) fn with_fraction_as_time(mut self) -> Self {
        if self.time == TimeOfDay::Absent && self.reading.is_some_and(|time| time.seconds + time.micros > 0) {
            self.time = TimeOfDay::Local;
        }
        self
    }

    /// Returns whether the time is more precise than a microsecond.
    pub(crate) fn is_truncated(self) -> bool {
        self.reading.is_some_and(|reading| reading.is_truncated)
    }

    /// Returns whether the value is an instant with an offset other than zero.
    pub(crate) fn has_offset(self) -> bool {
        matches!((self.time, self.reading), (TimeOfDay::Instant(utc), Some(reading)) if utc != reading.seconds)
    }

    /// Returns the date if it lies within the given range. The range determines the century of a two-digit year.
    pub(crate) fn within(self, least: Date, most: Date, zone: Option<&TimeZone>) -> Result<Date, Reason> {
        let inside = |century| self.date(century, zone).filter(|day| (least..=most).contains(day));
        if self.has_century {
            return inside(0).ok_or(Reason::DayOutside);
        }
        match [1900, 2000].map(inside) {
            [Some(_), Some(_)] => Err(Reason::CenturyTwoWays),
            [Some(day), None] | [None, Some(day)] => Ok(day),
            [None, None] => Err(Reason::DayOutside),
        }
    }
}

/// Appends a date whose year has at most four digits.
pub(crate) fn write_date(date: Date, text: &mut Vec<u8>) {
    let (year, month, day) = date.to_calendar_date();
    let [[c1, c2], [y1, y2], [m1, m2], [d1, d2]] =
        [(year / 100) as u8, (year % 100) as u8, month.into(), day].map(two_digits);
    text.extend([c1, c2, y1, y2, b'-', m1, m2, b'-', d1, d2]);
}

pub(crate) fn two_digits(number: u8) -> [u8; 2] {
    [b'0' + number / 10, b'0' + number % 10]
}

/// Splits a plain number into its integer part and the digits of its fraction.
fn split_number(text: &str) -> Option<(i64, &str)> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    Some((whole.parse().ok()?, fraction)).filter(|_| is_digits(fraction))
}

/// Returns the time of day in a Unix time or a spreadsheet's serial number.
fn time_in_number(number: i64, fraction: &str, form: DateForm) -> Option<WrittenTime> {
    // The fraction of a negative number counts backwards, and could leave the date that the integer part specifies.
    if number < 0 && fraction.contains(|digit| digit != '0') {
        return None;
    }
    let (seconds, micros) = match form {
        DateForm::SpreadsheetSerial => {
            // A fraction of a day is inexact, so round it to the milliseconds that spreadsheets support.
            let millis = (leading_digits(fraction, 12) * SECONDS_PER_DAY + 500_000_000) / 1_000_000_000;
            (millis / 1000, millis % 1000 * 1000)
        }
        DateForm::UnixMilliseconds => (
            number.div_euclid(1000).rem_euclid(SECONDS_PER_DAY),
            number.rem_euclid(1000) * 1000 + leading_digits(fraction, 3),
        ),
        _ => (number.rem_euclid(SECONDS_PER_DAY), leading_digits(fraction, 6)),
    };
    Some(WrittenTime { seconds, micros, is_truncated: false })
}

/// Splits a compact date such as `20250131` into year, month and day.
fn split_compact_date(text: &str) -> Option<(&str, &str, &str)> {
    let is_compact = text.len() == 8 && is_digits(text);
    let (year, rest) = text.split_at_checked(4).filter(|_| is_compact)?;
    let (month, day) = rest.split_at_checked(2)?;
    Some((year, month, day))
}

/// Splits a date into its three parts. Unless the month is named, as in `Jan. 2, 2023`, both separators must be equal.
fn split_date(text: &str) -> Option<[&str; 3]> {
    let separator = text.chars().find(|c| !c.is_ascii_alphanumeric())?;
    if !matches!(separator, '-' | '/' | '.' | ' ') {
        return None;
    }
    let is_named = text.contains(|c: char| c.is_ascii_alphabetic());
    let parts = text.split(|c| c == separator || (is_named && matches!(c, ' ' | ',' | '.')));
    let mut parts = parts.filter(|part| !is_named || !part.is_empty());
    let three = [parts.next()?, parts.next()?, parts.next()?];
    parts.next().is_none().then_some(three)
}

fn without_weekday(text: &str) -> &str {
    match text.split_once(", ") {
        Some((first, date)) if WEEKDAYS.iter().any(|weekday| abbreviates(first, weekday)) => date,
        _ => text,
    }
}

fn without_ordinal(day: &str) -> &str {
    let mut endings = ["st", "nd", "rd", "th"].iter();
    endings.find_map(|ending| day.strip_suffix(ending)).unwrap_or(day)
}

/// Parses an English month name or its abbreviation.
fn named_month(text: &str) -> Option<Month> {
    let mut months = (1..=12).filter_map(|number| Month::try_from(number).ok());
    months.find(|month| abbreviates(text, &month.to_string()))
}

/// Returns whether `text` is `name`, or at least its first three letters.
fn abbreviates(text: &str, name: &str) -> bool {
    text.len() >= 3 && name.get(..text.len()).is_some_and(|start| start.eq_ignore_ascii_case(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, form: Option<DateForm>, zone: Option<&TimeZone>) -> Result<String, Reason> {
        Ok(WrittenDay::read(text, form)?.date(2000, zone).unwrap().to_string())
    }

    #[test]
    fn date_parses_only_if_unambiguous() {
        for text in [
            "2025-01-31",
            "2025-01-31 00:00:00",
            "2025-01-31T23:59:59.5+01:00",
            "2025-01-31 23:59:59.123456 UTC",
            "2025/1/31",
            "20250131",
            "31.01.2025",
            "31.1.25",
            "31.01.2025, 12:30",
            "31/01/2025",
            "1/31/2025 12:30 PM",
            "31-JAN-25",
            "31 January 2025",
            "Jan 31, 2025",
            "January 31st, 2025 1:05 pm",
            "Fri, 31 Jan 2025 10:00:00 GMT",
        ] {
            assert_eq!(read(text, None, None).as_deref(), Ok("2025-01-31"), "{text}");
        }
        assert_eq!(read("01/02/2025", None, None), Err(Reason::DayTwoWays));
        for (text, form, expected) in [
            ("02/02/2025", None, "2025-02-02"),
            ("01/02/2025", Some(DateForm::DayFirst), "2025-02-01"),
            ("01/02/2025", Some(DateForm::MonthFirst), "2025-01-02"),
            ("25-01-02", Some(DateForm::YearFirst), "2025-01-02"),
            ("45688", Some(DateForm::SpreadsheetSerial), "2025-01-31"),
            ("45688,99", Some(DateForm::SpreadsheetSerial), "2025-01-31"),
            ("2025-01-31", Some(DateForm::SpreadsheetSerial), "2025-01-31"),
            ("1738367999", Some(DateForm::UnixSeconds), "2025-01-31"),
            ("1738368000000", Some(DateForm::UnixMilliseconds), "2025-02-01"),
            ("-1", Some(DateForm::UnixMilliseconds), "1969-12-31"),
        ] {
            assert_eq!(read(text, form, None).as_deref(), Ok(expected), "{text}");
        }
        for text in [
            "45688",
            "2025-02-30",
            "31.01.",
            "31.01.2025 x",
            "2025-01-31 10:00 CST",
            "2025-01-31 25:00",
            "soon",
            "1.2.3.4",
            "13/13/2025",
            "２025-01-31",
        ] {
            assert_eq!(read(text, None, None), Err(Reason::NoDay), "{text}");
        }
    }

    #[test]
    fn instant_is_converted_to_time_zone() {
        let pacific = TimeZone::posix("PST8PDT,M3.2.0,M11.1.0").unwrap();
        for (text, in_utc, in_pacific) in [
            ("2025-03-01T02:00Z", "2025-03-01", "2025-02-28"),
            ("2025-02-28T19:00:00-08:00", "2025-03-01", "2025-02-28"),
            ("2/28/2025 7:00 PM -0800", "2025-03-01", "2025-02-28"),
            ("2025-01-01 05:15:00+05:30", "2024-12-31", "2024-12-31"),
            ("2025-01-15 07:30:00 +0000 UTC", "2025-01-15", "2025-01-14"),
            ("2025-07-15 07:30:00+00", "2025-07-15", "2025-07-15"),
            ("2025-03-01 02:00", "2025-03-01", "2025-03-01"),
        ] {
            assert_eq!(read(text, None, Some(&TimeZone::UTC)).as_deref(), Ok(in_utc), "{text}");
            assert_eq!(read(text, None, Some(&pacific)).as_deref(), Ok(in_pacific), "{text}");
        }
    }

    #[test]
    fn fast_path_agrees_with_general_parser() {
        for date in ["2024-02-29", "2025-02-29", "0000-01-01", "9999-12-31", "2025-13-01", "2025-1x-01"] {
            for time in ["", "T00:00:00", " 23:59:59Z", "T24:00:00", "T10:60:00", "T23:59:60Z", "T10:00:00z"] {
                let text = format!("{date}{time}");
                assert_eq!(WrittenDay::read(&text, None), WrittenDay::read_text(&text, None), "{text}");
            }
        }
    }

    #[test]
    fn range_determines_century() {
        let day = |year, month: u8| Date::from_calendar_date(year, Month::try_from(month).unwrap(), 1).unwrap();
        let born = WrittenDay::read("01.05.31", None).unwrap();
        let within = |first, last| born.within(day(first, 1), day(last, 1), None);
        assert_eq!(within(1920, 2010), Ok(day(1931, 5)));
        assert_eq!(within(1920, 2040), Err(Reason::CenturyTwoWays));
        assert_eq!(within(1940, 2010), Err(Reason::DayOutside));
    }
}
