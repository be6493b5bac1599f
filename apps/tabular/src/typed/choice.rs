//! The text after `=` in `--column NAME=CHOICE`.

use std::{fmt, str::FromStr};

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::value_type::ValueType;
use crate::{DateForm, KeyShape, NumberForm};

const NUMBER_FORMS: [(NumberForm, &str); 2] =
    [(NumberForm::DecimalPoint, "decimal-point"), (NumberForm::DecimalComma, "decimal-comma")];
const DATE_FORMS: [(DateForm, &str); 6] = [
    (DateForm::DayFirst, "day-first"),
    (DateForm::MonthFirst, "month-first"),
    (DateForm::YearFirst, "year-first"),
    (DateForm::SpreadsheetSerial, "spreadsheet-dates"),
    (DateForm::UnixSeconds, "unix-seconds"),
    (DateForm::UnixMilliseconds, "unix-milliseconds"),
];
const FLAGS: [(Flag, &str); 18] = [
    (Flag::MissingWords, "missing-words"),
    (Flag::KeepNull, "keep-null"),
    (Flag::AnyUnit, "any-unit"),
    (Flag::Utc, "utc"),
    (Flag::Microseconds, "microseconds"),
    (Flag::Verbatim, "verbatim"),
    (Flag::KeepTotals, "keep-totals"),
    (Flag::DropTotals, "drop-totals"),
    (Flag::KeepSubtotals, "keep-subtotals"),
    (Flag::DropSubtotals, "drop-subtotals"),
    (Flag::DropEmpty, "drop-empty"),
    (Flag::Quoted, "quoted"),
    (Flag::Unquoted, "unquoted"),
    (Flag::Removed, "removed"),
    (Flag::Gone, "gone"),
    (Flag::Capped, "capped"),
    (Flag::Person, "person"),
    (Flag::NoShape, "no-shape"),
];
/// Pairs of flags that replace each other.
const OPPOSITES: [[Flag; 2]; 5] = [
    [Flag::Quoted, Flag::Unquoted],
    [Flag::KeepTotals, Flag::DropTotals],
    [Flag::KeepTotals, Flag::DropEmpty],
    [Flag::KeepTotals, Flag::DropSubtotals],
    [Flag::KeepSubtotals, Flag::DropSubtotals],
];

/// How to read a column. Several choices are joined with `+`, as in `day-first+missing:pending`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ColumnChoice {
    pub(super) kind: Option<ChosenType>,
    pub(super) number: Option<NumberForm>,
    pub(super) date: Option<DateForm>,
    /// The first of the hundred years that two digits stand for.
    pub(super) first_year: Option<i32>,
    pub(super) missing: Vec<String>,
    /// The values that are real, although they often stand for a missing one.
    pub(super) kept: Vec<String>,
    pub(super) range: Option<(i64, i64)>,
    pub(super) row_limit: Option<u32>,
    pub(super) zone: Option<String>,
    /// The text that is removed from before the number in an ID.
    pub(super) prefix: Option<String>,
    /// The shape that the owner has confirmed for the IDs, although others differ.
    pub(super) shape: Option<KeyShape>,
    /// One bit for each [`Flag`].
    flags: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChosenType {
    Exactly(ValueType),
    /// A decimal whose precision and scale are inferred.
    Decimal,
}

impl ChosenType {
    /// Returns whether a table for queries accepts this type for the IDs of people.
    pub(super) fn suits_ids(self) -> bool {
        matches!(self, Self::Exactly(ValueType::Integer | ValueType::Text))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flag {
    /// Values without a digit are missing among numbers and dates.
    MissingWords,
    /// `NULL` and `\N` are values in a text column.
    KeepNull,
    /// Numbers can have different currency symbols and percent signs.
    AnyUnit,
    /// Times without an offset are in UTC.
    Utc,
    /// Times are cut to microseconds.
    Microseconds,
    /// Text keeps its padding, its Unicode form and `NULL`.
    Verbatim,
    /// Rows that start with a label such as `Total` in this column are data.
    KeepTotals,
    /// Such rows are left out.
    DropTotals,
    /// Rows with a label such as `North Total` in this column are data.
    KeepSubtotals,
    /// Such rows are left out.
    DropSubtotals,
    /// Rows without a value in this column are left out.
    DropEmpty,
    /// In the whole file, quotation marks enclose values, even if these look like rows.
    Quoted,
    /// In the whole file, quotation marks are ordinary characters.
    Unquoted,
    /// The column is left out, or no longer exists.
    Removed,
    /// The column is removed, and is not among those that this import keeps. Only the removal is remembered.
    Gone,
    /// Numbers beyond the range, or a person's rows beyond the limit, can be capped however much that changes.
    Capped,
    /// The column identifies a person, although another ID repeats and this one does not.
    Person,
    /// The other parties do not see the shape of the IDs.
    NoShape,
}

/// The error for a choice that does not exist. Holds the unknown part.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a choice for a column. Use a type (text, integer, decimal, decimal(P,S), double, boolean, date, \
     timestamp, timestamptz) or decimal-point, decimal-comma, day-first, month-first, year-first, years-from:YEAR, \
     spreadsheet-dates, unix-seconds, unix-milliseconds, missing:WORD, keep:VALUE, missing-words, keep-null, any-unit, utc, \
     microseconds, verbatim, keep-totals, drop-totals, keep-subtotals, drop-subtotals, drop-empty, quoted, unquoted, \
     prefix:TEXT, shape:SHAPE, no-shape, removed or gone. A table for queries also takes range:LEAST..MOST, rows:LIMIT, capped, zone:NAME and person. \
     Join several choices with +"
)]
pub struct InvalidChoice(String);

impl ColumnChoice {
    /// Adds the choices of `other`, which replace any that they contradict.
    #[must_use]
    pub fn merged(mut self, other: &Self) -> Self {
        self.kind = other.kind.or(self.kind);
        self.number = other.number.or(self.number);
        self.date = other.date.or(self.date);
        self.first_year = other.first_year.or(self.first_year);
        for (chosen, opposite) in OPPOSITES.into_iter().flat_map(|[first, second]| [(first, second), (second, first)]) {
            if other.has(chosen) {
                self.remove(opposite);
            }
        }
        let newly_declines = other.has(Flag::NoShape) && !self.has(Flag::NoShape);
        self.flags |= other.flags;
        self.range = other.range.or(self.range);
        self.row_limit = other.row_limit.or(self.row_limit);
        self.zone = other.zone.clone().or(self.zone);
        // A confirmation is about the IDs as they were read and shared at that time.
        let is_outdated = newly_declines || (other.prefix.is_some() && other.prefix != self.prefix);
        self.shape.take_if(|shape| is_outdated && !shape.is_any());
        self.prefix = other.prefix.clone().or(self.prefix);
        self.shape = other.shape.clone().or(self.shape);
        if self.has(Flag::NoShape) {
            self.shape = self.shape.map(|_| KeyShape::any());
        }
        self.missing.retain(|word| !other.kept.contains(word));
        self.kept.retain(|word| !other.missing.contains(word));
        self.missing = self.missing.iter().chain(&other.missing).unique().cloned().collect();
        self.kept = self.kept.iter().chain(&other.kept).unique().cloned().collect();
        self
    }

    /// Returns whether a description for queries can express the choice.
    pub fn suits_queries(&self) -> bool {
        let mut others = self.clone();
        for flag in [Flag::Removed, Flag::AnyUnit, Flag::Capped, Flag::Person, Flag::NoShape] {
            others.remove(flag);
        }
        others.kind.is_none_or(ChosenType::suits_ids) && others.first_year.is_none() && others.flags == 0
    }

    pub(super) fn suits_jobs(&self) -> bool {
        let has_limit = self.range.is_some() || self.row_limit.is_some() || self.has(Flag::Capped);
        !has_limit && self.zone.is_none() && !self.has(Flag::Person)
    }

    /// Returns whether the owner confirms that the column identifies a person.
    pub fn confirms_person(&self) -> bool {
        self.has(Flag::Person)
    }

    /// Returns whether the owner has declared text as missing. Except in a column that is declared as text, `-99` also
    /// covers `-99.0`, and a time covers itself with a UTC offset such as `+01:00`.
    pub(super) fn declares(&self, text: &str) -> bool {
        let is_text = self.kind == Some(ChosenType::Exactly(ValueType::Text));
        let is_zero = |rest: &str| match (rest, self.number) {
            (".000", Some(NumberForm::DecimalPoint)) | (",000", Some(NumberForm::DecimalComma)) => true,
            // `-99,000` can be a thousand times as much.
            (".000" | ",000", _) => false,
            _ => rest.strip_prefix(['.', ',']).is_some_and(|zeros| zeros.bytes().all(|byte| byte == b'0')),
        };
        self.missing.iter().any(|word| {
            let is_variant = |rest: &str| {
                (is_zero(rest) && word.parse::<i64>().is_ok())
                    || (rest.trim_start().starts_with('+') && word.contains(':'))
            };
            text.strip_prefix(word.as_str()).is_some_and(|rest| rest.is_empty() || (!is_text && is_variant(rest)))
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        self.flags & (1 << flag as u8) != 0
    }

    pub(super) fn remove(&mut self, flag: Flag) {
        self.flags &= !(1 << flag as u8);
    }

    pub(super) fn drops_rows(&self) -> bool {
        self.row_filter().flags != 0
    }

    /// Returns only the choices that leave out rows, with the words that count as missing.
    pub(super) fn row_filter(&self) -> Self {
        let flags = [Flag::DropTotals, Flag::DropSubtotals, Flag::DropEmpty].map(|flag| self.flags & (1 << flag as u8));
        Self { flags: flags.into_iter().sum(), missing: self.missing.clone(), ..Self::default() }
    }

    /// Returns the century of a two-digit year.
    pub(super) fn century(&self, year: i32) -> i32 {
        let first = self.first_year.unwrap_or(2000);
        first - first % 100 + if year < first % 100 { 100 } else { 0 }
    }

    pub(super) fn confirming(shape: KeyShape) -> Self {
        Self { shape: Some(shape), ..Self::default() }
    }

    pub(super) fn dates(form: DateForm) -> Self {
        Self { date: Some(form), ..Self::default() }
    }

    fn parse_one(text: &str) -> Option<Self> {
        fn find<T: Copy>(names: &[(T, &str)], text: &str) -> Option<T> {
            names.iter().find(|(_, name)| *name == text).map(|(value, _)| *value)
        }

        let year = text.strip_prefix("years-from:").and_then(|year| year.parse().ok());
        let word = text.strip_prefix("missing:").filter(|word| !word.is_empty());
        let range = text.strip_prefix("range:").and_then(|range| range.split_once(".."));
        let kind = text.parse().ok().filter(|kind| *kind != ValueType::Nested);
        let choice = Self {
            kind: (kind.map(ChosenType::Exactly)).or((text == "decimal").then_some(ChosenType::Decimal)),
            number: find(&NUMBER_FORMS, text),
            date: find(&DATE_FORMS, text),
            first_year: year.filter(|year| (1000..=9900).contains(year)),
            missing: Vec::from_iter(word.map(str::to_owned)),
            kept: Vec::from_iter(text.strip_prefix("keep:").filter(|word| !word.is_empty()).map(str::to_owned)),
            range: range.and_then(|(least, most)| least.parse().ok().zip(most.parse().ok())),
            row_limit: text.strip_prefix("rows:").and_then(|limit| limit.parse().ok()),
            zone: text.strip_prefix("zone:").map(str::to_owned),
            prefix: text.strip_prefix("prefix:").map(str::to_owned),
            shape: text.strip_prefix("shape:").and_then(|shape| shape.parse().ok()),
            flags: find(&FLAGS, text).map_or(0, |flag| 1 << flag as u8),
        };
        (!choice.is_empty()).then_some(choice)
    }
}

impl From<ValueType> for ChosenType {
    fn from(kind: ValueType) -> Self {
        Self::Exactly(kind)
    }
}

impl From<ValueType> for ColumnChoice {
    fn from(kind: ValueType) -> Self {
        ChosenType::Exactly(kind).into()
    }
}

impl From<ChosenType> for ColumnChoice {
    fn from(kind: ChosenType) -> Self {
        Self { kind: Some(kind), ..Self::default() }
    }
}

impl From<Flag> for ColumnChoice {
    fn from(flag: Flag) -> Self {
        Self { flags: 1 << flag as u8, ..Self::default() }
    }
}

impl FromStr for ColumnChoice {
    type Err = InvalidChoice;

    fn from_str(text: &str) -> Result<Self, InvalidChoice> {
        text.split('+').try_fold(Self::default(), |choice, part| {
            let next = Self::parse_one(part.trim()).ok_or_else(|| InvalidChoice(part.to_owned()))?;
            Ok(choice.merged(&next))
        })
    }
}

impl fmt::Display for ColumnChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::from_iter(self.kind.map(|kind| match kind {
            ChosenType::Exactly(kind) => kind.to_string(),
            ChosenType::Decimal => "decimal".to_owned(),
        }));
        let numbers = NUMBER_FORMS.iter().filter(|(form, _)| self.number == Some(*form));
        parts.extend(numbers.map(|(_, name)| (*name).to_owned()));
        let dates = DATE_FORMS.iter().filter(|(form, _)| self.date == Some(*form));
        parts.extend(dates.map(|(_, name)| (*name).to_owned()));
        parts.extend(self.first_year.map(|year| format!("years-from:{year}")));
        let flags = FLAGS.iter().filter(|(flag, _)| self.has(*flag));
        parts.extend(flags.map(|(_, name)| (*name).to_owned()));
        parts.extend(self.missing.iter().map(|word| format!("missing:{word}")));
        parts.extend(self.kept.iter().map(|word| format!("keep:{word}")));
        parts.extend(self.range.map(|(least, most)| format!("range:{least}..{most}")));
        parts.extend(self.row_limit.map(|limit| format!("rows:{limit}")));
        parts.extend(self.zone.iter().map(|zone| format!("zone:{zone}")));
        parts.extend(self.prefix.iter().map(|prefix| format!("prefix:{prefix}")));
        parts.extend(self.shape.iter().map(|shape| format!("shape:{shape}")));
        f.pad(&parts.join("+"))
    }
}

impl From<ColumnChoice> for String {
    fn from(choice: ColumnChoice) -> Self {
        choice.to_string()
    }
}

impl TryFrom<String> for ColumnChoice {
    type Error = InvalidChoice;

    fn try_from(text: String) -> Result<Self, InvalidChoice> {
        text.parse()
    }
}
