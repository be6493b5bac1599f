//! Cancelling a job's run. A run that has started still counts, because cancelling would otherwise allow unlimited use
//! of the timing channel.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{ApiError, Caller, Output, Request, Result};
use kv::Tx;
use protocol::{
    RunCancellation,
    api::{RunState, RunStatus},
    codes,
    jobs::Job,
};
use schemars::JsonSchema;
use serde_json::json;

use super::{MAX_REQUEST_BYTES, require_open, require_run};
use crate::{
    attested::{AttestedContext, AttestedResult},
    authorisation::require_active_member,
    queries::job_of,
    records::{self, invalid},
    run_record::{Cancellation, RunRecord},
    signed_message,
    terms::{self, EffectiveTerms},
    uptime::Instant,
};

/// A request to cancel a run.
#[derive(JsonSchema)]
pub struct SignedCancellation {
    /// A COSE_Sign1 message of type `run_cancellation` over `{contractId, questionId}`, signed by the member who cancels.
    #[schemars(extend("format" = "byte"))]
    pub request: String,
}

/// `POST /app/contracts/{contractId}/questions/{questionId}/cancel`: ends a job's run for good. The member who requested
/// the run and the owner of any input can do this, even while consent is withdrawn. The request can safely be repeated.
///
/// # Errors
/// 400 `InvalidInput` or `UpgradeIncomplete`; 403 `CallerNotAuthorized` or `CancellationNotAllowed`; 404
/// `QuestionNotFound`; 409 `QuestionAnswered`, `QuestionFailed` or `QuestionExpired`.
pub fn cancel(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, SignedCancellation>,
    context: &mut AttestedContext,
) -> AttestedResult<RunStatus> {
    require_active_member(tx, caller)?;
    let contract = input.param("contractId");
    let id = input.param("questionId");
    let message = signed_message::decode_from_body(&records::read_body(&input)?, "cancellation", MAX_REQUEST_BYTES)?;
    let now = context.instant(terms::time(tx, contract, context.now())?);
    let cancelled = cancelled_record(tx, (contract, id), &caller.id, &message, &now)?;
    let mut output = Output::from_body(&cancelled.status(id, &now))?;
    if RunRecord::require(tx, contract, id)? != cancelled {
        output.claims_digest = cancelled.write(tx, contract, id);
    }
    Ok(output.into())
}

/// Verifies a member's signed cancellation, and returns the run's record after it.
pub(super) fn cancelled_record(
    tx: &mut Tx,
    (contract, id): (&str, &str),
    member: &str,
    message: &[u8],
    now: &Instant,
) -> Result<RunRecord> {
    let run = require_run(tx, contract, id, "cancellation")?;
    let in_force = EffectiveTerms::read(tx, contract)?;
    let job = job_of(tx, &run.analysis)?;
    let is_member = |party: &str| in_force.current_id(party) == member;
    if !is_member(&run.by) && !job.iter().flat_map(Job::owners).any(is_member) {
        let message = format!("Only the member who requested run {id} and the owners of its inputs can cancel it.");
        return Err(ApiError::forbidden(codes::CANCELLATION_NOT_ALLOWED, message));
    }
    let certificate = signed_message::member_certificate(tx, member);
    let payload = signed_message::verify(message, RunCancellation::MESSAGE_TYPE, member, &certificate)
        .map_err(|why| invalid(format!("The signed cancellation {why}.")))?;
    let expected = json!(RunCancellation { contract_id: contract, question_id: id });
    if payload.as_ref() != Some(&expected) {
        return Err(invalid(format!("The signed cancellation must have the payload {expected}.")));
    }
    if run.state == RunState::Cancelled {
        return Ok(run);
    }
    require_open(id, &run, now)?;
    Ok(RunRecord {
        state: RunState::Cancelled,
        cancelled: Some(Cancellation {
            by: member.to_owned(),
            request: STANDARD.encode(message),
            time: now.date,
            uptime: now.uptime.as_ref().map(ToString::to_string),
        }),
        ..run
    })
}
