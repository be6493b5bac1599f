//! Submitting the answer to a question. The answer is a single JSON document, which becomes the encrypted content of a
//! result.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Digest, Zeroizing, sha256};
use handler::{ApiError, Caller, Output, Request, Result};
use kv::Tx;
use protocol::{
    api::{RunState, RunStatus},
    codes,
    results::LEDGER_LEVEL,
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value;

use super::{check_job_terms, leases, require_open_to, run_closed_error, seating, settle};
use crate::{
    attested::{AttestedContext, AttestedResult, bodies::WithSignedData},
    charges::verify_signed_request,
    format_level::has_level,
    option_status::require_consent,
    records::{self, invalid},
    results,
    run_consent::require_data_consent,
    run_record::{RunRecord, lease::LeaseClock},
    terms,
};

/// The allowed sizes of an answer, in bytes. Answers are padded because their length could reveal how many groups they
/// contain. The largest size, encoded twice as base64, leaves about 110 KiB of a 1 MiB request for the evidence.
const PADDED_SIZES: [usize; 6] = [1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 512 << 10];

/// `POST /app/contracts/{contractId}/questions/{questionId}/answer`: answers a question that has been started. The
/// clean room signs `{content}`, a base64-encoded JSON document padded with spaces to one of the allowed sizes. Only
/// the first answer is accepted. The answer to a job must be an object with the string field `manifest`. From
/// format level 7, it can have any length up to the largest size.
///
/// # Errors
/// Any error from [`super::begin`]; 400 `InvalidInput` for invalid content; 409 `QuestionNotBegun`.
pub fn answer(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult<RunStatus> {
    let (request, data) = verify_signed_request(tx, caller, &input, context)?;
    let contract = request.contract();
    let id = input.param("questionId");
    // The length of a job's answer depends only on the job, because the runner pads the output to the job's limit.
    let is_job = RunRecord::find(tx, contract, id)?.is_some_and(|question| question.is_job);
    let content = parse_content(&data, is_job && has_level(tx, LEDGER_LEVEL))?;
    let lineage = require_consent(tx, contract, context.now())?;
    let now = context.instant(terms::time(tx, contract, context.now())?);
    let question = RunRecord::require(tx, contract, id)?;
    let lease = match question.state_at(&now) {
        RunState::Begun => {
            let clock = LeaseClock::new(&now, context.time_as_primary());
            let lease = leases::fence(tx, (&request, id), &question, &data, clock)?;
            require_data_consent(tx, contract, id)?;
            check_job_terms(tx, &lineage, &question)?;
            require_open_to(tx, &request, &question, context)?;
            lease
        }
        // The clean room is retrying the same answer after a lost response.
        RunState::Answered if results::is_answer(tx, context, (contract, id), &content)? => {
            return Ok(Output::from_body(&question.status(id, &now))?.into());
        }
        RunState::Asked => {
            let message = format!("Query {id} has not been started. Start it first, which charges its budgets.");
            return Err(ApiError::new(409, codes::QUESTION_NOT_BEGUN, message).into());
        }
        over => return Err(run_closed_error(id, over).into()),
    };
    let group = match lease.filter(|lease| lease.has_begun) {
        Some(lease) => seating::require_full_group(tx, (contract, id), &question, Some(lease.attempt))?,
        None => None,
    };
    let manifest = question.is_job.then(|| manifest_digest(&content)).transpose()?;
    let answered = RunRecord { state: RunState::Answered, ..question };
    let settled = settle(tx, context, &request, id, answered, &now)?;
    let run =
        manifest.map(|manifest| results::RunDigests { manifest, question: settled.output().claims_digest, group });
    results::announce_answer(tx, context, (&request, id), &content, run)?;
    Ok(settled)
}

/// Returns the SHA-256 of the manifest in a job's answer.
///
/// # Errors
/// 400 `InvalidInput`. Error messages never quote the content.
fn manifest_digest(content: &[u8]) -> Result<Digest> {
    #[derive(Deserialize)]
    struct JobAnswer {
        manifest: String,
    }
    // Serde would also read a struct from an array.
    let is_object = content.trim_ascii_start().starts_with(b"{");
    match serde_json::from_slice::<JobAnswer>(content) {
        Ok(answer) if is_object => Ok(sha256(answer.manifest.as_bytes())),
        _ => Err(invalid("The answer to a job must be a JSON object with exactly one string field called manifest.")),
    }
}

/// Decodes and validates the content of an answer.
///
/// # Errors
/// 400 `InvalidInput`. Error messages never quote the content.
fn parse_content(data: &Value, is_padded_by_runner: bool) -> Result<Zeroizing<Vec<u8>>> {
    let content = data.get("content").ok_or_else(|| invalid("content is missing."))?;
    let content = STANDARD.decode(records::text(content, "content")?);
    let content = content.map(Zeroizing::new).map_err(|_| invalid("content is not valid base64."))?;
    let is_allowed = |size: &usize| content.len() == *size || (is_padded_by_runner && content.len() < *size);
    if !PADDED_SIZES.iter().any(is_allowed) {
        return Err(invalid(format!(
            "content is {} bytes long. Pad it with spaces to 1024, 4096, 16384, 65536, 262144 or 524288 bytes.",
            content.len()
        )));
    }
    match serde_json::from_slice::<IgnoredAny>(&content) {
        Ok(_) => Ok(content),
        Err(_) => Err(invalid("content must be a single JSON document.")),
    }
}
