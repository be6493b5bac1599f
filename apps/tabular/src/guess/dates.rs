//! Proposes a date column's century, time zone, range and time of day.

mod periods;

use jiff::tz::TimeZone;

pub(super) use self::periods::propose_period_ends;
use super::{columns::SourceColumn, ranges::Histogram, topics};
use crate::{
    Column, DateForm, LeftOut, MIN_PEOPLE,
    description::UTC,
    tally::{PersonHash, Tally},
    values::{Clock, ClockCensus, TimeOfDay, WrittenDay},
};

/// A gap of more than this many years between two-digit years indicates that the wrong century separates them.
const CENTURY_GAP: i64 = 50;
/// How many years ahead a two-digit year can lie: in general, and in a column of expiry or due dates.
const YEARS_AHEAD: i64 = 15;
const DEADLINE_YEARS_AHEAD: i64 = 40;

#[derive(Debug, Default)]
pub(super) struct DateStatistics {
    /// The years with the year last and with the year first. A two-digit year is reduced by 100, so that it is negative.
    years: [Histogram; 2],
    has_instants: bool,
    /// The times of day as written. A date without a time counts as midnight.
    clocks: ClockCensus,
    /// The people who have a time other than midnight.
    timed: Tally,
}

impl DateStatistics {
    /// Adds a date as it is read with the year last, and with the year first.
    pub(super) fn add(&mut self, days: [Option<WrittenDay>; 2], person: Option<PersonHash>) {
        let Some(day) = days.into_iter().flatten().next() else { return };
        self.has_instants |= matches!(day.time, TimeOfDay::Instant(_));
        let clock = day.clock(2000, None).unwrap_or(Clock::MIDNIGHT);
        self.clocks.add(clock);
        let Some(person) = person else { return };
        if clock != Clock::MIDNIGHT {
            self.timed.add(person);
        }
        for (years, day) in self.years.iter_mut().zip(days) {
            let Some(day) = day else { continue };
            // The range includes the following year, so it fits both UTC and the time zone of the file.
            let in_utc = (day.day == 1).then(|| day.date(2000, Some(&TimeZone::UTC))).flatten();
            let year = in_utc.map_or(day.year, |date| date.year().min(day.year));
            years.add(i64::from(if day.has_century { year } else { day.year - 100 }), person);
        }
    }

    pub(super) fn propose(
        &self,
        written: Option<DateForm>,
        source: &SourceColumn<'_>,
        missing: Vec<String>,
    ) -> Result<Column, LeftOut> {
        let years = self.range(written, source).or_else(|| periods::default_years(source.name));
        let (first, last) = years.ok_or(LeftOut::FewPeople)?;
        let fixed = if self.has_instants { self.clocks.fixed_in_some_zone() } else { self.clocks.fixed() };
        Ok(Column::Date {
            least: format!("{first:04}-01-01"),
            most: format!("{last:04}-12-31"),
            clamp: true,
            from: source.from(),
            written,
            // Always propose the same time zone, so that the dates in different parties' tables are comparable.
            time_zone: self.has_instants.then(|| UTC.to_owned()),
            // The times must vary, and enough people must have them for the description to say so.
            time: fixed.is_none() && self.timed.people() >= MIN_PEOPLE && !topics::suggests_births(source.name),
            open_ended: false,
            missing,
        })
    }

    /// Returns the first and last year of the proposed range. During conversion, the range determines the century of
    /// two-digit years, so it then spans at most 100 years.
    fn range(&self, written: Option<DateForm>, source: &SourceColumn<'_>) -> Option<(i64, i64)> {
        let [year_last, year_first] = &self.years;
        let histogram = if written == Some(DateForm::YearFirst) { year_first } else { year_last };
        let short_years: Vec<i64> = histogram.buckets().filter(|year| *year < 0).collect();
        if short_years.is_empty() {
            return histogram.years();
        }
        let latest = latest_year(&short_years, source.name, source.this_year);
        let full_year = |year| if year < 0 { year_up_to(latest, year) } else { year };
        let (first, last) = Histogram::default().with(histogram, full_year).years()?;
        // Leave no room for later dates in a long range, because the room would capture the earliest dates.
        let last = if latest - first > CENTURY_GAP { last.min(latest) } else { last };
        Some((first.max(last - 99), last)).filter(|(first, last)| first <= last)
    }
}

/// Returns the latest year that one of a column's two-digit years can mean. By default, no date is in the future.
fn latest_year(short_years: &[i64], name: &str, this_year: i64) -> i64 {
    if topics::suggests_deadlines(name) {
        return this_year + DEADLINE_YEARS_AHEAD;
    }
    let mut years: Vec<i64> = short_years.iter().map(|year| year_up_to(this_year, *year)).collect();
    years.sort_unstable();
    // A run of consecutive years that includes next year has been torn apart, and belongs in a single century.
    let is_torn = years.first() == Some(&(this_year - 99)) && years.last() == Some(&this_year);
    let mut neighbours = years.iter().zip(years.iter().skip(1));
    match neighbours.find(|(before, after)| is_torn && *after - *before > CENTURY_GAP) {
        Some((before, _)) if before + 100 <= this_year + YEARS_AHEAD && !topics::suggests_births(name) => before + 100,
        Some((_, after)) => after - 1,
        None => this_year,
    }
}

/// Returns the last year up to `latest` that ends in the same two digits as `year`.
fn year_up_to(latest: i64, year: i64) -> i64 {
    latest - (latest - year).rem_euclid(100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_digit_years_are_in_the_past_unless_the_column_indicates_otherwise() {
        for (name, years, expected) in [
            ("born", 1930..=2010, (1930, 2014)),
            ("born", 1927..=2026, (1927, 2026)),
            ("born", 1920..=1945, (1920, 1949)),
            ("dob", 1922..=1935, (1920, 1939)),
            ("day", 2024..=2026, (2024, 2027)),
            ("day", 2024..=2029, (2024, 2030)),
            ("expiry_date", 2028..=2031, (2028, 2032)),
        ] {
            let mut statistics = DateStatistics::default();
            let hasher = foldhash::quality::RandomState::default();
            for (year, person) in years.clone().flat_map(|year| (0..25).map(move |person| (year, person))) {
                let person = PersonHash::new(&hasher, &person.to_string());
                let day = WrittenDay::read(&format!("3/15/{:02}", year % 100), None).unwrap();
                statistics.add([Some(day), None], Some(person));
            }
            let source = SourceColumn { header: name, name, number_form: None, this_year: 2026 };
            let proposed = statistics.range(None, &source);
            assert_eq!(proposed, Some(expected), "{name} {years:?}");
        }
    }
}
