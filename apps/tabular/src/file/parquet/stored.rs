//! Gives access to a Parquet file column by column, so that chunks can be copied or converted without loss.

use std::{
    io::{self, BufReader, Write},
    sync::Arc,
};

use bytes::Bytes;
use flate2::Crc;
use jiff::tz::TimeZone;
use parquet::{
    basic::{Compression, ConvertedType, Encoding, LogicalType, Type},
    column::writer::ColumnCloseResult,
    errors::ParquetError,
    file::{
        metadata::{ColumnChunkMetaData, ParquetMetaData},
        reader::{ChunkReader, Length},
        writer::SerializedRowGroupWriter,
    },
    schema::types::{ColumnDescPtr, ColumnDescriptor, TypePtr},
};

use super::{
    cells::CellFormat,
    check_rows, columns, damaged, open_column,
    pages::{OffsetReader, PageBudget},
    read_metadata,
    recorded::{self, RecordedType},
    times::{Period, Unit},
};
use crate::{
    file::{
        error::{FileError, FileFormat, FolderProblem},
        notes::TypeReading,
        record::{CellKind, Record},
        source::{Content, RandomAccess, Source},
        worker::contain,
    },
    typed::ValueType,
};

/// Number of cells that are decoded together.
const BATCH_CELLS: usize = 1024;
/// Number of bytes that are copied together.
const BLOCK_BYTES: usize = 1 << 20;
/// The dates that stand for a missing one, from 0001-01-01 to 9999-12-31, in days since 1970.
const PLACEHOLDER_DAYS: [f64; 4] = [-719_162.0, -25_569.0, -25_567.0, 2_932_896.0];

/// A value of a flat column.
pub(crate) enum Decoded<'a> {
    /// Exact text, or bytes for a binary column.
    Cell(&'a [u8], CellKind),
    /// An approximate number.
    Number(f64),
}

pub(crate) struct StoredFile {
    data: RandomAccess,
    metadata: ParquetMetaData,
    budget: Arc<PageBudget>,
    pub(crate) columns: Vec<StoredColumn>,
    /// Whether the types that the writer recorded beside the Parquet types can be decoded.
    pub(crate) has_readable_types: bool,
}

/// A top-level column.
pub(crate) struct StoredColumn {
    pub(crate) header: String,
    pub(crate) kind: StoredKind,
    /// Whether DuckDB, Spark and Arrow read the chunks alike, and as the column's type.
    pub(crate) is_portable: bool,
    /// Whether the column holds timestamps in milliseconds.
    pub(crate) has_milliseconds: bool,
    pub(crate) reading: Option<TypeReading>,
    pub(crate) field: TypePtr,
    /// The indices of the column's chunks in each row group.
    pub(crate) leaves: Vec<usize>,
    format: Option<CellFormat>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StoredKind {
    /// The type that holds all possible values.
    Flat(ValueType),
    /// A list, map or structure. Holds a description of its fields.
    Nested(String),
    /// The type that Arrow gives to a column of nulls.
    Null,
    Unsupported,
}

impl StoredFile {
    pub(crate) fn open(source: Source<'_>) -> Result<Self, FileError> {
        let Content::Parquet(data, _) = source.into_content()? else {
            return Err(FolderProblem::OtherFormat.into());
        };
        contain(FileFormat::Parquet, || {
            let metadata = read_metadata(&data)?;
            let recorded = recorded::read(metadata.file_metadata());
            let columns = describe(&metadata, recorded.as_deref().unwrap_or_default())?;
            let allowance = check_rows(&data, &metadata, columns.len())?;
            Ok(Self {
                budget: Arc::new(PageBudget::new(data.clone(), allowance)),
                has_readable_types: recorded.is_some(),
                data,
                metadata,
                columns,
            })
        })
    }

    pub(crate) fn size(&self) -> u64 {
        self.data.length()
    }

    /// Returns the index and the number of rows of each row group that has rows.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (usize, u64)> {
        let rows = self.metadata.row_groups().iter().map(|group| group.num_rows().unsigned_abs());
        rows.enumerate().filter(|(_, rows)| *rows > 0)
    }

    /// Returns the number of bytes of pages that have been decoded since the last call.
    pub(crate) fn take_bytes_read(&self) -> u64 {
        self.budget.take_bytes_read() as u64
    }

    /// Passes the whole file to `take` in blocks, and returns its CRC-32.
    pub(crate) fn read_blocks(&self, mut take: impl FnMut(&[u8]) -> Result<(), FileError>) -> Result<u32, FileError> {
        let mut checksum = Crc::new();
        for start in (0..self.size()).step_by(BLOCK_BYTES) {
            let block = self.data.read(start, BLOCK_BYTES).map_err(FileError::Read)?;
            checksum.update(&block);
            take(&block)?;
        }
        Ok(checksum.sum())
    }

    /// Decodes a flat column of a row group, and returns its number of nulls. Unless `needs_cells`, `take` gets only
    /// the numbers and the cells that are placeholder dates, which is much faster. `on_batch` is called regularly.
    pub(crate) fn decode<E: From<FileError>>(
        &self,
        (group, column): (usize, &StoredColumn),
        needs_cells: bool,
        mut take: impl FnMut(Decoded<'_>) -> Result<(), E>,
        mut on_batch: impl FnMut() -> Result<(), E>,
    ) -> Result<u64, E> {
        let (Some(format), [leaf]) = (&column.format, column.leaves.as_slice()) else {
            return Err(damaged().into());
        };
        let (chunk, mut remaining) = self.chunk(group, *leaf)?;
        let mut reader = contain(FileFormat::Parquet, || open_column(chunk, remaining, &self.budget))?;
        let mut cell = Record { is_exact: true, ..Record::default() };
        let mut nulls = 0;
        while remaining > 0 {
            let batch = remaining.min(BATCH_CELLS);
            remaining -= batch;
            contain(FileFormat::Parquet, || reader.load(batch).ok_or_else(|| self.budget.failure()))?;
            nulls += reader.nulls() as u64;
            for _ in 0..batch {
                if !needs_cells {
                    let number = reader.peek(format);
                    let is_time = matches!(format, CellFormat::Date | CellFormat::Timestamp { .. });
                    if !(is_time && number.is_some_and(|day| PLACEHOLDER_DAYS.contains(&day.floor()))) {
                        reader.skip();
                        number
                            .filter(|number| !is_time && number.is_finite())
                            .map(Decoded::Number)
                            .map(&mut take)
                            .transpose()?;
                        continue;
                    }
                }
                cell.clear();
                reader.push_next(format, &mut cell).ok_or_else(damaged)?;
                take(Decoded::Cell(cell.fields.as_slice(), *cell.kinds.first().ok_or_else(damaged)?))?;
            }
            on_batch()?;
        }
        Ok(nulls)
    }

    /// Appends a chunk to another file without decoding it, and returns its size. `target` is its column there.
    pub(crate) fn copy_chunk<W: Write + Send>(
        &self,
        (group, leaf): (usize, usize),
        target: ColumnDescPtr,
        writer: &mut SerializedRowGroupWriter<'_, W>,
    ) -> Result<u64, ParquetError> {
        let (chunk, rows) = self.chunk(group, leaf).map_err(io::Error::other)?;
        // Statistics are left out, because their sort order depends on the writer.
        let metadata = ColumnChunkMetaData::builder(target)
            .set_compression(chunk.compression())
            .set_encodings_mask(*chunk.encodings_mask())
            .set_num_values(chunk.num_values())
            .set_total_compressed_size(chunk.compressed_size())
            .set_total_uncompressed_size(chunk.uncompressed_size())
            .set_data_page_offset(chunk.data_page_offset())
            .set_dictionary_page_offset(chunk.dictionary_page_offset().filter(|offset| *offset != 0))
            .build()?;
        let size = chunk.compressed_size().unsigned_abs();
        let close = ColumnCloseResult {
            bytes_written: size,
            rows_written: rows as u64,
            metadata,
            bloom_filter: None,
            column_index: None,
            offset_index: None,
        };
        writer.append_column(&WholeFile(self.data.clone()), close)?;
        Ok(size)
    }

    /// Returns a chunk that lies within the file, and the number of rows in its group.
    fn chunk(&self, group: usize, leaf: usize) -> Result<(&ColumnChunkMetaData, usize), FileError> {
        let group = self.metadata.row_groups().get(group).ok_or_else(damaged)?;
        let chunk = group.columns().get(leaf).ok_or_else(damaged)?;
        let dictionary = chunk.dictionary_page_offset().filter(|offset| *offset != 0);
        let start = u64::try_from(dictionary.unwrap_or(chunk.data_page_offset())).map_err(|_| damaged())?;
        let size = u64::try_from(chunk.compressed_size()).map_err(|_| damaged())?;
        if start + size > self.size() || chunk.file_path().is_some_and(|path| !path.is_empty()) {
            return Err(damaged());
        }
        Ok((chunk, usize::try_from(group.num_rows()).map_err(|_| damaged())?))
    }

    /// Checks the position of a nested column's chunks, which are never decoded.
    pub(crate) fn check_chunks(&self, group: usize, column: &StoredColumn) -> Result<(), FileError> {
        column.leaves.iter().try_for_each(|leaf| self.chunk(group, *leaf).map(drop))
    }
}

fn describe(metadata: &ParquetMetaData, recorded: &[RecordedType]) -> Result<Vec<StoredColumn>, FileError> {
    let schema = metadata.file_metadata().schema_descr();
    let fields = schema.root_schema().get_fields();
    let mut leaves = vec![Vec::new(); fields.len()];
    for (at, leaf) in schema.columns().iter().enumerate() {
        leaves.get_mut(schema.get_column_root_idx(at)).ok_or_else(damaged)?.push((at, leaf));
    }
    // Spark shifts the early dates in such a file from the Julian calendar, and other engines do not.
    let mut entries = metadata.file_metadata().key_value_metadata().into_iter().flatten();
    let has_julian_dates = entries.any(|entry| match entry.key.as_str() {
        "org.apache.spark.version" => entry.value.as_ref().is_some_and(|version| version.starts_with("2.")),
        key => key == "org.apache.spark.legacyDateTime",
    });
    let planned = columns::plan(schema, recorded, None)?.into_iter().zip(fields).zip(leaves);
    let described = planned.enumerate().map(|(at, ((column, field), leaves))| {
        let mut format = column.values.map(|(_, format)| format);
        if let Some(CellFormat::Timestamp { zone: Some(zone), .. }) = &mut format {
            *zone = TimeZone::UTC;
        }
        // Spark reads its intervals as such, and other engines as integers.
        let is_interval = matches!(recorded.get(at), Some(RecordedType::Months));
        let (kind, is_portable) = match (&format, leaves.as_slice()) {
            (Some(_), [(_, leaf)]) if leaf.logical_type_ref() == Some(&LogicalType::Unknown) => {
                (StoredKind::Null, false)
            }
            (Some(format), [(_, leaf)]) => match flat_type(leaf, format) {
                Some((kind, is_portable)) => (StoredKind::Flat(kind), is_portable && !is_interval),
                None => (StoredKind::Unsupported, false),
            },
            _ if column.kind.left_out == Some(crate::LeftOut::Nested) => nested_type(&leaves),
            _ => (StoredKind::Unsupported, false),
        };
        let is_rebased = has_julian_dates && matches!(kind, StoredKind::Flat(kind) if kind.is_time());
        let leaves: Vec<usize> = leaves.iter().map(|(at, _)| *at).collect();
        let mut chunks = (metadata.row_groups().iter())
            .flat_map(|group| leaves.iter().filter_map(|leaf| group.columns().get(*leaf)));
        StoredColumn {
            is_portable: is_portable && !is_rebased && chunks.all(is_widely_readable),
            has_milliseconds: matches!(format, Some(CellFormat::Timestamp { unit: Unit::Milliseconds, .. })),
            reading: column.kind.reading.filter(|reading| !matches!(reading, TypeReading::UnusedZone(_))),
            header: column.header,
            field: Arc::clone(field),
            kind,
            leaves,
            format,
        }
    });
    Ok(described.collect())
}

/// Returns the type of a column's values, and whether all engines read the stored column as that type.
fn flat_type(leaf: &ColumnDescriptor, format: &CellFormat) -> Option<(ValueType, bool)> {
    let converted = leaf.converted_type();
    Some(match format {
        CellFormat::Plain => {
            let kind = match (leaf.physical_type(), converted) {
                (Type::BOOLEAN, _) => ValueType::Boolean,
                (Type::INT32, ConvertedType::INT_8) => ValueType::TinyInt,
                (Type::INT32, ConvertedType::INT_16) => ValueType::SmallInt,
                (Type::INT32, _) => ValueType::Int,
                (Type::INT64, _) => ValueType::Integer,
                (Type::FLOAT, _) => ValueType::Float,
                (Type::DOUBLE, _) => ValueType::Double,
                (Type::BYTE_ARRAY | Type::FIXED_LEN_BYTE_ARRAY, _) => ValueType::Binary,
                (Type::INT96, _) => return None,
            };
            (kind, true)
        }
        CellFormat::Text => (ValueType::Text, converted == ConvertedType::UTF8),
        CellFormat::Unsigned => match converted {
            ConvertedType::UINT_8 => (ValueType::SmallInt, false),
            ConvertedType::UINT_16 => (ValueType::Int, false),
            ConvertedType::UINT_32 => (ValueType::Integer, false),
            _ => (ValueType::decimal(20, 0)?, false),
        },
        CellFormat::Decimal { scale } if converted == ConvertedType::DECIMAL => {
            (ValueType::decimal(leaf.type_precision().try_into().ok()?, (*scale).try_into().ok()?)?, true)
        }
        // A duration, which is read in seconds.
        CellFormat::Decimal { scale } => (ValueType::decimal(38, (*scale).try_into().ok()?)?, false),
        CellFormat::Date => (ValueType::Date, true),
        CellFormat::Time(_) | CellFormat::Uuid => (ValueType::Text, false),
        CellFormat::Timestamp { unit, zone, .. } => {
            let is_marked = matches!(leaf.logical_type_ref(), Some(LogicalType::Timestamp(_)));
            let kind = if zone.is_some() { ValueType::TimestampTz } else { ValueType::Timestamp };
            (kind, is_marked && *unit != Unit::Nanoseconds)
        }
        CellFormat::Period(Period::Seconds { .. }) => (ValueType::Timestamp, false),
        CellFormat::Period(_) => (ValueType::Date, false),
    })
}

fn nested_type(leaves: &[(usize, &ColumnDescPtr)]) -> (StoredKind, bool) {
    let describe = |(_, leaf): &(usize, &ColumnDescPtr)| {
        let (kind, is_portable) = flat_type(leaf, &CellFormat::for_column(leaf)?)?;
        // Writers disagree about the names of the two levels that make up a list.
        let is_field = |name: &&String| !matches!(name.as_str(), "list" | "element" | "item" | "key_value");
        let path: Vec<&String> = leaf.path().parts().iter().skip(1).filter(is_field).collect();
        is_portable.then(|| format!("{path:?} {} {kind};", leaf.max_rep_level()))
    };
    match leaves.iter().map(describe).collect::<Option<String>>() {
        Some(fields) if !fields.is_empty() => (StoredKind::Nested(fields), true),
        _ => (StoredKind::Unsupported, false),
    }
}

/// Spark lacks Brotli, DuckDB lacks Hadoop's LZ4, and the engines support split byte streams for different types.
fn is_widely_readable(chunk: &ColumnChunkMetaData) -> bool {
    !matches!(chunk.compression(), Compression::BROTLI(_) | Compression::LZ4 | Compression::LZO)
        && !chunk.encodings().any(|encoding| encoding == Encoding::BYTE_STREAM_SPLIT)
}

struct WholeFile(RandomAccess);

impl Length for WholeFile {
    fn len(&self) -> u64 {
        self.0.length()
    }
}

impl ChunkReader for WholeFile {
    type T = BufReader<OffsetReader>;

    fn get_read(&self, offset: u64) -> Result<Self::T, ParquetError> {
        let data = self.0.clone();
        Ok(BufReader::with_capacity(64 << 10, OffsetReader { data, offset }))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        Ok(self.0.read(start, length)?)
    }
}
