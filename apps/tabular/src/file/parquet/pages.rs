//! Bounds the memory that the pages of a Parquet file can claim. The library allocates whatever a page header asks for,
//! and a failed allocation aborts the process.

use std::{
    io::{self, BufReader, Read},
    mem,
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use parquet::{
    basic::{Compression, Encoding},
    column::page::{Page, PageMetadata, PageReader},
    errors::{ParquetError, Result},
    file::{
        metadata::ColumnChunkMetaData,
        reader::{ChunkReader, Length, SerializedPageReader},
    },
};

use super::{codecs::Codec, thrift::Thrift};
use crate::file::{
    error::{FileError, FileFormat},
    source::RandomAccess,
};

/// Maximum size of one page. DuckDB writes pages of up to 100 MB, and most other writers 1 MB.
const MAX_PAGE_BYTES: u64 = 128 << 20;
/// Maximum total of the largest page of each column in a row group. A column holds its dictionary and a data page.
const MAX_HELD_BYTES: u64 = 512 << 20;
/// Memory for one entry of a decoded dictionary.
const DICTIONARY_ENTRY_BYTES: u64 = 32;
/// Number of bytes at the start of a page header that contain the page's size.
const SIZE_FIELDS_BYTES: usize = 32;

/// A file, and the limits that all of its columns share.
pub(super) struct PageBudget {
    data: RandomAccess,
    state: Mutex<BudgetState>,
}

struct BudgetState {
    /// The total size to which the remaining pages may expand.
    allowance: u64,
    held: u64,
    bytes_read: usize,
    /// The reason why reading stopped, unless the file is damaged.
    failure: Option<FileError>,
}

impl PageBudget {
    pub(super) fn new(data: RandomAccess, allowance: u64) -> Self {
        let state = Mutex::new(BudgetState { allowance, held: 0, bytes_read: 0, failure: None });
        Self { data, state }
    }

    /// Returns the reason why a column could not be read.
    pub(super) fn failure(&self) -> FileError {
        let failure = self.state.lock().failure.take();
        failure.unwrap_or(FileError::Damaged(FileFormat::Parquet))
    }

    /// Returns the number of bytes that have been read from the file since the last call.
    pub(super) fn take_bytes_read(&self) -> usize {
        mem::take(&mut self.state.lock().bytes_read)
    }

    fn fail(&self, why: FileError) -> ParquetError {
        self.state.lock().failure = Some(why);
        invalid()
    }

    fn read(&self, start: u64, length: usize) -> Result<Bytes> {
        let read = self.data.read(start, length);
        read.map_err(|why| self.fail(FileError::Read(why)))
    }
}

fn invalid() -> ParquetError {
    ParquetError::General("invalid page".into())
}

/// The bytes of one column in one row group. The library calls `get_read` for each page header, and then `get_bytes`
/// for the page.
struct ColumnChunk {
    budget: Arc<PageBudget>,
    sizes: Mutex<PageSizes>,
}

#[derive(Default)]
struct PageSizes {
    /// The uncompressed size that the latest page header declares.
    declared: u64,
    /// The declared size of the latest page that has passed the limits.
    reserved: u64,
    largest: u64,
}

impl ColumnChunk {
    /// Accounts for an allocation of `size` bytes.
    fn reserve(&self, size: u64) -> Result<()> {
        let mut sizes = self.sizes.lock();
        let mut state = self.budget.state.lock();
        state.held += size.saturating_sub(sizes.largest);
        sizes.largest = sizes.largest.max(size);
        if size > MAX_PAGE_BYTES || size > state.allowance || state.held > MAX_HELD_BYTES {
            state.failure = Some(FileError::Expansion(FileFormat::Parquet));
            return Err(invalid());
        }
        state.allowance -= size;
        Ok(())
    }
}

impl Drop for ColumnChunk {
    fn drop(&mut self) {
        let largest = self.sizes.lock().largest;
        self.budget.state.lock().held -= largest;
    }
}

impl Length for ColumnChunk {
    fn len(&self) -> u64 {
        self.budget.data.length()
    }
}

impl ChunkReader for ColumnChunk {
    type T = BufReader<OffsetReader>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        let header = self.budget.read(start, SIZE_FIELDS_BYTES)?;
        self.sizes.lock().declared = Thrift(&header).page_size().ok_or_else(invalid)?;
        Ok(BufReader::new(OffsetReader { data: self.budget.data.clone(), offset: start }))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        let declared = self.sizes.lock().declared;
        self.reserve(declared.max(length as u64))?;
        self.sizes.lock().reserved = declared;
        let page = self.budget.read(start, length)?;
        self.budget.state.lock().bytes_read += page.len();
        if page.len() < length {
            return Err(invalid());
        }
        Ok(page)
    }
}

pub(super) struct OffsetReader {
    pub(super) data: RandomAccess,
    pub(super) offset: u64,
}

impl Read for OffsetReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.data.read(self.offset, buffer.len())?.as_ref().read(buffer)?;
        self.offset += read as u64;
        Ok(read)
    }
}

/// The pages of one column in one row group, with the number of values in each page checked.
pub(super) struct CheckedPages {
    pages: SerializedPageReader<ColumnChunk>,
    chunk: Arc<ColumnChunk>,
    codec: Option<Codec>,
    is_optional: bool,
}

impl CheckedPages {
    pub(super) fn new(metadata: &ColumnChunkMetaData, rows: usize, budget: Arc<PageBudget>) -> Option<Self> {
        // Some writers mark the absence of a dictionary with offset 0, where the file's magic bytes are.
        let dictionary = metadata.dictionary_page_offset().filter(|offset| *offset != 0);
        let codec = Codec::for_compression(metadata.compression());
        let compression = codec.map_or(metadata.compression(), |_| Compression::UNCOMPRESSED);
        let builder = metadata.clone().into_builder().set_dictionary_page_offset(dictionary);
        let metadata = builder.set_compression(compression).build().ok()?;
        let offset = metadata.dictionary_page_offset().unwrap_or(metadata.data_page_offset());
        if offset < 0 || metadata.compressed_size() < 0 {
            return None;
        }
        let chunk = Arc::new(ColumnChunk { budget, sizes: Mutex::default() });
        Some(Self {
            pages: SerializedPageReader::new(Arc::clone(&chunk), &metadata, rows, None).ok()?,
            chunk,
            codec,
            is_optional: metadata.column_descr().max_def_level() > 0,
        })
    }

    fn check(&self, page: &Page) -> Result<()> {
        let values = page.num_values();
        let length_lists = match page.encoding() {
            _ if page.is_dictionary_page() => return self.chunk.reserve(u64::from(values) * DICTIONARY_ENTRY_BYTES),
            Encoding::DELTA_LENGTH_BYTE_ARRAY => 1,
            Encoding::DELTA_BYTE_ARRAY => 2,
            _ => return Ok(()),
        };
        // These encodings start with the lengths of all values, which are decoded at once to four bytes each.
        self.chunk.reserve(u64::from(values) * 4 * length_lists)?;
        let mut lengths = Thrift(self.encoded_values(page).ok_or_else(invalid)?);
        (0..length_lists).try_for_each(|_| lengths.skip_deltas(values).ok_or_else(invalid))
    }

    /// Returns the part of a data page that follows the levels.
    fn encoded_values<'a>(&self, page: &'a Page) -> Option<&'a [u8]> {
        let bytes = page.buffer();
        let start = match page {
            Page::DataPageV2 { def_levels_byte_len, rep_levels_byte_len, .. } => {
                def_levels_byte_len.checked_add(*rep_levels_byte_len)?
            }
            _ if self.is_optional => u32::from_le_bytes(*bytes.first_chunk()?).checked_add(4)?,
            _ => 0,
        };
        bytes.get(start as usize..)
    }
}

impl PageReader for CheckedPages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        let mut page = self.pages.get_next_page()?;
        if let (Some(codec), Some(page)) = (self.codec, &mut page) {
            let size = usize::try_from(self.chunk.sizes.lock().reserved)?;
            codec.decompress_page(page, size).ok_or_else(invalid)?;
        }
        page.iter().try_for_each(|page| self.check(page))?;
        Ok(page)
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.pages.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.pages.skip_next_page()
    }
}

impl Iterator for CheckedPages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}
