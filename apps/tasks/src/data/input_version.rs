//! Computes the version by which jobs identify an encrypted file.

use std::{
    fs::File,
    io::{self, Read, Seek as _},
    path::Path,
    sync::Arc,
};

use crypto::{
    age::{AgeError, Decryptor, Identity},
    dataset::{DataLabel, DataVersion, InputVersion, format_of},
};

use super::copy::IoLocation;
use crate::{error::Result, new_file::InterruptibleWork};

/// An encrypted file whose header has been decrypted. The file stays open, so that its label and its version belong
/// together even if the path is replaced.
pub struct LabelledFile<'a> {
    path: &'a Path,
    file: File,
    pub place: IoLocation,
    pub label: Option<DataLabel>,
}

impl<'a> LabelledFile<'a> {
    /// Opens a file, which one of `keys` must decrypt.
    pub fn open(keys: &[Identity], path: &'a Path) -> Result<Self> {
        let place = IoLocation::from_path(path, "standard input");
        let file = File::open(path).map_err(place.error_mapper())?;
        let opened = Decryptor::new(keys, &file).map_err(|why| place.error_mapper()(why.into()))?;
        let label = opened.label().and_then(DataLabel::from_bytes);
        let found = file.metadata().map_err(place.error_mapper())?;
        if found.is_file() {
            // Only the last chunk shows that the file is complete.
            let parts = opened.parts(found.len()).ok_or(AgeError::Truncated);
            parts
                .and_then(|parts| parts.read_from(parts.content_length(), &file))
                .map_err(|why| place.error_mapper()(why.into()))?;
        }
        drop(opened);
        Ok(Self { path, file, place, label })
    }

    /// Reads the whole file and returns its version.
    pub fn version(&self, work: &InterruptibleWork) -> Result<InputVersion> {
        let mut file = self.file.try_clone().map_err(self.place.error_mapper())?;
        file.rewind().map_err(self.place.error_mapper())?;
        let length = file.metadata().map_err(self.place.error_mapper())?.len();
        let version = DataVersion::of(InterruptibleReader { file, work }, length);
        work.check()?;
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let format = match &self.label {
            Some(label) => label.format(),
            None => format_of(name.strip_suffix(".age").unwrap_or(&name)),
        };
        Ok(InputVersion { version: Arc::new(version.map_err(self.place.error_mapper())?), format })
    }

    /// Returns the file's version, or `None` if the file is a pipe or is too large to have one.
    pub fn version_if_possible(&self, work: &InterruptibleWork) -> Result<Option<InputVersion>> {
        let metadata = self.file.metadata().map_err(self.place.error_mapper())?;
        let is_possible = metadata.is_file() && DataVersion::supports(metadata.len());
        is_possible.then(|| self.version(work)).transpose()
    }
}

/// A file reader that fails once the command is interrupted by a signal.
struct InterruptibleReader<'a> {
    file: File,
    work: &'a InterruptibleWork,
}

impl Read for InterruptibleReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.work.check().map_err(|_| io::Error::other("the command was interrupted"))?;
        self.file.read(buffer)
    }
}
