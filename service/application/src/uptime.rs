//! Measures the time between two requests in a way that is unaffected by changes to the wall clock.
//!
//! Rate limit windows and the retry window must neither end early nor freeze when the clock is changed. On one machine,
//! the uptime gives the elapsed time. Across machines or reboots only the wall clocks are available, and a wrong clock
//! then costs at most one window.

use protocol::JsonFields;
use serde_json::{Map, Value};

use crate::terms::Moment;

const FIELD: &str = "uptime";

/// The format level from which rate limits have an allowance, postdated tickets are voided (D178), and a request can be
/// remembered in any slot of its group (D200).
pub(crate) const LEVEL: u64 = 8;

/// The difference between two clocks beyond which one of them is wrong, in seconds.
pub(crate) const MAX_SKEW: u32 = 300;

/// The time since a machine booted.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{start} {seconds}")]
pub struct Uptime {
    /// A hex-encoded ID that identifies this boot of the machine.
    pub start: String,
    /// Seconds since boot, including any time for which the machine was suspended.
    pub seconds: i64,
}

impl Uptime {
    fn parse(text: &str) -> Option<Self> {
        let (start, seconds) = text.split_once(' ')?;
        Some(Self { start: start.to_owned(), seconds: seconds.parse().ok()? })
    }
}

/// The point in time of a request: its date and, if known, the machine's uptime. Records from older versions of cgs
/// have no uptime.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Instant {
    pub(crate) date: Moment,
    pub(crate) uptime: Option<Uptime>,
}

impl Instant {
    /// Creates an instant from `date` and the uptime stored in `record`.
    pub(crate) fn from_record(date: Moment, record: &Value) -> Self {
        Self::from_date_and_uptime(date, record.text(FIELD))
    }

    /// Creates an instant from `date` and a serialised uptime.
    pub(crate) fn from_date_and_uptime(date: Moment, uptime: Option<&str>) -> Self {
        let uptime = uptime.and_then(Uptime::parse);
        Self { date, uptime }
    }

    /// Adds the uptime to `record`, if it is known.
    pub(crate) fn add_uptime_to(&self, record: &mut Map<String, Value>) {
        let uptime = self.uptime.as_ref();
        record.extend(uptime.map(|uptime| (FIELD.to_owned(), uptime.to_string().into())));
    }

    /// Returns the seconds elapsed since `earlier`, or `None` if a clock was set back in between.
    pub(crate) fn seconds_since(&self, earlier: &Self) -> Option<i64> {
        let passed = match (&self.uptime, &earlier.uptime) {
            (Some(now), Some(then)) if now.start == then.start => now.seconds.saturating_sub(then.seconds),
            _ => self.date.0.saturating_sub(earlier.date.0),
        };
        (passed >= 0).then_some(passed)
    }

    /// Returns whether the two instants are less than `seconds` apart, in either direction. A timeout therefore still
    /// expires if the clock was far ahead when it started and has since been set back.
    pub(crate) fn is_within(&self, seconds: i64, earlier: &Self) -> bool {
        let passed = self.seconds_since(earlier).or_else(|| earlier.seconds_since(self));
        passed.is_some_and(|passed| passed < seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elapsed_time_uses_uptime_within_same_boot() {
        let at = |date: i64, uptime: &str| Instant { date: Moment(date), uptime: Uptime::parse(uptime) };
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
