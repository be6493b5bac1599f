//! Converts the values of date, number and text columns, and records what it changed or assumed.

use std::collections::HashMap;

use indexmap::IndexSet;
use jiff::tz::TimeZone;
use time::Date;

use super::adjustments::Adjustment;
use crate::{
    Assumption, Column, DateForm, FixedPoint, InvalidTable, NumberForm, Reason, decimal_scale,
    description::{parse_date_bound, parse_time_zone},
    values::{
        Clock, ExactNumber, MISSING_WORDS, TimeOfDay, WrittenDay, WrittenNumber, is_missing, is_missing_word,
        write_date,
    },
};

/// What an open-ended column contains instead of a date after its range, and instead of any other dropped value. The
/// query engine's `rows.py` specifies the same marks.
const LATE_MARK: u8 = b'>';
pub(super) const UNKNOWN_MARK: u8 = b'?';

/// How one value was converted.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ConvertedValue {
    /// Whether the file has no value here.
    pub(super) is_missing: bool,
    /// The index of the listed choice that the value matches.
    pub(super) choice: Option<usize>,
    /// Why the value was clamped, emptied or replaced by the `other` choice.
    pub(super) adjustment: Option<Adjustment>,
    pub(super) is_rounded: bool,
    /// A number as the file has it, and whether a symbol accompanies it.
    pub(super) number: Option<(f64, bool)>,
    /// A date's time of day in the column's time zone.
    pub(super) clock: Option<Clock>,
    /// Whether the column's time zone changed a date's day.
    pub(super) is_day_moved: bool,
    pub(super) assumptions: [Option<Assumption>; 4],
}

impl ConvertedValue {
    fn missing(assumption: Option<Assumption>) -> Self {
        Self { is_missing: true, assumptions: [assumption, None, None, None], ..Self::default() }
    }
}

/// A column from the table description, prepared for converting values.
pub(super) struct ColumnConverter<'a> {
    missing_codes: &'a [String],
    values: ColumnValues<'a>,
}

enum ColumnValues<'a> {
    Dates(DateConverter),
    Numbers(NumberConverter),
    Text(TextConverter<'a>),
}

struct DateConverter {
    least: Date,
    most: Date,
    clamp: bool,
    written: Option<DateForm>,
    zone: Option<TimeZone>,
    has_time: bool,
    is_open_ended: bool,
}

struct NumberConverter {
    /// The bounds, as multiples of the last decimal place.
    least: i128,
    most: i128,
    decimals: u8,
    clamp: bool,
    written: Option<NumberForm>,
    /// The value of each missing-value code that is a number, so that `-99` also matches `-99.0`.
    missing_numbers: Vec<Option<WrittenNumber>>,
}

struct TextConverter<'a> {
    choices: IndexSet<&'a str, foldhash::fast::RandomState>,
    /// The index of each choice by its lower-case form, or `None` if several choices share that form.
    by_lower_case: HashMap<String, Option<usize>>,
    other: Option<&'a str>,
}

impl<'a> ColumnConverter<'a> {
    pub(super) fn new(name: &str, column: &'a Column) -> Result<Self, InvalidTable> {
        let values = match column {
            Column::Date { least, most, clamp, written, time_zone, .. } => ColumnValues::Dates(DateConverter {
                least: parse_date_bound(name, least)?,
                most: parse_date_bound(name, most)?,
                clamp: *clamp,
                written: *written,
                zone: time_zone.as_deref().map(|zone| parse_time_zone(name, zone)).transpose()?,
                has_time: column.has_time(),
                is_open_ended: column.is_open_ended(),
            }),
            Column::Integer { least, most, decimals, clamp, written, missing, .. } => {
                ColumnValues::Numbers(NumberConverter {
                    least: i128::from(*least) * i128::from(decimal_scale(*decimals)),
                    most: i128::from(*most) * i128::from(decimal_scale(*decimals)),
                    decimals: *decimals,
                    clamp: *clamp,
                    written: *written,
                    missing_numbers: missing.iter().map(|code| WrittenNumber::read(code, *written).ok()).collect(),
                })
            }
            Column::Text { choices, other, .. } => ColumnValues::Text(TextConverter::new(choices, other.as_deref())),
        };
        Ok(Self { missing_codes: column.missing_codes(), values })
    }

    /// Validates a trimmed value and appends it to `line` in the output format. Appends nothing for a missing value.
    /// `milliseconds` is given for a workbook's date cell, whose text omits them and has no time at midnight.
    pub(super) fn write(
        &self,
        text: &str,
        milliseconds: Option<u16>,
        line: &mut Vec<u8>,
    ) -> Result<ConvertedValue, Reason> {
        if text.is_empty() {
            return Ok(ConvertedValue::missing(None));
        }
        // A listed choice such as `NA` is a real value.
        if let ColumnValues::Text(converter) = &self.values
            && let Some(at) = converter.choices.get_index_of(text)
        {
            return converter.write_choice(at, is_missing(text).then_some(Assumption::KeptWord), line);
        }
        if let Some(index) = self.missing_codes.iter().position(|code| code == text) {
            return Ok(ConvertedValue::missing(Some(Assumption::MissingCode { index })));
        }
        if is_missing(text) {
            let index = MISSING_WORDS.iter().position(|word| *word == text).unwrap_or_default();
            return Ok(ConvertedValue::missing(Some(Assumption::MissingWord { index })));
        }
        match &self.values {
            // In an open-ended column, only the description can make a word mean that a period is open.
            ColumnValues::Dates(DateConverter { is_open_ended: false, .. }) | ColumnValues::Numbers(_)
                if is_missing_word(text) =>
            {
                Ok(ConvertedValue::missing(Some(Assumption::MissingWord { index: MISSING_WORDS.len() })))
            }
            ColumnValues::Dates(converter) => converter.write(text, milliseconds, line),
            ColumnValues::Numbers(converter) => converter.write(text, line),
            ColumnValues::Text(converter) => converter.write_unlisted(text, line),
        }
    }
}

impl DateConverter {
    fn write(&self, text: &str, milliseconds: Option<u16>, line: &mut Vec<u8>) -> Result<ConvertedValue, Reason> {
        let day = WrittenDay::read(text, self.written).map_err(|why| {
            let is_other = self.written.is_some() && WrittenDay::read(text, None).is_ok();
            if is_other { Reason::OtherForm } else { why }
        })?;
        let zone = self.zone.as_ref();
        let mut value = ConvertedValue::default();
        let mut century = None;
        let mut unknown_time = None;
        match day.within(self.least, self.most, zone) {
            Ok(_) if self.has_time && zone.is_none() && matches!(day.time, TimeOfDay::Instant(_)) => {
                return Err(Reason::NoTimeZone);
            }
            Ok(date) => {
                write_date(date, line);
                // A time zone can move a date into an adjacent year, so round to the nearest century.
                let start = (date.year() - day.year + 50) / 100 * 100;
                century = (!day.has_century).then_some(Assumption::Century { start });
                value.is_day_moved = date.day() != day.day;
                value.clock = day.clock(start, zone);
                if let Some(milliseconds) = milliseconds {
                    let clock = value.clock.unwrap_or(Clock::MIDNIGHT);
                    value.clock = Some(clock.plus(i64::from(milliseconds) * 1000));
                }
                unknown_time = (self.has_time && value.clock.is_none()).then_some(Assumption::TimeUnknown);
            }
            Err(Reason::DayOutside) if self.is_open_ended && day.is_never() => {
                return Ok(ConvertedValue::missing(None));
            }
            Err(Reason::DayOutside) if self.clamp => {
                let is_below = day.date(2000, zone).is_some_and(|date| date < self.least);
                value.adjustment = Some(Adjustment::out_of_range(is_below));
                if self.is_open_ended {
                    // A two-digit year outside the range could be on either side of it.
                    let is_late = day.has_century && !is_below;
                    line.push(if is_late { LATE_MARK } else { UNKNOWN_MARK });
                }
            }
            Err(why) => return Err(why),
        }
        let time = match day.time {
            TimeOfDay::Absent => None,
            TimeOfDay::Local => Some(Assumption::LocalTime),
            TimeOfDay::Instant(_) if zone.is_some() => Some(Assumption::TimeZoneConverted),
            TimeOfDay::Instant(_) => Some(Assumption::OffsetIgnored),
        };
        let form = day.form.map(|written| Assumption::DateFormat { written });
        Ok(ConvertedValue { assumptions: [form, century, time, unknown_time], ..value })
    }
}

impl NumberConverter {
    fn write(&self, text: &str, line: &mut Vec<u8>) -> Result<ConvertedValue, Reason> {
        let notation = ExactNumber::read(text, self.written).map_err(|why| {
            let is_other = self.written.is_some() && WrittenNumber::read(text, None).is_ok();
            if is_other { Reason::OtherForm } else { why }
        })?;
        let number = WrittenNumber::new(&notation)?;
        let is_code = |code: &Option<WrittenNumber>| code.is_some_and(|code| code.has_same_value(number));
        if let Some(index) = self.missing_numbers.iter().position(is_code) {
            return Ok(ConvertedValue::missing(Some(Assumption::MissingCode { index })));
        }
        let exact = notation.scaled(self.decimals);
        let is_rounded = exact.is_none();
        if is_rounded && self.written.is_none() && self.decimals == 0 {
            return Err(Reason::Decimals(notation.form.unwrap_or(NumberForm::DecimalPoint)));
        }
        let scaled = exact.unwrap_or_else(|| number.rounded_to(self.decimals));
        let is_outside = !(self.least..=self.most).contains(&scaled);
        if is_outside && !self.clamp {
            return Err(Reason::NumberOutside);
        }
        let clamped = FixedPoint { scaled: scaled.clamp(self.least, self.most), decimals: self.decimals };
        clamped.write(line);
        let form = self.written.filter(|_| notation.is_ambiguous);
        Ok(ConvertedValue {
            adjustment: is_outside.then(|| Adjustment::out_of_range(scaled < self.least)),
            is_rounded,
            number: Some((notation.approximate(), notation.symbol.is_some())),
            assumptions: [
                form.map(|written| Assumption::NumberFormat { written }),
                notation.symbol.map(|symbol| match symbol {
                    '%' => Assumption::Percentage,
                    symbol => Assumption::Currency { symbol },
                }),
                notation.is_parenthesised.then_some(Assumption::Parentheses),
                None,
            ],
            ..ConvertedValue::default()
        })
    }
}

impl<'a> TextConverter<'a> {
    fn new(choices: &'a [String], other: Option<&'a str>) -> Self {
        let mut by_lower_case = HashMap::new();
        for (at, choice) in choices.iter().enumerate() {
            by_lower_case.entry(choice.to_lowercase()).and_modify(|shared| *shared = None).or_insert(Some(at));
        }
        Self { choices: choices.iter().map(String::as_str).collect(), by_lower_case, other }
    }

    fn write_choice(
        &self,
        at: usize,
        assumption: Option<Assumption>,
        line: &mut Vec<u8>,
    ) -> Result<ConvertedValue, Reason> {
        line.extend_from_slice(self.choices.get_index(at).ok_or(Reason::NoChoice)?.as_bytes());
        Ok(ConvertedValue {
            choice: Some(at),
            assumptions: [assumption, None, None, None],
            ..ConvertedValue::default()
        })
    }

    fn write_unlisted(&self, text: &str, line: &mut Vec<u8>) -> Result<ConvertedValue, Reason> {
        if let Some(Some(at)) = self.by_lower_case.get(&text.to_lowercase()) {
            return self.write_choice(*at, Some(Assumption::LetterCase), line);
        }
        if let Some(at) = spelling_with_escapes(text).and_then(|text| self.choices.get_index_of(text.as_str())) {
            return self.write_choice(at, None, line);
        }
        line.extend_from_slice(self.other.ok_or(Reason::NoChoice)?.as_bytes());
        Ok(ConvertedValue { adjustment: Some(Adjustment::for_unlisted(text)), ..ConvertedValue::default() })
    }
}

/// Returns how versions of cgs that did not recognise Spark's escapes read a value with quotation marks. Descriptions
/// that were signed then list `Plan "Gold"` as `Plan \Gold\""`, and approved analyses refer to that choice.
fn spelling_with_escapes(text: &str) -> Option<String> {
    let (before, after) = text.split_once('"')?;
    let escape = |part: &str| part.replace('\\', r"\\").replace('"', r#"\""#);
    Some(format!(r#"{}\{}""#, escape(before), escape(after)))
}
