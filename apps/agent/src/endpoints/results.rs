//! Endpoints for clean room results: listing submitted results, signing the member's review decisions, and decrypting
//! result files for the member's programs.

use std::sync::Arc;

use base64::prelude::*;
use client::{CleanRoomResult, Names, ReviewNotes, Service};
use crypto::streaming_aead::PIECE;
use serde_json::{Value, json};
use tasks::{
    jobs::output::is_run,
    results::{OpenError, ResultVerdict, UnlockedResult},
};

use super::{member_names, names_for_list};
use crate::{
    call::Call,
    json::with_field,
    reply::{EndpointResult, Failure, Reply},
    result_decryption::OpenFile,
    routes::{Route, routes},
};

/// Maximum body size of a request to decrypt one chunk: the base64-encoded chunk plus the other JSON fields.
const MAX_CHUNK_BODY_BYTES: usize = PIECE.div_ceil(3) * 4 + 256;

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/contracts/{id}/results" => list;
    GET "/contracts/{id}/results/{result}" => show;
    GET "/contracts/{id}/results/{result}/content" => content;
    POST "/contracts/{id}/results/{result}/approve" => decide(ResultVerdict::Approve);
    POST "/contracts/{id}/results/{result}/reject" => decide(ResultVerdict::Reject);
    POST "/contracts/{id}/results/{result}/open" => open;
    POST "/openings/{opening}/pieces/{number}" [MAX_CHUNK_BODY_BYTES] => decrypt;
    POST "/openings/{opening}/close" => close;
};

/// Lists a contract's results, without their descriptions.
async fn list(call: Call) -> EndpointResult {
    let contract = call.param("id");
    let service = call.upstream.service().await?;
    let results = service.results(contract).await?;
    let names = names_for_list(&service, contract, &results).await?;
    Ok(Reply::list(results.iter().map(|result| result_json(result, &names))))
}

/// Returns a result, including its description if the member is allowed to read it.
async fn show(call: Call) -> EndpointResult {
    let service = call.upstream.service().await?;
    reply(&service, call.param("id"), call.param("result")).await
}

async fn reply(service: &Service, contract: &str, id: &str) -> EndpointResult {
    let result = service.result(contract, id).await?;
    let names = member_names(service).await?;
    Ok(Reply::value(&result_json(&result, &names)))
}

/// Serialises a result in the JSON format of `cgs result show`, adding the names of the members that it mentions.
pub(super) fn result_json(result: &CleanRoomResult, names: &Names) -> Value {
    let members = result.approvals.iter().chain(&result.rejected_by).chain(result.reasons().map(|(id, _)| id));
    let names: serde_json::Map<String, Value> = members.map(|id| (id.clone(), names.of(id).into())).collect();
    with_field(json!(result), "names", names)
}

/// Returns the encrypted file of a result that answers a question. The service stores these files itself.
async fn content(call: Call) -> EndpointResult {
    let service = call.upstream.service().await?;
    let file = service.result_content(call.param("id"), call.param("result")).await?;
    Ok(Reply::value(&json!({ "content": BASE64_STANDARD.encode(file) })))
}

// Review decisions.

/// Signs a review decision, `{"commitment", "reason"?, "unread"?}`, on the version of the result that the member has
/// read.
async fn decide(call: Call, verdict: ResultVerdict) -> EndpointResult {
    let contract = call.param("id").to_owned();
    let id = call.param("result").to_owned();
    let reason = call.text("reason").map(str::to_owned);
    if verdict == ResultVerdict::Reject && reason.is_none() {
        let message = "The reason field is missing. Tell the other reviewers what is wrong with the result.";
        return Err(Failure::invalid("InvalidInput", message));
    }
    let service = call.upstream.service().await?;
    let result = service.result(&contract, &id).await?;
    check_read(&call, &result)?;
    if !verdict.is_signed(&result, call.upstream.member_id()) {
        let is_unread = call.field("unread") == Some(&Value::Bool(true));
        if verdict == ResultVerdict::Approve && !is_unread && !service.has_reviewed(&contract, &result)? {
            let message = if is_run(&result) {
                format!(
                    "Nothing was signed, because the output of the run {id} has not been read through this agent. \
                     Review its files and log first, in Python with `job_output`."
                )
            } else {
                format!(
                    "Nothing was signed, because the file for {id} has not been opened through this agent. Open and \
                     review it first."
                )
            };
            return Err(Failure::new(409, "ResultNotReviewed", message));
        }
        let signing = call.upstream.signed(|service| async move {
            let notes = ReviewNotes { reason: reason.as_deref(), message: None };
            verdict.sign(&service, &contract, &result, notes).await
        });
        signing.await?;
    }
    reply(&service, call.param("id"), &id).await
}

/// Fails unless the request's commitment matches the result, which shows that the result is unchanged since the member
/// read it.
fn check_read(call: &Call, result: &CleanRoomResult) -> Result<(), Failure> {
    let Some(read) = call.text("commitment") else {
        let message = "The commitment field is missing. Specify the commitment of the result that you reviewed.";
        return Err(Failure::invalid("InvalidInput", message));
    };
    if read == result.commitment {
        return Ok(());
    }
    let id = &result.id;
    let message = format!(
        "Nothing was signed, because the clean room submitted a new version of {id} after you reviewed it. \
             Review it again."
    );
    Err(Failure::new(409, "ResultModified", message))
}

// Decryption of result files on behalf of the member's programs.

/// Obtains a result's key and holds it for decrypting the file's chunks. The service records the key release.
async fn open(call: Call) -> EndpointResult {
    let openings = &call.agent.openings;
    openings.check_capacity()?;
    let contract = call.param("id").to_owned();
    let id = call.param("result");
    let service = call.upstream.service().await?;
    let result = service.result(&contract, id).await?;
    let of = &contract;
    let opened = &result;
    let unlocking = call.upstream.signed(|service: Arc<Service>| async move {
        match UnlockedResult::fetch(&service, of, opened).await {
            Err(OpenError::Service(why)) => Err(why),
            unlocked => Ok(unlocked.ok()),
        }
    });
    let Some(unlocked) = unlocking.await? else {
        let message =
            format!("The file cannot be verified, because the service did not provide the description of {id}.");
        return Err(Failure::new(502, "ServiceAnswerInvalid", message));
    };
    let description = json!(unlocked.description());
    let opening = openings.add(OpenFile::new(service, unlocked))?;
    Ok(Reply::value(&json!({ "opening": opening, "pieceLength": PIECE, "description": description })))
}

/// Decrypts one chunk of a result file, `{"piece", "isLast"}`. The chunk number is in the path.
async fn decrypt(call: Call) -> EndpointResult {
    let invalid = |message: &str| Failure::invalid("InvalidInput", message);
    let number = call.param("number").parse().map_err(|_| invalid("The piece number must be an integer."))?;
    let is_last = call.field("isLast").and_then(Value::as_bool);
    let is_last = is_last.ok_or_else(|| invalid("isLast must specify whether this is the last piece of the file."))?;
    let piece = call.field("piece").and_then(Value::as_str).and_then(|piece| BASE64_STANDARD.decode(piece).ok());
    let piece = piece.ok_or_else(|| invalid("piece must be a base64-encoded part of the encrypted file."))?;
    let content = call.agent.openings.decrypt(call.param("opening"), number, piece, is_last)?;
    Ok(Reply::value(&json!({ "content": BASE64_STANDARD.encode(&*content) })))
}

/// Discards the key of an open result file.
async fn close(call: Call) -> EndpointResult {
    call.agent.openings.close(call.param("opening"));
    Ok(Reply::value(&json!({})))
}
