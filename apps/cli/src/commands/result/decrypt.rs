//! Decrypts a result file and checks that it matches the announcement.

use std::{
    fs::File,
    io::{self, BufReader},
    path::{Path, PathBuf},
};

use client::{CleanRoomResult, ResultState};
use crypto::streaming_aead;
use serde_json::json;
use toolkit::{
    error::{CliError, Result, argument, usage},
    new_file::{refuse_existing, write_new},
};
use workflows::jobs::Run;

use super::{content::check_content, lookup::find, run_output::OutputRequest};
use crate::{
    commands::question::answer,
    context::{Context, Session},
};

/// Arguments of `cgs result open` and `cgs result review`.
#[derive(Debug, clap::Args)]
pub(crate) struct OpenArgs {
    /// Contract ID
    contract: String,
    /// Result ID, run ID or file name
    result: String,
    /// Encrypted result file; omit this for the answer to a question, and for a run's output that the service stores
    #[arg(requires = "to")]
    file: Option<PathBuf>,
    /// File to create, or directory to create for a run's output
    #[arg(long, value_name = "PATH")]
    to: Option<PathBuf>,
}

pub(super) async fn run_open(args: &OpenArgs, is_review: bool, session: &Session, context: &Context) -> Result {
    let OpenArgs { contract, result, .. } = args;
    let result = find(contract, result, session).await?;
    if result.has_content
        && let Some(run) = Run::read(session, contract, &result.id).await?
    {
        check_state(contract, &result, is_review)?;
        let request = OutputRequest {
            run: &run,
            is_review,
            file: args.file.as_deref(),
            to: args.to.as_deref(),
        };
        return request.open(&result, session, context).await;
    }
    let (Some(file), Some(to)) = (&args.file, &args.to) else {
        return open_answer(args, &result, is_review, session, context).await;
    };
    let source = File::open(file).map_err(CliError::file(file))?;
    refuse_existing(to)?;
    let id = &result.id.clone();
    check_state(contract, &result, is_review)?;
    let key = session.result_key(contract, &result).await?;
    // Fetch the result again if its description was withheld. A reviewer who is also a recipient may be able to read
    // the description only after obtaining the result's key.
    let result = if result.description.is_some() {
        result
    } else {
        session.result(contract, id).await?
    };
    let description = result
        .description
        .as_ref()
        .ok_or_else(|| usage!("cannot verify {id}, because the service did not return its description"))?;
    write_new(to, |output| {
        let read = streaming_aead::decrypt(&key, BufReader::new(source), output).map_err(|why| explain(file, why))?;
        check_content(id, description, &read)
    })?;
    if is_review {
        session.remember_review(contract, &result)?;
    }
    let shown = json!({ "resultId": id, "file": to, "size": description.size, "digest": description.digest });
    context.show(&shown, || {
        let done = format!(
            "decrypted the result to {} and verified that it matches what the clean room submitted",
            to.display()
        );
        if !is_review {
            return done;
        }
        context.complete(&format!(
            "{done}\nnext: `cgs result approve {contract} {id}`\n  or: `cgs result reject {contract} {id} --reason TEXT`"
        ))
    })
}

/// Opens the answer to a question, whose encrypted content is stored by the service.
async fn open_answer(
    args: &OpenArgs,
    result: &CleanRoomResult,
    is_review: bool,
    session: &Session,
    context: &Context,
) -> Result {
    let OpenArgs { contract, to, .. } = args;
    let id = &result.id;
    // A rejected answer has no content, because rejection deletes it.
    if !result.has_content && result.state != ResultState::Rejected {
        return Err(argument!(
            "{id} is a file stored by its clean room. Specify the encrypted file and an output path: ENCRYPTED_FILE \
             --to FILE"
        ));
    }
    check_state(contract, result, is_review)?;
    match to {
        Some(to) => {
            refuse_existing(to)?;
            answer::save(contract, result, to, session, context).await?;
            if is_review {
                session.remember_review(contract, result)?;
            }
            Ok(())
        }
        None if is_review => answer::review(contract, result, session, context).await,
        None => answer::show(contract, result, session, context).await,
    }
}

fn check_state(contract: &str, result: &CleanRoomResult, is_review: bool) -> Result {
    let CleanRoomResult {
        id,
        state,
        needs,
        approvals,
        ..
    } = result;
    match (state, is_review) {
        (ResultState::Pending, true) | (ResultState::Approved, false) => Ok(()),
        (ResultState::Pending, false) => Err(usage!(
            "{id} cannot be opened yet, because it is still pending, with {} of {needs} approvals. If you are a \
             reviewer, run `cgs result review {contract} {id}`",
            approvals.len()
        )),
        (ResultState::Approved, true) => Err(usage!(
            "{id} is already approved. Open it with `cgs result open {contract} {id}`"
        )),
        _ => Err(usage!("{id} is {state:?}, so its key has been deleted")),
    }
}

fn explain(file: &Path, why: io::Error) -> CliError {
    if why.kind() != io::ErrorKind::InvalidData {
        return CliError::Io(why);
    }
    CliError::NotAsExpected(format!(
        "{} is damaged, incomplete or not the encrypted file for this result. Nothing was written",
        file.display()
    ))
}
