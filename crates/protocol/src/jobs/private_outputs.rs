//! Output files that the runner encrypts for one party, so that the other reviewers cannot read them (D66).

use serde::{Deserialize, Serialize};

use super::{
    Job,
    validation::{check_range, is_file_name},
};
use crate::Principal;

/// Maximum number of private outputs in a job.
pub const MAX_PRIVATE_OUTPUTS: usize = 8;

/// Size of the description that precedes a private output's content inside the encrypted file.
pub const PRIVATE_HEADER_BYTES: usize = 1024;

/// The part of an archive that must remain for the logs and the files that every reviewer reads.
const MIN_REVIEWED_KIB: u64 = 32;

/// An output file that only its recipient can decrypt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrivateOutput {
    /// The recipient's member ID.
    pub recipient: String,
    /// The recipient's age public key. The recipient binds this key by signing the job.
    pub key: String,
    /// The largest size of the file, to which the runner pads it.
    #[serde(rename = "sizeKiB")]
    pub size_kib: u64,
}

impl PrivateOutput {
    /// Checks the number of a job's private outputs.
    ///
    /// # Errors
    /// A phrase that gives the limit.
    pub fn check_count(count: usize) -> Result<(), String> {
        if count > MAX_PRIVATE_OUTPUTS {
            return Err(format!("a job can have at most {MAX_PRIVATE_OUTPUTS} private outputs"));
        }
        Ok(())
    }

    /// Checks a private output's name and size.
    ///
    /// # Errors
    /// A phrase that gives the allowed values.
    pub fn check_file(name: &str, size_kib: u64) -> Result<(), String> {
        if !is_file_name(name) {
            return Err("a private output must have a file name such as model.json, without a directory".into());
        }
        check_range(&format!("private output {name}: the size in KiB"), size_kib, 1..=1 << 20)
    }

    /// Returns the length of the plaintext in bytes: the description, and the padded content.
    pub fn padded_bytes(&self) -> u64 {
        self.size_kib.saturating_mul(1024).saturating_add(PRIVATE_HEADER_BYTES as u64)
    }

    /// Returns how much of the job's output limit this file takes. age adds 16 bytes to every 64 KiB.
    pub fn archive_kib(&self) -> u64 {
        self.size_kib.saturating_add(self.size_kib / 4096 + 4)
    }
}

impl Job {
    pub(super) fn check_private_outputs(&self) -> Result<(), String> {
        PrivateOutput::check_count(self.private_outputs.len())?;
        let mut needed = MIN_REVIEWED_KIB;
        for (name, output) in &self.private_outputs {
            PrivateOutput::check_file(name, output.size_kib)?;
            self.check_private_output(output).map_err(|why| format!("private output {name}: {why}"))?;
            needed += output.archive_kib();
        }
        if needed > self.limits.output_kib {
            return Err(format!("the private outputs need an output limit of at least {needed} KiB"));
        }
        Ok(())
    }

    fn check_private_output(&self, output: &PrivateOutput) -> Result<(), String> {
        let is_key =
            |data: &str| data.len() == 58 && data.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'z'));
        if !output.key.strip_prefix("age1").is_some_and(is_key) {
            return Err("key must be an age public key".into());
        }
        let recipient = Principal::member(&output.recipient);
        if !self.owners().contains(output.recipient.as_str()) || !self.results.recipients.contains(&recipient) {
            return Err("the recipient must own one of the job's inputs, and be a recipient of the contract".into());
        }
        if self.results.looks_early(&recipient) {
            return Err(
                "the recipient is a first reviewer, so it could read the file before the others approve. Use a \
                 contract in which the recipient reviews last"
                    .into(),
            );
        }
        Ok(())
    }
}
