//! Decrypts a result file and checks that it matches the announcement.

use std::{
    fs::File,
    io::{BufReader, Write as _},
    path::PathBuf,
};

use client::{CleanRoomResult, ResultDescription, ResultState};
use serde_json::json;
use tasks::{
    error::{Result, TaskError, argument, usage},
    jobs::Run,
    new_file::{refuse_existing, write_new},
    results::{OpenError, UnlockedResult, VerifiedResult, is_inline},
};

use super::run_output::OutputRequest;
use crate::{
    commands::query_run::answer,
    context::{Context, Session},
    output::{one_line, quoted},
    support::results::{note_origin, open_error},
};

/// A result, and the files with which it is opened.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct OpenArgs {
    /// Contract ID
    pub(crate) contract: String,
    /// Result ID, file name, or the name of a job or a query
    pub(super) result: String,
    /// Encrypted result file; omit this for an answer, an inline result, or a run's output that the service stores
    #[arg(requires = "to")]
    file: Option<PathBuf>,
    /// File to create, or directory to create for a run's output
    #[arg(long, value_name = "PATH")]
    pub(crate) to: Option<PathBuf>,
    /// Spreadsheet to create from the answer to a query: FILE.xlsx or FILE.csv
    #[arg(long, value_name = "FILE", conflicts_with_all = ["file", "to"])]
    export: Option<answer::ExportFile>,
    /// Export only the columns that the query asks for and their margins of error
    #[arg(long, requires = "export")]
    plain: bool,
}

impl OpenArgs {
    pub(crate) fn new(contract: &str, result: &str, file: Option<PathBuf>, to: Option<PathBuf>) -> Self {
        Self { contract: contract.to_owned(), result: result.to_owned(), file, to, export: None, plain: false }
    }
}

/// Prints or saves a result. A pending result then counts as reviewed, if the caller has received all of it.
pub(crate) async fn run_open(
    args: &OpenArgs,
    result: CleanRoomResult,
    is_review: bool,
    session: &Session,
    context: &Context,
) -> Result {
    let contract = &args.contract;
    if let Some(file) = &args.export {
        check_state(contract, &result, is_review)?;
        if !result.has_content || Run::read(session, contract, &result.id).await?.is_some() {
            return Err(argument!("--export: {} is not the answer to a query. Use --to to save it", result.id));
        }
        return answer::export(contract, &result, file, args.plain, session, context).await;
    }
    if result.has_content
        && let Some(run) = Run::read(session, contract, &result.id).await?
    {
        check_state(contract, &result, is_review)?;
        let request = OutputRequest { run: &run, is_review, file: args.file.as_deref(), to: args.to.as_deref() };
        return request.open(&result, session, context).await;
    }
    let (Some(file), Some(to)) = (&args.file, &args.to) else {
        if !result.has_content {
            return open_inline(args, &result, is_review, session, context).await;
        }
        // The service stores the encrypted content of an answer.
        check_state(contract, &result, is_review)?;
        args.to.as_deref().map_or(Ok(()), refuse_existing)?;
        return answer::open(contract, &result, args.to.as_deref(), session, context).await;
    };
    let source = File::open(file).map_err(TaskError::file(file))?;
    refuse_existing(to)?;
    let id = &result.id;
    check_state(contract, &result, is_review)?;
    let unlocked = UnlockedResult::fetch(session, contract, &result).await.map_err(open_error)?;
    let verified = write_new(to, |output| {
        unlocked.decrypt(BufReader::new(source), output).map_err(|why| match why {
            OpenError::Undecryptable => TaskError::NotAsExpected(format!(
                "{} is damaged, incomplete or not the encrypted file for this result. Nothing was written",
                file.display()
            )),
            why => open_error(why),
        })
    })?;
    let description = &verified.description;
    if is_review {
        show_description(description, context);
        verified.record_review(session)?;
    }
    let shown = json!({ "resultId": id, "file": to, "size": description.size, "digest": description.digest });
    context.show(&shown, || {
        format!("decrypted the result to {} and verified that it matches what the clean room submitted", to.display())
    })
}

/// Opens a result that was submitted inline.
async fn open_inline(
    args: &OpenArgs,
    result: &CleanRoomResult,
    is_review: bool,
    session: &Session,
    context: &Context,
) -> Result {
    let OpenArgs { contract, to, .. } = args;
    let id = &result.id;

    // A rejected answer also arrives here, because rejection deletes its content.
    if is_inline(result) || result.state == ResultState::Rejected {
        check_state(contract, result, is_review)?;
    }
    let command = match is_review {
        true => format!("cgs review {contract} {id} --file ENCRYPTED_FILE --to FILE"),
        false => format!("cgs result open {contract} {id} ENCRYPTED_FILE --to FILE"),
    };
    if result.description.is_none() {
        return Err(argument!(
            "you cannot read {id} now, with {} of {} approvals. To see its approvals, run `cgs result show {contract} {id}`. Unless it was \
             submitted inline, you will need to run `{command}`",
            result.approvals.len(),
            result.needs
        ));
    }
    if !is_inline(result) {
        return Err(argument!(
            "{id} is a file stored by its clean room. Specify the encrypted file and an output path: {command}"
        ));
    }
    to.as_deref().map_or(Ok(()), refuse_existing)?;
    let (verified, content) = VerifiedResult::fetch(session, contract, result).await.map_err(open_error)?;
    let text = str::from_utf8(&content).map_err(|_| usage!("{id} was submitted inline, but is not text"))?;
    note_origin(&verified.description, context);
    if let Some(to) = to {
        write_new(to, |output| output.write_all(text.as_bytes()).map_err(TaskError::file(to)))?;
    }
    context.show(&json!({ "resultId": id, "file": to, "text": text }), || match to {
        Some(to) => format!("saved the result to {}", to.display()),
        // Every line gets a margin, so that the text cannot imitate the question that follows.
        None if is_review => quoted(text),
        None => text.to_owned(),
    })?;
    if is_review {
        show_description(&verified.description, context);
        verified.record_review(session)?;
    }
    Ok(())
}

/// Shows the clean room's other texts, because an approval releases them together with the content.
fn show_description(description: &ResultDescription, context: &Context) {
    let location = description.location.as_deref().filter(|location| *location != protocol::INLINE_LOCATION);
    for (label, text) in [
        ("name", description.name.as_str()),
        ("summary", &description.summary),
        ("location", location.unwrap_or_default()),
    ] {
        if !text.is_empty() {
            context.note(format!("recipients also see the {label}: {}", one_line(text)));
        }
    }
}

fn check_state(contract: &str, result: &CleanRoomResult, is_review: bool) -> Result {
    let CleanRoomResult { id, state, needs, approvals, .. } = result;
    match (state, is_review) {
        (ResultState::Pending, true) | (ResultState::Approved, false) => Ok(()),
        _ if let Some(closed) = &result.closed => Err(usage!("{id}: {}", one_line(&closed.message))),
        (ResultState::Pending, false) => Err(usage!(
            "{id} cannot be opened yet, because it is still pending, with {} of {needs} approvals. If you are a \
             reviewer, run `cgs review {contract} {id}`",
            approvals.len()
        )),
        (ResultState::Approved, true) => {
            Err(usage!("{id} is already approved. Open it with `cgs result open {contract} {id}`"))
        }
        _ => Err(usage!("{id} is {state:?}, so its key has been deleted")),
    }
}
