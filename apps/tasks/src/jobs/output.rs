//! Verifies and reads the output of a run.
//!
//! A run's answer holds a manifest, and either the output archive or the key to it. The archive is untrusted. Reading
//! fails if it contains anything that [`RunOutput`] does not report, because a recipient would then get bytes that no
//! reviewer has seen. The exception is a private output, whose name and size the owners have approved. Its recipient
//! receives it like any other output file.

mod archive;
mod readers;
mod record;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{DirBuilder, File},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{CleanRoomResult, ClientError, Names, RunStatus, Service};
use crypto::{
    Zeroizing, age, sha256_hex,
    streaming_aead::{Decryption, PIECE},
};
use protocol::jobs::{Job, OutputStore};
use serde::{Deserialize, de::DeserializeOwned};

use super::{JobVersion, repetition_note};
use crate::results::{OpenError, VerifiedResult, record_review};
use archive::{ArchiveReader, Destination, ReaderKeys};
pub use archive::{Entry, PrivateContent, PrivateFile, RunOutput};
pub use readers::{ReaderGroup, describe_reason_readers, readers_after_approval};
pub use record::{FileRecord, Manifest, Outcome, PrivateFileRecord, RunRecord};

/// The reason why a run's output could not be read.
#[derive(Debug, thiserror::Error)]
pub enum OutputError {
    /// A request to the service failed.
    #[error(transparent)]
    Service(#[from] ClientError),
    /// The output is malformed, or differs from what was approved or announced.
    #[error("the run's output failed verification: {0}")]
    Mismatch(String),
    /// The archive is in a separate encrypted file with this name, which the caller did not supply.
    #[error("the run's output is in the encrypted file {0}, which the service does not store")]
    ArchiveNeeded(String),
    /// The encrypted file could not be read, or a copy could not be written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A run's answer, verified against the result's description, the question and the job.
pub struct RunAnswer {
    /// The result, including its description.
    pub result: CleanRoomResult,
    pub question: RunStatus,
    pub job: Job,
    pub manifest: Manifest,
    /// The manifest exactly as the description's digest covers it.
    pub manifest_text: String,
    archive: Archive,
    reader: ReaderKeys,
    /// The members' names, if the job has private outputs.
    names: Names,
}

/// An output archive that is in an encrypted file outside the service.
pub struct StoredArchive {
    /// The name under which the runner stored the file. It has no directory.
    pub file: String,
    /// The size of the decrypted archive, in bytes.
    pub size: u64,
    sha256: String,
    key: Zeroizing<[u8; 32]>,
}

/// The content of an archive's entries, by path.
pub type EntryContents = BTreeMap<String, Vec<u8>>;

enum Archive {
    Inline(Vec<u8>),
    Stored(StoredArchive),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AnswerFields {
    manifest: String,
    archive: ArchiveFields,
    /// Random bytes in hex, which prevent guessing the logs from the answer's digest.
    nonce: String,
    #[serde(default)]
    space: String,
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum ArchiveFields {
    Inline { content: String },
    Stored { key: String, sha256: String, size: u64, file: String },
}

/// Returns whether a result is the output of a run. Only a result with its description can be recognised.
pub fn is_run(result: &CleanRoomResult) -> bool {
    let description = result.description.as_ref();
    description.is_some_and(|description| description.manifest.is_some())
}

impl RunAnswer {
    /// Fetches, decrypts and verifies a run's answer. The service records that the caller obtained the result's key.
    ///
    /// # Errors
    /// [`OutputError::Service`] or [`OutputError::Mismatch`]
    pub async fn fetch(service: &Service, contract: &str, result: &CleanRoomResult) -> Result<Self, OutputError> {
        let id = &result.id;
        let question = service.run_status(contract, id).await?;
        let question = question.ok_or_else(|| mismatch(format!("the service has no run with the ID {id}")))?;
        let version = JobVersion::read(service, contract, &question.analysis).await?;
        let version = version
            .filter(|version| version.digest == question.digest)
            .ok_or_else(|| mismatch(format!("{} is not the job that {id} ran", question.analysis)))?;
        let (verified, content) = VerifiedResult::fetch(service, contract, result).await.map_err(|why| match why {
            OpenError::Service(why) => OutputError::Service(why),
            other => mismatch(other.to_string()),
        })?;
        let mut answer = Self::verify(&content, verified.result, question, version.definition.job)?;
        if answer.job.private_outputs.is_empty() {
            return Ok(answer);
        }
        answer.names = Names::new(&service.members().await?);
        let Ok(caller) = service.connection().identity() else {
            return Ok(answer);
        };
        let own = answer.job.private_outputs.values().filter(|output| output.recipient == caller.id());
        let public_keys: BTreeSet<String> = own.map(|output| output.key.clone()).collect();
        let mut keys = Vec::new();
        for public_key in public_keys {
            keys.extend(service.output_private_key(contract, &public_key).await?);
        }
        Ok(answer.with_keys(caller.id(), keys))
    }

    /// Records that the member has been given the run's whole output, without which it cannot approve a pending run.
    pub fn record_review(&self, service: &Service, contract: &str) -> client::Result<()> {
        record_review(service, contract, &self.result)
    }

    /// Sets the member that reads the archive, and its keys for private outputs.
    #[must_use]
    pub fn with_keys(mut self, member: &str, keys: Vec<age::Identity>) -> Self {
        self.reader = ReaderKeys { member: Some(member.to_owned()), keys };
        self
    }

    /// Verifies the decrypted answer `content`. `job` must come from the document whose digest `question` gives.
    ///
    /// # Errors
    /// [`OutputError::Mismatch`]
    pub fn verify(content: &[u8], result: CleanRoomResult, question: RunStatus, job: Job) -> Result<Self, OutputError> {
        let description = result.description.as_ref();
        let description = description.ok_or_else(|| mismatch("the service did not return the result's description"))?;
        if description.digest != sha256_hex(content) || description.size != content.len() as u64 {
            return Err(mismatch("the answer differs from the one that the runner announced"));
        }
        let fields: AnswerFields = parse_json("the answer", content)?;
        if fields.space.bytes().any(|byte| byte != b' ') || !crypto::is_sha256(&fields.nonce) {
            return Err(mismatch("the answer's padding or nonce is invalid"));
        }
        if description.manifest != Some(sha256_hex(&fields.manifest)) {
            return Err(mismatch("the manifest differs from the one that the runner announced"));
        }
        let manifest = Manifest::parse(&fields.manifest)?;
        manifest.check_job(&question.digest, &job)?;
        Ok(Self {
            archive: Archive::from_fields(fields.archive, &job)?,
            result,
            question,
            job,
            manifest,
            manifest_text: fields.manifest,
            reader: ReaderKeys::default(),
            names: Names::default(),
        })
    }

    /// Returns the encrypted file that the caller must supply, or `None` if the answer contains the archive.
    pub fn stored_archive(&self) -> Option<&StoredArchive> {
        match &self.archive {
            Archive::Inline(_) => None,
            Archive::Stored(stored) => Some(stored),
        }
    }

    /// Returns the runner's notes, followed by notes on what a reader could not tell from the logs and files.
    pub fn notes(&self, output: &RunOutput) -> Vec<String> {
        let mut notes = output.record.notes.clone();
        notes.extend(repetition_note(&self.question));
        for ((name, version), input) in self.manifest.inputs.iter().zip(self.job.inputs.values()) {
            if *version != input.version {
                notes.push(format!(
                    "The owner of the input {name} replaced it after the job was proposed, as the job allows. This \
                     run read version {version}."
                ));
            }
        }
        for (file, approved) in output.private.iter().zip(self.job.private_outputs.values()) {
            notes.push(file.describe(self.names.of(&file.recipient), approved.size_kib));
        }
        let entries = [&output.stdout, &output.stderr].into_iter().chain(&output.files);
        notes.extend(entries.filter(|entry| entry.has_invisible_spacing()).map(|entry| {
            format!(
                "{} has spaces or tabs at the end of a line, or mixed line endings. They are invisible here, and can \
                 encode data. Check that its size of {} bytes fits what you see.",
                entry.path, entry.size
            )
        }));
        notes.extend(crate::format::describe_input_dates(&output.record.input_dates));
        notes
    }

    /// Verifies the archive in one pass, with bounded memory. `encrypted` is the content of [`Self::stored_archive`].
    ///
    /// # Errors
    /// [`OutputError::Mismatch`], [`OutputError::ArchiveNeeded`] or [`OutputError::Io`]
    pub fn read(&self, encrypted: Option<&mut dyn Read>) -> Result<RunOutput, OutputError> {
        self.read_into(encrypted, &mut Discard)
    }

    /// Like [`Self::read`], but also copies the entry whose [`Entry::path`] is `path`. Nothing is written if there is
    /// no such entry. After an error, discard what was written.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn copy(
        &self,
        encrypted: Option<&mut dyn Read>,
        path: &str,
        to: &mut dyn Write,
    ) -> Result<RunOutput, OutputError> {
        self.read_into(encrypted, &mut OneEntry { path, to })
    }

    /// Like [`Self::read`], but also writes every entry into `directory`, which must be empty and private to the
    /// caller. After an error, discard the directory.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn unpack(&self, encrypted: Option<&mut dyn Read>, directory: &Path) -> Result<RunOutput, OutputError> {
        self.read_into(encrypted, &mut Directory(directory))
    }

    /// Like [`Self::read`], but also returns the content of every entry by its [`Entry::path`]. This takes as much
    /// memory as the job's output limit.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn collect(&self, encrypted: Option<&mut dyn Read>) -> Result<(RunOutput, EntryContents), OutputError> {
        let mut contents = EntryContents::new();
        let output = self.read_into(encrypted, &mut contents)?;
        Ok((output, contents))
    }

    fn read_into(
        &self,
        encrypted: Option<&mut dyn Read>,
        destination: &mut dyn Destination,
    ) -> Result<RunOutput, OutputError> {
        let Self { manifest, job, reader, .. } = self;
        let stored = match &self.archive {
            Archive::Inline(content) => {
                return ArchiveReader::new(content.as_slice(), content.len() as u64).read(
                    manifest,
                    job,
                    reader,
                    destination,
                );
            }
            Archive::Stored(stored) => stored,
        };
        let encrypted = encrypted.ok_or_else(|| OutputError::ArchiveNeeded(stored.file.clone()))?;
        let mut plain = DecryptingReader::new(&stored.key, encrypted)?;
        let output = ArchiveReader::new(&mut plain, stored.size).read(manifest, job, reader, destination)?;
        if hex::encode(plain.decryption.finish().digest) != stored.sha256 {
            return Err(mismatch("the archive differs from the one that the runner announced"));
        }
        Ok(output)
    }
}

impl Archive {
    fn from_fields(fields: ArchiveFields, job: &Job) -> Result<Self, OutputError> {
        let is_inline = matches!(fields, ArchiveFields::Inline { .. });
        if is_inline != matches!(job.store, OutputStore::Service {}) {
            return Err(mismatch("the archive is not in the store that the job specifies"));
        }
        let archive = match fields {
            ArchiveFields::Inline { content } => {
                let content = STANDARD.decode(content);
                Self::Inline(content.map_err(|_| mismatch("the archive is not valid base64"))?)
            }
            ArchiveFields::Stored { key, sha256, size, file } => {
                let key = Zeroizing::new(STANDARD.decode(Zeroizing::new(key).as_bytes()).unwrap_or_default());
                let key = <[u8; 32]>::try_from(key.as_slice()).map_err(|_| mismatch("the archive's key is invalid"))?;
                if file.contains('/') || !record::is_relative_path(&file) {
                    return Err(mismatch(format!("the archive's file name {file:?} is invalid")));
                }
                Self::Stored(StoredArchive { file, size, sha256, key: Zeroizing::new(key) })
            }
        };
        let size = match &archive {
            Self::Inline(content) => content.len() as u64,
            Self::Stored(stored) => stored.size,
        };
        let approved = job.limits.output_kib.saturating_mul(1024);
        if size != approved {
            return Err(mismatch(format!("the archive has {size} bytes, but the job specifies {approved}")));
        }
        Ok(archive)
    }
}

struct Discard;

impl Destination for Discard {
    fn create(&mut self, _: &str) -> io::Result<Box<dyn Write + '_>> {
        Ok(Box::new(io::sink()))
    }
}

impl Destination for EntryContents {
    fn create(&mut self, path: &str) -> io::Result<Box<dyn Write + '_>> {
        Ok(Box::new(self.entry(path.to_owned()).or_default()))
    }
}

struct OneEntry<'a> {
    path: &'a str,
    to: &'a mut dyn Write,
}

impl Destination for OneEntry<'_> {
    fn create(&mut self, path: &str) -> io::Result<Box<dyn Write + '_>> {
        if path == self.path {
            return Ok(Box::new(&mut *self.to));
        }
        Ok(Box::new(io::sink()))
    }
}

struct Directory<'a>(&'a Path);

impl Destination for Directory<'_> {
    fn create(&mut self, path: &str) -> io::Result<Box<dyn Write + '_>> {
        let path = self.0.join(path);
        let parent = path.parent().unwrap_or(self.0);
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
        // On a file system that ignores case, two different names can refer to one file.
        let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        Ok(Box::new(file))
    }
}

/// Reads the plaintext of an encrypted file. A wrong key, a change and a truncation are [`io::ErrorKind::InvalidData`].
struct DecryptingReader<R> {
    source: R,
    decryption: Decryption,
    /// The next encrypted piece. It is read in advance, because the last piece is decrypted differently.
    next: Zeroizing<Vec<u8>>,
    plain: io::Cursor<Zeroizing<Vec<u8>>>,
}

impl<R: Read> DecryptingReader<R> {
    fn new(key: &[u8; 32], mut source: R) -> io::Result<Self> {
        Ok(Self {
            next: read_piece(&mut source)?,
            source,
            decryption: Decryption::new(key),
            plain: io::Cursor::default(),
        })
    }
}

impl<R: Read> Read for DecryptingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.plain.read(buffer)?;
            if read > 0 || buffer.is_empty() || self.next.is_empty() {
                return Ok(read);
            }
            let piece = std::mem::replace(&mut self.next, read_piece(&mut self.source)?);
            self.plain = io::Cursor::new(self.decryption.open(piece, self.next.is_empty())?);
        }
    }
}

fn read_piece(source: impl Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut piece = Zeroizing::new(Vec::with_capacity(PIECE));
    source.take(PIECE as u64).read_to_end(&mut piece)?;
    Ok(piece)
}

/// Parses JSON that has no repeated key, because only one of the values would be shown.
fn parse_json<T: DeserializeOwned>(what: &str, text: &[u8]) -> Result<T, OutputError> {
    let value = strict_input::json::from_unique_json(text).and_then(serde_json::from_value);
    value.map_err(|why| mismatch(format!("{what} is malformed, or comes from a newer runner: {why}")))
}

fn mismatch(why: impl Into<String>) -> OutputError {
    OutputError::Mismatch(why.into())
}

#[cfg(test)]
mod tests;
