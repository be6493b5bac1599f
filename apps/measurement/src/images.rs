//! Measures container images as confidential containers do.
//!
//! A container policy of Azure names the layers of each image by hashes: those of dm-verity over the file system that a
//! guest mounts for the layer. [`crate`] computes this hash from the archive of a layer, equal to `tar2ext4` of
//! microsoft/hcsshim, without making the file system. [`Image::read`] does so for all layers of an image in a file.

mod ext4;
mod image;
mod layer;
mod tar;
mod zstd;

use std::io;

pub use image::{Config, Image};
pub use layer::{Measured, measure};

/// Number of bytes of a name that an error text shows.
const SHOWN_NAME_BYTES: usize = 200;

/// The result type of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a layer or an image cannot be measured.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file or stream cannot be read.
    #[error("cannot read {place}: {source}")]
    Read {
        /// The file, or the part of an archive.
        place: String,
        /// The reason.
        source: io::Error,
    },
    /// The archive is damaged, or no archive.
    #[error("invalid tar archive at byte {offset}: {why}")]
    Archive {
        /// Position in the uncompressed archive.
        offset: u64,
        /// The reason.
        why: String,
    },
    /// An entry that has no place in a measured layer.
    #[error("entry {name}: {why}")]
    Entry {
        /// Name of the entry, escaped and shortened.
        name: String,
        /// The reason.
        why: String,
    },
    /// More than the measured file system can hold, or than this program accepts.
    #[error("the layer is too large: {0}")]
    TooLarge(String),
    /// Something of an image is missing or malformed.
    #[error("{place}: {why}")]
    Image {
        /// The file in the image.
        place: String,
        /// The reason.
        why: String,
    },
    /// A layer of an image cannot be measured.
    #[error("layer {number} of {total} ({name}): {source}")]
    Layer {
        /// Position of the layer, from 1 for the lowest.
        number: usize,
        /// Number of layers.
        total: usize,
        /// Name of the layer in the image.
        name: String,
        /// The reason.
        source: Box<Error>,
    },
}

impl Error {
    fn entry(name: &[u8], why: impl Into<String>) -> Self {
        Self::Entry {
            name: shown(name),
            why: why.into(),
        }
    }

    fn image(place: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Image {
            place: place.into(),
            why: why.into(),
        }
    }

    fn read(place: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let place = place.into();
        move |source| Self::Read { place, source }
    }
}

/// Returns a name in quotation marks, without control characters, and shortened.
fn shown(name: &[u8]) -> String {
    match name.get(..SHOWN_NAME_BYTES) {
        Some(start) if name.len() > SHOWN_NAME_BYTES => format!("{:?}…", String::from_utf8_lossy(start)),
        _ => format!("{:?}", String::from_utf8_lossy(name)),
    }
}

#[cfg(test)]
mod tests;
