//! The rules for a job that do not depend on the service's state.

use std::ops::RangeInclusive;

use super::{Job, JobInput, JobLimits, MAX_INPUTS, MAX_RUNS, MAX_SCRIPT_BYTES, MAX_SERVICE_OUTPUT_KIB, OutputStore};
use crate::SecretId;

/// Maximum length of an input's identifier or a file name, in bytes.
const MAX_IDENTIFIER_BYTES: usize = 64;

/// Maximum length of a data set's name, an owner's ID or a storage address, in bytes.
const MAX_TEXT_BYTES: usize = 1024;

/// Maximum length of a file extension, in bytes.
const MAX_FORMAT_BYTES: usize = 32;

impl Job {
    /// Checks the job and its script.
    ///
    /// # Errors
    /// A phrase that identifies the field and its allowed values.
    pub fn check(&self, script: &str) -> Result<(), String> {
        check_script(script)?;
        if !(1..=MAX_INPUTS).contains(&self.inputs.len()) {
            return Err(format!("a job must have 1 to {MAX_INPUTS} inputs"));
        }
        for (name, input) in &self.inputs {
            if !is_identifier(name) {
                return Err(format!(
                    "an input's name must have at most {MAX_IDENTIFIER_BYTES} lower-case letters, digits and \
                     underscores, and must not start with a digit"
                ));
            }
            input.check().map_err(|why| format!("input {name}: {why}"))?;
            if input.unpack && (input.format != "tar" || self.environment.is_some()) {
                return Err(format!(
                    "input {name}: unpack applies only to a tar archive in a job without an environment"
                ));
            }
        }
        self.check_spark()?;
        self.limits.check()?;
        check_range("runs", self.runs, 1..=MAX_RUNS)?;
        self.check_store()?;
        self.check_reviewers()?;
        self.check_project(script)?;
        self.check_private_outputs()
    }

    fn check_store(&self) -> Result<(), String> {
        match &self.store {
            OutputStore::Service {} if self.limits.output_kib > MAX_SERVICE_OUTPUT_KIB => Err(format!(
                "the service stores outputs of at most {MAX_SERVICE_OUTPUT_KIB} KiB, but the output limit is {} KiB. \
                 Lower the limit, or choose another store",
                self.limits.output_kib
            )),
            OutputStore::Owner { input, location } if !self.inputs.contains_key(input) || !is_text(location) => {
                Err("the store must specify one of the job's inputs, and the address of that input's storage".into())
            }
            _ => Ok(()),
        }
    }

    fn check_reviewers(&self) -> Result<(), String> {
        let reviewers = &self.results.reviewers;
        let is_reviewer = |input: &JobInput| reviewers.contains(&input.owner);
        if let Some((name, _)) = self.inputs.iter().find(|(_, input)| !is_reviewer(input)) {
            return Err(format!(
                "the owner of input {name} does not review the contract's results. Jobs need a contract in which the \
                 owner of every input is a reviewer"
            ));
        }
        if self.results.needed() < reviewers.len() {
            return Err(format!(
                "the contract releases a result after {} of {} approvals. Jobs need a contract in which every \
                 reviewer must approve",
                self.results.needs,
                reviewers.len()
            ));
        }
        Ok(())
    }
}

impl JobInput {
    fn check(&self) -> Result<(), String> {
        // A secret's ID joins the owner and the name with an underscore, so the owner must not contain one.
        if !is_text(&self.owner) || !SecretId::is_valid_owner(&self.owner) || !is_text(&self.data) {
            return Err("owner must be a member ID, and data must be the name of a granted data set".into());
        }
        let is_part = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if self.format.len() > MAX_FORMAT_BYTES || !(self.format.is_empty() || self.format.split('.').all(is_part)) {
            return Err("format must be a file extension such as csv.gz".into());
        }
        if !crypto::is_lower_hex(&self.version, 64) {
            return Err("version must be a SHA-256 digest in lower-case hex".into());
        }
        if self.is_code && self.later_versions {
            return Err("code and models are always pinned, so later versions cannot be allowed".into());
        }
        Ok(())
    }
}

impl JobLimits {
    /// Checks that each limit is within the range that the runner supports.
    ///
    /// # Errors
    /// A phrase that identifies the limit and its range.
    pub fn check(&self) -> Result<(), String> {
        check_range("the time limit in seconds", self.seconds, 1..=86_400)?;
        check_range("the memory limit in MiB", self.memory_mib, 64..=1 << 20)?;
        check_range("the process limit", self.processes, 8..=1024)?;
        check_range("the scratch space in MiB", self.scratch_mib, 1..=1 << 20)?;
        check_range("the output limit in KiB", self.output_kib, 32..=1 << 20)
    }
}

/// Checks that a script is small enough to review, and that reviewers see the same text as the interpreter.
///
/// # Errors
/// A phrase that gives the script's size, or the line of the offending character.
pub fn check_script(script: &str) -> Result<(), String> {
    if script.len() > MAX_SCRIPT_BYTES {
        return Err(format!(
            "the script has {} bytes, but the limit is {MAX_SCRIPT_BYTES}. Shorten it, or grant embedded data as an \
             input",
            script.len()
        ));
    }
    if script.trim().is_empty() {
        return Err("the script is empty".into());
    }
    check_characters("the script", script)
}

/// Checks that reviewers see the same text as the interpreter. `what` identifies the text in the error.
pub(super) fn check_characters(what: &str, text: &str) -> Result<(), String> {
    // Python starts a new line at a lone carriage return, which a viewer could show as part of a comment.
    let is_control = |c: &char| (c.is_control() && *c != '\t') || matches!(c, '\u{2028}' | '\u{2029}');
    for (line, number) in text.lines().zip(1..) {
        if let Some(found) = line.chars().find(is_control) {
            return Err(format!(
                "line {number} of {what} contains the control character U+{:04X}. Write it as an escape sequence",
                u32::from(found)
            ));
        }
    }
    Ok(())
}

pub(super) fn check_range(what: &str, value: u64, range: RangeInclusive<u64>) -> Result<(), String> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(format!("{what} must be from {} to {}, but is {value}", range.start(), range.end()))
}

/// SQL ignores the case of table names, so identifiers that differ only in case would be ambiguous.
fn is_identifier(name: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    let starts_well = name.starts_with(|first: char| !first.is_ascii_digit());
    name.len() <= MAX_IDENTIFIER_BYTES && starts_well && name.bytes().all(is_allowed)
}

/// Returns whether `name` is a portable file name that is not hidden and cannot be mistaken for another name.
pub(super) fn is_file_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    (1..=MAX_IDENTIFIER_BYTES).contains(&name.len()) && !name.starts_with(['.', '-']) && name.bytes().all(is_allowed)
}

fn is_text(text: &str) -> bool {
    (1..=MAX_TEXT_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}
