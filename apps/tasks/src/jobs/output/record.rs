//! The runner's two accounts of a run: the manifest in the answer, and `run.json` in the archive.

use std::collections::{BTreeMap, BTreeSet};

use crypto::age::encrypted_length;
use protocol::jobs::{Job, JobLimits};
use serde::{Deserialize, Serialize};

use super::{OutputError, mismatch, parse_json};

/// Maximum number of output files in an archive.
const MAX_FILES: usize = 100;

/// The signal with which the runner stops a script.
const SIGKILL: i32 = 9;

/// How a run's script ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Succeeded,
    /// The script exited with a status other than 0, a signal ended it, or it did not write a private output.
    Failed,
    TimeLimit,
    MemoryLimit,
    ProcessLimit,
    ScratchLimit,
    /// The output files did not fit into the archive.
    OutputLimit,
    /// The runner could not execute the script, or could not collect its output.
    RunnerError,
}

/// Binds a run's output to its job and inputs. The result's description covers the manifest's digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// Random bytes in hex, which prevent guessing the manifest from its digest.
    pub salt: String,
    /// The digest of the job's document.
    pub job: String,
    /// The version of each input that the script read, keyed by identifier.
    pub inputs: BTreeMap<String, String>,
    pub outcome: Outcome,
    /// The [`FileRecord::leaf`] of each output file, with the private outputs last.
    pub files: Vec<String>,
}

/// The content of `run.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RunRecord {
    pub outcome: Outcome,
    pub exit_status: Option<i32>,
    /// The signal that ended the script.
    pub signal: Option<i32>,
    /// The script's elapsed time.
    pub seconds: f64,
    pub files: Vec<FileRecord>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub private_files: Vec<PrivateFileRecord>,
    /// The runner's remarks, such as which files it skipped. They can quote file names that the script chose.
    pub notes: Vec<String>,
    /// When the owners encrypted the inputs, by identifier.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub input_dates: BTreeMap<String, String>,
}

/// An output file, as `run.json` lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileRecord {
    /// The path below `outputs/`.
    pub name: String,
    pub size: u64,
    pub sha256: String,
    /// The key of the file's leaf: 32 random bytes in hex.
    pub salt: String,
}

/// A private output, as `run.json` lists it. Its [`FileRecord`] is inside the encrypted file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrivateFileRecord {
    pub name: String,
    /// The size of the encrypted file.
    pub size: u64,
    /// The digest of the encrypted file.
    pub sha256: String,
    /// The [`FileRecord::leaf`] of the plain file, or a random value if there is no such file.
    pub leaf: String,
}

impl Manifest {
    /// Parses the manifest's text.
    ///
    /// # Errors
    /// [`OutputError::Mismatch`]
    pub fn parse(text: &str) -> Result<Self, OutputError> {
        let manifest: Self = parse_json("the manifest", text.as_bytes())?;
        let is_salt = manifest.salt.len() <= 64 && hex::decode(&manifest.salt).is_ok();
        let mut digests = manifest.inputs.values().chain(&manifest.files);
        if !is_salt || !digests.all(|digest| crypto::is_sha256(digest)) {
            return Err(mismatch("the manifest contains an invalid salt or digest"));
        }
        Ok(manifest)
    }

    /// Checks that the run executed the job with this document digest, on input versions that its approval covers.
    ///
    /// # Errors
    /// [`OutputError::Mismatch`]
    pub fn check_job(&self, document_digest: &str, job: &Job) -> Result<(), OutputError> {
        if self.job != document_digest {
            return Err(mismatch("the manifest belongs to a different job"));
        }
        if !self.inputs.keys().eq(job.inputs.keys()) {
            return Err(mismatch("the manifest does not list the job's inputs"));
        }
        for ((name, version), input) in self.inputs.iter().zip(job.inputs.values()) {
            if !input.admits(version) {
                return Err(mismatch(format!(
                    "the run read version {version} of the input {name}, but the job specifies {}",
                    input.version
                )));
            }
        }
        Ok(())
    }
}

impl RunRecord {
    /// Returns a sentence that says how the script ended.
    pub fn describe(&self, limits: &JobLimits) -> String {
        let after = format!("after {:.1} seconds", self.seconds);
        // A script can choose these values even when it exceeds a limit, and the recipients get them in `run.json`.
        let ending = match (self.signal, self.exit_status) {
            (Some(signal), _) if signal != SIGKILL => format!(" It was ended by signal {signal}."),
            (_, Some(status)) if status != 0 => format!(" Its exit status was {status}."),
            _ => String::new(),
        };
        let exceeded = |limit: String| format!("The script exceeded its {limit} {after}.{ending}");
        match (self.outcome, self.signal, self.exit_status) {
            (Outcome::Succeeded, ..) => format!("Succeeded {after}."),
            (Outcome::Failed, Some(signal), _) => format!("The script was ended by signal {signal} {after}."),
            (Outcome::Failed, None, Some(0)) => format!("The script exited {after}, but its output is incomplete."),
            (Outcome::Failed, None, Some(status)) => format!("The script failed with exit status {status} {after}."),
            (Outcome::Failed, None, None) => format!("The script failed {after}."),
            (Outcome::TimeLimit, ..) => {
                format!("The script exceeded its time limit of {} seconds.{ending}", limits.seconds)
            }
            (Outcome::MemoryLimit, ..) => exceeded(format!("memory limit of {} MiB", limits.memory_mib)),
            (Outcome::ProcessLimit, ..) => exceeded(format!("limit of {} processes and threads", limits.processes)),
            (Outcome::ScratchLimit, ..) => exceeded(format!("scratch space of {} MiB", limits.scratch_mib)),
            (Outcome::OutputLimit, ..) if !self.private_files.is_empty() => {
                format!("An output file exceeded its approved size {after}.{ending}")
            }
            (Outcome::OutputLimit, ..) => exceeded(format!("output limit of {} KiB", limits.output_kib)),
            (Outcome::RunnerError, ..) => "The runner could not execute the script or collect its output.".into(),
        }
    }

    /// Checks that the manifest commits to this outcome and these files, and that the files can be unpacked safely.
    pub(super) fn check(&self, manifest: &Manifest) -> Result<(), OutputError> {
        if self.outcome != manifest.outcome {
            return Err(mismatch("run.json and the manifest report different outcomes"));
        }
        if self.files.len() > MAX_FILES {
            return Err(mismatch(format!("run.json lists more than {MAX_FILES} files")));
        }
        let private = self.private_files.iter().map(|file| Some(file.leaf.clone()));
        let leaves: Option<Vec<String>> = self.files.iter().map(FileRecord::leaf).chain(private).collect();
        if leaves.as_ref() != Some(&manifest.files) {
            return Err(mismatch("run.json and the manifest list different files"));
        }
        let mut names = BTreeSet::new();
        for FileRecord { name, .. } in &self.files {
            if !is_relative_path(name) || !names.insert(name.as_str()) {
                return Err(mismatch(format!("the file name {name:?} is invalid or repeated")));
            }
        }
        let mut directories =
            names.iter().flat_map(|name| name.match_indices('/').filter_map(|(end, _)| name.get(..end)));
        match directories.find(|directory| names.contains(directory)) {
            Some(name) => Err(mismatch(format!("{name:?} is both a file and a directory"))),
            None => Ok(()),
        }
    }

    /// Checks that the encrypted files are exactly those that the owners approved, since they cannot read them.
    pub(super) fn check_private_files(&self, job: &Job) -> Result<(), OutputError> {
        let listed = self.private_files.iter().map(|file| (&file.name, file.size));
        let approved = job.private_outputs.iter().filter(|_| self.outcome != Outcome::RunnerError);
        if !listed.eq(approved.map(|(name, output)| (name, encrypted_length(output.padded_bytes())))) {
            return Err(mismatch("the private outputs do not have the names and sizes that the job specifies"));
        }
        match self.files.iter().find(|file| job.private_outputs.contains_key(&file.name)) {
            Some(file) => Err(mismatch(format!("the private output {} is not encrypted", file.name))),
            None => Ok(()),
        }
    }
}

impl FileRecord {
    /// Returns the value by which the manifest commits to this file without revealing it, or `None` if the salt or the
    /// digest is malformed.
    pub fn leaf(&self) -> Option<String> {
        let Self { name, size, sha256, .. } = self;
        let salt = hex::decode(&self.salt).ok().filter(|salt| salt.len() == 32)?;
        let text = format!("{sha256} {size} {name}");
        crypto::is_sha256(sha256).then(|| hex::encode(crypto::hmac_sha256(&salt, text.as_bytes())))
    }
}

/// Returns whether `name` stays within the directory that it is joined to, and has no control character.
pub(super) fn is_relative_path(name: &str) -> bool {
    !name.contains(char::is_control) && name.split('/').all(|part| !matches!(part, "" | "." | ".."))
}
