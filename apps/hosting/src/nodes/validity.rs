//! The validity period of a node certificate or the service certificate.

use client::{Action, Validity};
use itertools::Itertools;
use tasks::error::{Result, bail};

const SECONDS_PER_DAY: i64 = 24 * 3600;

/// A validity period.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct ValidityArgs {
    /// The validity period in days [default: the maximum that the service allows]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    days: Option<u32>,
    /// The first day of validity, as YYYY-MM-DD [default: today]
    #[arg(long, value_name = "DATE", value_parser = parse_date)]
    from: Option<time::Date>,
}

impl ValidityArgs {
    /// Returns the action that trusts `node`, with a certificate for this validity period.
    pub fn trust_node_action(self, node: &str) -> Result<Action> {
        Ok(Action::transition_node_to_trusted(node, self.period()?))
    }

    /// Returns the period, which must include the present, because the new certificate replaces the current one at once.
    pub fn period(self) -> Result<Validity> {
        self.period_at(client::now())
    }

    fn period_at(self, now: i64) -> Result<Validity> {
        let from = self.from.map(|date| date.midnight().assume_utc().unix_timestamp());
        let end = from.zip(self.days).map(|(from, days)| from + i64::from(days) * SECONDS_PER_DAY);
        if let Some(date) = self.from.filter(|_| from.is_some_and(|from| from > now)) {
            bail!(
                "--from {date} is in the future. The new certificate replaces the current one immediately, and \
                 clients would reject it until 00:00 UTC on that date"
            );
        }
        if end.is_some_and(|end| end <= now) {
            bail!("with these values for --from and --days, the certificate would already have expired");
        }
        Ok(from.map_or(Validity::starting_now(now, self.days), |from| Validity::new(from, self.days)))
    }
}

fn parse_date(text: &str) -> Result<time::Date, String> {
    let wrong = || format!("{text:?} is not a valid date. Use the format YYYY-MM-DD");
    let numbers = text.splitn(3, '-').filter_map(|part| part.parse::<u16>().ok());
    let (year, month, day) = numbers.collect_tuple().ok_or_else(wrong)?;
    let month = u8::try_from(month).ok().and_then(|month| time::Month::try_from(month).ok()).ok_or_else(wrong)?;
    if !(1950..2050).contains(&year) {
        return Err(format!("{text:?} must be between 1950 and 2049"));
    }
    time::Date::from_calendar_date(year.into(), month, u8::try_from(day).unwrap_or(0)).map_err(|_| wrong())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn period_must_include_the_present() {
        let validity = ValidityArgs { days: Some(90), from: Some(parse_date("2026-02-03").unwrap()) };
        let at = |date: &str| parse_date(date).unwrap().midnight().assume_utc().unix_timestamp();
        assert_eq!(validity.period_at(at("2026-02-10")).unwrap(), Validity::new(at("2026-02-03"), Some(90)));
        for (now, says) in [("2026-02-02", "in the future"), ("2026-05-04", "already have expired")] {
            assert!(validity.period_at(at(now)).unwrap_err().to_string().contains(says), "{now}");
        }
        for bad in ["2026-02-30", "2026-13-01", "2026-2", "x", "2051-01-01", "2026-01-999"] {
            assert!(parse_date(bad).is_err(), "{bad}");
        }
    }
}
