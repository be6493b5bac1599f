//! Writes Parquet values as text, according to their logical type (`LogicalTypes.md` in the Parquet format).

use jiff::tz::TimeZone;
use parquet::{
    basic::{ConvertedType, LogicalType, TimeUnit, Type},
    data_type::{ByteArray, FixedLenByteArray, Int96},
    schema::types::ColumnDescriptor,
};

use super::times::{Period, Unit, write_day, write_time, write_timestamp};
use crate::file::record::Record;

/// The smallest positive integers that cannot be distinguished from their successors as `f32` and `f64`.
const INEXACT_F32: f64 = 16_777_216.0;
const INEXACT_F64: f64 = 9_007_199_254_740_992.0;
/// The largest number of digits in a 128-bit decimal.
const MAX_SCALE: usize = 38;

/// The meaning of a column's stored values.
#[derive(Debug, Clone)]
pub(super) enum CellFormat {
    /// A signed number, a boolean, or bytes that may be text.
    Plain,
    Text,
    Unsigned,
    Decimal {
        scale: usize,
    },
    Date,
    Time(Unit),
    /// An instant that is written in a `zone`, or else a local time.
    Timestamp {
        unit: Unit,
        zone: Option<TimeZone>,
        has_fraction: bool,
        /// The description's missing-value codes, which also match the time in UTC and in whole seconds.
        missing: Vec<String>,
    },
    Period(Period),
    Uuid,
}

impl CellFormat {
    /// Returns `None` for a type without a text form.
    pub(super) fn for_column(column: &ColumnDescriptor) -> Option<Self> {
        let convert = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => Unit::Milliseconds,
            TimeUnit::MICROS => Unit::Microseconds,
            TimeUnit::NANOS => Unit::Nanoseconds,
        };
        let time = |unit| Self::Time(convert(unit));
        let timestamp = |unit, is_utc: bool| Self::Timestamp {
            unit: convert(unit),
            zone: is_utc.then_some(TimeZone::UTC),
            has_fraction: false,
            missing: Vec::new(),
        };
        // The library derives the converted type from the logical type where there is an equivalent.
        Some(match (column.logical_type_ref(), column.converted_type()) {
            // Spark and Hive write these legacy timestamps in UTC.
            _ if column.physical_type() == Type::INT96 => timestamp(&TimeUnit::NANOS, true),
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
                let scale = scale.filter(|scale| *scale <= MAX_SCALE)?;
                Self::Decimal { scale }
            }
            (_, ConvertedType::UINT_8 | ConvertedType::UINT_16 | ConvertedType::UINT_32 | ConvertedType::UINT_64) => {
                Self::Unsigned
            }
            (_, ConvertedType::INT_8 | ConvertedType::INT_16 | ConvertedType::INT_32 | ConvertedType::INT_64)
            | (None | Some(LogicalType::Unknown), ConvertedType::NONE) => Self::Plain,
            _ => return None,
        })
    }
}

/// A value of one of Parquet's physical types.
pub(super) trait Cell {
    /// Appends the value to a row. Returns `None` if the value is invalid for its format.
    fn push_to(&self, record: &mut Record, format: &CellFormat) -> Option<()>;

    /// Returns the stored number, before any scale or unit applies.
    fn approximate(&self, _: &CellFormat) -> Option<f64> {
        None
    }
}

impl Cell for bool {
    fn push_to(&self, record: &mut Record, _: &CellFormat) -> Option<()> {
        record.push_text(if *self { "true" } else { "false" });
        Some(())
    }
}

impl Cell for i32 {
    fn approximate(&self, _: &CellFormat) -> Option<f64> {
        Some((*self).into())
    }

    fn push_to(&self, record: &mut Record, format: &CellFormat) -> Option<()> {
        match format {
            CellFormat::Unsigned => i64::from(self.cast_unsigned()).push_to(record, format),
            _ => i64::from(*self).push_to(record, format),
        }
    }
}

impl Cell for i64 {
    fn approximate(&self, _: &CellFormat) -> Option<f64> {
        Some(*self as f64)
    }

    fn push_to(&self, record: &mut Record, format: &CellFormat) -> Option<()> {
        match format {
            CellFormat::Plain => record.push_number(itoa::Buffer::new().format(*self)),
            CellFormat::Unsigned => record.push_number(&self.cast_unsigned().to_string()),
            CellFormat::Decimal { scale } => record.push_decimal(i128::from(*self), *scale as u8),
            CellFormat::Date => record.push_moment(|text| write_day(*self, text)),
            CellFormat::Time(unit) => {
                let (seconds, nanoseconds) = unit.split(*self);
                let fraction = (record.is_exact && nanoseconds > 0).then(|| format!(".{nanoseconds:09}"));
                let fraction = fraction.as_deref().unwrap_or_default().trim_end_matches('0');
                record.push_moment(|text| write_time(seconds, text).map(|()| text.extend(fraction.bytes())));
            }
            CellFormat::Timestamp { unit, .. } => push_timestamp(record, unit.split(*self), format)?,
            CellFormat::Period(period) => record.push_moment(|text| period.write_start(*self, text)),
            CellFormat::Text | CellFormat::Uuid => return None,
        }
        Some(())
    }
}

impl Cell for Int96 {
    fn push_to(&self, record: &mut Record, format: &CellFormat) -> Option<()> {
        let &[low, high, _] = self.data() else { return None };
        let (_, nanoseconds) = Unit::Nanoseconds.split((i64::from(high) << 32) | i64::from(low));
        push_timestamp(record, (self.to_seconds(), nanoseconds), format)
    }
}

impl Cell for f32 {
    fn approximate(&self, _: &CellFormat) -> Option<f64> {
        Some((*self).into())
    }

    fn push_to(&self, record: &mut Record, _: &CellFormat) -> Option<()> {
        if push_large_float(record, f64::from(*self), INEXACT_F32) {
            return Some(());
        }
        // Converting through the shortest text keeps 0.1 from becoming 0.10000000149.
        record.push_float(self.to_string().parse().ok()?, INEXACT_F32);
        Some(())
    }
}

impl Cell for f64 {
    fn approximate(&self, _: &CellFormat) -> Option<f64> {
        Some(*self)
    }

    fn push_to(&self, record: &mut Record, _: &CellFormat) -> Option<()> {
        if !push_large_float(record, *self, INEXACT_F64) {
            record.push_float(*self, INEXACT_F64);
        }
        Some(())
    }
}

impl Cell for ByteArray {
    fn push_to(&self, record: &mut Record, format: &CellFormat) -> Option<()> {
        let bytes = self.data();
        let is_binary = |c: char| c.is_control() && !c.is_ascii_whitespace();
        match format {
            CellFormat::Text => record.push_text(bytes),
            CellFormat::Plain if record.is_exact => record.push_text(bytes),
            // Older writers do not mark their strings. Other bytes, such as a hash, are written in hex.
            CellFormat::Plain => match std::str::from_utf8(bytes) {
                Ok(text) if !text.contains(is_binary) => record.push_text(text),
                _ => record.push_text(hex::encode(bytes)),
            },
            CellFormat::Decimal { scale } => record.push_decimal(signed_integer(bytes)?, *scale as u8),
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
    fn approximate(&self, format: &CellFormat) -> Option<f64> {
        signed_integer(self.data())
            .filter(|_| matches!(format, CellFormat::Decimal { .. }))
            .map(|unscaled| unscaled as f64)
    }

    fn push_to(&self, record: &mut Record, format: &CellFormat) -> Option<()> {
        ByteArray::push_to(self, record, format)
    }
}

/// Appends all digits of a large number to an exact record, because the shortest text replaces the last digits with
/// zeros. Returns whether it did. No integer or decimal type holds numbers beyond that range.
fn push_large_float(record: &mut Record, number: f64, inexact_from: f64) -> bool {
    let is_large = record.is_exact && (inexact_from..1e38).contains(&number.abs());
    if is_large {
        record.push_number(&format!("{number:.0}"));
    }
    is_large
}

/// Reads a big-endian two's complement integer.
fn signed_integer(bytes: &[u8]) -> Option<i128> {
    let (first, rest) = bytes.split_first()?;
    rest.iter()
        .try_fold(i128::from(first.cast_signed()), |value, byte| value.checked_mul(256)?.checked_add(i128::from(*byte)))
}

fn push_timestamp(record: &mut Record, (seconds, nanoseconds): (i64, i64), format: &CellFormat) -> Option<()> {
    let CellFormat::Timestamp { zone, has_fraction, missing, .. } = format else {
        return None;
    };
    let mut plain = Vec::new();
    if !missing.is_empty()
        && write_timestamp((seconds, 0), None, &mut plain).is_some()
        && let Some(code) =
            missing.iter().find(|code| code.trim_end_matches(['Z', 'z']).as_bytes().eq_ignore_ascii_case(&plain))
    {
        record.push_text(code);
        return Some(());
    }
    let nanoseconds = if *has_fraction { nanoseconds } else { 0 };
    record.push_moment(|text| write_timestamp((seconds, nanoseconds), zone.as_ref(), text));
    Some(())
}
