//! Reads a Parquet file with flat columns.

mod cells;
mod pages;
mod thrift;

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
    record::Record,
    source::RandomAccess,
    worker::{CELL_COST, RowSender, check_size},
};

/// Maximum size of the metadata at the end of a file.
const MAX_FOOTER_BYTES: u32 = 64 << 20;
/// Size of the rows as text that any file may have, however well it is compressed.
const FREE_BYTES: u64 = 128 << 20;
/// Maximum ratio of the size of the rows as text to the size of the file, beyond [`FREE_BYTES`]. Sorted and constant
/// columns take almost no space, so the limit is much higher than for gzip.
const MAX_RATIO: u64 = 5000;
/// Number of rows that are decoded together.
const BATCH_ROWS: usize = 128;

/// Sends the column names, and then the rows.
pub(super) fn read(data: RandomAccess, rows: &mut RowSender) -> Result<(), FileError> {
    let metadata = read_metadata(&data)?;
    let columns = metadata.file_metadata().schema_descr().columns();
    let formats = columns.iter().map(|column| CellFormat::of(column));
    let formats: Vec<CellFormat> = formats.collect::<Result<_, _>>()?;
    rows.allowance = data.length().saturating_mul(MAX_RATIO).saturating_add(FREE_BYTES);
    let mut total: u64 = 0;
    for group in metadata.row_groups() {
        total = total.saturating_add(group.num_rows().unsigned_abs());
        group.columns().iter().try_for_each(check_codec)?;
    }
    if total != metadata.file_metadata().num_rows().unsigned_abs() || columns.is_empty() {
        return Err(damaged());
    }
    if total.saturating_mul(columns.len() as u64 * CELL_COST) > rows.allowance {
        return Err(FileError::Expansion(FileFormat::Parquet));
    }
    let budget = Arc::new(PageBudget::new(data, rows.allowance));

    let mut header = Record::new(0);
    for column in columns {
        header.push_text(column.name());
    }
    rows.add(header)?;
    let mut line = 0;
    for group in metadata.row_groups().iter().filter(|group| group.num_rows() != 0) {
        let mut remaining = usize::try_from(group.num_rows()).map_err(|_| damaged())?;
        let open = |chunk| open_column(chunk, remaining, &budget);
        let mut readers: Vec<Box<dyn Column>> = group.columns().iter().map(open).collect::<Result<_, _>>()?;
        while remaining > 0 {
            let batch = remaining.min(BATCH_ROWS);
            remaining -= batch;
            for reader in &mut readers {
                reader.load(batch).ok_or_else(|| budget.failure())?;
            }
            rows.bytes_read += budget.take_bytes_read();
            for _ in 0..batch {
                line += 1;
                let mut record = Record::new(line);
                for (reader, format) in readers.iter_mut().zip(&formats) {
                    reader.push_next(*format, &mut record).ok_or_else(damaged)?;
                    check_size(&record)?;
                }
                rows.add(record)?;
            }
        }
    }
    Ok(())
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
    check_flat(&footer)?;
    ParquetMetaDataReader::decode_metadata(&footer).map_err(|_| damaged())
}

/// Rejects a schema with nested columns. The library must not see such a schema, because it recurses without a limit
/// and allocates memory for any number of children that an element claims.
fn check_flat(footer: &[u8]) -> Result<(), FileError> {
    let elements = Thrift::new(footer).schema(MAX_FILE_COLUMNS + 2).ok_or_else(damaged)?;
    let (root, columns) = elements.split_first().ok_or_else(damaged)?;
    if let Some(nested) = columns.iter().find(|column| column.children != 0 || column.is_repeated) {
        return Err(FileError::NestedColumn(
            String::from_utf8_lossy(nested.name).into_owned(),
        ));
    }
    if columns.len() > MAX_FILE_COLUMNS {
        return Err(FileError::TooManyColumns(MAX_FILE_COLUMNS));
    }
    if usize::try_from(root.children) != Ok(columns.len()) {
        return Err(damaged());
    }
    Ok(())
}

fn check_codec(chunk: &ColumnChunkMetaData) -> Result<(), FileError> {
    let name = match chunk.compression() {
        Compression::UNCOMPRESSED | Compression::SNAPPY | Compression::GZIP(_) | Compression::ZSTD(_) => return Ok(()),
        Compression::BROTLI(_) => "Brotli",
        Compression::LZ4 | Compression::LZ4_RAW => "LZ4",
        Compression::LZO => "LZO",
    };
    Err(FileError::UnsupportedCodec(name))
}

fn open_column(
    chunk: &ColumnChunkMetaData,
    rows: usize,
    budget: &Arc<PageBudget>,
) -> Result<Box<dyn Column>, FileError> {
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
    /// Appends the next decoded cell to `record`.
    fn push_next(&mut self, format: CellFormat, record: &mut Record) -> Option<()>;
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
        Box::new(Self {
            reader,
            is_optional,
            levels: Vec::new(),
            values: Vec::new(),
        })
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

    fn push_next(&mut self, format: CellFormat, record: &mut Record) -> Option<()> {
        if self.levels.pop() == Some(0) {
            record.push_text("");
            return Some(());
        }
        self.values.pop()?.push_to(record, format)
    }
}
