//! Decrypts data that its owner has encrypted with their own key (`cgs data`) and stored in any location.

mod access;
mod checked_file;
mod chunk_cache;
mod file;
mod granted;
mod open_files;
mod output;
mod part_set;
mod remote;
mod stored;
mod url_folder;
mod version;

use std::{
    io::{self, Read},
    path::Path,
    sync::Arc,
};

use base64::prelude::*;
use crypto::{
    Zeroizing,
    age::{AgeError, Identity, is_key_file, read_key_file},
    dataset::{DataGrant, DataVersion, ExchangedData, GrantedFiles, read_index},
};
use owner_services::Grant;
use protocol::owner_access::{KEY_LINE, code, grant_line};
use tokio::task::spawn_blocking;

use crate::{CleanRoom, Result, SidecarError};
pub(crate) use access::DataKeyRef;
use checked_file::{CheckedFile, SeekableFile};
pub(crate) use file::{CandidateFiles, DataPlaces, EncryptedFile};
pub use file::{DataPlace, FileSource};
pub(crate) use open_files::OpenFileCache;
use part_set::{Archive, PartSet, Plaintext};
use remote::FetchError;
pub(crate) use url_folder::STORAGE_REQUEST_HEADER;
pub(crate) use version::RequestedVersion;

/// Size in bytes of the chunks in which data is read.
const CHUNK_LEN: usize = 256 << 10;

/// The error code that the HTTP routes report with status 404.
pub(crate) const NOT_FOUND: &str = "DataNotFound";

const DAMAGED: &str = "DataDamaged";
const INVALID: &str = "DataInvalid";

const ASK_FOR_LATEST: &str = "If the owner has refreshed the data, ask for its latest encrypted file.";

/// Parses the data keys from the secret in which the owner stored them, either as a key file or as its base64 encoding.
///
/// # Errors
/// Returns [`SidecarError::Input`] if the secret is not a data key, or if it is restricted to one version of the data.
/// Use [`CleanRoom::open_data`] for such a key, since it enforces the restriction.
pub fn data_keys(secret: &str) -> Result<Vec<Identity>> {
    parse_secret(secret, read_key_file)
}

/// Parses a secret into its data keys and the files to which the owner has granted access. Also returns the exact
/// version that the file must have, if the grant or the workload requires one.
fn parse_grant(secret: &str, requested: Option<&RequestedVersion>) -> Result<(DataGrant, Option<Arc<DataVersion>>)> {
    let (grant, input) = parse_secret(secret, |text| {
        let grant = DataGrant::read(text)?;
        let input = Grant::read_input(text, &grant.files);
        Ok((grant, input))
    })?;
    let version = match (&grant.files, requested) {
        (GrantedFiles::Only(version) | GrantedFiles::Parts(version), _) => Some(version.clone()),
        (_, Some(_)) => input.map(|input| input.version),
        (_, None) => None,
    };
    if let Some(requested) = requested {
        requested.check(version.as_deref())?;
    }
    Ok((grant, version))
}

fn parse_secret<T>(secret: &str, parse: impl Fn(&str) -> crypto::Result<T>) -> Result<T> {
    let invalid = |why: &dyn std::fmt::Display| {
        let message = format!("The secret is not an age key: {why}.");
        SidecarError::input("DataKeyInvalid", message)
    };
    if grant_line(secret, KEY_LINE).is_some() {
        let message = "The grant contains no data key, because the key is in its owner's key service. Read the data \
                       through the sidecar's /data route, which signs in to that service.";
        return Err(SidecarError::input(code::NEEDS_KEY_SERVICE, message));
    }
    if is_key_file(secret) {
        return parse(secret).map_err(|why| invalid(&why));
    }
    let decoded = BASE64_STANDARD.decode(secret.trim_end()).map(Zeroizing::new).unwrap_or_default();
    parse(std::str::from_utf8(&decoded).unwrap_or_default()).map_err(|why| invalid(&why))
}

impl CleanRoom {
    /// Opens an encrypted file with the key that the member `owner` has granted under `name`. The key never leaves
    /// memory.
    ///
    /// # Errors
    /// Returns the errors of [`Self::secret_of`], or [`SidecarError::Input`] with one of these codes:
    ///
    /// - `DataInvalid` if the key does not decrypt the file.
    /// - `DataDamaged` if the file is corrupt or truncated.
    /// - `DataExchanged` if the file is not the version that the owner granted.
    pub async fn open_data(&self, owner: &str, name: &str, file: &Path) -> Result<OpenData> {
        self.open_data_with(&self.secret_id(owner, name).await?, file).await
    }

    /// Opens an encrypted file with the key stored in the secret whose ID is `secret`.
    ///
    /// # Errors
    /// See [`Self::open_data`].
    pub async fn open_data_with(&self, secret: &str, file: &Path) -> Result<OpenData> {
        self.open_files(secret, EncryptedFile::Local(file.to_owned()).into(), None).await
    }
}

/// Opens an encrypted file with a granted key, given as the secret's value. If `file` is `/dev/stdin`, it is read as a
/// stream.
///
/// # Errors
/// Returns [`SidecarError::Input`] as described for [`CleanRoom::open_data`].
pub async fn open_granted(secret: &str, file: &Path) -> Result<OpenData> {
    open_version(secret, EncryptedFile::Local(file.to_owned()).into(), None).await
}

/// Opens whichever of the candidate files the granted key decrypts. Runs on a blocking thread, since the storage may be
/// slow.
async fn open_version(secret: &str, found: CandidateFiles, requested: Option<&RequestedVersion>) -> Result<OpenData> {
    let (grant, version) = parse_grant(secret, requested)?;
    blocking(move || OpenData::one_of(&grant, version.as_ref(), found)).await
}

/// Runs `work` on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    spawn_blocking(work).await.map_err(SidecarError::invalid_response)?
}

/// A reader that decrypts data as a stream, holding only one chunk in memory.
///
/// The data is known to be complete only when its end is reached. After an error, discard everything read so far.
#[derive(Debug)]
pub struct OpenData {
    /// The file's name, for error messages.
    name: String,
    content: Box<dyn Plaintext>,
    length: Option<u64>,
    /// The version against which every chunk is verified, if any.
    version: Option<Arc<DataVersion>>,
    pub(crate) label: Option<Arc<crypto::dataset::DataLabel>>,
    opened: Option<OpenedFile>,
}

/// An encrypted file whose header has been decrypted, so that any range can be read without requesting the key from the
/// service again.
#[derive(Debug, Clone)]
pub(crate) enum OpenedFile {
    Single(SeekableFile),
    Parts(Arc<PartSet>),
}

impl OpenData {
    /// Opens the one candidate file that matches the grant.
    fn one_of(grant: &DataGrant, version: Option<&Arc<DataVersion>>, found: CandidateFiles) -> Result<Self> {
        let names: Vec<String> = found.files.iter().map(ToString::to_string).collect();
        let mut opened = Vec::new();
        let mut refused = None;
        for (number, file) in found.files.into_iter().enumerate() {
            match Self::new(grant, version, file) {
                // Files that have the same version are copies of each other.
                Ok(data) if version.is_some() || (number == 0 && found.has_exact) => return Ok(data),
                Ok(data) => opened.push(data),
                // This file matches the grant, so its fault explains more than the other files' mismatches.
                Err(why @ SidecarError::Input { code: DAMAGED, .. }) => refused = Some(why),
                Err(why) => refused = refused.or(Some(why)),
            }
        }
        match (opened.pop(), refused) {
            (Some(data), _) if opened.is_empty() => Ok(data),
            (Some(_), _) => {
                let message =
                    format!("The key decrypts several files. Add ?file= to select one of {}.", names.join(", "));
                Err(SidecarError::input(NOT_FOUND, message))
            }
            (None, Some(SidecarError::Input { code: INVALID, .. })) if names.len() > 1 => {
                let message = format!("The granted key decrypts none of {}. {ASK_FOR_LATEST}", names.join(", "));
                Err(SidecarError::input(INVALID, message))
            }
            (None, why) => Err(why.unwrap_or_else(|| SidecarError::input(NOT_FOUND, "No data file was found."))),
        }
    }

    fn new(grant: &DataGrant, version: Option<&Arc<DataVersion>>, file: EncryptedFile) -> Result<Self> {
        let name = file.to_string();
        let fault = |why: io::Error| read_error(&name, &why);
        let length = file.length().map_err(fault)?;
        let checked = CheckedFile::new(file.clone(), version.cloned());
        let content = checked.decrypt(&grant.keys, None).map_err(fault)?;
        granted::check(&grant.files, content.label(), &file)?;
        let seekable = length.filter(|_| file.can_seek()).map(|length| checked.into_seekable(&content, length));
        let seekable = seekable.transpose().map_err(fault)?;
        if matches!(grant.files, GrantedFiles::Parts(_)) {
            let index =
                seekable.ok_or_else(|| io::Error::other("a data set with parts needs storage that supports ranges"));
            let parts = PartSet::new(index.map_err(fault)?, read_index(content).map_err(fault)?);
            let parts = parts.map_err(|why| SidecarError::input(DAMAGED, format!("{name} is incomplete: {why}.")))?;
            return OpenedFile::Parts(Arc::new(parts)).read_from(0, None);
        }
        let opened = seekable.map(OpenedFile::Single);
        if let Some(opened) = &opened {
            // Check the end of the file now, so that truncation is detected before the workload receives any data.
            opened.read_from(opened.length(), None)?;
        }
        let length = length.and_then(|length| content.content_length(length));
        let label = checked_file::label_of(&content);
        let content = content.expecting_length(length).map_err(|why| fault(why.into()))?;
        Ok(Self { length, name: name.clone(), content: Box::new(content), version: version.cloned(), label, opened })
    }

    /// Returns the length of the decrypted data in bytes, if the length of the encrypted file is known.
    pub fn length(&self) -> Option<u64> {
        self.length
    }

    /// Returns the file's name, for error messages.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the hex-encoded root of the version against which the data is verified, if any.
    pub(crate) fn version(&self) -> Option<String> {
        self.version.as_ref().map(|version| hex::encode(version.root()))
    }

    /// Returns a handle for random access, if the file is seekable.
    pub(crate) fn opened(&self) -> Option<&OpenedFile> {
        self.opened.as_ref()
    }

    /// Reads the next chunk, up to `most` bytes. Returns an empty chunk at the end of the data.
    pub(crate) fn read_chunk(&mut self, most: u64) -> io::Result<Vec<u8>> {
        let most = most.min(CHUNK_LEN as u64);
        let mut piece = Vec::with_capacity(usize::try_from(most).unwrap_or(CHUNK_LEN));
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
    /// Returns the length of the decrypted data in bytes.
    pub(crate) fn length(&self) -> u64 {
        match self {
            Self::Single(file) => file.header.content_length(),
            Self::Parts(parts) => parts.length,
        }
    }

    /// Returns the data set's parts, unless it is a single file.
    pub(crate) fn parts(&self) -> Option<&PartSet> {
        match self {
            Self::Single(_) => None,
            Self::Parts(parts) => Some(parts),
        }
    }

    /// Opens the part `number`. Blocks the current thread.
    pub(crate) fn open_part(&self, number: usize) -> Result<Self> {
        let part = self.parts().and_then(|parts| parts.open(number));
        let part = part.ok_or_else(|| SidecarError::input(NOT_FOUND, format!("The data set has no part {number}.")))?;
        let fault = |why| read_error(&format!("part {number} of {}", self.granted().checked.file), &why);
        part.cloned().map(Self::Single).map_err(fault)
    }

    fn granted(&self) -> &SeekableFile {
        match self {
            Self::Single(file) => file,
            Self::Parts(parts) => &parts.index,
        }
    }

    /// Returns a tag that uniquely identifies this version of the data.
    pub(crate) fn tag(&self) -> String {
        hex::encode(self.granted().header.id())
    }

    /// Returns a reader for the data from `offset` up to `end`, if given. Corruption at `offset` is reported
    /// immediately.
    pub(crate) fn read_from(&self, offset: u64, end: Option<u64>) -> Result<OpenData> {
        let CheckedFile { file, version, .. } = &self.granted().checked;
        let name = match self {
            Self::Single(_) => file.to_string(),
            Self::Parts(_) => format!("A part of {file}"),
        };
        let content: Box<dyn Plaintext> = match self {
            Self::Single(file) => Box::new(file.read_from(offset, end).map_err(|why| read_error(&name, &why))?),
            Self::Parts(parts) => Box::new(Archive::new(parts.clone(), offset, end)),
        };
        Ok(OpenData {
            name,
            content,
            length: Some(self.length()),
            version: version.clone(),
            label: self.granted().label.clone(),
            opened: Some(self.clone()),
        })
    }
}

/// Converts an I/O error from reading `file` into a sidecar error with a machine-readable code.
pub(crate) fn read_error(file: &str, why: &io::Error) -> SidecarError {
    let cause = why.get_ref();
    if let Some(why) = cause.and_then(|cause| cause.downcast_ref::<ExchangedData>()) {
        let message = format!(
            "{file} is not the file that was granted: {why}. Provide the granted version, or ask the owner to grant \
             this file."
        );
        return SidecarError::input("DataExchanged", message);
    }
    if let Some(why) = cause.and_then(|cause| cause.downcast_ref::<FetchError>()) {
        return why.clone().into_sidecar_error(file);
    }
    let code = match cause.and_then(|cause| cause.downcast_ref::<AgeError>()) {
        Some(AgeError::Damaged(_) | AgeError::Truncated) => DAMAGED,
        None if why.kind() == io::ErrorKind::NotFound => {
            return SidecarError::input(NOT_FOUND, format!("The file {file} was not found."));
        }
        Some(AgeError::OtherKey) => {
            return SidecarError::input(INVALID, format!("{file} cannot be decrypted: {why}. {ASK_FOR_LATEST}"));
        }
        _ => INVALID,
    };
    SidecarError::input(code, format!("{file} cannot be decrypted: {why}."))
}

#[cfg(test)]
mod tests;
