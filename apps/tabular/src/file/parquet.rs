//! Reads the flat columns of a Parquet file.

mod cells;
mod codecs;
mod columns;
mod pages;
mod recorded;
pub(super) mod stored;
mod thrift;
mod times;

use std::sync::Arc;

use parquet::{
    basic::Compression,
    column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader},
    data_type::DataType,
    file::metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader},
};

use self::{
    cells::{Cell, CellFormat},
    pages::{CheckedPages, PageBudget},
    thrift::Thrift,
};
use super::{
    error::{FileError, FileFormat},
    layout::MAX_FILE_COLUMNS,
    notes::FileNote,
    record::Record,
    schema::DescribedColumns,
    source::RandomAccess,
    worker::{CELL_COST, Preamble, RowSender, check_size},
};

/// Maximum size of the metadata at the end of a file.
const MAX_FOOTER_BYTES: u32 = 64 << 20;
/// Size of the rows as text that any file may have, however well it is compressed.
const FREE_BYTES: u64 = 128 << 20;
/// Maximum ratio of the size of the rows as text to the size of the file, beyond [`FREE_BYTES`]. Sorted and constant
/// columns take almost no space, so the limit is much higher than for gzip.
const MAX_RATIO: u64 = 5000;
/// Maximum depth of the schema tree.
const MAX_NESTING: usize = 64;
/// Number of rows that are decoded together.
const BATCH_ROWS: usize = 128;

/// Sends the column names, and then the rows.
pub(super) fn read(
    data: RandomAccess,
    described: Option<&DescribedColumns>,
    rows: &mut RowSender,
) -> Result<(), FileError> {
    let metadata = read_metadata(&data)?;
    let recorded = recorded::read(metadata.file_metadata());
    let schema = metadata.file_metadata().schema_descr();
    let columns = columns::plan(schema, recorded.as_deref().unwrap_or_default(), described)?;
    rows.begin(Preamble {
        notes: Vec::from_iter(recorded.is_none().then_some(FileNote::UnreadableTypes)),
        types: columns.iter().map(|column| column.kind.clone()).collect(),
        merged: Vec::new(),
    })?;
    rows.allowance = check_rows(&data, &metadata, columns.len())?;
    let budget = Arc::new(PageBudget::new(data, rows.allowance));

    let mut header = Record::new(0);
    for column in &columns {
        header.push_text(&column.header);
    }
    rows.add(header)?;
    let mut line = 0;
    for group in metadata.row_groups().iter().filter(|group| group.num_rows() != 0) {
        let mut remaining = usize::try_from(group.num_rows()).map_err(|_| damaged())?;
        let mut readers = Vec::new();
        for column in &columns {
            readers.push(match &column.values {
                Some((at, format)) => {
                    let chunk = group.columns().get(*at).ok_or_else(damaged)?;
                    Some((open_column(chunk, remaining, &budget)?, format))
                }
                None => None,
            });
        }
        while remaining > 0 {
            let batch = remaining.min(BATCH_ROWS);
            remaining -= batch;
            for (reader, _) in readers.iter_mut().flatten() {
                reader.load(batch).ok_or_else(|| budget.failure())?;
            }
            rows.bytes_read += budget.take_bytes_read();
            for _ in 0..batch {
                line += 1;
                let mut record = rows.new_record(line);
                for reader in &mut readers {
                    match reader {
                        Some((reader, format)) => reader.push_next(format, &mut record).ok_or_else(damaged)?,
                        None => record.push_skipped(),
                    }
                    check_size(&record)?;
                }
                rows.add(record)?;
            }
        }
    }
    Ok(())
}

/// Checks the number of rows that a file claims, and returns the size to which its pages may expand.
fn check_rows(data: &RandomAccess, metadata: &ParquetMetaData, columns: usize) -> Result<u64, FileError> {
    let allowance = data.length().saturating_mul(MAX_RATIO).saturating_add(FREE_BYTES);
    let mut total: u64 = 0;
    for group in metadata.row_groups() {
        total = total.saturating_add(group.num_rows().unsigned_abs());
    }
    if total != metadata.file_metadata().num_rows().unsigned_abs() || columns == 0 {
        return Err(damaged());
    }
    if total.saturating_mul(columns as u64 * CELL_COST) > allowance {
        return Err(FileError::Expansion(FileFormat::Parquet));
    }
    Ok(allowance)
}

fn damaged() -> FileError {
    FileError::Damaged(FileFormat::Parquet)
}

fn read_metadata(data: &RandomAccess) -> Result<ParquetMetaData, FileError> {
    let end = data.length().checked_sub(8).ok_or_else(damaged)?;
    let tail = data.read(end, 8).map_err(FileError::Read)?;
    let length = tail.strip_suffix(b"PAR1").and_then(|length| length.try_into().ok());
    let length = length.map(u32::from_le_bytes).ok_or_else(damaged)?;
    let start = end.checked_sub(length.into()).ok_or_else(damaged)?;
    if length > MAX_FOOTER_BYTES {
        return Err(FileError::Expansion(FileFormat::Parquet));
    }
    let footer = data.read(start, length as usize).map_err(FileError::Read)?;
    let decode = |footer: &[u8]| {
        check_schema(footer)?;
        ParquetMetaDataReader::decode_metadata(footer).map_err(|_| damaged())
    };
    decode(&footer).or_else(|why| decode(&Thrift(&footer).without_hints().ok_or(why)?))
}

/// Checks the shape of the schema tree. The library recurses without a limit, allocates memory for any number of
/// children that an element claims, and copies the names of a column's ancestors for each column.
fn check_schema(footer: &[u8]) -> Result<(), FileError> {
    let elements = Thrift(footer).schema(MAX_FILE_COLUMNS + 2).ok_or_else(damaged)?;
    if elements.len() > MAX_FILE_COLUMNS + 1 {
        return Err(FileError::TooManyColumns(MAX_FILE_COLUMNS));
    }
    // For each open group, the number of children still to come and the size of its path.
    let mut groups = vec![(1, 0)];
    let mut path_bytes = 0;
    for element in elements {
        let (remaining, parent) = groups.last_mut().ok_or_else(damaged)?;
        *remaining -= 1;
        let path = *parent + element.name.len() + size_of::<String>();
        path_bytes += path;
        groups.push((u64::try_from(element.children).map_err(|_| damaged())?, path));
        if groups.len() > MAX_NESTING || path_bytes > MAX_FOOTER_BYTES as usize {
            return Err(FileError::Expansion(FileFormat::Parquet));
        }
        while groups.pop_if(|(remaining, _)| *remaining == 0).is_some() {}
    }
    groups.is_empty().then_some(()).ok_or_else(damaged)
}

fn open_column(
    chunk: &ColumnChunkMetaData,
    rows: usize,
    budget: &Arc<PageBudget>,
) -> Result<Box<dyn Column>, FileError> {
    if chunk.compression() == Compression::LZO {
        return Err(FileError::UnsupportedCodec("LZO"));
    }
    let pages = CheckedPages::new(chunk, rows, Arc::clone(budget)).ok_or_else(damaged)?;
    let is_optional = chunk.column_descr().max_def_level() > 0;
    Ok(match get_column_reader(chunk.column_descr_ptr(), Box::new(pages)) {
        ColumnReader::BoolColumnReader(reader) => TypedColumn::boxed(reader, is_optional),
        ColumnReader::Int32ColumnReader(reader) => TypedColumn::boxed(reader, is_optional),
        ColumnReader::Int64ColumnReader(reader) => TypedColumn::boxed(reader, is_optional),
        ColumnReader::Int96ColumnReader(reader) => TypedColumn::boxed(reader, is_optional),
        ColumnReader::FloatColumnReader(reader) => TypedColumn::boxed(reader, is_optional),
        ColumnReader::DoubleColumnReader(reader) => TypedColumn::boxed(reader, is_optional),
        ColumnReader::ByteArrayColumnReader(reader) => TypedColumn::boxed(reader, is_optional),
        ColumnReader::FixedLenByteArrayColumnReader(reader) => TypedColumn::boxed(reader, is_optional),
    })
}

/// One column of a row group. The methods return `None` if its data is invalid.
trait Column {
    /// Decodes the next `rows` cells.
    fn load(&mut self, rows: usize) -> Option<()>;
    /// Returns the number of nulls among the cells that have just been decoded.
    fn nulls(&self) -> usize;
    /// Appends the next decoded cell to `record`.
    fn push_next(&mut self, format: &CellFormat, record: &mut Record) -> Option<()>;
    /// Returns the next decoded cell as a number, or as days since 1970, unless it is neither.
    fn peek(&self, format: &CellFormat) -> Option<f64>;
    fn skip(&mut self);
}

struct TypedColumn<T: DataType> {
    reader: ColumnReaderImpl<T>,
    is_optional: bool,
    /// For each decoded cell of an optional column, 0 if the cell is null. The next cell is last.
    levels: Vec<i16>,
    /// The decoded values other than nulls. The next value is last.
    values: Vec<T::T>,
}

impl<T: DataType<T: Cell>> TypedColumn<T> {
    fn boxed(reader: ColumnReaderImpl<T>, is_optional: bool) -> Box<dyn Column> {
        Box::new(Self { reader, is_optional, levels: Vec::new(), values: Vec::new() })
    }
}

impl<T: DataType<T: Cell>> Column for TypedColumn<T> {
    fn load(&mut self, rows: usize) -> Option<()> {
        self.levels.clear();
        self.values.clear();
        let levels = self.is_optional.then_some(&mut self.levels);
        let (read, ..) = self.reader.read_records(rows, levels, None, &mut self.values).ok()?;
        self.levels.reverse();
        self.values.reverse();
        (read == rows).then_some(())
    }

    fn nulls(&self) -> usize {
        self.levels.len().saturating_sub(self.values.len())
    }

    fn push_next(&mut self, format: &CellFormat, record: &mut Record) -> Option<()> {
        if self.levels.pop() == Some(0) {
            record.push_null();
            return Some(());
        }
        self.values.pop()?.push_to(record, format)
    }

    fn peek(&self, format: &CellFormat) -> Option<f64> {
        let stored = self.values.last().filter(|_| self.levels.last() != Some(&0))?.approximate(format)?;
        Some(match format {
            CellFormat::Plain | CellFormat::Date => stored,
            CellFormat::Decimal { scale } => stored / 10_f64.powi((*scale).try_into().ok()?),
            CellFormat::Timestamp { unit, .. } => stored / 10_f64.powi(*unit as i32) / 86_400.0,
            _ => return None,
        })
    }

    fn skip(&mut self) {
        if self.levels.pop() != Some(0) {
            self.values.pop();
        }
    }
}
