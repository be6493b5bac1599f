//! The source files and libraries of a job in [`PROJECT_LANGUAGE`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    Job, PROJECT_LANGUAGE, ScriptKind,
    validation::{check_characters, is_file_name},
};

/// Maximum number of files in a job, including its script.
pub const MAX_FILES: usize = 64;

/// Maximum size of all files in a job, including its script, in bytes.
pub const MAX_PROJECT_BYTES: usize = 256 << 10;

/// Maximum number of packages in an environment.
pub const MAX_PACKAGES: usize = 256;

/// Maximum number of components in a file's path.
const MAX_DEPTH: usize = 8;

/// Maximum length of a package's name or version, in bytes.
const MAX_PIN_BYTES: usize = 64;

/// The directories that the runner creates beside the script.
const RESERVED_NAMES: [&str; 2] = ["inputs", "outputs"];

/// A locked set of libraries. A runner executes a job only if both fields match its own lock file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobEnvironment {
    /// The hex-encoded SHA-256 digest of the lock file, which pins each package's hashes.
    pub digest: String,
    /// The version of each package in the lock file, keyed by its normalised name (PEP 503).
    pub packages: BTreeMap<String, String>,
}

impl JobEnvironment {
    /// Checks the form of the digest and of the packages.
    ///
    /// # Errors
    /// A phrase that identifies the field and its allowed values.
    pub fn check(&self) -> Result<(), String> {
        if !crypto::is_lower_hex(&self.digest, 64) {
            return Err("the environment's digest must be a SHA-256 digest in lower-case hex".into());
        }
        if self.packages.len() > MAX_PACKAGES {
            return Err(format!("an environment can have at most {MAX_PACKAGES} packages"));
        }
        let is_word = |text: &str, symbols: &str| {
            let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || symbols.contains(c);
            (1..=MAX_PIN_BYTES).contains(&text.len()) && text.chars().all(is_allowed)
        };
        let mut pins = self.packages.iter();
        if !pins.all(|(name, version)| is_word(name, "-") && is_word(version, ".+!")) {
            return Err("each package must have a normalised name and version, such as scikit-learn and 1.7.2".into());
        }
        Ok(())
    }
}

impl Job {
    pub(super) fn check_project(&self, script: &str) -> Result<(), String> {
        let Some(environment) = &self.environment else {
            if self.main.is_some() || !self.files.is_empty() || !self.private_outputs.is_empty() {
                return Err(format!(
                    "main, files and privateOutputs need an environment and the language {PROJECT_LANGUAGE}"
                ));
            }
            return Ok(());
        };
        environment.check()?;
        match &self.main {
            Some(main) => check_files(self.kind, main, script, &self.files),
            None if self.files.is_empty() => Ok(()),
            None => Err("a job with several files must give its script's name in main".into()),
        }
    }
}

/// Checks the name of a job's script, and the paths, sizes and characters of its other files.
///
/// # Errors
/// A phrase that identifies the file or the limit.
pub fn check_files(kind: ScriptKind, main: &str, script: &str, files: &BTreeMap<String, String>) -> Result<(), String> {
    let extension = if kind.is_sql() { ".sql" } else { ".py" };
    if !is_file_name(main) || !main.ends_with(extension) || files.contains_key(main) {
        return Err(format!(
            "the main script must be in the project's top directory, with a unique name such as train{extension}"
        ));
    }
    let count = files.len() + 1;
    let size = script.len() + files.values().map(String::len).sum::<usize>();
    if count > MAX_FILES || size > MAX_PROJECT_BYTES {
        return Err(format!(
            "the project has {count} files with {size} bytes, but the limits are {MAX_FILES} files and \
             {MAX_PROJECT_BYTES} bytes. Remove unused files, and grant data as an input"
        ));
    }
    for (path, text) in files {
        check_path(path)?;
        let mut parents = path.match_indices('/').filter_map(|(at, _)| path.get(..at));
        if let Some(parent) = parents.find(|parent| *parent == main || files.contains_key(*parent)) {
            return Err(format!("{parent} is both a file and a directory"));
        }
        check_characters(path, text)?;
    }
    Ok(())
}

fn check_path(path: &str) -> Result<(), String> {
    if path.split('/').count() > MAX_DEPTH || !path.split('/').all(is_file_name) {
        return Err(format!(
            "the path '{:.100}' must have at most {MAX_DEPTH} names of up to 64 ASCII letters, digits, '_', '-' and \
             '.', none of which starts with '.' or '-'",
            path.escape_default().to_string()
        ));
    }
    match path.split('/').next().filter(|top| RESERVED_NAMES.contains(top)) {
        Some(top) => Err(format!("{path}: the name {top} is reserved for the run's {top}")),
        None => Ok(()),
    }
}
