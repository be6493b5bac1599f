//! Measures container images in the same way as confidential containers.
//!
//! An Azure container policy identifies each image layer by the dm-verity root hash of the file system that the guest
//! mounts for it. [`crate`] computes that hash from a layer's tar archive without building the file system, and gets
//! the same result as `tar2ext4` in microsoft/hcsshim. [`Image::read`] measures all layers of an image stored in a
//! file.

mod ext4;
mod image;
mod layer;
mod tar;
mod zstd;

use std::io;

pub use image::{Config, Image};
pub use layer::{LayerMeasurement, measure};

/// Maximum number of bytes of a name to show in an error message.
const SHOWN_NAME_BYTES: usize = 200;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file or stream cannot be read.
    #[error("cannot read {place}: {source}")]
    Read {
        /// The file or archive member that was being read.
        place: String,
        source: io::Error,
    },
    /// The input is not a valid tar archive.
    #[error("invalid tar archive at byte {offset}: {why}")]
    Archive {
        /// The byte offset in the uncompressed archive.
        offset: u64,
        why: String,
    },
    /// An archive entry cannot be represented in a measured layer.
    #[error("entry {name}: {why}")]
    Entry {
        /// The entry's name, escaped and truncated.
        name: String,
        why: String,
    },
    /// The layer exceeds the file system's capacity or this crate's limits.
    #[error("the layer is too large: {0}")]
    TooLarge(String),
    /// Part of an image is missing or malformed.
    #[error("{place}: {why}")]
    Image {
        /// The affected file within the image.
        place: String,
        why: String,
    },
    /// One of an image's layers cannot be measured.
    #[error("layer {number} of {total} ({name}): {source}")]
    Layer {
        /// The layer's position, starting at 1 for the base layer.
        number: usize,
        total: usize,
        /// The layer's name within the image.
        name: String,
        source: Box<Error>,
    },
}

impl Error {
    fn entry(name: &[u8], why: impl Into<String>) -> Self {
        Self::Entry { name: quote_name(name), why: why.into() }
    }

    fn image(place: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Image { place: place.into(), why: why.into() }
    }

    fn read(place: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let place = place.into();
        move |source| Self::Read { place, source }
    }
}

/// Formats a name for an error message: quoted, escaped and truncated.
fn quote_name(name: &[u8]) -> String {
    match name.get(..SHOWN_NAME_BYTES) {
        Some(start) if name.len() > SHOWN_NAME_BYTES => format!("{:?}…", String::from_utf8_lossy(start)),
        _ => format!("{:?}", String::from_utf8_lossy(name)),
    }
}

#[cfg(test)]
mod tests;
