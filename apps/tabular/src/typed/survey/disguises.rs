//! Recognises values that stand for something else: a missing value, a date or a total.

use jiff::{Timestamp, tz::TimeZone};

use super::{Doubt, Occurrences, Place, Verdict};
use crate::{
    DateForm, Setting,
    guess::{topics, vocabulary},
    typed::{
        choice::{ChosenType, ColumnChoice},
        error::{QuestionKind, column_choice},
        report::NormalisationKind as Code,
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
/// The number of different placeholder dates that are counted in a column.
const MAX_SPELLINGS: usize = 8;

/// Returns whether text commonly stands for a missing date or number.
pub(crate) fn is_placeholder_word(text: &str) -> bool {
    WORDS.iter().any(|word| word.eq_ignore_ascii_case(text)) || is_missing_word(text)
}

/// Returns the code that a number such as `-99.0` is, if it is one that commonly stands for a missing value.
pub(crate) fn missing_code(number: &ExactNumber) -> Option<i32> {
    MISSING_CODES.get(code_index(number.approximate()).filter(|_| number.symbol.is_none())?).copied()
}

fn code_index(value: f64) -> Option<usize> {
    let whole = Some(value as i32).filter(|whole| *whole < 0 || whole % 100 == 99)?;
    MISSING_CODES.iter().position(|code| *code == whole && f64::from(whole) == value)
}

/// The evidence that a value is a total.
pub(in crate::typed) struct Sum {
    pub(in crate::typed) is_certain: bool,
    pub(in crate::typed) has_subtotals: bool,
}

/// Asks about a value that often stands for a missing one, unless the owner has kept it.
fn ask_about_code(code: &str, found: Occurrences, verdict: &mut Verdict) {
    if let Some(place) = found.first().filter(|_| !verdict.reading.kept.iter().any(|kept| kept == code)) {
        let rest = format!("{code}, which is often a code for a missing value");
        verdict.normalisations.values(Code::PossibleMissing, found.count, rest);
        verdict.ask(Some(Doubt::placeholder(place, code, found.count)));
    }
}

/// Counts each spelling of the dates that databases use for a missing one.
#[derive(Debug, Clone, Default)]
pub(super) struct PlaceholderDates(Vec<(String, Occurrences)>);

impl PlaceholderDates {
    pub(super) fn add(&mut self, text: &str, place: Place) {
        // The `+` of a UTC offset would end the choice that declares the value.
        let text = text.split_once('+').map_or(text, |(time, _)| time.trim_end());
        if self.0.len() < MAX_SPELLINGS && self.0.iter().all(|(known, _)| known != text) {
            self.0.push((text.to_owned(), Occurrences::default()));
        }
        for (known, found) in &mut self.0 {
            found.add_if(known == text, place);
        }
    }

    pub(super) fn ask(&self, verdict: &mut Verdict) {
        for (text, found) in &self.0 {
            ask_about_code(text, *found, verdict);
        }
    }
}

/// Finds the numbers that stand for a missing value.
#[derive(Debug, Clone, Default)]
pub(crate) struct CodeCensus {
    /// The values that equal each of the [`MISSING_CODES`].
    codes: [Occurrences; MISSING_CODES.len()],
    /// The smallest and largest of the other values.
    extremes: Option<(f64, f64)>,
}

impl CodeCensus {
    /// Adds a number whose place does not matter. A code has no symbol.
    pub(crate) fn add(&mut self, value: f64, has_symbol: bool) {
        self.add_at(value, has_symbol, Place::default());
    }

    fn add_at(&mut self, value: f64, has_symbol: bool, place: Place) {
        if let Some(found) = code_index(value).filter(|_| !has_symbol).and_then(|at| self.codes.get_mut(at)) {
            found.add_if(true, place);
        } else {
            let (least, most) = self.extremes.unwrap_or((value, value));
            self.extremes = Some((least.min(value), most.max(value)));
        }
    }

    /// Returns each code that lies far from the other values, and where it occurs.
    fn apart(&self) -> impl Iterator<Item = (i32, Occurrences)> {
        let is_apart = |code: i32, (least, most): (f64, f64)| match code {
            // -1, 0 and 1 form an ordinary scale.
            -1 => least >= 0.0 && most > 1.0,
            ..0 => f64::from(code) < least.min(0.0) * CODE_DISTANCE,
            _ => f64::from(code) > most.max(0.0) * CODE_DISTANCE,
        };
        let codes = MISSING_CODES.into_iter().zip(self.codes);
        codes.filter(move |(code, found)| found.count > 0 && self.extremes.is_some_and(|ends| is_apart(*code, ends)))
    }

    /// Returns each such code, and whether it is likely to be no real value.
    pub(super) fn missing_codes(&self, name: &str) -> Vec<(i32, bool)> {
        let is_price = topics::suggests_price(name);
        self.apart().map(|(code, _)| (code, !(DOUBTFUL_CODES.contains(&code) || (code > 0 && is_price)))).collect()
    }

    pub(super) fn ask(&self, verdict: &mut Verdict) {
        for (code, found) in self.apart() {
            ask_about_code(&code.to_string(), found, verdict);
        }
    }

    /// Returns the question about the first code that is not among those `kept`.
    pub(in crate::typed) fn doubt(&self, kept: &[String]) -> Option<Doubt> {
        let (code, found) = self.apart().find(|(code, _)| !kept.contains(&code.to_string()))?;
        Some(Doubt::placeholder(found.place, &code.to_string(), found.count))
    }
}

/// The magnitudes of a column's numbers.
#[derive(Debug, Clone, Default)]
pub(super) struct Spread {
    pub(super) codes: CodeCensus,
    /// The sum of the current part's values, and the number of those that are not zero.
    sum: (f64, u64),
    last: (f64, Place),
}

impl Spread {
    pub(super) fn add(&mut self, number: &ExactNumber, place: Place) {
        let value = number.approximate();
        self.codes.add_at(value, number.symbol.is_some(), place);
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
}

/// Counts the numbers that can be dates.
#[derive(Debug, Clone, Default)]
pub(super) struct DateCensus {
    /// The format of the first such number, which is `None` for `20250131`.
    form: Option<DateForm>,
    dates: u64,
    pub(super) placeholders: PlaceholderDates,
    failures: u64,
    years: Option<(i32, i32)>,
}

impl DateCensus {
    /// Returns the date that a number can stand for.
    pub(super) fn add(&mut self, text: &str, place: Place) -> Option<WrittenDay> {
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
        if day.is_placeholder() {
            self.placeholders.add(text, place);
        }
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

    /// Notes numbers that could be dates, and asks about those that are likely to be. `numbers` keeps them as they are.
    pub(super) fn report(&self, name: &str, numbers: Option<(ChosenType, Place)>, verdict: &mut Verdict) {
        let Some((form, is_likely)) = self.presume(name, 0).filter(|_| !vocabulary::suggests_any_ids(name)) else {
            return;
        };
        let choice = column_choice(name, &ColumnChoice::dates(form).to_string());
        let text = format!("The numbers could be {}. To read them as such, use {choice}.", form.meaning());
        verdict.normalisations.state(Code::PossibleDates, self.dates, text);
        verdict.normalisations.suggests(Code::PossibleDates, Setting::Column);
        verdict.ask(numbers.filter(|_| is_likely).map(|(numbers, place)| {
            Doubt::new(QuestionKind::SpreadsheetDates, place, format!("The numbers could be {}.", form.meaning()))
                .only(numbers, "Read the values as numbers.")
                .or(ColumnChoice::dates(form), "Read the values as dates.")
        }));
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
