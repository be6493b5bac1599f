//! Measures one layer, as an archive or compressed.

use std::io::{self, BufRead, BufReader, Read};

use crypto::{Digest, Hasher};
use flate2::read::MultiGzDecoder;
use ruzstd::decoding::{
    BlockDecodingStrategy, FrameDecoder,
    errors::{FrameDecoderError, ReadFrameHeaderError},
};

use crate::images::{
    Error, Result,
    ext4::FileSystem,
    tar::{Archive, Stream},
};

/// First bytes of layers that are compressed with gzip.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Largest window, in bytes, as in the tools of zstd: so much memory a layer may need.
const MAX_WINDOW_BYTES: u64 = 128 << 20;

/// First byte of frames without content; the next three are the same for all.
const SKIPPED: [u8; 3] = [0x2a, 0x4d, 0x18];

const CONTENT: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// Measurements of a layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Measured {
    /// Root hash of its dm-verity tree, as in the container policies of Azure.
    pub root_hash: Digest,
    /// SHA-256 of the uncompressed archive: the `diff_id` in the configuration of the image.
    pub diff_id: Digest,
    /// Length of the uncompressed archive, in bytes.
    pub size: u64,
}

/// Measures a layer: a tar archive, as it is or compressed with gzip or zstd. Memory is needed for the names and descriptions of files, not for
/// their contents.
///
/// # Errors
/// [`Error`], with the name of the entry that cannot be measured.
pub fn measure(source: impl Read) -> Result<Measured> {
    let mut source = BufReader::with_capacity(64 << 10, source);
    let unreadable = |source| Error::Read {
        place: "the layer".into(),
        source,
    };
    // The whole start is in the first piece, since these are files or buffers.
    let start = io::BufRead::fill_buf(&mut source).map_err(unreadable)?;
    if start.is_empty() {
        return Err(Error::Archive {
            offset: 0,
            why: "the archive is empty".into(),
        });
    }
    if is_zstd(start) {
        of_archive(ZstdDecoder::new(source))
    } else if start.starts_with(&GZIP) {
        of_archive(MultiGzDecoder::new(source))
    } else {
        of_archive(source)
    }
}

fn of_archive(source: impl Read) -> Result<Measured> {
    let source = Digested {
        source,
        digest: Hasher::default(),
        size: 0,
    };
    let mut archive = Archive::new(Stream(source));
    let mut system = FileSystem::new()?;
    while let Some(entry) = archive.next_entry()? {
        system.add(&entry, &mut archive)?;
    }
    // The digest includes all bytes after the end.
    let mut source = archive.into_source().0;
    let rest = io::copy(&mut source, &mut io::sink());
    rest.map_err(|source| Error::Read {
        place: "the end of the layer".into(),
        source,
    })?;
    let diff_id = source.digest.finish();
    let size = source.size;
    Ok(Measured {
        root_hash: system.finish()?,
        diff_id,
        size,
    })
}

/// Hashes and counts what is read.
struct Digested<R> {
    source: R,
    digest: Hasher,
    size: u64,
}

impl<R: Read> Read for Digested<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.digest.update(buffer.get(..read).unwrap_or_default());
        self.size += read as u64;
        Ok(read)
    }
}

// Decompression of zstd (RFC 8878).

/// Whether data begin as those of zstd.
fn is_zstd(start: &[u8]) -> bool {
    let is_skipped = matches!(start, [0x50..=0x5f, rest @ ..] if rest.starts_with(&SKIPPED));
    is_skipped || start.starts_with(&CONTENT)
}

/// Decompresses all frames of a source. Some tools write a layer as many, and tables of contents between them.
pub(crate) struct ZstdDecoder<R> {
    source: R,
    frame: FrameDecoder,
}

impl<R: BufRead> ZstdDecoder<R> {
    pub(crate) fn new(source: R) -> Self {
        let mut frame = FrameDecoder::new();
        frame.set_max_window_size(MAX_WINDOW_BYTES);
        Self { source, frame }
    }

    /// Begins the next frame, or passes over one without content.
    fn next_frame(&mut self) -> io::Result<()> {
        match self.frame.init(&mut self.source) {
            Ok(()) => Ok(()),
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                let skipped = io::copy(&mut self.source.by_ref().take(length.into()), &mut io::sink())?;
                if skipped == u64::from(length) {
                    Ok(())
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                }
            }
            Err(why) => Err(io::Error::other(why)),
        }
    }
}

impl<R: BufRead> Read for ZstdDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.frame.can_collect() == 0 {
            if !self.frame.is_finished() {
                let decoded = self
                    .frame
                    .decode_blocks(&mut self.source, BlockDecodingStrategy::UptoBlocks(1));
                decoded.map_err(io::Error::other)?;
            } else if self.source.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                self.next_frame()?;
            }
        }
        self.frame.read(buffer)
    }
}
