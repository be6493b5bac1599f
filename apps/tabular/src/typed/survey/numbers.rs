//! Finds the format and the type that keep all of a column's numbers.

use std::net::Ipv4Addr;

use itertools::Itertools as _;

use super::{
    Doubt, Goal, Numbers, Occurrences, Place, Verdict,
    disguises::{DateCensus, Spread, Sum},
};
use crate::{
    DateForm, NumberForm, Reason, Setting,
    guess::{
        topics::{suggests_numeric_ids, suggests_times},
        vocabulary::suggests_person_id,
    },
    typed::{
        cell::{Cell, Number},
        choice::{ChosenType, ColumnChoice, Flag},
        error::{QuestionKind, column_choice},
        report::{NormalisationKind as Code, Normalisations},
        schema::Unit,
        value_type::ValueType,
    },
    values::ExactNumber,
};

const FORMS: [NumberForm; 2] = [NumberForm::DecimalPoint, NumberForm::DecimalComma];
/// Numbers with more decimal places than this, in varying lengths, were printed from floating-point values.
const MAX_PLACES: u32 = 12;
/// The number of digits from which an integer after a plus sign is taken for a phone number.
const PHONE_DIGITS: u32 = 7;
/// The number of digits up to which a floating-point number holds every integer.
const FLOAT_DIGITS: u32 = 15;
const MINUS_SIGNS: [char; 2] = ['-', '\u{2212}'];

/// Returns the number that a cell holds in each of the [`FORMS`], or `None` if it is no number at all.
pub(super) fn read(cell: Cell<'_>) -> Option<[Option<Number>; 2]> {
    let text = cell.text()?;
    // No number starts with a letter, apart from `inf` and `NaN`.
    if text.starts_with(|c: char| c.is_ascii_alphabetic()) && text.len() != 3 && text.len() != 8 {
        return None;
    }
    // Most dates would otherwise go through the slower parser for numbers.
    if matches!(
        text.as_bytes(),
        [b'0'..=b'9', _, _, b'0'..=b'9', b'-', b'0'..=b'9', ..] | [_, b'/', ..] | [_, _, b'/', ..]
    ) {
        return None;
    }
    match cell.number(None) {
        Ok(number @ Number::Finite(ExactNumber { form: Some(own), .. })) => {
            Some(FORMS.map(|form| (form == own).then_some(number)))
        }
        Ok(number) => Some([Some(number); 2]),
        Err(Reason::NumberTwoWays) => Some(FORMS.map(|form| cell.number(Some(form)).ok()))
            .filter(|[point, comma]| point.is_some() || comma.is_some()),
        Err(_) => None,
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct NumberSurvey {
    pub(super) first: Option<Place>,
    pub(super) finite: u64,
    /// The values with leading zeros, and the phone numbers.
    codes: Occurrences,
    /// The number of phone numbers, and of the values with leading zeros apart from those such as `08.50`.
    phones: u64,
    padded: u64,
    /// The number of values that can be codes too, such as `123 456 789` and IP addresses.
    possible_codes: u64,
    /// The number of values that can be a spreadsheet's dates.
    serials: u64,
    pub(super) dates: DateCensus,
    has_fractions: bool,
    shortened: Occurrences,
    unit: Option<Unit>,
    other_units: Occurrences,
    currencies: u64,
    percentages: u64,
    parenthesised: u64,
    plus_signs: u64,
    trailing_minus_signs: u64,
    negative_zeros: u64,
    /// The values with an exponent, or with a decimal separator that no digit follows.
    respelled: u64,
    has_exponents: bool,
    /// The values whose meaning depends on the format.
    ambiguous: Occurrences,
    fits: [FormFit; 2],
}

/// The numbers as read in one of the [`FORMS`].
#[derive(Debug, Clone, Default)]
struct FormFit {
    /// The values in the other format.
    foreign: Occurrences,
    /// The number of values that have a separator of this format.
    marked: u64,
    grouped: u64,
    with_decimal_mark: u64,
    /// The written values whose decimal places end with a zero.
    trailing_zeros: u64,
    whole_digits: u32,
    /// The smallest and largest number of decimal places.
    places: Option<(u32, u32)>,
    special: Occurrences,
    /// The values that the goal's type cannot hold, or else a 64-bit integer.
    outside: Occurrences,
    /// The values that lose digits as floating-point numbers.
    rounded: Occurrences,
    /// Whether any value is not a whole number, however it is written.
    has_remainders: bool,
    spread: Spread,
}

impl NumberSurvey {
    pub(super) fn new(unit: Option<Unit>) -> Self {
        Self { unit, ..Self::default() }
    }

    pub(super) fn add(
        &mut self,
        cell: Cell<'_>,
        readings: &[Option<Number>; 2],
        place: Place,
        goal: Goal,
        reading: &ColumnChoice,
    ) {
        self.first.get_or_insert(place);
        if let Some(Number::Finite(number)) = readings.iter().flatten().next() {
            self.add_notation(cell.text().unwrap_or_default(), number, place);
            self.ambiguous.add_if(number.form.is_some() && readings.iter().all(Option::is_some), place);
        }
        let ends_with_zero =
            matches!(cell, Cell::Written(text) if text.bytes().rfind(u8::is_ascii_digit) == Some(b'0'));
        for ((fit, number), form) in self.fits.iter_mut().zip(readings).zip(FORMS) {
            fit.foreign.add_if(number.is_none(), place);
            if let Some(Number::Finite(exact)) = number {
                fit.spread.add(exact, place);
                fit.has_remainders = fit.has_remainders || (exact.places > 0 && exact.scaled(0).is_none());
            }
            // The other details matter only while the format is still possible.
            if let Some(number) =
                number.as_ref().filter(|_| fit.foreign.count == 0 && reading.number.is_none_or(|own| own == form))
            {
                fit.add(number, place, goal, reading.kind.is_some());
                let has_places = matches!(number, Number::Finite(exact) if exact.places > 0 && !exact.has_exponent);
                fit.trailing_zeros += u64::from(ends_with_zero && has_places);
            }
        }
    }

    pub(super) fn add_copied(&mut self, number: f64) {
        let [fit, _] = &mut self.fits;
        fit.spread.codes.add(number, false);
    }

    fn add_notation(&mut self, text: &str, number: &ExactNumber, place: Place) {
        self.finite += 1;
        let is_phone =
            text.starts_with('+') && number.places == 0 && number.whole_digits >= PHONE_DIGITS && !number.has_exponent;
        self.codes.add_if(number.has_leading_zeros || is_phone, place);
        self.phones += u64::from(is_phone);
        self.padded += u64::from(number.has_leading_zeros && !matches!(text.as_bytes(), [_, _, b'.' | b',', ..]));
        self.add_signs(text, number, is_phone);
        self.possible_codes += u64::from(match number.thousands_separator {
            Some(' ') => number.places == 0 && number.symbol.is_none() && number.whole_digits == 9,
            Some('.') => text.parse::<Ipv4Addr>().is_ok(),
            _ => false,
        });
        let is_bare = number.symbol.is_none() && number.thousands_separator.is_none();
        self.serials += u64::from(is_bare && number.whole_digits == 5 && matches!(text.as_bytes(), [b'1'..=b'7', ..]));
        self.has_fractions |= number.places > 0;
        self.has_exponents |= number.has_exponent;
        self.shortened.add_if(number.is_shortened, place);
        self.parenthesised += u64::from(number.is_parenthesised);
        let unit = match number.symbol {
            None => Unit::Plain,
            Some('%') => Unit::Percent,
            Some(symbol) => Unit::Currency(symbol),
        };
        self.percentages += u64::from(unit == Unit::Percent);
        self.currencies += u64::from(matches!(unit, Unit::Currency(_)));
        match (self.unit, unit) {
            (None, _) | (Some(Unit::Plain), Unit::Currency(_)) => self.unit = Some(unit),
            (Some(Unit::Currency(_)), Unit::Plain) => {}
            (Some(known), _) => self.other_units.add_if(known != unit, place),
        }
    }

    fn add_signs(&mut self, text: &str, number: &ExactNumber, is_phone: bool) {
        let is_digit = |c: char| c.is_ascii_digit();
        if !number.has_exponent && text.starts_with(is_digit) && text.ends_with(is_digit) {
            return;
        }
        let before = text.split(is_digit).next().unwrap_or_default();
        let after = text.rsplit(is_digit).next().unwrap_or_default();
        self.respelled += u64::from(number.has_exponent || after.starts_with(['.', ',']));
        self.plus_signs += u64::from(before.contains('+') && !is_phone);
        self.trailing_minus_signs += u64::from(after.contains(MINUS_SIGNS));
        self.negative_zeros += u64::from(before.contains(MINUS_SIGNS) && number.scaled(0) == Some(0));
    }

    /// Returns whether the values are identifiers, which must stay as they are written.
    pub(super) fn are_codes(&self) -> bool {
        (self.codes.count > 0 && !self.has_fractions) || (self.finite > 0 && self.possible_codes == self.finite)
    }

    /// Fails if all numbers could be dates that a spreadsheet has saved without their format.
    fn check_not_dates(&self) -> Result<(), Doubt> {
        let Some(place) = self.first.filter(|_| self.serials == self.finite) else {
            return Ok(());
        };
        let explanation = "The column's name suggests dates, and its numbers can be a spreadsheet's count of days.";
        let dates = ColumnChoice::dates(DateForm::SpreadsheetSerial);
        Err(Doubt::new(QuestionKind::SpreadsheetDates, place, explanation)
            .or(dates, format!("The values are {}.", DateForm::SpreadsheetSerial.meaning()))
            .or(self.number_choice(), "Read the values as numbers."))
    }

    fn number_choice(&self) -> ChosenType {
        if self.has_fractions { ChosenType::Decimal } else { ChosenType::Exactly(ValueType::Integer) }
    }

    pub(super) fn conclude(
        &self,
        name: &str,
        goal: Goal,
        agreed: Option<ValueType>,
        verdict: &mut Verdict,
    ) -> Result<(), Doubt> {
        if goal == Goal::Any && suggests_times(name) {
            self.check_not_dates()?;
        }
        if self.dates.are_compact(name, 0) {
            verdict.kind = ValueType::Date;
            let keep = column_choice(name, "integer");
            let rest = format!("read as a date such as 20250131. To keep the numbers, use {keep}");
            verdict.normalisations.values(Code::DateOrder, self.finite, rest);
            verdict.normalisations.suggests(Code::DateOrder, Setting::Column);
            self.dates.placeholders.ask(verdict);
            return Ok(());
        }
        let (form, fit) = self.choose_form(&verdict.reading)?;
        self.check_notation(&verdict.reading)?;
        // pandas writes the IDs of a column with missing values as 1001.0.
        let has_ids = suggests_numeric_ids(name) || suggests_person_id(name);
        let has_float_ids =
            has_ids && fit.most_places() == 1 && !fit.has_remainders && fit.whole_digits <= FLOAT_DIGITS;
        let kind = match goal {
            Goal::Any if has_float_ids && fit.outside.count == 0 => {
                let rest = "stored as a whole number, because the column seems to hold IDs";
                verdict.normalisations.values(Code::Notation, fit.trailing_zeros, rest);
                ValueType::Integer
            }
            Goal::Exactly(kind) => fit.check(kind, self.has_exponents)?,
            Goal::Decimal => fit.decimal_above(agreed)?,
            _ => fit.infer(goal, self.has_exponents)?,
        };
        verdict.kind = kind;
        let notes = &mut verdict.normalisations;
        if kind == ValueType::Text {
            let why = "kept as text, because the column has integers beyond 64 bits, which are usually IDs";
            notes.values(Code::KeptAsText, self.finite, why);
            return Ok(());
        }
        if fit.marked > 0 {
            verdict.reading.number = Some(form);
        }
        verdict.unit = self.unit;
        self.report(form, fit, notes);
        self.dates.report(
            name,
            self.first.filter(|_| goal == Goal::Any).map(|place| (self.number_choice(), place)),
            verdict,
        );
        fit.spread.codes.ask(verdict);
        let notes = &mut verdict.normalisations;
        if kind != ValueType::Integer && fit.places.is_some_and(|(least, most)| least < most) {
            let rest = format!(
                "written with zeros at the end of the decimals, and no longer distinct from the same number with \
                 fewer or more zeros. If the column holds codes, use {}",
                column_choice(name, "text")
            );
            notes.values(Code::TrailingZeros, fit.trailing_zeros, rest);
            notes.suggests(Code::TrailingZeros, Setting::Column);
        }
        let (_, places) = fit.places.unwrap_or_default();
        if kind == ValueType::Double && places > MAX_PLACES {
            let text = format!(
                "A value has {places} decimal places, so the column holds floating-point numbers, whose sums are not \
                 exact. For exact sums, use {}.",
                column_choice(name, "decimal")
            );
            notes.state(Code::FloatingPoint, 1, text);
            notes.suggests(Code::FloatingPoint, Setting::Column);
        }
        if matches!(kind, ValueType::Float | ValueType::Double) {
            notes.values(Code::Rounded, fit.rounded.count, "rounded to the nearest floating-point number");
        } else {
            notes.count(Code::Signs, self.negative_zeros, "zero", "stored without the minus sign");
        }
        Ok(())
    }

    pub(super) fn sum_at(&self, place: Place) -> Option<Sum> {
        self.fits.iter().find_map(|fit| fit.spread.sum_at(place))
    }

    /// Returns the formats that fit all but `odd` values, or `None` if there is none or the values must stay as written.
    pub(super) fn presume(&self, name: &str, odd: u64) -> Option<Numbers> {
        let are_codes = self.padded > 0 || self.phones * 2 > self.finite || self.possible_codes == self.finite;
        let fewest = self.fits.iter().map(|fit| fit.foreign.count).min().filter(|fewest| *fewest <= odd)?;
        let fitting = || FORMS.into_iter().zip(&self.fits).filter(|(_, fit)| fit.foreign.count == fewest);
        let (_, fit) = fitting().next().filter(|_| !are_codes)?;
        let count = if self.ambiguous.count > 0 { FORMS.len() } else { usize::from(fit.has_remainders) };
        Some(Numbers {
            forms: fitting().map(|(form, _)| form).take(count).collect(),
            evident_form: fitting().map(|(form, _)| form).exactly_one().ok(),
            dates: self.dates.presume(name, odd),
            missing_codes: fit.spread.codes.missing_codes(name),
        })
    }

    fn choose_form(&self, reading: &ColumnChoice) -> Result<(NumberForm, &FormFit), Doubt> {
        let offer = |doubt: Doubt, form: NumberForm| {
            let mut choice = ColumnChoice::default();
            choice.number = Some(form);
            doubt.or(choice, format!("The numbers have {}.", form.meaning()))
        };
        let all = || FORMS.into_iter().zip(&self.fits);
        let possible: Vec<_> = all().filter(|(_, fit)| fit.foreign.count == 0).collect();
        let chosen = all().find(|(form, _)| reading.number == Some(*form));
        match (chosen, possible.as_slice(), self.ambiguous.first()) {
            (Some((form, fit)), ..) => fit.foreign.first().map_or(Ok((form, fit)), |place| {
                let explanation = format!("The column's numbers have {}, but this one does not.", form.meaning());
                let doubt = Doubt::new(QuestionKind::Misfit, place, explanation);
                Err(possible.iter().map(|(form, _)| *form).fold(doubt, offer))
            }),
            (None, [_, _], Some(place)) => {
                let explanation = "A point or comma before three digits can separate decimals or thousands, and no \
                                   other value decides it.";
                Err(FORMS.into_iter().fold(Doubt::new(QuestionKind::NumberForm, place, explanation), offer))
            }
            (None, [first, ..], _) => Ok(*first),
            (None, [], _) => {
                let place = self.fits.iter().filter_map(|fit| fit.foreign.first()).max();
                let explanation = "Some numbers have a decimal point, and others a decimal comma.";
                Err(Doubt::new(QuestionKind::MixedValues, place.unwrap_or_default(), explanation))
            }
        }
    }

    fn check_notation(&self, reading: &ColumnChoice) -> Result<(), Doubt> {
        if let Some(place) = self.other_units.first().filter(|_| !reading.has(Flag::AnyUnit)) {
            let explanation = "The number differs from previous ones in its currency symbol or percent sign.";
            let doubt = Doubt::new(QuestionKind::Units, place, explanation);
            return Err(doubt.or(Flag::AnyUnit, "Remove all symbols, and keep the numbers as written."));
        }
        if reading.kind.is_some() {
            return Ok(());
        }
        let (kind, place, explanation) = match (self.codes.first(), self.shortened.first()) {
            (Some(place), _) => (
                QuestionKind::LeadingZeros,
                place,
                "The value has leading zeros or a plus sign, which a number would lose.",
            ),
            (_, Some(place)) => (
                QuestionKind::ShortenedNumbers,
                place,
                "A spreadsheet seems to have shortened the number to a form such as 4.9E+12. If it is an ID, its last \
                 digits are lost.",
            ),
            (None, None) => return Ok(()),
        };
        Err(Doubt::new(kind, place, explanation).or(self.number_choice(), "Read the values as numbers."))
    }

    fn report(&self, form: NumberForm, fit: &FormFit, notes: &mut Normalisations) {
        if form == NumberForm::DecimalComma {
            notes.values(Code::DecimalComma, fit.with_decimal_mark, "read with a decimal comma");
        }
        notes.values(Code::ThousandsSeparators, fit.grouped, "stored without thousands separators");
        notes.values(Code::Currency, self.currencies, "stored without the currency symbol");
        notes.values(Code::Percent, self.percentages, "stored without the percent sign, so that 45% becomes 45");
        notes.values(Code::Parentheses, self.parenthesised, "negative because of parentheses");
        notes.values(Code::Signs, self.trailing_minus_signs, "negative because of a minus sign after the digits");
        notes.values(Code::Signs, self.plus_signs, "stored without the plus sign");
        notes.values(
            Code::Notation,
            self.respelled,
            "written with an exponent or a final decimal separator, and stored as a plain number",
        );
        notes.values(Code::LeadingZeros, self.codes.count, "stored without leading zeros or a plus sign");
    }
}

impl FormFit {
    fn add(&mut self, number: &Number, place: Place, goal: Goal, may_round: bool) {
        let kind = goal.exactly().unwrap_or(ValueType::Integer);
        let Number::Finite(exact) = number else {
            self.special.add_if(true, place);
            return self.outside.add_if(number.value(kind, false).is_none(), place);
        };
        self.marked += u64::from(exact.form.is_some());
        self.grouped += u64::from(exact.thousands_separator.is_some());
        self.with_decimal_mark += u64::from(exact.form.is_some() && exact.places > 0);
        self.whole_digits = self.whole_digits.max(exact.whole_digits);
        let (least, most) = self.places.unwrap_or((exact.places, exact.places));
        self.places = Some((least.min(exact.places), most.max(exact.places)));
        if self.outside.count == 0 && (goal.exactly().is_some() || exact.whole_digits > 18) {
            self.outside.add_if(number.value(kind, may_round).is_none(), place);
        }
        let is_rounded = match kind {
            ValueType::Float => number.value(kind, false).is_none(),
            // Without a chosen type, one such value rules out a double.
            _ => (kind == ValueType::Double || self.rounded.count == 0) && !exact.survives_as_double(),
        };
        self.rounded.add_if(is_rounded, place);
    }

    fn most_places(&self) -> u32 {
        self.places.map_or(0, |(_, most)| most)
    }

    fn decimal(&self) -> Option<ValueType> {
        ValueType::decimal_for(self.whole_digits, self.most_places()).filter(|_| self.special.count == 0)
    }

    /// Returns a decimal that holds the values, and all values of an `agreed` decimal.
    fn decimal_above(&self, agreed: Option<ValueType>) -> Result<ValueType, Doubt> {
        let Some(ValueType::Decimal { precision, scale }) = self.decimal() else {
            return Err(self.too_many_digits());
        };
        let Some(ValueType::Decimal { precision: least_precision, scale: least_scale }) = agreed else {
            return Ok(ValueType::Decimal { precision, scale });
        };
        if self.most_places() <= least_scale.into()
            && self.whole_digits + u32::from(least_scale) <= least_precision.into()
        {
            return Ok(ValueType::Decimal { precision: least_precision, scale: least_scale });
        }
        match ValueType::decimal_for(self.whole_digits, self.most_places().max(least_scale.into())) {
            Some(ValueType::Decimal { precision, scale }) => {
                let precision = precision.max(least_precision);
                Ok(ValueType::Decimal { precision, scale })
            }
            _ => Ok(ValueType::Decimal { precision, scale }),
        }
    }

    fn infer(&self, goal: Goal, has_exponents: bool) -> Result<ValueType, Doubt> {
        let (least, most) = self.places.unwrap_or_default();
        let is_whole = most == 0 && self.special.count == 0;
        let is_printed_float = most > MAX_PLACES && (least < most || has_exponents);
        match self.decimal() {
            _ if is_whole && self.outside.count == 0 => Ok(ValueType::Integer),
            _ if is_whole && !has_exponents && goal == Goal::Any => Ok(ValueType::Text),
            Some(decimal) if !is_printed_float || self.rounded.count > 0 => Ok(decimal),
            _ if self.rounded.count == 0 => Ok(ValueType::Double),
            _ => Err(self.too_many_digits()),
        }
    }

    fn too_many_digits(&self) -> Doubt {
        let place = self.special.first().or(self.rounded.first()).or(self.outside.first());
        let explanation = "A decimal cannot hold all of the column's numbers, because it has at most 38 digits.";
        Doubt::new(QuestionKind::TooManyDigits, place.unwrap_or(Place { part: 0, line: 1 }), explanation)
            .or(ValueType::Double, "Use floating-point numbers, which keep 15 to 17 digits.")
    }

    fn check(&self, kind: ValueType, has_exponents: bool) -> Result<ValueType, Doubt> {
        let Some(place) = self.outside.first() else {
            return Ok(kind);
        };
        let doubt = Doubt::misfit(place, kind);
        Err(match (self.infer(Goal::Numbers, has_exponents), self.decimal_above(Some(kind))) {
            (Ok(ValueType::Decimal { .. } | ValueType::Integer), Ok(wider)) => {
                doubt.or(wider, "Change the type to a decimal that holds every value.")
            }
            _ => doubt.or(ValueType::Double, "Change the type to floating-point numbers, which keep 15 to 17 digits."),
        })
    }
}
