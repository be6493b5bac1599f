//! Decompresses gzip files, and stops decompression bombs.

use std::io::{self, Read};

use flate2::read::MultiGzDecoder;

use super::error::{FileError, FileFormat};

/// Number of bytes to which any file may expand, however well it is compressed.
const FREE_BYTES: u64 = 16 << 20;
/// Maximum ratio of expanded to compressed size beyond [`FREE_BYTES`]. Deflate can reach about 1,000, but only if the
/// data repeats itself almost exactly, which rows about different people do not.
const MAX_RATIO: u64 = 200;

/// Returns the size to which `compressed` bytes of deflated data may expand.
pub(super) fn max_expanded_bytes(compressed: u64) -> u64 {
    compressed.saturating_mul(MAX_RATIO).saturating_add(FREE_BYTES)
}

/// A reader for the concatenated members of a gzip file. Its errors wrap a [`FileError`].
pub(super) struct GzipReader<R> {
    decoder: MultiGzDecoder<CountingReader<R>>,
    expanded: u64,
}

impl<R: Read> GzipReader<R> {
    pub(super) fn new(source: R) -> Self {
        let source = CountingReader { source, bytes: 0, has_failed: false };
        Self { decoder: MultiGzDecoder::new(source), expanded: 0 }
    }
}

impl<R: Read> Read for GzipReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = match self.decoder.read(buffer) {
            Err(_) if !self.decoder.get_ref().has_failed => {
                return Err(io::Error::other(FileError::Damaged(FileFormat::Gzip)));
            }
            read => read?,
        };
        self.expanded += read as u64;
        if self.expanded > max_expanded_bytes(self.decoder.get_ref().bytes) {
            return Err(io::Error::other(FileError::Expansion(FileFormat::Gzip)));
        }
        Ok(read)
    }
}

struct CountingReader<R> {
    source: R,
    bytes: u64,
    /// Whether the last read failed. This distinguishes I/O errors from damaged data.
    has_failed: bool,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer);
        self.has_failed = read.is_err();
        self.bytes += read.as_ref().map_or(0, |read| *read as u64);
        read
    }
}
