//! Converts a cell to a value of its column's type. Both passes use these functions, so they agree on what fits.

use super::{
    choice::{ColumnChoice, Flag},
    value_type::ValueType,
};
use crate::{
    DateForm, NumberForm, Reason,
    key::without_prefix,
    values::{ExactNumber, NULL_MARKERS, TimeOfDay, WrittenDay, is_missing_word, may_be_missing_word},
};

const MICROS_PER_DAY: i64 = 86_400_000_000;

#[derive(Debug, Clone, Copy)]
pub(super) enum Cell<'a> {
    Null,
    /// Text as a person or program wrote it.
    Written(&'a str),
    /// One of the [`NULL_MARKERS`], without quotation marks.
    Marker(&'a str),
    /// A typed value in a fixed notation, or a Parquet string that stays a string.
    Typed(&'a str),
    /// Bytes that are not UTF-8.
    Bytes(&'a [u8]),
}

/// A value in the physical type in which Parquet stores it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Value<'a> {
    Null,
    Boolean(bool),
    /// An integer, an unscaled decimal, or a number of days or microseconds.
    Whole(i128),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

/// The reason why a cell with text counts as missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Absence {
    /// The owner has listed the text, so it is missing in a column of any type.
    Declared,
    /// A database's marker for a null, which is also missing in a column of any type.
    Marker,
    /// A word such as `NA`, which remains a value in a text column.
    Word,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Number {
    Finite(ExactNumber),
    /// An infinity, or a typed NaN.
    Special(f64),
}

impl<'a> Cell<'a> {
    /// Creates a cell from text that is not quoted.
    pub(super) fn written(text: &'a str) -> Self {
        match text {
            "" => Self::Null,
            _ if may_be_missing_word(text) && NULL_MARKERS.contains(&text) => Self::Marker(text),
            _ => Self::Written(text),
        }
    }

    pub(super) fn text(self) -> Option<&'a str> {
        match self {
            Self::Written(text) | Self::Marker(text) | Self::Typed(text) => Some(text),
            Self::Null | Self::Bytes(_) => None,
        }
    }

    /// Removes the prefix that the owner has chosen from an ID, unless that stands for a missing value.
    #[inline]
    pub(super) fn without_prefix(self, reading: &ColumnChoice) -> Self {
        let Some(prefix) = &reading.prefix else { return self };
        match self {
            Self::Written(id) | Self::Typed(id) if reading.declares(id) => self,
            Self::Written(id) => Self::Written(without_prefix(id, prefix)),
            Self::Typed(id) => Self::Typed(without_prefix(id, prefix)),
            _ => self,
        }
    }

    #[inline]
    pub(super) fn absence(self, reading: &ColumnChoice) -> Option<Absence> {
        let text = self.text()?;
        if reading.declares(text) {
            return Some(Absence::Declared);
        }
        match self {
            Self::Typed(_) => None,
            Self::Marker(_) if !reading.has(Flag::KeepNull) && !reading.has(Flag::Verbatim) => Some(Absence::Marker),
            _ => (is_missing_word(text) || (reading.has(Flag::MissingWords) && is_word(text))).then_some(Absence::Word),
        }
    }

    /// Returns the value, or `None` if the cell does not fit the type.
    pub(super) fn convert(self, kind: ValueType, reading: &ColumnChoice) -> Option<Value<'a>> {
        let is_string = matches!(kind, ValueType::Text | ValueType::Binary);
        let cell = self.without_prefix(reading);
        let text = match cell {
            Self::Null => return Some(Value::Null),
            Self::Bytes(bytes) => return (kind == ValueType::Binary).then_some(Value::Bytes(bytes)),
            Self::Written(text) | Self::Marker(text) | Self::Typed(text) => text,
        };
        match cell.absence(reading) {
            Some(Absence::Declared | Absence::Marker) => Some(Value::Null),
            _ if is_string => Some(Value::Bytes(text.as_bytes())),
            Some(Absence::Word) => Some(Value::Null),
            None if kind == ValueType::Boolean => read_boolean(text).map(Value::Boolean),
            None if kind.is_time() => time_value(read_time(text, reading.date).ok()?, kind, reading),
            None => cell.number(reading.number).ok()?.value(kind, reading.kind.is_some()),
        }
    }

    #[inline]
    pub(super) fn number(self, form: Option<NumberForm>) -> Result<Number, Reason> {
        let (text, is_typed) = (self.text().ok_or(Reason::NoNumber)?, matches!(self, Self::Typed(_)));
        match ExactNumber::read(text, if is_typed { Some(NumberForm::DecimalPoint) } else { form }) {
            Ok(mut number) => {
                number.form = number.form.filter(|_| !is_typed);
                Ok(Number::Finite(number))
            }
            Err(why) => read_special(text).map(Number::Special).ok_or(why),
        }
    }
}

impl Number {
    /// Returns `None` if the type cannot hold the number. With `may_round`, floating-point types hold any digits.
    pub(super) fn value(&self, kind: ValueType, may_round: bool) -> Option<Value<'static>> {
        let number = match (self, kind) {
            (Self::Finite(number), _) => number,
            (Self::Special(special), ValueType::Double) => return Some(Value::Double(*special)),
            (Self::Special(special), ValueType::Float) => return Some(Value::Float(*special as f32)),
            (Self::Special(_), _) => return None,
        };
        let signed = |bits: u32| number.scaled(0).filter(|whole| matches!(whole >> (bits - 1), 0 | -1));
        Some(match kind {
            ValueType::TinyInt => Value::Whole(signed(8)?),
            ValueType::SmallInt => Value::Whole(signed(16)?),
            ValueType::Int => Value::Whole(signed(32)?),
            ValueType::Integer => Value::Whole(signed(64)?),
            ValueType::Decimal { precision, scale } if number.whole_digits + u32::from(scale) <= precision.into() => {
                Value::Whole(number.scaled(scale)?)
            }
            ValueType::Double if may_round || number.survives_as_double() => {
                Value::Double(number.nearest().filter(|double: &f64| double.is_finite())?)
            }
            ValueType::Float => {
                let is_close = |float: &f32| float.is_finite() && (may_round || number.is_printed_by(*float));
                Value::Float(number.nearest().filter(is_close)?)
            }
            _ => return None,
        })
    }
}

/// Returns whether text has no digit, and is neither a boolean nor an infinity.
pub(super) fn is_word(text: &str) -> bool {
    !text.bytes().any(|byte| byte.is_ascii_digit()) && read_boolean(text).is_none() && read_special(text).is_none()
}

pub(super) fn read_boolean(text: &str) -> Option<bool> {
    let is_true = text.eq_ignore_ascii_case("true");
    (is_true || text.eq_ignore_ascii_case("false")).then_some(is_true)
}

fn read_special(text: &str) -> Option<f64> {
    let is_word = text.ends_with(|c: char| c.is_ascii_alphabetic());
    is_word.then(|| text.parse().ok()).flatten()
}

/// Parses a date or time. Dates with dots are read day first, unless `form` says otherwise.
pub(super) fn read_time(text: &str, form: Option<DateForm>) -> Result<WrittenDay, Reason> {
    if form == Some(DateForm::MonthFirst) && has_dotted_date(text) {
        return WrittenDay::read(&text.replacen('.', "/", 2), form);
    }
    WrittenDay::read(text, form).map(WrittenDay::with_fraction_as_time)
}

pub(super) fn has_dotted_date(text: &str) -> bool {
    text.bytes().filter(|byte| !byte.is_ascii_digit()).take(2).eq(*b"..")
}

/// Returns `None` if the type cannot hold the date or time.
pub(super) fn time_value(day: WrittenDay, kind: ValueType, reading: &ColumnChoice) -> Option<Value<'static>> {
    let micros = day.unix_micros(reading.century(day.year))?;
    let is_instant = matches!(day.time, TimeOfDay::Instant(_));
    let value = match kind {
        _ if day.is_truncated() && !reading.has(Flag::Microseconds) => return None,
        ValueType::Date if !is_instant && micros % MICROS_PER_DAY == 0 => micros / MICROS_PER_DAY,
        ValueType::Timestamp if !is_instant => micros,
        ValueType::TimestampTz if is_instant || reading.has(Flag::Utc) => micros,
        _ => return None,
    };
    Some(Value::Whole(value.into()))
}
