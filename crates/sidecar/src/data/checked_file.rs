//! Reads an encrypted file, and verifies every chunk if the file must have an exact version.

use std::{io, sync::Arc};

use crypto::{
    age::{AgeError, Decryptor, Identity, Parts},
    dataset::{DataLabel, DataVersion, VersionedFile},
};

use super::{
    chunk_cache::FileChunks,
    file::{EncryptedFile, ReadSeek},
};

pub(super) type Content = Decryptor<Box<dyn ReadSeek>>;

#[derive(Debug, Clone)]
pub(super) struct CheckedFile {
    pub(super) file: EncryptedFile,
    pub(super) version: Option<Arc<DataVersion>>,
    chunks: Arc<FileChunks>,
}

/// A file whose header has been decrypted, so that any range can be read without the key.
#[derive(Debug, Clone)]
pub(crate) struct SeekableFile {
    pub(super) checked: CheckedFile,
    pub(super) header: Parts,
    pub(super) label: Option<Arc<DataLabel>>,
}

pub(super) fn label_of(content: &Content) -> Option<Arc<DataLabel>> {
    DataLabel::from_bytes(content.label()?).map(Arc::new)
}

impl CheckedFile {
    pub(super) fn new(file: EncryptedFile, version: Option<Arc<DataVersion>>) -> Self {
        Self { file, version, chunks: FileChunks::new() }
    }

    /// Decrypts the file from its start. `end` is the offset in the file after which the caller expects to stop.
    pub(super) fn decrypt(&self, keys: &[Identity], end: Option<u64>) -> io::Result<Content> {
        Ok(Decryptor::new(keys, self.open(end)?)?)
    }

    /// Keeps the header of `content`, which [`Self::decrypt`] has returned for a file of `length` bytes.
    pub(super) fn into_seekable(self, content: &Content, length: u64) -> io::Result<SeekableFile> {
        // There is no header if no complete encrypted file could have this length.
        let header = content.parts(length).ok_or(AgeError::Truncated)?;
        Ok(SeekableFile { header, label: label_of(content), checked: self })
    }

    fn open(&self, end: Option<u64>) -> io::Result<Box<dyn ReadSeek>> {
        let Some(version) = &self.version else {
            return self.file.open(end);
        };
        let length = self
            .file
            .length()?
            .ok_or_else(|| io::Error::other("the file size is unknown, so its version cannot be checked"))?;
        let input = self.file.open(end.map(|end| version.end_of_chunk(end)))?;
        Ok(Box::new(VersionedFile::new(input, length, version.clone())?.with_cache(self.chunks.clone())))
    }
}

impl SeekableFile {
    /// Decrypts the data from `offset`. `end` is the offset in the data after which the caller expects to stop.
    pub(super) fn read_from(&self, offset: u64, end: Option<u64>) -> io::Result<Content> {
        let input = self.checked.open(end.map(|end| self.header.end_in_file(end)))?;
        Ok(self.header.read_from(offset, input)?)
    }
}
