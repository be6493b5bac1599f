//! Reads the entries that the runner has encrypted for one party (D66).
//!
//! Every reader verifies the ciphertext's size and digest. The ciphertext never reaches a [`Destination`], because a
//! reviewer that shared its unpacked output would give the recipient the file before the approval.

use std::io::{self, Read};

use crypto::{
    Hasher,
    age::{AgeError, Decryptor, Identity},
};
use protocol::jobs::{PRIVATE_HEADER_BYTES, PrivateOutput};
use serde_json::{Value, json};

use super::{ArchiveReader, Destination, Entry, OUTPUTS_PREFIX, explain_read_error};
use crate::jobs::output::{
    OutputError, mismatch, parse_json,
    record::{FileRecord, PrivateFileRecord},
};

/// A private output in a verified archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrivateFile {
    pub name: String,
    /// The recipient's member ID.
    pub recipient: String,
    pub content: PrivateContent,
}

/// What the reader of an archive gets of a private output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PrivateContent {
    /// The reader is not the recipient.
    Withheld,
    /// The reader is the recipient, but no longer has the key with which it signed the job.
    KeyMissing,
    /// The reader is the recipient, and the script did not write a file that fits.
    Absent,
    /// The reader is the recipient, and the file matches the manifest.
    Decrypted(FileRecord, Entry),
}

/// The member that reads an archive, and the keys that it holds for the job's private outputs.
#[derive(Default)]
pub(in crate::jobs::output) struct ReaderKeys {
    pub member: Option<String>,
    pub keys: Vec<Identity>,
}

impl PrivateFile {
    /// Returns the file as the command line and the agent report it, without its content.
    pub fn to_json(&self) -> Value {
        let (state, file) = match &self.content {
            PrivateContent::Withheld => ("withheld", None),
            PrivateContent::KeyMissing => ("keyMissing", None),
            PrivateContent::Absent => ("absent", None),
            PrivateContent::Decrypted(file, _) => ("decrypted", Some(file)),
        };
        json!({
            "name": self.name, "recipient": self.recipient, "state": state,
            "size": file.map(|file| file.size), "sha256": file.map(|file| &file.sha256),
        })
    }

    /// Explains what the reader can and cannot read. `recipient` is the name to show for the recipient.
    pub(in crate::jobs::output) fn describe(&self, recipient: &str, size_kib: u64) -> String {
        let name = &self.name;
        match self.content {
            PrivateContent::Withheld => format!(
                "You cannot read the private output {name}. If the run delivered it, only {recipient} can read it, once \
                 the other reviewers have approved, and it can contain up to {size_kib} KiB of anything that the \
                 script read."
            ),
            PrivateContent::KeyMissing => format!(
                "The private output {name} is for you, but WAS NOT DECRYPTED, because it needs the signing key with \
                 which you approved the job. Restore that key's files and use the profile in which you renewed it, or \
                 propose the job again."
            ),
            PrivateContent::Absent => format!("The run did not produce your private output {name}."),
            PrivateContent::Decrypted(..) => {
                format!("{name} is your private output. The other reviewers cannot read it.")
            }
        }
    }
}

impl<R: Read> ArchiveReader<R> {
    /// Reads the next entry, which must be the encrypted file `listed`, and decrypts it if the reader has its key.
    pub(super) fn read_private(
        &mut self,
        listed: &PrivateFileRecord,
        approved: &PrivateOutput,
        reader: &ReaderKeys,
        destination: &mut dyn Destination,
    ) -> Result<PrivateFile, OutputError> {
        let path = format!("private/{}", listed.name);
        let differs = || mismatch(format!("{path:?} differs from the file that run.json lists"));
        if self.read_header(&path)? != listed.size {
            return Err(differs());
        }
        self.consume(listed.size)?;
        let mut encrypted = HashingReader { source: self.source.by_ref().take(listed.size), hasher: Hasher::default() };
        let content = if reader.keys.iter().any(|key| key.recipient().to_string() == approved.key) {
            let source = Decryptor::new(&reader.keys, &mut encrypted).map_err(|why| match why {
                AgeError::Io(why) => explain_read_error(why),
                why => mismatch(format!("{path:?} cannot be decrypted: {why}")),
            })?;
            let plain = ArchiveReader { source, remaining: approved.padded_bytes(), preview_bytes: self.preview_bytes };
            plain.read_plaintext(listed, destination)?
        } else if reader.member.as_ref() == Some(&approved.recipient) {
            PrivateContent::KeyMissing
        } else {
            PrivateContent::Withheld
        };
        io::copy(&mut encrypted, &mut io::sink()).map_err(explain_read_error)?;
        if encrypted.source.limit() > 0 || hex::encode(encrypted.hasher.finish()) != listed.sha256 {
            return Err(differs());
        }
        self.read_block_padding(listed.size)?;
        Ok(PrivateFile { name: listed.name.clone(), recipient: approved.recipient.clone(), content })
    }

    /// Reads a decrypted entry: the file's description, its content and zeros.
    fn read_plaintext(
        mut self,
        listed: &PrivateFileRecord,
        destination: &mut dyn Destination,
    ) -> Result<PrivateContent, OutputError> {
        let name = &listed.name;
        let differs = || mismatch(format!("the private output {name} differs from the file in the manifest"));
        let mut header = [0; PRIVATE_HEADER_BYTES];
        self.fill(&mut header)?;
        let content = match parse_json::<Option<FileRecord>>("a private output's description", &header)? {
            None => PrivateContent::Absent,
            Some(file) if file.name != *name || file.leaf().as_ref() != Some(&listed.leaf) => return Err(differs()),
            Some(file) => {
                let path = format!("{OUTPUTS_PREFIX}{name}");
                let (entry, digest) = self.read_content(&path, file.size, self.preview_bytes, destination)?;
                if digest != file.sha256 {
                    return Err(differs());
                }
                PrivateContent::Decrypted(file, entry)
            }
        };
        self.read_end()?;
        Ok(content)
    }
}

struct HashingReader<R> {
    source: R,
    hasher: Hasher,
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        self.hasher.update(buffer.get(..count).unwrap_or_default());
        Ok(count)
    }
}
