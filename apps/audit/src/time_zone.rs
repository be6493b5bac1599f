//! The time zone in which a report shows times.

use crate::formatting::display_time;

/// The time zone in which a report shows times to people. Defaults to UTC.
#[derive(Debug, Clone)]
pub struct TimeZone(jiff::tz::TimeZone);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown time zone {0:?}. Use a name such as Europe/Berlin or UTC")]
pub struct UnknownTimeZone(String);

impl Default for TimeZone {
    fn default() -> Self {
        Self(jiff::tz::TimeZone::UTC)
    }
}

impl TimeZone {
    /// Looks up a time zone by its IANA name, such as `Europe/Berlin`.
    ///
    /// # Errors
    /// Fails if the name is unknown.
    pub fn named(name: &str) -> Result<Self, UnknownTimeZone> {
        let zone = jiff::tz::TimeZone::get(name);
        zone.map(Self).map_err(|_| UnknownTimeZone(name.to_owned()))
    }

    /// Converts a UTC time from the report, such as `2027-07-01 10:00:00 UTC`, to this time zone for display. Returns
    /// `None` if `time` is not a UTC time.
    pub fn shown(&self, time: &str) -> Option<String> {
        let of_text = time.strip_suffix(" UTC").map(|time| time.replacen(' ', "T", 1) + "Z");
        let time = of_text.as_deref().or_else(|| Some(time).filter(|time| time.ends_with('Z')))?;
        let time: jiff::Timestamp = time.parse().ok()?;
        let time = time.to_zoned_datetime(self.0.clone());
        Some(time.strftime("%Y-%m-%d %H:%M:%S %Z").to_string())
    }

    /// Like [`Self::shown`], for a time that the report may lack.
    pub(crate) fn when(&self, time: &Option<String>) -> String {
        let time = time.as_deref();
        time.map_or_else(|| "an unknown date".into(), |time| self.shown(time).unwrap_or_else(|| display_time(time)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_in_chosen_time_zone() {
        let berlin = TimeZone::named("Europe/Berlin").unwrap();
        for time in ["2027-07-01T10:00:00Z", "2027-07-01 10:00:00 UTC"] {
            assert_eq!(berlin.shown(time).as_deref(), Some("2027-07-01 12:00:00 CEST"));
            assert_eq!(TimeZone::default().shown(time).as_deref(), Some("2027-07-01 10:00:00 UTC"));
        }
        assert_eq!(berlin.shown("2027, UTC"), None);
        assert!(TimeZone::named("Europe/Atlantis").unwrap_err().to_string().contains("Europe/Berlin"));
    }
}
