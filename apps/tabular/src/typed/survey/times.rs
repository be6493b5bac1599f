//! Finds the order of day, month and year, and the type that keeps all of a column's dates and times.

use super::{Content, Doubt, Goal, Occurrences, Place, Verdict, disguises::PlaceholderDates, max_odd_values};
use crate::{
    DateForm,
    typed::{
        cell::{has_dotted_date, read_time, time_value},
        choice::{ColumnChoice, Flag},
        error::QuestionKind,
        report::NormalisationKind as Code,
        value_type::ValueType,
    },
    values::{TimeOfDay, WrittenDay},
};

const FORMS: [DateForm; 3] = [DateForm::DayFirst, DateForm::MonthFirst, DateForm::YearFirst];
/// The first years of the centuries that a question offers. Excel uses the first one.
const FIRST_YEARS: [i32; 2] = [1930, 2000];
/// The number of dates in other orders that never rules an order out, because the file may have only just begun.
const INITIAL_ALLOWANCE: u64 = 10;
/// Dates that fall on at least this many different days of the month cover whole months.
const DAYS_IN_ANY_MONTH: u32 = 28;

/// Rules out most other text quickly.
pub(super) fn may_be_time(text: &str) -> bool {
    let digits = || text.bytes().filter(u8::is_ascii_digit).count();
    (5..=80).contains(&text.len())
        && (text.starts_with(|c: char| c.is_ascii_digit()) || (text.contains([' ', '-', '/', '.']) && digits() >= 3))
}

#[derive(Debug, Clone, Default)]
pub(super) struct TimeSurvey {
    pub(super) first: Option<Place>,
    pub(super) count: u64,
    /// The dates without dots that change if day and month are swapped.
    ambiguous: Occurrences,
    /// The dates with dots, which imply that the day comes first.
    dotted: Occurrences,
    /// The number of dates such as `9999-12-31`.
    placeholders: u64,
    spellings: PlaceholderDates,
    fits: [FormFit; 3],
}

/// The dates as read in one of the [`FORMS`].
#[derive(Debug, Clone, Default)]
struct FormFit {
    /// The values that are dates only in another order.
    foreign: Occurrences,
    /// The number of values that are read in this order, unlike `2025-01-31` and `31 Jan 2025`.
    ordered: u64,
    /// A bit for each day of the month that occurs.
    days: u32,
    short_years: Occurrences,
    /// The values without an offset.
    local: Occurrences,
    /// The number of values with a time of day but no offset.
    local_clocks: u64,
    instants: Occurrences,
    shifted: u64,
    truncated: Occurrences,
    /// The values that the goal's type cannot hold.
    outside: Occurrences,
}

impl TimeSurvey {
    /// Returns the date in each order, or `None` if the text is no date at all.
    pub(super) fn add(
        &mut self,
        text: &str,
        place: Place,
        goal: Goal,
        reading: &ColumnChoice,
    ) -> Option<[Option<WrittenDay>; 3]> {
        let read = |form| {
            let day = read_time(text, Some(form)).ok()?;
            day.unix_micros(reading.century(day.year)).map(|_| day)
        };
        let starts_with_year =
            text.as_bytes().first_chunk::<4>().is_some_and(|year| year.iter().all(u8::is_ascii_digit));
        let mut days = [None; 3];
        if starts_with_year {
            days = [read(reading.date.unwrap_or(DateForm::DayFirst)); 3];
        } else {
            self.dotted.add_if(has_dotted_date(text), place);
            let allowance = max_odd_values(self.count) + INITIAL_ALLOWANCE;
            // The orders that have been ruled out matter only for a value that fits no other.
            for is_possible in [true, false] {
                for ((day, fit), form) in days.iter_mut().zip(&self.fits).zip(FORMS) {
                    if (fit.foreign.count <= allowance) == is_possible {
                        *day = read(form);
                    }
                }
                if days.iter().any(Option::is_some) {
                    break;
                }
            }
        }
        if days.iter().flatten().next()?.is_placeholder() {
            self.placeholders += 1;
            self.spellings.add(text, place);
        }
        self.first.get_or_insert(place);
        self.count += 1;
        if let [Some(day_first), Some(month_first), _] = days
            && day_first.day != month_first.day
        {
            self.ambiguous.add_if(!has_dotted_date(text), place);
        }
        for (fit, day) in self.fits.iter_mut().zip(days) {
            fit.foreign.add_if(day.is_none(), place);
            if let Some(day) = day {
                fit.add(day, place, goal, reading);
            }
        }
        Some(days)
    }

    /// Returns the likeliest order that fits all but `odd` values, or `None` if the values must stay text.
    pub(super) fn presume(&self, odd: u64) -> Option<Content> {
        let fewest = self.fits.iter().map(|fit| fit.foreign.count).fold(odd, u64::min);
        let fits = |fit: &FormFit| fit.foreign.count == fewest;
        let [day_first, month_first, year_first] = &self.fits;
        // `25-01-31` can be read from either end. The days are at the end that covers whole months.
        let covers_months = |fit: &FormFit| fit.days.count_ones() >= DAYS_IN_ANY_MONTH;
        let has_dots = self.dotted.count > 0;
        let has_rival = fits(month_first)
            || (fits(day_first) && (has_dots || covers_months(day_first) || !covers_months(year_first)));
        let form = match (fits(day_first), fits(month_first)) {
            _ if self.placeholders == self.count => return None,
            _ if fits(year_first) && !has_rival => Some(DateForm::YearFirst),
            // State the order even if this file does not need it, because the next file may.
            (true, false) => (day_first.ordered > self.dotted.count).then_some(DateForm::DayFirst),
            (true, true) => None,
            // A description cannot put the month first in dates with dots.
            (false, _) if has_dots => return None,
            (false, true) => Some(DateForm::MonthFirst),
            (false, false) if self.ambiguous.count == 0 => None,
            (false, false) => return None,
        };
        Some(Content::Dates { form, is_ambiguous: form.is_none() && self.ambiguous.count > 0 })
    }

    pub(super) fn conclude(&self, goal: Goal, verdict: &mut Verdict) -> Result<(), Doubt> {
        let (form, fit) = self.choose_form(&verdict.reading)?;
        verdict.kind = fit.choose_type(goal, &verdict.reading)?;
        // Dates such as 02/02/2025 fit both orders, and must not settle the order for a refresh.
        let is_settled = self.dotted.count > 0 || self.fits.iter().take(2).any(|fit| fit.foreign.count > 0);
        let form = verdict.reading.date.unwrap_or(form);
        if fit.ordered > 0 && is_settled {
            verdict.reading.date = Some(form);
        }
        let notes = &mut verdict.normalisations;
        notes.values(Code::DateOrder, fit.ordered, format_args!("read as {}", form.meaning()));
        if let Some(first) = verdict.reading.first_year {
            let years = format_args!("read as a year from {first} to {}", first + 99);
            notes.count(Code::TwoDigitYears, fit.short_years.count, "two-digit year", years);
        }
        if verdict.kind != ValueType::Date {
            let days = fit.local.count - fit.local_clocks;
            notes.count(Code::Midnight, days, "date", "stored as midnight, for lack of a time of day");
        }
        notes.count(Code::Offsets, fit.shifted, "time", "converted from an offset to UTC");
        if verdict.kind == ValueType::TimestampTz {
            notes.count(Code::AssumedUtc, fit.local.count, "time", "taken as UTC, for lack of an offset");
        }
        notes.count(Code::Truncated, fit.truncated.count, "time", "cut to microseconds");
        self.spellings.ask(verdict);
        Ok(())
    }

    fn choose_form(&self, reading: &ColumnChoice) -> Result<(DateForm, &FormFit), Doubt> {
        let all = || FORMS.into_iter().zip(&self.fits);
        let mut possible: Vec<_> = all().filter(|(_, fit)| fit.foreign.count == 0).collect();
        // An order that no value uses reads the same dates as the first one.
        let first = possible.first().map(|(form, _)| *form);
        possible.retain(|(form, fit)| fit.ordered > 0 || Some(*form) == first);
        let ask = |kind, place, explanation: &str, forms: &[(DateForm, &FormFit)], years: &[Option<i32>]| {
            let mut doubt = Doubt::new(kind, place, explanation);
            for ((form, _), first_year) in forms.iter().flat_map(|form| years.iter().map(move |year| (form, year))) {
                let mut choice = ColumnChoice::dates(*form);
                choice.first_year = *first_year;
                let years = first_year.map(|first| format!(", in the years {first} to {}", first + 99));
                doubt = doubt.or(choice, format!("The order is {}{}.", form.meaning(), years.unwrap_or_default()));
            }
            doubt
        };
        if let Some((form, fit)) = all().find(|(form, _)| reading.date == Some(*form)) {
            if let Some(place) = fit.foreign.first() {
                let explanation = format!("The column's dates are {}, but this one is not.", form.meaning());
                return Err(ask(QuestionKind::Misfit, place, &explanation, &possible, &[None]));
            }
            possible = vec![(form, fit)];
        }
        let Some(&(form, fit)) = possible.first() else {
            let place = self.fits.iter().filter_map(|fit| fit.foreign.first()).max();
            let explanation = "The dates have different orders of day, month and year.";
            return Err(Doubt::new(QuestionKind::MixedValues, place.unwrap_or_default(), explanation));
        };
        let short_year = fit.short_years.first();
        if let Some(place) = short_year.filter(|_| reading.first_year.is_none()) {
            let explanation = "The year has two digits, so its century is unknown.";
            return Err(ask(QuestionKind::TwoDigitYears, place, explanation, &possible, &FIRST_YEARS.map(Some)));
        }
        if let Some(place) = self.dotted.first().filter(|_| form == DateForm::MonthFirst && reading.date.is_none()) {
            let explanation = "Dates with dots start with the day, but this column's dates cannot all do so.";
            return Err(ask(QuestionKind::DateOrder, place, explanation, &possible, &[None]));
        }
        match self.ambiguous.first().or(short_year).filter(|_| possible.len() > 1) {
            Some(place) => {
                let explanation = "The date can be read in more than one order, and no other value decides it.";
                Err(ask(QuestionKind::DateOrder, place, explanation, &possible, &[None]))
            }
            None => Ok((form, fit)),
        }
    }
}

impl FormFit {
    fn add(&mut self, day: WrittenDay, place: Place, goal: Goal, reading: &ColumnChoice) {
        let is_instant = matches!(day.time, TimeOfDay::Instant(_));
        self.ordered += u64::from(day.form.is_some());
        self.days |= 1 << day.day;
        self.short_years.add_if(!day.has_century, place);
        self.local.add_if(!is_instant, place);
        self.local_clocks += u64::from(day.time == TimeOfDay::Local);
        self.instants.add_if(is_instant, place);
        self.shifted += u64::from(day.has_offset());
        self.truncated.add_if(day.is_truncated(), place);
        if let Some(kind) = goal.exactly() {
            self.outside.add_if(time_value(day, kind, reading).is_none(), place);
        }
    }

    fn choose_type(&self, goal: Goal, reading: &ColumnChoice) -> Result<ValueType, Doubt> {
        if let Some(place) = self.truncated.first().filter(|_| !reading.has(Flag::Microseconds)) {
            let explanation = "The time is more precise than a microsecond, which Spark cannot represent.";
            let doubt = Doubt::new(QuestionKind::Nanoseconds, place, explanation);
            return Err(doubt.or(Flag::Microseconds, "Cut the times to microseconds."));
        }
        let in_utc = || ColumnChoice::from(ValueType::TimestampTz).merged(&Flag::Utc.into());
        let found = match (self.instants.first(), self.local.first()) {
            (Some(instant), Some(local)) if !reading.has(Flag::Utc) => {
                let explanation = "Some times have a UTC offset, and others do not.";
                let doubt = Doubt::new(QuestionKind::Offsets, instant.max(local), explanation);
                return Err(doubt.or(in_utc(), "Times without an offset are in UTC."));
            }
            (Some(_), _) => ValueType::TimestampTz,
            (None, _) if self.local_clocks > 0 => ValueType::Timestamp,
            (None, _) => ValueType::Date,
        };
        match (goal.exactly(), self.outside.first()) {
            (Some(kind), Some(place)) => {
                let mut doubt = Doubt::misfit(place, kind);
                if kind == ValueType::TimestampTz {
                    doubt = doubt.or(in_utc(), "Times without an offset are in UTC.");
                }
                Err(doubt.or(found, "Change the type."))
            }
            (kind, _) => Ok(kind.unwrap_or(found)),
        }
    }
}
