//! Measures one layer, as an archive or compressed.

use std::io::{self, BufReader, Read};

use crypto::{Digest, Hasher};
use flate2::read::MultiGzDecoder;

use super::zstd::{ZstdDecoder, is_zstd};
use crate::images::{
    Error, Result,
    ext4::FileSystem,
    tar::{Archive, Stream},
};

/// First bytes of layers that are compressed with gzip.
const GZIP: [u8; 2] = [0x1f, 0x8b];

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
