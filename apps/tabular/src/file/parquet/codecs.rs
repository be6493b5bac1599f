//! Decompresses pages into a buffer of their declared size. The library does that for Snappy and Zstandard, but would
//! let gzip, Brotli and LZ4 data grow without a limit.

use std::io::Read;

use brotli_decompressor::{BrotliDecoderParameter, Decompressor};
use flate2::bufread::MultiGzDecoder;
use parquet::{basic::Compression, column::page::Page};

const BROTLI_BUFFER: usize = 32 << 10;

#[derive(Debug, Clone, Copy)]
pub(super) enum Codec {
    Gzip,
    Brotli,
    /// The deprecated `LZ4` codec, for which writers use either Hadoop's framing or a single block.
    Lz4,
    Lz4Raw,
}

impl Codec {
    /// Returns `None` if decompression is left to the library.
    pub(super) fn for_compression(compression: Compression) -> Option<Self> {
        match compression {
            Compression::GZIP(_) => Some(Self::Gzip),
            Compression::BROTLI(_) => Some(Self::Brotli),
            Compression::LZ4 => Some(Self::Lz4),
            Compression::LZ4_RAW => Some(Self::Lz4Raw),
            Compression::UNCOMPRESSED | Compression::SNAPPY | Compression::ZSTD(_) | Compression::LZO => None,
        }
    }

    /// Decompresses a page in place. Returns `None` unless it expands to exactly `size` bytes.
    pub(super) fn decompress_page(self, page: &mut Page, size: usize) -> Option<()> {
        let (bytes, levels) = match page {
            Page::DataPageV2 { is_compressed: false, .. } => return Some(()),
            Page::DataPageV2 { buf, def_levels_byte_len, rep_levels_byte_len, .. } => {
                (buf, def_levels_byte_len.checked_add(*rep_levels_byte_len)? as usize)
            }
            Page::DataPage { buf, .. } | Page::DictionaryPage { buf, .. } => (buf, 0),
        };
        let mut expanded = vec![0; size];
        let (start, values) = expanded.split_at_mut_checked(levels)?;
        let (levels, compressed) = bytes.split_at_checked(levels)?;
        start.copy_from_slice(levels);
        // A page of nulls need not contain a compressed stream.
        if !values.is_empty() {
            self.decompress(compressed, values)?;
        }
        *bytes = expanded.into();
        Some(())
    }

    fn decompress(self, compressed: &[u8], target: &mut [u8]) -> Option<()> {
        match self {
            Self::Gzip => read_stream(MultiGzDecoder::new(compressed), target),
            Self::Brotli => {
                let mut stream = Decompressor::new(compressed, BROTLI_BUFFER);
                // This extension of RFC 7932 would let a page claim a window of 1 GB.
                stream.set_parameter(BrotliDecoderParameter::BROTLI_DECODER_PARAM_LARGE_WINDOW, 0);
                read_stream(stream, target)
            }
            Self::Lz4 => read_hadoop_blocks(compressed, target).or_else(|| read_block(compressed, target)),
            Self::Lz4Raw => read_block(compressed, target),
        }
    }
}

fn read_stream(mut stream: impl Read, target: &mut [u8]) -> Option<()> {
    stream.read_exact(target).ok()?;
    (stream.read(&mut [0]).ok()? == 0).then_some(())
}

fn read_block(block: &[u8], target: &mut [u8]) -> Option<()> {
    (lz4_flex::block::decompress_into(block, target).ok()? == target.len()).then_some(())
}

/// Reads Hadoop's framing, which repeats an expanded size and the LZ4 blocks that fill it, each after its own size.
fn read_hadoop_blocks(mut compressed: &[u8], mut target: &mut [u8]) -> Option<()> {
    let take_size = |bytes: &mut &[u8]| Some(u32::from_be_bytes(bytes.split_off(..4)?.try_into().ok()?) as usize);
    while !compressed.is_empty() {
        let mut frame = target.split_off_mut(..take_size(&mut compressed)?)?;
        while !frame.is_empty() {
            let size = take_size(&mut compressed)?;
            let written = lz4_flex::block::decompress_into(compressed.split_off(..size)?, frame).ok()?;
            frame.split_off_mut(..written)?;
        }
    }
    target.is_empty().then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_must_expand_to_their_declared_size() {
        let mut gzip = Vec::new();
        let mut encoder = flate2::read::GzEncoder::new(&b"abcd"[..], flate2::Compression::fast());
        encoder.read_to_end(&mut gzip).unwrap();
        for (codec, compressed) in [
            (Codec::Gzip, gzip.as_slice()),
            (Codec::Brotli, b"\x8b\x01\x80abcd\x03"),
            (Codec::Lz4Raw, b"\x40abcd"),
            (Codec::Lz4, b"\x40abcd"),
            (Codec::Lz4, b"\0\0\0\x03\0\0\0\x03\x20ab\0\0\0\x02\x10c\0\0\0\x01\0\0\0\x02\x10d"),
        ] {
            let mut page = [0; 4];
            codec.decompress(compressed, &mut page).unwrap();
            assert_eq!(&page, b"abcd");
            assert_eq!(codec.decompress(compressed, &mut [0; 3]), None, "{codec:?}");
            assert_eq!(codec.decompress(compressed, &mut [0; 5]), None, "{codec:?}");
        }
    }
}
