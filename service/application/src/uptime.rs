//! How much time has passed between two requests, by clocks that nobody sets.
//!
//! Windows of limits, and the time for which a request counts as repeated, must neither end nor freeze when somebody sets a clock. On the
//! same machine, the time since its start tells what has passed. Between two machines, or after a new start, only their clocks are left: a
//! wrong one then costs at most one window.

use std::fmt;

use serde_json::{Map, Value};

use crate::terms::Moment;

/// Name of the member of a record with an [`Uptime`].
const FIELD: &str = "uptime";

/// Time since a machine was started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Uptime {
    /// Identifies the start of the machine, in hexadecimal.
    pub start: String,
    /// Seconds since then, also those in which the machine was suspended.
    pub seconds: i64,
}

impl Uptime {
    fn parse(text: &str) -> Option<Self> {
        let (start, seconds) = text.split_once(' ')?;
        Some(Self {
            start: start.to_owned(),
            seconds: seconds.parse().ok()?,
        })
    }
}

impl fmt::Display for Uptime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.start, self.seconds)
    }
}

/// The point in time of a request. Records of earlier releases have no uptime.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Instant {
    pub(crate) date: Moment,
    pub(crate) uptime: Option<Uptime>,
}

impl Instant {
    /// Reads the uptime in a record that has a date.
    pub(crate) fn of_record(date: Moment, record: &Value) -> Self {
        Self::of_text(date, record.get(FIELD).and_then(Value::as_str))
    }

    /// As [`Self::of_record`], from the text of the uptime.
    pub(crate) fn of_text(date: Moment, uptime: Option<&str>) -> Self {
        let uptime = uptime.and_then(Uptime::parse);
        Self { date, uptime }
    }

    /// Adds the uptime to a record, if it is known.
    pub(crate) fn note_in(&self, record: &mut Map<String, Value>) {
        let uptime = self.uptime.as_ref();
        record.extend(uptime.map(|uptime| (FIELD.to_owned(), uptime.to_string().into())));
    }

    /// Returns the seconds since an earlier request; `None` if a clock was set back between them.
    pub(crate) fn seconds_since(&self, earlier: &Self) -> Option<i64> {
        let passed = match (&self.uptime, &earlier.uptime) {
            (Some(now), Some(then)) if now.start == then.start => now.seconds.saturating_sub(then.seconds),
            _ => self.date.0.saturating_sub(earlier.date.0),
        };
        (passed >= 0).then_some(passed)
    }

    /// Returns whether fewer seconds than these lie between two requests, also if a clock was set back between them. So what waits for a
    /// time ends although a clock was far ahead when it began.
    pub(crate) fn is_within(&self, seconds: i64, earlier: &Self) -> bool {
        let passed = self.seconds_since(earlier).or_else(|| earlier.seconds_since(self));
        passed.is_some_and(|passed| passed < seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_date_counts_on_the_same_machine() {
        let at = |date: i64, uptime: &str| Instant {
            date: Moment(date),
            uptime: Uptime::parse(uptime),
        };
        for (now, then, expected) in [
            (at(9_000_000, "ab 160"), at(100, "ab 100"), Some(60)),
            (at(50, "ab 160"), at(100, "ab 100"), Some(60)),
            (at(150, "cd 5"), at(100, "ab 100"), Some(50)),
            (at(50, "cd 5"), at(100, "ab 100"), None),
            (at(150, "ab 160"), at(100, ""), Some(50)),
        ] {
            assert_eq!(now.seconds_since(&then), expected, "{now:?} {then:?}");
        }
    }
}
