//! Proposes the description of a date column: its format, century, time zone, range and time of day.

mod periods;

use jiff::tz::TimeZone;

pub(super) use self::periods::propose_period_ends;
use super::{
    Guess,
    interpretation::{ColumnInterpretation, SourceColumn},
    ranges::Histogram,
    topics, vocabulary,
};
use crate::{
    Column, DateForm, LeftOut, MIN_PEOPLE, Reason, TableWarning,
    description::UTC,
    tally::{PersonHash, Tally},
    values::{Clock, ClockCensus, TimeOfDay, WrittenDay},
};

/// The formats in which a column is interpreted, in the order of [`DateStatistics::readings`].
const FORMS: [Option<DateForm>; 7] = [
    None,
    Some(DateForm::DayFirst),
    Some(DateForm::MonthFirst),
    Some(DateForm::YearFirst),
    Some(DateForm::UnixSeconds),
    Some(DateForm::UnixMilliseconds),
    Some(DateForm::SpreadsheetSerial),
];
/// The years in which a number can be a date, if the column's name suggests dates.
const PLAUSIBLE_YEARS: std::ops::RangeInclusive<i32> = 1905..=2099;
/// The first year in which a number can be a date, if the column's name does not clearly suggest dates.
const FIRST_RECENT_YEAR: i64 = 2000;
/// Any number below 30 million is a Unix time in 1970, so the earliest years say nothing about a column.
const FIRST_UNIX_YEAR: i32 = 1980;
/// A gap of more than this many years between two-digit years indicates that the wrong century separates them.
const CENTURY_GAP: i64 = 50;
/// How many years ahead a two-digit year can lie: in general, and in a column of expiry or due dates.
const YEARS_AHEAD: i64 = 15;
const DEADLINE_YEARS_AHEAD: i64 = 40;
/// Dates that fall on at least this many different days of the month cover whole months.
const DAYS_IN_ANY_MONTH: u32 = 28;

#[derive(Debug, Default)]
pub(super) struct DateStatistics {
    filled: u64,
    /// Interpretations of the column in each of the [`FORMS`].
    readings: [DateReading; FORMS.len()],
}

#[derive(Debug, Default)]
struct DateReading {
    /// The histogram's bucket is the year. A two-digit year is reduced by 100, so that it is negative.
    values: ColumnInterpretation,
    /// A bit for each day of the month that occurs.
    days: u32,
    has_instants: bool,
    /// The times of day as written. A date without a time counts as midnight.
    clocks: ClockCensus,
    /// The people who have a time other than midnight.
    timed: Tally,
}

impl DateReading {
    /// Returns whether the times of day vary, and enough people have them for the description to say so.
    fn has_real_times(&self) -> bool {
        let fixed = if self.has_instants { self.clocks.fixed_in_some_zone() } else { self.clocks.fixed() };
        fixed.is_none() && self.timed.people() >= MIN_PEOPLE
    }
}

impl Guess {
    /// Removes the proposed settings that a query engine without `people_3` would reject, and adds a note if there were
    /// any.
    pub fn restrict_to_people_2(&mut self) {
        let mut is_changed = false;
        for column in &mut self.columns {
            if let Ok(Column::Date { time, open_ended, .. }) = &mut column.values {
                is_changed |= *time || *open_ended;
                *time = false;
                *open_ended = false;
            }
        }
        self.notes.extend(is_changed.then_some(TableWarning::OlderEngine));
    }
}

/// The format in which a column's dates are written.
#[derive(Debug, Clone, Copy)]
pub(super) struct DateFormat<'a> {
    written: Option<DateForm>,
    /// Whether day and month cannot be distinguished, so that the data owner must set the format.
    is_ambiguous: bool,
    reading: &'a DateReading,
}

impl DateStatistics {
    pub(super) fn add(&mut self, text: &str, person: Option<PersonHash>) {
        self.filled += 1;
        for (reading, form) in self.readings.iter_mut().zip(FORMS) {
            reading.values.add(self.filled, person, || {
                let day = WrittenDay::read(text, form)?;
                let year = day.date(2000, Some(&TimeZone::UTC)).ok_or(Reason::NoDay)?.year();
                let is_plausible = match form {
                    None | Some(DateForm::DayFirst | DateForm::MonthFirst) => true,
                    _ if day.form != form => false,
                    Some(DateForm::YearFirst | DateForm::SpreadsheetSerial) => PLAUSIBLE_YEARS.contains(&year),
                    Some(_) => (FIRST_UNIX_YEAR..=*PLAUSIBLE_YEARS.end()).contains(&year),
                };
                if !is_plausible {
                    return Err(Reason::NoDay);
                }
                reading.days |= 1 << day.day;
                reading.has_instants |= matches!(day.time, TimeOfDay::Instant(_));
                let clock = day.clock(2000, None).unwrap_or(Clock::MIDNIGHT);
                reading.clocks.add(clock);
                if let Some(person) = person.filter(|_| clock != Clock::MIDNIGHT) {
                    reading.timed.add(person);
                }
                // The range includes the following year, so it fits both UTC and the time zone of the file.
                Ok(i64::from(if day.has_century { year.min(day.year) } else { year % 100 - 100 }))
            });
        }
    }

    /// Returns the column's format if it holds dates that are written as such, rather than as numbers.
    pub(super) fn written_format(&self) -> Option<DateFormat<'_>> {
        let [plain, day_first, month_first, year_first, ..] = &self.readings;
        let readings = [plain, day_first, month_first, year_first].map(|reading| &reading.values);
        let [is_plain, is_day_first, is_month_first, is_year_first] = ColumnInterpretation::best(readings, self.filled);
        // `25-01-31` can be read from either end. The days are at the end that covers whole months.
        let covers_months = |reading: &DateReading| reading.days.count_ones() >= DAYS_IN_ANY_MONTH;
        let has_rival = (is_day_first && (covers_months(day_first) || !covers_months(year_first))) || is_month_first;
        let (written, reading) = match (is_day_first, is_month_first) {
            _ if is_year_first && !has_rival => (Some(DateForm::YearFirst), year_first),
            // State the order even if this file does not need it, because the next file may.
            (true, false) => (Some(DateForm::DayFirst), day_first),
            (false, true) => (Some(DateForm::MonthFirst), month_first),
            _ if is_plain => (None, plain),
            // The years are the same in either order.
            (true, true) => (None, day_first),
            (false, false) => return None,
        };
        Some(DateFormat { written, is_ambiguous: written.is_none() && !is_plain, reading })
    }

    /// Returns the column's format if its numbers are probably Unix times or spreadsheet serial numbers.
    pub(super) fn number_format(&self, source: &SourceColumn<'_>) -> Option<DateFormat<'_>> {
        let format = self.possible_number_format(source)?;
        let is_recent = format.is_recent(source);
        let is_date = match format.written {
            // Five-digit numbers are common, so only the name can mark them as dates.
            Some(DateForm::SpreadsheetSerial) => {
                topics::suggests_dates(source.name) || (is_recent && topics::suggests_times(source.name))
            }
            _ => is_recent || topics::suggests_times(source.name),
        };
        is_date.then_some(format)
    }

    /// Returns a warning if a column that is proposed as numbers may hold spreadsheet serial numbers.
    pub(super) fn doubt_about_numbers(&self, source: &SourceColumn<'_>) -> Option<TableWarning> {
        let is_recent = self.possible_number_format(source)?.is_recent(source);
        is_recent.then(|| TableWarning::MaybeDates { column: source.header.to_owned() })
    }

    fn possible_number_format(&self, source: &SourceColumn<'_>) -> Option<DateFormat<'_>> {
        if vocabulary::suggests_quantity(source.name) || vocabulary::suggests_personal_details(source.name) {
            return None;
        }
        let mut readings = FORMS.into_iter().zip(&self.readings);
        let (written, reading) = readings.find(|(form, reading)| {
            form.is_some_and(DateForm::is_number) && reading.values.odd(self.filled).is_some()
        })?;
        Some(DateFormat { written, is_ambiguous: false, reading })
    }
}

impl DateFormat<'_> {
    /// Returns the proposed column description, and warnings about values that it may misinterpret.
    pub(super) fn propose(
        self,
        source: &SourceColumn<'_>,
        missing: Vec<String>,
    ) -> (Result<Column, LeftOut>, Vec<TableWarning>) {
        let years = self.years(source).or_else(|| periods::default_years(source.name));
        let proposal = years.map(|(first, last)| Column::Date {
            least: format!("{first:04}-01-01"),
            most: format!("{last:04}-12-31"),
            clamp: true,
            from: source.from(),
            written: self.written,
            // Always propose the same time zone, so that the dates in different parties' tables are comparable.
            time_zone: self.reading.has_instants.then(|| UTC.to_owned()),
            time: self.reading.has_real_times() && !topics::suggests_births(source.name),
            open_ended: false,
            missing,
        });
        let ambiguous = self
            .is_ambiguous
            .then(|| TableWarning::Ambiguous { column: source.header.to_owned(), why: Reason::DayTwoWays });
        (proposal.ok_or(LeftOut::FewPeople), Vec::from_iter(ambiguous))
    }

    fn is_recent(self, source: &SourceColumn<'_>) -> bool {
        let mut years = self.reading.values.histogram.buckets();
        years.all(|year| (FIRST_RECENT_YEAR..=source.this_year + 1).contains(&year))
    }

    /// Returns the first and last year of the proposed range. During conversion, the range determines the century of
    /// two-digit years, so it then spans at most 100 years.
    fn years(self, source: &SourceColumn<'_>) -> Option<(i64, i64)> {
        let histogram = &self.reading.values.histogram;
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
            let hasher = std::hash::RandomState::new();
            for (year, person) in years.clone().flat_map(|year| (0..25).map(move |person| (year, person))) {
                let person = PersonHash::new(&hasher, &person.to_string());
                statistics.add(&format!("3/15/{:02}", year % 100), Some(person));
            }
            let source = SourceColumn { header: name, name, separator: b',', this_year: 2026 };
            let proposed = statistics.written_format().unwrap().years(&source);
            assert_eq!(proposed, Some(expected), "{name} {years:?}");
        }
    }
}
