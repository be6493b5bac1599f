//! Data that their owner has encrypted with a key of her own (`cgs data`), and stored anywhere.

mod file;
mod granted;
mod open_files;
mod remote;

use std::{
    io::{self, Read},
    path::Path,
};

use base64::prelude::*;
use crypto::{
    Zeroizing,
    age::{AgeError, Decryptor, Identity, Parts, is_key_file, read_key_file},
    dataset::{DataGrant, ExchangedData, GrantedFiles, VersionedFile},
};
use tokio::task::spawn_blocking;

use crate::{CleanRoom, Result, SidecarError};
pub use file::DataPlace;
use file::ReadSeek;
pub(crate) use file::{DataPlaces, EncryptedFile, FoundFiles};
pub(crate) use open_files::KeptFiles;
use remote::Unreachable;

/// Size of the pieces in which data are read, in bytes.
const PIECE: usize = 256 << 10;

/// Code of an error that the routes answer with 404.
pub(crate) const NOT_FOUND: &str = "DataNotFound";

/// Parses the key of encrypted data from the secret in which its owner has stored it: the key file as it is, or in base64.
///
/// # Errors
/// [`SidecarError::Input`] if it is something else, or a key for one version of the data, which [`CleanRoom::open_data`] checks.
pub fn data_keys(secret: &str) -> Result<Vec<Identity>> {
    parsed(secret, read_key_file)
}

/// Parses the same, with the files that the owner has granted.
fn grant(secret: &str) -> Result<DataGrant> {
    parsed(secret, DataGrant::read)
}

fn parsed<T>(secret: &str, parse: impl Fn(&str) -> crypto::Result<T>) -> Result<T> {
    let invalid = |why: &dyn std::fmt::Display| {
        let message = format!("The secret is not a data key created by `cgs data keygen`: {why}.");
        SidecarError::input("DataKeyInvalid", message)
    };
    if is_key_file(secret) {
        return parse(secret).map_err(|why| invalid(&why));
    }
    let decoded = BASE64_STANDARD
        .decode(secret.trim_end())
        .map(Zeroizing::new)
        .unwrap_or_default();
    parse(std::str::from_utf8(&decoded).unwrap_or_default()).map_err(|why| invalid(&why))
}

impl CleanRoom {
    /// Opens encrypted data with the key that a member has granted under a name. The key stays in memory.
    ///
    /// # Errors
    /// As [`Self::secret_of`]; [`SidecarError::Input`] with the code `DataInvalid` for a file that the key does not open,
    /// `DataDamaged`, or `DataExchanged` for another version than the owner has granted.
    pub async fn open_data(&self, owner: &str, name: &str, file: &Path) -> Result<OpenData> {
        let key = self.secret_of(owner, name).await?;
        open_granted(key.value.as_text()?, file).await
    }

    /// Opens encrypted data with the key in a secret, given by its id.
    ///
    /// # Errors
    /// As [`Self::open_data`].
    pub async fn open_data_with(&self, secret: &str, file: &Path) -> Result<OpenData> {
        let key = self.secret(secret).await?;
        open_granted(key.value.as_text()?, file).await
    }
}

/// Opens a file with a key that its owner has granted: the text of the secret. `/dev/stdin` is read as it comes.
///
/// # Errors
/// [`SidecarError::Input`] as [`CleanRoom::open_data`].
pub async fn open_granted(secret: &str, file: &Path) -> Result<OpenData> {
    open(secret, EncryptedFile::Local(file.to_owned()).into()).await
}

/// Opens the one of several files that a granted key opens, on another thread, since they may be at a slow place.
pub(crate) async fn open(secret: &str, found: FoundFiles) -> Result<OpenData> {
    let grant = grant(secret)?;
    let opened = spawn_blocking(move || OpenData::one_of(&grant, found)).await;
    opened.unwrap_or_else(|why| Err(SidecarError::answer(why)))
}

/// Data that are decrypted while they are read, in the memory of one piece.
///
/// Only the end of the data shows that they are complete: after an error, discard what was read before.
#[derive(Debug)]
pub struct OpenData {
    /// Name of the file, for errors.
    name: String,
    content: Decryptor<Box<dyn ReadSeek>>,
    length: Option<u64>,
    opened: Option<OpenedFile>,
}

/// A file that was opened, from which any part can be read without another release of its key.
#[derive(Debug, Clone)]
pub(crate) struct OpenedFile {
    file: EncryptedFile,
    parts: Parts,
    files: GrantedFiles,
}

impl OpenData {
    /// Opens the only file that belongs to the grant.
    fn one_of(grant: &DataGrant, found: FoundFiles) -> Result<Self> {
        let names: Vec<String> = found.files.iter().map(ToString::to_string).collect();
        let mut opened = Vec::new();
        let mut refused = None;
        for (number, file) in found.files.into_iter().enumerate() {
            match Self::new(grant, file) {
                Ok(data) if number == 0 && found.has_exact => return Ok(data),
                Ok(data) => opened.push(data),
                Err(why) => refused = refused.or(Some(why)),
            }
        }
        match (opened.pop(), refused) {
            (Some(data), _) if opened.is_empty() => Ok(data),
            (Some(_), _) => {
                let message = format!(
                    "The key decrypts several files. Add ?file= to select one of {}.",
                    names.join(", ")
                );
                Err(SidecarError::input(NOT_FOUND, message))
            }
            (None, why) => Err(why.unwrap_or_else(|| SidecarError::input(NOT_FOUND, "No data file was found."))),
        }
    }

    fn new(grant: &DataGrant, file: EncryptedFile) -> Result<Self> {
        let name = file.to_string();
        let fault = |why: io::Error| fault(&name, &why);
        let length = file.length().map_err(fault)?;
        let input = file.open(None).map_err(fault)?;
        let input = versioned(input, length, &grant.files).map_err(fault)?;
        let content = Decryptor::new(&grant.keys, input).map_err(|why| fault(why.into()))?;
        granted::check(&grant.files, content.label(), &file)?;
        let opened = length.filter(|_| file.can_seek()).map(|length| {
            // A length that no complete file has.
            let parts = content.parts(length).ok_or(AgeError::Truncated);
            parts.map(|parts| OpenedFile {
                file: file.clone(),
                parts,
                files: grant.files.clone(),
            })
        });
        let opened = opened.transpose().map_err(|why| fault(why.into()))?;
        if let Some(opened) = &opened {
            // A file that was cut is noticed at its end, before a program gets its beginning.
            opened.read_from(opened.length(), None)?;
        }
        Ok(Self {
            length: length.and_then(|length| content.content_length(length)),
            name: name.clone(),
            content,
            opened,
        })
    }

    /// Returns the length of the data in bytes, if that of the file is known.
    #[must_use]
    pub fn length(&self) -> Option<u64> {
        self.length
    }

    /// Returns the name of the file, for errors.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the file, if it can be read from any byte on.
    pub(crate) fn opened(&self) -> Option<&OpenedFile> {
        self.opened.as_ref()
    }

    /// Returns the next piece of at most some bytes; empty at the end.
    pub(crate) fn piece(&mut self, most: u64) -> io::Result<Vec<u8>> {
        let most = most.min(PIECE as u64);
        let mut piece = Vec::with_capacity(usize::try_from(most).unwrap_or(PIECE));
        self.content.by_ref().take(most).read_to_end(&mut piece)?;
        Ok(piece)
    }
}

impl io::Read for OpenData {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.content.read(buffer)
    }
}

impl OpenedFile {
    /// Returns the length of the data, in bytes.
    pub(crate) fn length(&self) -> u64 {
        self.parts.content_length()
    }

    /// Returns a text that tells this version of the data from all others.
    pub(crate) fn tag(&self) -> String {
        hex::encode(self.parts.id())
    }

    /// Reads the data from a byte on, up to another one if it is known. A fault there is noticed at once.
    pub(crate) fn read_from(&self, offset: u64, end: Option<u64>) -> Result<OpenData> {
        let name = self.file.to_string();
        let fault = |why: io::Error| fault(&name, &why);
        let length = self.file.length().map_err(fault)?;
        // The pieces of a version are checked as a whole.
        let is_versioned = matches!(self.files, GrantedFiles::Only(_));
        let end = end.filter(|_| !is_versioned).map(|end| self.parts.end_in_file(end));
        let input = self.file.open(end).map_err(fault)?;
        let input = versioned(input, length, &self.files).map_err(fault)?;
        let content = self.parts.read_from(offset, input).map_err(|why| fault(why.into()))?;
        Ok(OpenData {
            name: name.clone(),
            content,
            length: Some(self.length()),
            opened: Some(self.clone()),
        })
    }
}

/// Has each piece of a file checked, if the grant is for one version.
fn versioned(input: Box<dyn ReadSeek>, length: Option<u64>, files: &GrantedFiles) -> io::Result<Box<dyn ReadSeek>> {
    let GrantedFiles::Only(version) = files else {
        return Ok(input);
    };
    let length =
        length.ok_or_else(|| io::Error::other("the file size is unknown, so its version cannot be checked"))?;
    Ok(Box::new(VersionedFile::new(input, length, version.clone())?))
}

/// Explains why a file cannot be read, with a code for programs.
pub(crate) fn fault(file: &str, why: &io::Error) -> SidecarError {
    let cause = why.get_ref();
    if let Some(why) = cause.and_then(|cause| cause.downcast_ref::<ExchangedData>()) {
        let message = format!(
            "{file} is not the file that was granted: {why}. Provide the granted version, or ask the owner to grant \
             this file."
        );
        return SidecarError::input("DataExchanged", message);
    }
    if let Some(why) = cause.and_then(|cause| cause.downcast_ref::<Unreachable>()) {
        let file = file.to_owned();
        let why = why.to_string();
        return SidecarError::Storage { file, why };
    }
    let code = match cause.and_then(|cause| cause.downcast_ref::<AgeError>()) {
        Some(AgeError::Damaged(_) | AgeError::Truncated) => "DataDamaged",
        None if why.kind() == io::ErrorKind::NotFound => {
            return SidecarError::input(NOT_FOUND, format!("The file {file} was not found."));
        }
        _ => "DataInvalid",
    };
    SidecarError::input(code, format!("{file} cannot be decrypted: {why}."))
}

#[cfg(test)]
mod tests;
