//! `cgs job statement`: exports the statement for one output file of a run.

use std::{fs::File, path::PathBuf};

use crypto::shell_path;
use ledger::receipt::ReceiptError;
use serde_json::json;
use tasks::{
    error::{Result, TaskError, argument, usage},
    files,
    jobs::{
        output::OutputError,
        statement::{self, DISCLOSURE, ExportedStatement, StatementError},
    },
};

use crate::{
    commands::{
        receipt::job_statement::describe,
        result::run_output::{download_archive, output_error},
    },
    context::{Context, Session},
};

/// Export a statement that anyone can verify: this code, on these versions of the data, gave this file
///
/// The run must have been approved, and you must be one of its recipients or reviewers. The statement
/// covers one output file. Give it to the reader together with that file and the service certificate.
/// Only the recipient of a private output can export a statement for it.
///
///   cgs job statement study train-3fa9c2d1 model.json --file model.statement.json
///   cgs result verify model.statement.json --service-cert service_cert.pem --output-file model.json
///
/// The statement discloses the source files, the parameter values, the inputs' names and versions, and
/// the members' IDs and certificates. It contains no other output file, no log and no key.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct StatementArgs {
    /// The contract ID
    contract: String,
    /// The run ID
    run: String,
    /// The name of the output file, as `cgs result open` lists it
    #[arg(value_name = "OUTPUT")]
    output_name: String,
    /// The file to write the statement to
    #[arg(long, short, value_name = "FILE")]
    file: PathBuf,
    /// The run's encrypted archive, if the service does not store it
    #[arg(long, value_name = "FILE")]
    archive: Option<PathBuf>,
}

pub(super) async fn run(args: &StatementArgs, context: &Context) -> Result {
    let exported = context.online(async |session| export(args, session, context).await).await?;
    files::save(&args.file, &exported.text)?;
    context.note(format!("note: {DISCLOSURE}"));
    let value = json!({ "file": args.file, "statement": exported.verified, "disclosure": DISCLOSURE });
    context.show(&value, || {
        format!(
            "{}\nSaved the statement to {}. Anyone who has the service certificate can verify it:\n  cgs receipt \
             verify {} --service-cert service_cert.pem",
            describe(&exported.verified),
            args.file.display(),
            shell_path(&args.file)
        )
    })
}

async fn export(args: &StatementArgs, session: &Session, context: &Context) -> Result<ExportedStatement> {
    let open = |path: &PathBuf| File::open(path).map_err(TaskError::file(path));
    let mut archive = args.archive.as_ref().map(open).transpose()?;
    let answer = statement::open_approved_run(session, &args.contract, &args.run).await.map_err(statement_error)?;
    if let (None, Some(stored)) = (&archive, answer.stored_archive()) {
        archive = download_archive(&args.contract, stored, &answer.job.store, session, context).await?;
    }
    statement::export_answer(session, &args.contract, answer, &args.output_name, archive).await.map_err(statement_error)
}

fn statement_error(error: StatementError) -> TaskError {
    match error {
        StatementError::Client(source) => source.into(),
        StatementError::Output(why @ OutputError::ArchiveNeeded(_)) => argument!("{why}. Pass it with --archive"),
        StatementError::Output(source) => output_error(source),
        StatementError::NotApproved(_) | StatementError::PrivateOutput(_) | StatementError::NoSuchFile { .. } => {
            usage!("{error}")
        }
        other => TaskError::Statement(ReceiptError::Content(other.to_string())),
    }
}
