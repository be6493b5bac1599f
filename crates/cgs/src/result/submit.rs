//! Announces a result from inside a clean room and encrypts its file.

use std::{
    fs::File,
    io::{self, BufReader},
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{CleanRoomResult, ResultDescription, ResultState};
use crypto::{
    Zeroizing,
    streaming_aead::{self, Plaintext},
};
use hyper::Method;
use serde_json::{Value, json};

use super::find;
use crate::{
    context::{Context, Session},
    error::{CliError, Result, usage},
    local_api::{self, Answer},
    new_file::{ReservedFile, refuse_existing, write_new},
    question::answer,
};

/// Arguments of `cgs result submit`.
#[derive(Debug, clap::Args)]
pub(crate) struct SubmitArgs {
    /// The file
    file: PathBuf,
    /// Summary of the content for the reviewers
    #[arg(long, value_name = "TEXT")]
    summary: String,
    /// The encrypted file to write, which must not exist
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// Name of the result [default: the name of the file]
    #[arg(long)]
    name: Option<String>,
    /// Where reviewers and recipients will find the encrypted file
    #[arg(long, value_name = "URL")]
    location: Option<String>,
    /// Address of the sidecar
    #[arg(long, value_name = "HOST:PORT", default_value = local_api::ADDRESS)]
    sidecar: String,
}

pub(super) async fn run(args: &SubmitArgs, context: &Context) -> Result {
    let SubmitArgs { file, to, .. } = args;
    refuse_existing(to)?;
    let name = args.name.as_deref().or_else(|| file.file_name()?.to_str());
    let name = name.ok_or_else(|| usage!("{} has no plain name: add --name", file.display()))?;
    let source = open(file)?;
    // A long file takes minutes to read. Any response will do.
    send(&args.sidecar, Method::GET, "/ready", None).await?;
    let plain = Plaintext::of(source).map_err(CliError::file(file))?;
    let mut data =
        json!({ "name": name, "digest": hex::encode(plain.digest), "size": plain.size, "summary": args.summary });
    if let (Some(location), Some(data)) = (&args.location, data.as_object_mut()) {
        data.insert("location".into(), location.as_str().into());
    }
    // Nothing is announced that cannot be written.
    let output = ReservedFile::new(to, streaming_aead::encrypted_length(plain.size))?;
    let announced = ask(&args.sidecar, "/results", Some(&data)).await?;
    let id = announced.text("/resultId").to_owned();
    let key = Zeroizing::new(STANDARD.decode(announced.text("/key")).unwrap_or_default());
    let key: &[u8; 32] = key
        .as_slice()
        .try_into()
        .map_err(|_| unexpected(&args.sidecar, "it has sent no key"))?;
    let source = open(file)?;
    output.write(|output| {
        let encrypted = streaming_aead::encrypt(key, source, output).map_err(CliError::file(to))?;
        if encrypted == plain {
            return Ok(());
        }
        Err(CliError::Conflict(format!(
            "{} has changed meanwhile: submit it again once it is complete",
            file.display()
        )))
    })?;
    // The announcement may have been sent twice, if a response was lost: only the last key is valid.
    if ask(&args.sidecar, &format!("/results/{id}"), None)
        .await?
        .text("/commitment")
        != announced.text("/commitment")
    {
        std::fs::remove_file(to).map_err(CliError::file(to))?;
        return Err(CliError::Conflict(format!(
            "{id} was announced again with another key: submit the file again"
        )));
    }
    let shown = json!({ "resultId": id, "file": to });
    context.show(&shown, || {
        format!(
            "{id} waits for its reviewers. Store {} where they can fetch it; only they and the recipients get its key",
            to.display()
        )
    })
}

fn open(file: &Path) -> Result<BufReader<File>> {
    File::open(file).map(BufReader::new).map_err(CliError::file(file))
}

/// Sends a POST request that must succeed.
pub(crate) async fn ask(sidecar: &str, path: &str, body: Option<&Value>) -> Result<Answer> {
    let answer = send(sidecar, Method::POST, path, body).await?;
    if answer.status == 200 {
        return Ok(answer);
    }
    Err(usage!(
        "{} {}: {}",
        answer.status,
        answer.text("/error/code"),
        answer.text("/error/message")
    ))
}

async fn send(sidecar: &str, method: Method, path: &str, body: Option<&Value>) -> Result<Answer> {
    // People copy the address from their program, which needs a URL.
    let address = sidecar.strip_prefix("http://").unwrap_or(sidecar).trim_end_matches('/');
    let answer = local_api::ask(address, method, path, body).await;
    answer.map_err(|why| unexpected(sidecar, &format!("{why}. Is `cgs sidecar` running there?")))
}

fn unexpected(sidecar: &str, why: &str) -> CliError {
    usage!("the sidecar at {sidecar}: {why}")
}

// Decrypts the file of a result and checks that it is the announced one.

/// Arguments of `cgs result open` and `cgs result review`.
#[derive(Debug, clap::Args)]
pub(crate) struct OpenArgs {
    /// Contract
    contract: String,
    /// Id of the result, or the name of its file
    result: String,
    /// The encrypted file; none for the answer to a question
    #[arg(requires = "to")]
    file: Option<PathBuf>,
    /// The file to write, which must not exist
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
}

pub(super) async fn run_open(args: &OpenArgs, is_review: bool, session: &Session, context: &Context) -> Result {
    let OpenArgs { contract, result, .. } = args;
    let (Some(file), Some(to)) = (&args.file, &args.to) else {
        return open_answer(args, is_review, session, context).await;
    };
    let source = File::open(file).map_err(CliError::file(file))?;
    refuse_existing(to)?;
    let result = find(contract, result, session).await?;
    let id = &result.id.clone();
    check_state(contract, &result, is_review)?;
    let key = session.result_key(contract, &result).await?;
    // A reviewer who is also a recipient may read the description only now.
    let result = if result.description.is_some() {
        result
    } else {
        session.result(contract, id).await?
    };
    let description = result
        .description
        .as_ref()
        .ok_or_else(|| usage!("{id} cannot be checked: the service does not show its description"))?;
    write_new(to, |output| {
        let read = streaming_aead::decrypt(&key, BufReader::new(source), output).map_err(|why| explain(file, why))?;
        check_content(id, description, &read)
    })?;
    if is_review {
        session.remember_review(contract, &result)?;
    }
    let shown = json!({ "resultId": id, "file": to, "size": description.size, "digest": description.digest });
    context.show(&shown, || {
        let done = format!("{} is decrypted, and it is what the clean room has announced", to.display());
        if !is_review {
            return done;
        }
        context.complete(&format!(
            "{done}\nnext: `cgs result approve {contract} {id}`\n  or: `cgs result reject {contract} {id} --reason TEXT`"
        ))
    })
}

/// Opens the answer to a question, whose encrypted content the service has.
async fn open_answer(args: &OpenArgs, is_review: bool, session: &Session, context: &Context) -> Result {
    let OpenArgs { contract, to, .. } = args;
    let result = find(contract, &args.result, session).await?;
    let id = &result.id;
    // A rejection deletes the content of an answer.
    if !result.has_content && result.state != ResultState::Rejected {
        return Err(usage!(
            "{id} has a file, which its clean room has stored: name it, and the one to write: ENCRYPTED_FILE --to FILE"
        ));
    }
    check_state(contract, &result, is_review)?;
    match to {
        Some(to) => {
            refuse_existing(to)?;
            answer::save(contract, &result, to, session, context).await?;
            if is_review {
                session.remember_review(contract, &result)?;
            }
            Ok(())
        }
        None if is_review => answer::review(contract, &result, session, context).await,
        None => answer::show(contract, &result, session, context).await,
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
            "{id} has {} of {needs} approvals, so it cannot be opened yet. Reviewers use `cgs result review {contract} {id}`",
            approvals.len()
        )),
        (ResultState::Approved, true) => Err(usage!(
            "{id} is approved already: open it with `cgs result open {contract} {id}`"
        )),
        _ => Err(usage!("{id} is {state:?}, and its key is deleted")),
    }
}

/// Refuses content that is not what the clean room has announced.
pub(crate) fn check_content(id: &str, description: &ResultDescription, read: &Plaintext) -> Result {
    if hex::encode(read.digest) == description.digest && read.size == description.size {
        return Ok(());
    }
    Err(CliError::NotAsExpected(format!(
        "the file is not what the clean room has announced as {id}: it has {} bytes and SHA-256 {}, instead of {} bytes and \
         {}. Nothing was written",
        read.size,
        hex::encode(read.digest),
        description.size,
        description.digest
    )))
}

fn explain(file: &Path, why: io::Error) -> CliError {
    if why.kind() != io::ErrorKind::InvalidData {
        return CliError::Io(why);
    }
    CliError::NotAsExpected(format!(
        "{} is not the encrypted file of this result, or it is damaged or incomplete. Nothing was written",
        file.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_must_have_the_announced_digest_and_length() {
        let description: ResultDescription = serde_json::from_value(json!({
            "name": "a", "digest": hex::encode(crypto::sha256(b"a")), "size": 1, "summary": "",
        }))
        .unwrap();
        assert!(check_content("r", &description, &Plaintext::of(&b"a"[..]).unwrap()).is_ok());
        let error = check_content("r", &description, &Plaintext::of(&b"b"[..]).unwrap()).unwrap_err();
        assert!(
            error.to_string().contains("not what the clean room has announced"),
            "{error}"
        );
    }
}
