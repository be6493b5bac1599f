//! `cgs result verify` for a statement about a job's output.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use crypto::Certificate;
use serde_json::json;
use tasks::{
    error::{Result, TaskError},
    files,
    jobs::statement::VerifiedStatement,
};

use crate::{context::Context, output::Table};

/// The local files to compare with a statement.
#[derive(Debug, clap::Args)]
pub(crate) struct ComparedFiles {
    /// For a job's statement: check that this is the output file that the statement describes
    #[arg(long, value_name = "FILE")]
    output_file: Option<PathBuf>,
    /// For a job's statement: check that this is the script, notebook or project directory that ran
    #[arg(long, value_name = "PATH")]
    script: Option<PathBuf>,
}

impl ComparedFiles {
    pub(super) fn is_empty(&self) -> bool {
        self.output_file.is_none() && self.script.is_none()
    }
}

/// Returns a table of what a statement proves.
pub(crate) fn describe(statement: &VerifiedStatement) -> Table {
    let mut table = Table::pairs();
    for (label, text) in statement.facts() {
        table.pair(label, text);
    }
    table
}

/// Compares the files with a verified statement, and prints the statement only if they match.
pub(super) fn compare_and_print(
    statement: &VerifiedStatement,
    compared: &ComparedFiles,
    service: &Certificate,
    context: &Context,
) -> Result {
    if let Some(path) = &compared.output_file {
        compare_output(path, statement)?;
    }
    let script = compared.script.as_ref().map(|path| compare_script(path, statement));
    let script = script.transpose()?;
    let value = json!({
        "verified": true,
        "service": service.id(),
        "jobStatement": statement,
        "outputFileCompared": compared.output_file.is_some(),
        "scriptCompared": compared.script.is_some(),
    });
    context.show(&value, || {
        let comparison = |path: &Option<PathBuf>, option: &str| match path {
            Some(path) => format!("{} matches", path.display()),
            None => format!("NOT compared. To compare your copy, pass {option} FILE"),
        };
        let mut table = Table::pairs();
        table.pair("verified", "this service recorded the following run and released its output");
        table.pair("service", service.id());
        table.append(&describe(statement));
        table.pair("your output", comparison(&compared.output_file, "--output-file"));
        table.pair("your script", comparison(&script, "--script"));
        if script.is_some() && !statement.job.files.is_empty() {
            table.pair("your files", "the job's other files also match");
        }
        table.to_string()
    })
}

fn compare_output(path: &Path, statement: &VerifiedStatement) -> Result {
    let digest = File::open(path).and_then(crypto::sha256_of);
    let digest = hex::encode(digest.map_err(TaskError::file(path))?);
    let stated = &statement.output;
    if digest == stated.sha256 {
        return Ok(());
    }
    Err(TaskError::NotAsExpected(format!(
        "{} is not the output that the statement describes. Its SHA-256 digest is {digest}, but the digest of {:?} \
         is {}",
        path.display(),
        stated.name,
        stated.sha256
    )))
}

/// Returns the path of the main script or notebook that matches.
fn compare_script(path: &Path, statement: &VerifiedStatement) -> Result<PathBuf> {
    let stated = &statement.job;
    // An exact copy matches under any file name.
    if !path.is_dir() && files::bytes(path)? == stated.script.as_bytes() && stated.files.is_empty() {
        return Ok(path.to_owned());
    }
    if !path.is_dir()
        && let Some(other) = stated.files.keys().next()
    {
        return Err(TaskError::NotAsExpected(format!(
            "{} is a single file, but the job is a project that also has {other:?}. Pass the project's directory to \
             --script",
            path.display()
        )));
    }
    stated.compare(path).map_err(|why| {
        TaskError::NotAsExpected(format!(
            "{} is not the script that ran: {why}. With --output json and without --script, the field \
             jobStatement.job contains the code",
            path.display()
        ))
    })
}
