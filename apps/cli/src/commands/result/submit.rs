//! Announces a result from inside a clean room and encrypts its file.

use std::{
    fs::File,
    io::{BufReader, Read as _},
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hosting::local_api::{self, SidecarResponse};
use tasks::{
    error::{Result, TaskError, argument, usage},
    files::extend,
    new_file::{ReservedFile, refuse_existing},
};

use crypto::{
    Zeroizing,
    streaming_aead::{self, Plaintext},
};
use hyper::Method;
use protocol::MAX_INLINE_BYTES;
use serde_json::{Value, json};

use crate::context::Context;

/// Arguments of `cgs result submit`.
#[derive(Debug, clap::Args)]
pub(crate) struct SubmitArgs {
    /// File to submit
    pub(super) file: PathBuf,
    /// Summary of the content, which is shown to reviewers
    #[arg(long, value_name = "TEXT", required_unless_present = "inline")]
    summary: Option<String>,
    /// Store the file's text in the service, so that readers need no encrypted file
    #[arg(long, conflicts_with_all = ["to", "location"])]
    inline: bool,
    /// Path for the encrypted file, which must not already exist
    #[arg(long, value_name = "FILE", required_unless_present = "inline")]
    to: Option<PathBuf>,
    /// Name of the result [default: the file name]
    #[arg(long)]
    name: Option<String>,
    /// URL where reviewers and recipients can find the encrypted file
    #[arg(long, value_name = "URL")]
    location: Option<String>,
    /// Address of the sidecar's local API [default: 127.0.0.1, with the port in GOVERNANCE_PORT or 8300]
    #[arg(long, value_name = "HOST:PORT", default_value_t = local_api::address(), hide_default_value = true)]
    sidecar: String,
}

pub(super) async fn run(args: &SubmitArgs, context: &Context) -> Result {
    let file = &args.file;
    let name = args.name.as_deref().or_else(|| file.file_name()?.to_str());
    let name =
        name.ok_or_else(|| argument!("cannot derive a result name from {}. Specify one with --name", file.display()))?;
    let Some(to) = &args.to else {
        return submit_inline(name, args, context).await;
    };
    refuse_existing(to)?;
    let source = open(file)?;
    // Check that the sidecar is reachable before reading the file, which can take minutes. Any response is enough.
    send(&args.sidecar, Method::GET, "/ready", None).await?;
    let plain = Plaintext::of(source).map_err(TaskError::file(file))?;
    let mut data =
        json!({ "name": name, "digest": hex::encode(plain.digest), "size": plain.size, "summary": args.summary });
    if let Some(location) = &args.location {
        extend(&mut data, "", json!({ "location": location }));
    }
    // Reserve disk space first, so that a result is never announced unless it can be written.
    let output = ReservedFile::new(to, streaming_aead::encrypted_length(plain.size))?;
    let announced = post_to_sidecar(&args.sidecar, "/results", Some(&data)).await?;
    let id = announced.text("/resultId").to_owned();
    let key = Zeroizing::new(STANDARD.decode(announced.text("/key")).unwrap_or_default());
    let key: &[u8; 32] =
        key.as_slice().try_into().map_err(|_| unexpected(&args.sidecar, "the response did not contain a key"))?;
    let source = open(file)?;
    output.write(|output| {
        let encrypted = streaming_aead::encrypt(key, source, output).map_err(TaskError::file(to))?;
        if encrypted == plain {
            return Ok(());
        }
        Err(TaskError::Conflict(format!(
            "{} changed while it was being read. Submit it again once it is complete",
            file.display()
        )))
    })?;
    // Check that the service still holds this announcement. If a response was lost, the result may have been announced
    // twice, and only the key from the last announcement is valid.
    if post_to_sidecar(&args.sidecar, &format!("/results/{id}"), None).await?.text("/commitment")
        != announced.text("/commitment")
    {
        std::fs::remove_file(to).map_err(TaskError::file(to))?;
        return Err(TaskError::Conflict(format!("{id} was resubmitted with a different key. Submit the file again")));
    }
    let shown = json!({ "resultId": id, "file": to });
    context.show(&shown, || {
        format!(
            "submitted {id} for review. Store {} where the reviewers can fetch it; its key is released only to \
             reviewers and recipients",
            to.display()
        )
    })
}

async fn submit_inline(name: &str, args: &SubmitArgs, context: &Context) -> Result {
    let file = &args.file;
    let mut content = Vec::new();
    let read = open(file)?.take(MAX_INLINE_BYTES as u64 + 1).read_to_end(&mut content);
    let size = read.map_err(TaskError::file(file))?;
    let Some(text) = str::from_utf8(&content).ok().filter(|_| (1..=MAX_INLINE_BYTES).contains(&size)) else {
        return Err(argument!(
            "--inline needs 1 to {MAX_INLINE_BYTES} bytes of UTF-8 text. Submit {} with --summary TEXT --to FILE",
            file.display()
        ));
    };
    let data = json!({ "name": name, "summary": args.summary.as_deref().unwrap_or_default(), "text": text });
    let announced = post_to_sidecar(&args.sidecar, "/results", Some(&data)).await?;
    let id = announced.text("/resultId");
    context.show(&json!({ "resultId": id }), || format!("submitted {id} for review"))
}

fn open(file: &Path) -> Result<BufReader<File>> {
    File::open(file).map(BufReader::new).map_err(TaskError::file(file))
}

/// Sends a POST request to the sidecar, and fails unless the status is 200.
pub(crate) async fn post_to_sidecar(sidecar: &str, path: &str, body: Option<&Value>) -> Result<SidecarResponse> {
    let answer = send(sidecar, Method::POST, path, body).await?;
    if answer.status == 200 {
        return Ok(answer);
    }
    Err(answer.to_error())
}

async fn send(sidecar: &str, method: Method, path: &str, body: Option<&Value>) -> Result<SidecarResponse> {
    let answer = local_api::send_request(sidecar, method, path, body).await;
    answer.map_err(|why| unexpected(sidecar, &format!("{why}. Is a sidecar running there?")))
}

fn unexpected(sidecar: &str, why: &str) -> TaskError {
    usage!("the request to the sidecar at {sidecar} failed: {why}")
}
