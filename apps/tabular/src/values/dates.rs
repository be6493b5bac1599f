//! Parses dates in the formats that people and spreadsheets use.

use time::{Date, Month};

use super::Reason;
use crate::DateForm;

/// Two-digit years from this value upwards are in the 1900s, unless the column's range determines the century (as in
/// POSIX `strptime`).
const CENTURY_PIVOT: i32 = 69;

/// A date as written in a file, whose year may lack a century.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WrittenDay {
    year: i32,
    has_century: bool,
    month: Month,
    day: u8,
}

impl WrittenDay {
    /// Parses a date, ignoring any time of day that follows it.
    pub(crate) fn read(text: &str, form: Option<DateForm>) -> Result<Self, Reason> {
        let text = without_time(text);
        if let Some((year, month, day)) = split_compact_date(text) {
            return Self::new(year, month, day);
        }
        let separator = text.chars().find(|c| !c.is_ascii_alphanumeric()).ok_or(Reason::NoDay)?;
        if !matches!(separator, '-' | '/' | '.' | ' ') {
            return Err(Reason::NoDay);
        }
        let mut parts = text.split(separator);
        let (Some(first), Some(second), Some(third), None) = (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(Reason::NoDay);
        };
        if first.len() == 4 {
            return Self::new(first, second, third);
        }
        let is_named = second.bytes().all(|byte| byte.is_ascii_alphabetic());
        if separator == '.' || is_named {
            return Self::new(third, second, first);
        }
        let day_first = Self::new(third, second, first);
        let month_first = Self::new(third, first, second);
        match (form, day_first, month_first) {
            (Some(DateForm::DayFirst), day, _) | (Some(DateForm::MonthFirst), _, day) => day,
            (None, Ok(day), Ok(other)) if day == other => Ok(day),
            (None, Ok(_), Ok(_)) => Err(Reason::DayTwoWays),
            (None, Ok(day), Err(_)) | (None, Err(_), Ok(day)) => Ok(day),
            (None, Err(why), Err(_)) => Err(why),
        }
    }

    fn new(year: &str, month: &str, day: &str) -> Result<Self, Reason> {
        let number = |text: &str| -> Option<u8> {
            let is_short = (1..=2).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
            is_short.then(|| text.parse().ok())?
        };
        let is_year = matches!(year.len(), 2 | 4) && year.bytes().all(|byte| byte.is_ascii_digit());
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
        };
        read.with_default_century().map(|_| read)
    }

    fn in_year(self, year: i32) -> Result<Date, Reason> {
        Date::from_calendar_date(year, self.month, self.day).map_err(|_| Reason::NoDay)
    }

    /// Returns the date, using the default century for a two-digit year.
    pub(crate) fn with_default_century(self) -> Result<Date, Reason> {
        let century = match self.has_century {
            true => 0,
            false if self.year >= CENTURY_PIVOT => 1900,
            false => 2000,
        };
        self.in_year(century + self.year)
    }

    /// Returns the date if it lies within the given range. The range determines the century of a two-digit year.
    pub(crate) fn within(self, least: Date, most: Date) -> Result<Date, Reason> {
        let is_inside = |day: &Date| (least..=most).contains(day);
        if self.has_century {
            return self
                .in_year(self.year)
                .and_then(|day| is_inside(&day).then_some(day).ok_or(Reason::DayOutside));
        }
        let centuries = [1900, 2000].map(|century| self.in_year(century + self.year).ok().filter(is_inside));
        match centuries {
            [Some(_), Some(_)] => Err(Reason::DayTwoWays),
            [Some(day), None] | [None, Some(day)] => Ok(day),
            [None, None] => Err(Reason::DayOutside),
        }
    }
}

/// Splits a compact date such as `20250131` into year, month and day.
fn split_compact_date(text: &str) -> Option<(&str, &str, &str)> {
    let is_compact = text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_digit());
    let (year, rest) = text.split_at_checked(4).filter(|_| is_compact)?;
    let (month, day) = rest.split_at_checked(2)?;
    Some((year, month, day))
}

/// Strips the time of day from a value such as `2025-01-31T12:30:00Z` or `31.01.2025, 12:30`.
fn without_time(text: &str) -> &str {
    let is_time_byte = |byte: u8| byte.is_ascii_digit() || b"T :.,+-ZAPMapm".contains(&byte);
    let mut days = text.match_indices(['T', ' ']).filter_map(|(at, _)| {
        let (day, time) = text.split_at(at);
        let day = day.trim_end_matches(',');
        let is_day = day.ends_with(|c: char| c.is_ascii_digit());
        (is_day && time.contains(':') && time.bytes().all(is_time_byte)).then_some(day)
    });
    days.next().unwrap_or(text)
}

/// Parses an English month name or its three-letter abbreviation.
fn named_month(text: &str) -> Option<Month> {
    let mut months = (1..=12).filter_map(|number| Month::try_from(number).ok());
    months.find(|month| {
        let name = month.to_string();
        let short = name.get(..3).unwrap_or(&name);
        name.eq_ignore_ascii_case(text) || short.eq_ignore_ascii_case(text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_parses_only_if_unambiguous() {
        let read = |text, form| {
            WrittenDay::read(text, form)
                .and_then(WrittenDay::with_default_century)
                .map(|day| day.to_string())
        };
        for text in [
            "2025-01-31",
            "2025-01-31 00:00:00",
            "2025-01-31T23:59:59.5+01:00",
            "2025/1/31",
            "20250131",
            "31.01.2025",
            "31.1.25",
            "31.01.2025, 12:30",
            "31/01/2025",
            "1/31/2025 12:30 PM",
            "31-JAN-25",
            "31 January 2025",
        ] {
            assert_eq!(read(text, None).as_deref(), Ok("2025-01-31"), "{text}");
        }
        assert_eq!(read("01/02/2025", None), Err(Reason::DayTwoWays));
        assert_eq!(
            read("01/02/2025", Some(DateForm::DayFirst)).as_deref(),
            Ok("2025-02-01")
        );
        assert_eq!(
            read("01/02/2025", Some(DateForm::MonthFirst)).as_deref(),
            Ok("2025-01-02")
        );
        assert_eq!(read("02/02/2025", None).as_deref(), Ok("2025-02-02"));
        for text in [
            "45688",
            "2025-02-30",
            "31.01.",
            "31.01.2025 x",
            "soon",
            "1.2.3.4",
            "13/13/2025",
            "２025-01-31",
        ] {
            assert_eq!(read(text, None), Err(Reason::NoDay), "{text}");
        }
    }

    #[test]
    fn range_determines_century() {
        let day = |year, month: u8| Date::from_calendar_date(year, Month::try_from(month).unwrap(), 1).unwrap();
        let born = WrittenDay::read("01.05.31", None).unwrap();
        assert_eq!(born.within(day(1920, 1), day(2010, 1)), Ok(day(1931, 5)));
        assert_eq!(born.within(day(1920, 1), day(2040, 1)), Err(Reason::DayTwoWays));
        assert_eq!(born.within(day(1940, 1), day(2010, 1)), Err(Reason::DayOutside));
    }
}
