//! Statements about a job's output: this code, with these parameters, on these versions of the data, gave this file.
//!
//! A recipient exports a statement ([`assemble`]), and anyone can verify it offline with the service certificate
//! ([`verify`]). `docs/formats/jobs.md` specifies the format and the checks.
//!
//! **Invariant:** every field of a [`VerifiedStatement`] comes from a text that a receipt covers, directly or through a
//! chain of digests, or from a verified signature. The file has no other field from which to copy.

mod chain;
mod comparison;
mod format;
mod runner;
mod signatures;
#[cfg(test)]
mod tests;
mod verified;

use std::{fs::File, io::Read};

use client::{ResultState, Service};

use super::output::{FileRecord, OutputError, PrivateContent, RunAnswer, RunOutput};
pub use chain::verify;
use format::StatementFile;
pub use format::{StatementError, is_statement};
pub use runner::{Assurance, StatedRunner};
pub use signatures::MemberApproval;
pub use verified::{StatedInput, StatedJob, StatedOutput, VerifiedStatement};

/// What a statement reveals to its readers. Show this text to whoever exports one.
pub const DISCLOSURE: &str = "The statement discloses the job's source files and approval, the parameter values, the \
    names and versions of the inputs, the members' IDs and certificates, the runner's software, the run's outcome and \
    number of files, and this file's name, size and digest. A short file can be guessed from its digest. The statement \
    contains no other output, no log and no key.";

/// A statement that has been assembled and verified.
#[derive(Debug, Clone)]
pub struct ExportedStatement {
    /// The content of the statement file, which is JSON.
    pub text: String,
    pub verified: VerifiedStatement,
}

/// Opens a run's answer, unless the run still awaits its review or was rejected.
///
/// # Errors
/// [`StatementError::NotApproved`], [`StatementError::Client`] or [`StatementError::Output`].
pub async fn open_approved_run(service: &Service, contract: &str, run: &str) -> Result<RunAnswer, StatementError> {
    let result = service.result(contract, run).await?;
    // The service would record a review if a reviewer opened a pending result.
    if result.state != ResultState::Approved {
        return Err(StatementError::NotApproved(run.to_owned()));
    }
    Ok(RunAnswer::fetch(service, contract, &result).await?)
}

/// Reads an approved run's archive, and returns the statement for its output file `output`. `archive` is the encrypted
/// archive, which is required unless the service stores the output.
///
/// # Errors
/// [`StatementError::NoSuchFile`], [`StatementError::PrivateOutput`], [`StatementError::Output`], and the errors of
/// [`assemble`].
pub async fn export_answer(
    service: &Service,
    contract: &str,
    answer: RunAnswer,
    output: &str,
    mut archive: Option<File>,
) -> Result<ExportedStatement, StatementError> {
    let run = answer.result.id.clone();
    let manifest = answer.manifest_text.clone();
    let read = tokio::task::spawn_blocking(move || answer.read(archive.as_mut().map(|file| file as &mut dyn Read)));
    let read = read.await.map_err(|why| OutputError::Io(why.into()))??;
    assemble(service, contract, &run, &manifest, find_file(&read, output)?).await
}

/// Returns the statement for one file of an approved run whose output the caller has already opened. `manifest` is the
/// text of the answer's manifest.
///
/// # Errors
/// [`StatementError::Client`] if the caller cannot open the run, and the errors of [`verify`].
pub async fn assemble(
    service: &Service,
    contract: &str,
    run: &str,
    manifest: &str,
    file: &FileRecord,
) -> Result<ExportedStatement, StatementError> {
    let records = service.run_records(contract, run).await?;
    let mut file = StatementFile::new(records, manifest, file);
    let certificate = service.connection().service();
    chain::remove_unverifiable_signatures(&mut file, certificate)?;
    let text = file.to_text()?;
    let verified = verify(text.as_bytes(), certificate)?;
    if verified.contract_id != contract || verified.run_id != run {
        return Err(StatementError::mismatch("the service returned the records of a different run"));
    }
    Ok(ExportedStatement { text, verified })
}

/// Finds a file that the caller can read by its name, or else by its path in the unpacked archive.
///
/// # Errors
/// [`StatementError::NoSuchFile`] or [`StatementError::PrivateOutput`]
pub fn find_file<'a>(output: &'a RunOutput, name: &str) -> Result<&'a FileRecord, StatementError> {
    let files = || output.readable_files().map(|(file, _)| file);
    let named = |name: &str| files().find(|file| file.name == name);
    let short = name.strip_prefix("outputs/").unwrap_or(name);
    named(name).or_else(|| named(short)).ok_or_else(|| {
        let mut private = output.private.iter();
        if private.any(|file| file.name == short && file.content != PrivateContent::Absent) {
            return StatementError::PrivateOutput(short.to_owned());
        }
        StatementError::NoSuchFile { name: name.to_owned(), available: files().map(|file| file.name.clone()).collect() }
    })
}
