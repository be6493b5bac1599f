//! Recognises values that stand for something else: a missing value, a date or a total.

use jiff::{Timestamp, tz::TimeZone};

use super::Place;
use crate::{
    DateForm, Setting,
    guess::{topics, vocabulary},
    typed::{
        choice::ColumnChoice,
        error::column_choice,
        report::{NormalisationKind as Code, Normalisations},
    },
    values::{ExactNumber, WrittenDay, is_missing_word},
};

/// Words that stand for a missing date or number, besides those such as `NA`.
const WORDS: [&str; 14] = [
    "unknown",
    "unk",
    "missing",
    "not available",
    "n.a.",
    "(null)",
    "-",
    "--",
    "?",
    ".",
    "#value!",
    "#div/0!",
    "k.a.",
    "unbekannt",
];
/// Numbers that commonly stand for a missing value.
const MISSING_CODES: [i32; 11] = [-99_999, -9999, -999, -99, -9, -1, 99, 999, 9999, 99_999, 999_999];
/// The codes that are often real values.
const DOUBTFUL_CODES: [i32; 2] = [-1, 99];
/// A number is taken for a code only if it is more than this many times as large as any other value of the same sign.
const CODE_DISTANCE: f64 = 3.0;
/// With fewer terms than this, a sum often equals the next value by chance.
const MIN_TERMS: u64 = 3;
/// The number of terms whose sum the next value does not equal by chance.
const CERTAIN_TERMS: u64 = 10;
/// The number of times that subtotals can repeat a value, including the value itself.
const MAX_LEVELS: f64 = 4.0;
/// The relative difference that rounded terms can cause in a sum.
const SUM_TOLERANCE: f64 = 1e-4;
/// The first year in which a number can be a date, if the column's name does not clearly suggest dates.
const FIRST_RECENT_YEAR: i32 = 2000;
/// The number of values that are no dates, beyond those that are, after which a column's numbers are no longer tried.
const MAX_FAILURES: u64 = 100;

/// Returns whether text commonly stands for a missing date or number.
pub(crate) fn is_placeholder_word(text: &str) -> bool {
    WORDS.iter().any(|word| word.eq_ignore_ascii_case(text)) || is_missing_word(text) || text.starts_with("0000-00-00")
}

/// Returns the code that a number such as `-99.0` is, if it is one that commonly stands for a missing value.
pub(crate) fn missing_code(number: &ExactNumber) -> Option<i32> {
    let value = number.approximate();
    MISSING_CODES.into_iter().find(|code| f64::from(*code) == value && number.symbol.is_none())
}

/// The evidence that a value is a total.
pub(in crate::typed) struct Sum {
    pub(in crate::typed) is_certain: bool,
    pub(in crate::typed) has_subtotals: bool,
}

/// Notes the dates that databases use for a missing one.
pub(super) fn report_placeholders(name: &str, count: u64, notes: &mut Normalisations) {
    let rest = format!(
        "kept despite being 9999-12-31, 1900-01-01 or another code for \"never\" or \"unknown\". To read one as missing, \
         use {}",
        column_choice(name, "missing:DATE")
    );
    notes.count(Code::PossibleMissing, count, "date", rest);
    notes.suggests(Code::PossibleMissing, Setting::Column);
}

/// The magnitudes of a column's numbers.
#[derive(Debug, Clone, Default)]
pub(super) struct Spread {
    /// The number of values that equal each of the [`MISSING_CODES`].
    codes: [u64; MISSING_CODES.len()],
    /// The smallest and largest of the other values.
    extremes: Option<(f64, f64)>,
    /// The sum of the current part's values, and the number of those that are not zero.
    sum: (f64, u64),
    last: (f64, Place),
}

impl Spread {
    pub(super) fn add(&mut self, number: &ExactNumber, place: Place) {
        let value = number.approximate();
        let mut codes = MISSING_CODES.into_iter().zip(&mut self.codes);
        if let Some((_, count)) = codes.find(|(code, _)| f64::from(*code) == value && number.symbol.is_none()) {
            *count += 1;
        } else {
            let (least, most) = self.extremes.unwrap_or((value, value));
            self.extremes = Some((least.min(value), most.max(value)));
        }
        let (sum, terms) = if self.last.1.part == place.part { self.sum } else { (0.0, 0) };
        (self.sum, self.last) = ((sum + value, terms + u64::from(value != 0.0)), (value, place));
    }

    /// Tests whether the value at `place` is the total of those above it.
    pub(super) fn sum_at(&self, place: Place) -> Option<Sum> {
        let (sum, terms) = self.sum;
        let (last, last_place) = self.last;
        let is_certain = terms > CERTAIN_TERMS;
        let levels = ((sum - last) / last).round().clamp(1.0, if is_certain { MAX_LEVELS } else { 1.0 });
        let is_sum = (sum - last - levels * last).abs() < last.abs() * SUM_TOLERANCE;
        (is_sum && last_place == place && terms > MIN_TERMS).then_some(Sum { is_certain, has_subtotals: levels > 1.0 })
    }

    /// Returns each code that lies far from the other values, how often it occurs, and whether it is likely to be no
    /// real value.
    pub(super) fn missing_codes(&self, name: &str) -> impl Iterator<Item = (i32, u64, bool)> {
        let is_apart = |code: i32, (least, most): (f64, f64)| match code {
            // -1, 0 and 1 form an ordinary scale.
            -1 => least >= 0.0 && most > 1.0,
            ..0 => f64::from(code) < least.min(0.0) * CODE_DISTANCE,
            _ => f64::from(code) > most.max(0.0) * CODE_DISTANCE,
        };
        let is_price = topics::suggests_price(name);
        MISSING_CODES.into_iter().zip(self.codes).filter_map(move |(code, count)| {
            let is_doubtful = DOUBTFUL_CODES.contains(&code) || (code > 0 && is_price);
            (count > 0 && is_apart(code, self.extremes?)).then_some((code, count, !is_doubtful))
        })
    }

    pub(super) fn report(&self, name: &str, notes: &mut Normalisations) {
        for (code, count, _) in self.missing_codes(name) {
            let declare = column_choice(name, &format!("missing:{code}"));
            let rest = format!("{code}, which is often a code for a missing value. To read it as one, use {declare}");
            notes.values(Code::PossibleMissing, count, rest);
            notes.suggests(Code::PossibleMissing, Setting::Column);
        }
    }
}

/// Counts the numbers that can be dates.
#[derive(Debug, Clone, Default)]
pub(super) struct DateCensus {
    /// The format of the first such number, which is `None` for `20250131`.
    form: Option<DateForm>,
    dates: u64,
    pub(super) placeholders: u64,
    failures: u64,
    years: Option<(i32, i32)>,
}

impl DateCensus {
    /// Returns the date that a number can stand for.
    pub(super) fn add(&mut self, text: &str) -> Option<WrittenDay> {
        let day = (self.failures <= self.dates + MAX_FAILURES).then(|| as_date(text)).flatten();
        // The first number can be the odd one.
        if self.dates == 1 && day.is_some_and(|day| day.form != self.form) {
            *self = Self { failures: self.failures + 1, ..Self::default() };
        }
        let Some(day) = day.filter(|day| self.dates == 0 || day.form == self.form) else {
            self.failures += 1;
            return None;
        };
        let (first, last) = self.years.unwrap_or((day.year, day.year));
        (self.form, self.dates) = (day.form, self.dates + 1);
        self.placeholders += u64::from(day.is_placeholder());
        self.years = Some((first.min(day.year), last.max(day.year)));
        Some(day)
    }

    /// Returns the number of values such as `20250131`.
    pub(super) fn compact(&self) -> u64 {
        if self.form.is_none() { self.dates } else { 0 }
    }

    /// Returns whether all but `odd` numbers are dates such as `20250131`.
    pub(super) fn are_compact(&self, name: &str, odd: u64) -> bool {
        let is_other = vocabulary::suggests_quantity(name) || vocabulary::suggests_any_ids(name);
        let is_named = !topics::suggests_codes(name) && (topics::suggests_times(name) || !is_other);
        self.compact() > 0 && self.failures <= odd && is_named
    }

    /// Returns the format if all but `odd` numbers can be Unix times or a spreadsheet's dates, and whether that is likely.
    pub(super) fn presume(&self, name: &str, odd: u64) -> Option<(DateForm, bool)> {
        let is_other = vocabulary::suggests_quantity(name) || vocabulary::suggests_personal_details(name);
        let (form, (first, last)) = self.form.zip(self.years).filter(|_| self.failures <= odd && !is_other)?;
        let next_year = i32::from(TimeZone::UTC.to_datetime(Timestamp::now()).year()) + 1;
        let is_recent = first >= FIRST_RECENT_YEAR && last <= next_year;
        let is_likely = match form {
            // Five-digit numbers are common, so only the name can mark them as dates.
            DateForm::SpreadsheetSerial => topics::suggests_dates(name) || (is_recent && topics::suggests_times(name)),
            _ => is_recent || topics::suggests_times(name),
        };
        (is_likely || is_recent).then_some((form, is_likely))
    }

    pub(super) fn report(&self, name: &str, notes: &mut Normalisations) {
        if let Some((form, _)) = self.presume(name, 0).filter(|_| !vocabulary::suggests_any_ids(name)) {
            let choice = column_choice(name, &ColumnChoice::dates(form).to_string());
            let text = format!("The numbers could be {}. To read them as such, use {choice}.", form.meaning());
            notes.state(Code::PossibleDates, self.dates, text);
            notes.suggests(Code::PossibleDates, Setting::Column);
        }
    }
}

/// Reads a number as a date, in the format that its length suggests.
fn as_date(text: &str) -> Option<WrittenDay> {
    // Any number below 30 million is a Unix time in 1970, so the earliest years say nothing about a column.
    let (form, first_year) = match text.bytes().take_while(u8::is_ascii_digit).count() {
        4 | 5 => (Some(DateForm::SpreadsheetSerial), 1905),
        8 => (None, 1900),
        9 | 10 => (Some(DateForm::UnixSeconds), 1980),
        12 | 13 => (Some(DateForm::UnixMilliseconds), 1980),
        _ => return None,
    };
    WrittenDay::read(text, form).ok().filter(|day| (first_year..2100).contains(&day.year) || day.is_placeholder())
}
