//! Writes values as Parquet, in the encodings that DuckDB, Spark and Arrow all read.

use std::{
    io::{self, Write},
    mem,
    sync::Arc,
};

use bytes::Bytes;
use parquet::{
    basic::{Compression, LogicalType, Repetition, TimeUnit, Type as PhysicalType},
    column::writer::{ColumnWriter, ColumnWriterImpl},
    data_type::{ByteArray, DataType, FixedLenByteArray},
    errors::ParquetError,
    file::{
        properties::{EnabledStatistics, WriterProperties},
        writer::SerializedFileWriter,
    },
    schema::types::{Type, TypePtr},
};

use super::{
    cell::Value,
    error::ImportError,
    value_type::{SHORT_PRECISION, ValueType},
};

/// The largest precision that fits into 32 bits.
const INT32_PRECISION: u8 = 9;
/// Size from which a column chunk stops adding to its dictionary.
const DICTIONARY_BYTES: usize = 128 << 10;
/// Number of cells that are handed to the library together.
const BATCH_CELLS: usize = 4096;
/// Wider tables get no statistics, which stay in memory for every chunk until the file is complete.
const MAX_COLUMNS_WITH_STATISTICS: usize = 500;

pub(super) type FileWriter<'a> = SerializedFileWriter<&'a mut (dyn Write + Send)>;

impl From<ParquetError> for ImportError {
    fn from(why: ParquetError) -> Self {
        let cause = match why {
            ParquetError::External(cause) => cause.downcast::<io::Error>().ok(),
            // The library's own messages can quote a value.
            _ => None,
        };
        Self::Write(cause.map_or_else(|| io::Error::other("the table cannot be encoded as Parquet"), |cause| *cause))
    }
}

pub(super) fn start_file(
    fields: Vec<TypePtr>,
    output: &mut (dyn Write + Send),
) -> Result<FileWriter<'_>, ParquetError> {
    let is_wide = fields.len() > MAX_COLUMNS_WITH_STATISTICS;
    let properties = WriterProperties::builder()
        .set_compression(Compression::SNAPPY)
        .set_dictionary_page_size_limit(DICTIONARY_BYTES)
        .set_statistics_enabled(if is_wide { EnabledStatistics::None } else { EnabledStatistics::Chunk })
        .set_offset_index_disabled(true);
    let schema = Type::group_type_builder("schema").with_fields(fields).build()?;
    SerializedFileWriter::new(output, Arc::new(schema), Arc::new(properties.build()))
}

/// Returns the Parquet type of a flat column.
pub(super) fn field(name: &str, kind: ValueType) -> Result<TypePtr, ParquetError> {
    let logical = match kind {
        ValueType::Text => Some(LogicalType::String),
        ValueType::TinyInt => Some(LogicalType::integer(8, true)),
        ValueType::SmallInt => Some(LogicalType::integer(16, true)),
        ValueType::Decimal { precision, scale } => Some(LogicalType::decimal(scale.into(), precision.into())),
        ValueType::Date => Some(LogicalType::Date),
        ValueType::Timestamp => Some(LogicalType::timestamp(false, TimeUnit::MICROS)),
        ValueType::TimestampTz => Some(LogicalType::timestamp(true, TimeUnit::MICROS)),
        _ => None,
    };
    let mut field = Type::primitive_type_builder(name, physical_type(kind))
        .with_repetition(Repetition::OPTIONAL)
        .with_logical_type(logical);
    if let ValueType::Decimal { precision, scale } = kind {
        field = field.with_precision(precision.into()).with_scale(scale.into());
    }
    if physical_type(kind) == PhysicalType::FIXED_LEN_BYTE_ARRAY {
        field = field.with_length(16);
    }
    field.build().map(Arc::new)
}

fn physical_type(kind: ValueType) -> PhysicalType {
    match kind {
        ValueType::Boolean => PhysicalType::BOOLEAN,
        ValueType::TinyInt | ValueType::SmallInt | ValueType::Int | ValueType::Date => PhysicalType::INT32,
        ValueType::Integer | ValueType::Timestamp | ValueType::TimestampTz => PhysicalType::INT64,
        ValueType::Decimal { precision, .. } if precision <= INT32_PRECISION => PhysicalType::INT32,
        ValueType::Decimal { precision, .. } if precision <= SHORT_PRECISION => PhysicalType::INT64,
        ValueType::Decimal { .. } => PhysicalType::FIXED_LEN_BYTE_ARRAY,
        ValueType::Float => PhysicalType::FLOAT,
        ValueType::Double => PhysicalType::DOUBLE,
        ValueType::Text | ValueType::Binary | ValueType::Nested => PhysicalType::BYTE_ARRAY,
    }
}

/// The cells of a column that have not been written yet.
pub(super) struct ColumnBuffer {
    /// For each cell, 0 if it is null and otherwise 1.
    levels: Vec<i16>,
    /// The values in their physical type, one after the other.
    bytes: Vec<u8>,
    /// The length of each value of a text or binary column.
    lengths: Vec<u32>,
    physical: PhysicalType,
}

impl ColumnBuffer {
    pub(super) fn new(kind: ValueType) -> Self {
        Self { levels: Vec::new(), bytes: Vec::new(), lengths: Vec::new(), physical: physical_type(kind) }
    }

    /// Appends a value that has been converted to the column's type, and returns the memory that it takes.
    pub(super) fn push(&mut self, value: Value<'_>) -> usize {
        let before = self.bytes.len();
        self.levels.push(i16::from(!matches!(value, Value::Null)));
        match (value, self.physical) {
            (Value::Null, _) => {}
            (Value::Boolean(flag), _) => self.bytes.push(flag.into()),
            (Value::Whole(whole), PhysicalType::INT32) => self.bytes.extend((whole as i32).to_ne_bytes()),
            (Value::Whole(whole), PhysicalType::INT64) => self.bytes.extend((whole as i64).to_ne_bytes()),
            (Value::Whole(whole), _) => self.bytes.extend(whole.to_be_bytes()),
            (Value::Float(float), _) => self.bytes.extend(float.to_ne_bytes()),
            (Value::Double(double), _) => self.bytes.extend(double.to_ne_bytes()),
            (Value::Bytes(bytes), _) => {
                self.bytes.extend_from_slice(bytes);
                self.lengths.push(bytes.len() as u32);
                return bytes.len() + size_of::<u32>() + size_of::<i16>();
            }
        }
        self.bytes.len() - before + size_of::<i16>()
    }

    /// Writes and releases all cells.
    pub(super) fn drain_into(&mut self, writer: &mut ColumnWriter<'_>) -> Result<(), ParquetError> {
        let (levels, lengths) = (mem::take(&mut self.levels), mem::take(&mut self.lengths));
        let bytes = Bytes::from(mem::take(&mut self.bytes));
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => write(writer, &levels, bytes.iter().map(|byte| *byte != 0)),
            ColumnWriter::Int32ColumnWriter(writer) => write(writer, &levels, values(&bytes, i32::from_ne_bytes)),
            ColumnWriter::Int64ColumnWriter(writer) => write(writer, &levels, values(&bytes, i64::from_ne_bytes)),
            ColumnWriter::FloatColumnWriter(writer) => write(writer, &levels, values(&bytes, f32::from_ne_bytes)),
            ColumnWriter::DoubleColumnWriter(writer) => write(writer, &levels, values(&bytes, f64::from_ne_bytes)),
            ColumnWriter::ByteArrayColumnWriter(writer) => {
                let mut rest = bytes;
                write(writer, &levels, lengths.iter().map(|length| rest.split_to(*length as usize).into()))
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                let decimals = bytes.chunks(size_of::<i128>()).map(|decimal| ByteArray::from(bytes.slice_ref(decimal)));
                write(writer, &levels, decimals.map(FixedLenByteArray::from))
            }
            ColumnWriter::Int96ColumnWriter(_) => Err(ParquetError::General("INT96 is never written".into())),
        }
    }
}

fn values<T, const SIZE: usize>(bytes: &[u8], read: impl Fn([u8; SIZE]) -> T) -> impl Iterator<Item = T> {
    bytes.as_chunks().0.iter().copied().map(read)
}

fn write<T: DataType>(
    writer: &mut ColumnWriterImpl<'_, T>,
    levels: &[i16],
    mut values: impl Iterator<Item = T::T>,
) -> Result<(), ParquetError> {
    let mut batch = Vec::new();
    for levels in levels.chunks(BATCH_CELLS) {
        batch.clear();
        batch.extend(values.by_ref().take(levels.iter().filter(|level| **level != 0).count()));
        writer.write_batch(&batch, Some(levels), None)?;
    }
    Ok(())
}
