//! Writes Parquet values as text, according to their logical type (`LogicalTypes.md` in the Parquet format).

use parquet::{
    basic::{ConvertedType, LogicalType, TimeUnit},
    data_type::{ByteArray, FixedLenByteArray, Int96},
    schema::types::ColumnDescriptor,
};
use time::{Date, Time};

use crate::file::{error::FileError, notes::CellChange, record::Record};

/// The smallest positive integers that cannot be distinguished from their successors as `f32` and `f64`.
const INEXACT_F32: f64 = 16_777_216.0;
const INEXACT_F64: f64 = 9_007_199_254_740_992.0;
/// The Julian day number of 1 January 1970.
const UNIX_EPOCH_DAY: i64 = 2_440_588;
const DAY_SECONDS: i64 = 86_400;
/// The largest number of digits in a 128-bit decimal.
const MAX_SCALE: usize = 38;

/// The meaning of a column's stored values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CellFormat {
    /// A signed number, a boolean, or bytes that may be text.
    Plain,
    Text,
    Unsigned,
    Decimal {
        scale: usize,
    },
    Date,
    Time {
        per_second: i64,
    },
    /// A timestamp, which is either an instant or a local time without a zone.
    Timestamp {
        per_second: i64,
        is_utc: bool,
    },
    Uuid,
}

impl CellFormat {
    pub(super) fn of(column: &ColumnDescriptor) -> Result<Self, FileError> {
        let unsupported = || FileError::UnsupportedType(column.name().to_owned());
        let per_second = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 1000,
            TimeUnit::MICROS => 1_000_000,
            TimeUnit::NANOS => 1_000_000_000,
        };
        let time = |unit| Self::Time {
            per_second: per_second(unit),
        };
        let timestamp = |unit, is_utc| Self::Timestamp {
            per_second: per_second(unit),
            is_utc,
        };
        // The library derives the converted type from the logical type where there is an equivalent.
        Ok(match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Timestamp(kind)), _) => timestamp(&kind.unit, kind.is_adjusted_to_u_t_c),
            (Some(LogicalType::Time(kind)), _) => time(&kind.unit),
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (_, ConvertedType::TIMESTAMP_MILLIS) => timestamp(&TimeUnit::MILLIS, true),
            (_, ConvertedType::TIMESTAMP_MICROS) => timestamp(&TimeUnit::MICROS, true),
            (_, ConvertedType::TIME_MILLIS) => time(&TimeUnit::MILLIS),
            (_, ConvertedType::TIME_MICROS) => time(&TimeUnit::MICROS),
            (_, ConvertedType::DATE) => Self::Date,
            (_, ConvertedType::UTF8 | ConvertedType::ENUM | ConvertedType::JSON) => Self::Text,
            (_, ConvertedType::DECIMAL) => {
                let scale = usize::try_from(column.type_scale()).ok();
                let scale = scale.filter(|scale| *scale <= MAX_SCALE).ok_or_else(unsupported)?;
                Self::Decimal { scale }
            }
            (_, ConvertedType::UINT_8 | ConvertedType::UINT_16 | ConvertedType::UINT_32 | ConvertedType::UINT_64) => {
                Self::Unsigned
            }
            (_, ConvertedType::INT_8 | ConvertedType::INT_16 | ConvertedType::INT_32 | ConvertedType::INT_64)
            | (None | Some(LogicalType::Unknown), ConvertedType::NONE) => Self::Plain,
            _ => return Err(unsupported()),
        })
    }
}

/// A value of one of Parquet's physical types.
pub(super) trait Cell {
    /// Appends the value to a row. Returns `None` if the value is invalid for its format.
    fn push_to(&self, record: &mut Record, format: CellFormat) -> Option<()>;
}

impl Cell for bool {
    fn push_to(&self, record: &mut Record, _: CellFormat) -> Option<()> {
        record.push_text(self.to_string());
        Some(())
    }
}

impl Cell for i32 {
    fn push_to(&self, record: &mut Record, format: CellFormat) -> Option<()> {
        match format {
            CellFormat::Unsigned => i64::from(self.cast_unsigned()).push_to(record, format),
            _ => i64::from(*self).push_to(record, format),
        }
    }
}

impl Cell for i64 {
    fn push_to(&self, record: &mut Record, format: CellFormat) -> Option<()> {
        match format {
            CellFormat::Plain => record.push_number(&self.to_string()),
            CellFormat::Unsigned => record.push_number(&self.cast_unsigned().to_string()),
            CellFormat::Decimal { scale } => push_decimal(record, i128::from(*self), scale),
            CellFormat::Date => push_moment(record, format_date(*self)),
            CellFormat::Time { per_second } => push_moment(record, format_time(self.div_euclid(per_second))),
            CellFormat::Timestamp { per_second, is_utc } => {
                push_moment(record, format_timestamp(self.div_euclid(per_second), is_utc));
            }
            CellFormat::Text | CellFormat::Uuid => return None,
        }
        Some(())
    }
}

impl Cell for Int96 {
    /// Appends a legacy timestamp, which Spark and Hive write in UTC.
    fn push_to(&self, record: &mut Record, _: CellFormat) -> Option<()> {
        push_moment(record, format_timestamp(self.to_seconds(), true));
        Some(())
    }
}

impl Cell for f32 {
    fn push_to(&self, record: &mut Record, _: CellFormat) -> Option<()> {
        // Converting through the shortest text keeps 0.1 from becoming 0.10000000149.
        record.push_float(self.to_string().parse().ok()?, INEXACT_F32);
        Some(())
    }
}

impl Cell for f64 {
    fn push_to(&self, record: &mut Record, _: CellFormat) -> Option<()> {
        record.push_float(*self, INEXACT_F64);
        Some(())
    }
}

impl Cell for ByteArray {
    fn push_to(&self, record: &mut Record, format: CellFormat) -> Option<()> {
        let bytes = self.data();
        let is_binary = |c: char| c.is_control() && !c.is_ascii_whitespace();
        match format {
            CellFormat::Text => record.push_text(bytes),
            // Older writers do not mark their strings. Other bytes, such as a hash, are written in hex.
            CellFormat::Plain => match std::str::from_utf8(bytes) {
                Ok(text) if !text.contains(is_binary) => record.push_text(text),
                _ => record.push_text(hex::encode(bytes)),
            },
            CellFormat::Decimal { scale } => push_decimal(record, signed_integer(bytes)?, scale),
            CellFormat::Uuid => {
                let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| bytes.get(group).map(hex::encode));
                record.push_text(groups.into_iter().collect::<Option<Vec<String>>>()?.join("-"));
            }
            _ => return None,
        }
        Some(())
    }
}

impl Cell for FixedLenByteArray {
    fn push_to(&self, record: &mut Record, format: CellFormat) -> Option<()> {
        ByteArray::push_to(self, record, format)
    }
}

/// Reads a big-endian two's complement integer.
fn signed_integer(bytes: &[u8]) -> Option<i128> {
    let (first, rest) = bytes.split_first()?;
    rest.iter().try_fold(i128::from(first.cast_signed()), |value, byte| {
        value.checked_mul(256)?.checked_add(i128::from(*byte))
    })
}

fn push_decimal(record: &mut Record, unscaled: i128, scale: usize) {
    let mut text = format!("{:01$}", unscaled.unsigned_abs(), scale + 1);
    text.insert(text.len() - scale, '.');
    if unscaled < 0 {
        text.insert(0, '-');
    }
    record.push_number(&text);
}

fn push_moment(record: &mut Record, text: Option<String>) {
    match text {
        Some(text) => record.push_text(text),
        None => record.push_unusable(CellChange::InvalidDate),
    }
}

/// Formats a number of days since 1970.
fn format_date(days: i64) -> Option<String> {
    let date = Date::from_julian_day(days.checked_add(UNIX_EPOCH_DAY)?.try_into().ok()?).ok()?;
    (1..=9999).contains(&date.year()).then(|| date.to_string())
}

/// Formats a number of seconds since midnight.
fn format_time(seconds: i64) -> Option<String> {
    let time = (0..DAY_SECONDS)
        .contains(&seconds)
        .then(|| Time::MIDNIGHT + time::Duration::seconds(seconds))?;
    Some(format!("{:02}:{:02}:{:02}", time.hour(), time.minute(), time.second()))
}

/// Formats a number of seconds since 1970.
fn format_timestamp(seconds: i64, is_utc: bool) -> Option<String> {
    let date = format_date(seconds.div_euclid(DAY_SECONDS))?;
    let time = format_time(seconds.rem_euclid(DAY_SECONDS))?;
    Some(format!("{date}T{time}{}", if is_utc { "Z" } else { "" }))
}
