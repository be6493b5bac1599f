//! Endpoints for reviewers and recipients: fetching a share, approving or rejecting a result, and opening it.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{ApiError, Caller, Input, Output, Request, Result, UntypedBody};
use kv::Tx;
use protocol::{ResultTerms, api::ResultState, codes};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    ResultStatus,
    access::{check_reader, not_approved, require_result_terms},
    announcement::PrivateRecord,
    rejection::RejectionNotice,
    retention::require_consent_to_open,
    store,
};
use crate::{
    attested::{AttestedContext, AttestedResult, hold::require_signed_result, release_result},
    authorisation::{Principal, authorise_write, require_active_member},
    option_status::require_consent,
    records::{self, invalid},
    result_record::{Action, Decision, RecordedStep, ResultRecord, Verdict},
    run_consent::require_data_consent,
    signed_message,
    terms::{self, Moment},
};

/// Maximum size of a signed decision, in bytes.
const MAX_REQUEST_BYTES: usize = 4096;

/// Maximum length of a reviewer's reason or message, in bytes.
const MAX_REASON_BYTES: usize = 4096;

/// The message type in the header of a signed decision.
const MESSAGE_TYPE: &str = "result_decision";

/// Maximum size of a PEM public key, in bytes.
const MAX_KEY_BYTES: usize = 4096;

/// The context of a reviewer's request: the reviewer and the result under review.
struct Review<'a> {
    contract: &'a str,
    id: &'a str,
    reviewer: Principal,
    terms: ResultTerms,
    record: ResultRecord,
    /// The time at which the contract's terms are evaluated.
    time: Moment,
}

impl<'a> Review<'a> {
    /// Checks that the caller is a reviewer and that the result is still pending.
    fn begin(tx: &mut Tx, caller: &Caller, input: &'a Input, context: &AttestedContext) -> Result<Self> {
        require_active_member(tx, caller)?;
        let contract = input.param("contractId");
        let id = input.param("resultId");
        require_consent(tx, contract, context.now())?;
        let terms = require_result_terms(tx, contract)?;
        let reviewer = caller.principal();
        if !terms.is_reviewer(&reviewer) {
            let message = format!("Member {} is not a reviewer of results under contract {contract}.", caller.id);
            return Err(ApiError::forbidden(codes::NOT_RESULT_REVIEWER, message));
        }
        let record = ResultRecord::require(tx, contract, id)?;
        if record.state != ResultState::Pending {
            let message = format!("Result {id} is already {}.", record.state);
            return Err(ApiError::new(409, codes::RESULT_ALREADY_DECIDED, message));
        }
        let time = terms::time(tx, contract, context.now())?;
        Ok(Self { contract, id, reviewer, terms, record, time })
    }

    /// Records the review step and builds the response.
    fn finish<T: Serialize>(&self, tx: &mut Tx, action: Action, body: &T) -> AttestedResult<T> {
        let step = RecordedStep::new((self.contract, self.id), action, Some(&self.reviewer), &self.record, self.time);
        let mut output = Output::from_body(body)?;
        output.claims_digest = step.write(tx);
        Ok(output.into())
    }

    fn status(&self, tx: &mut Tx) -> Result<ResultStatus> {
        self.record.status(tx, (self.contract, self.id), &self.terms)
    }
}

/// A reviewer's encrypted share.
#[derive(Debug, Serialize, JsonSchema)]
pub struct SealedShare {
    /// The share (44 bytes) and, if the reviewer can read first, the result's key (32 bytes), encrypted with
    /// HPKE (RFC 9180).
    #[schemars(extend("format" = "byte"))]
    sealed: String,
}

/// `POST /app/contracts/{contractId}/results/{resultId}/review`: returns the reviewer's share, encrypted to its
/// certificate. The result key is included too, unless the reviewer has requested the result, or is also a recipient
/// and the terms do not give it early access.
///
/// # Errors
/// 403 `CallerNotAuthorized`, `ContractNotAccepted`, `ContractDisabled`, `ResultTermsMissing` or `NotResultReviewer`;
/// 404 `ResultNotFound`; 409 `ResultAlreadyDecided` or `ReviewerChanged`. For the answer to a question, also 403
/// `UserDocumentRuntimeOptionDisabled` or `TableKeyDeleted`.
pub fn review(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, UntypedBody>,
    context: &mut AttestedContext,
) -> AttestedResult<SealedShare> {
    let review = Review::begin(tx, caller, &input, context)?;
    require_data_consent(tx, review.contract, review.id)?;
    require_signed_result(tx, review.contract, review.id)?;
    let private = PrivateRecord::read(tx, review.contract, review.id)?;
    let sealed = private.key.as_ref().and_then(|key| key.sealed(&caller.id));
    let sealed = sealed.ok_or_else(|| {
        let message = format!(
            "Result {} was announced before member {} became a reviewer. The clean room must announce it again, \
             using a new ID if any reviewer has already decided.",
            review.id, caller.id
        );
        ApiError::new(409, codes::REVIEWER_CHANGED, message)
    })?;
    let share = SealedShare { sealed: sealed.to_owned() };
    review.finish(tx, Action::Reviewed, &share)
}

/// The approval of a result.
#[derive(JsonSchema)]
pub struct ResultApproval {
    /// A COSE_Sign1 message of type `result_decision` over `{contractId, resultId, commitment, decision}`, signed by
    /// the reviewer.
    #[schemars(extend("format" = "byte"))]
    pub request: String,
    /// The reviewer's share of the key.
    #[schemars(extend("format" = "byte"))]
    pub share: String,
    /// An explanation for the clean room and its owners.
    #[schemars(length(max = MAX_REASON_BYTES))]
    pub reason: Option<String>,
}

/// The rejection of a result.
#[derive(JsonSchema)]
pub struct ResultRejection {
    /// The signed decision, in the same format as for an approval.
    #[schemars(extend("format" = "byte"))]
    pub request: String,
    /// An explanation for the reviewers that can read the result first.
    #[schemars(length(max = MAX_REASON_BYTES))]
    pub reason: Option<String>,
    /// A message for the requester, which recipients and reviewers can also read. It must not quote the result.
    #[schemars(length(max = MAX_REASON_BYTES))]
    pub message: Option<String>,
}

/// `POST /app/contracts/{contractId}/results/{resultId}/approve`: approves a result. The body is `{request, share,
/// reason?}`, where `request` is the signed decision in base64.
///
/// # Errors
/// Any error from [`review`]; 400 `InvalidInput`, `DecisionInvalid` or `ShareInvalid`.
pub fn approve(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, ResultApproval>,
    context: &mut AttestedContext,
) -> AttestedResult<ResultStatus> {
    decide(tx, caller, &input, context, Verdict::Approve)
}

/// `POST /app/contracts/{contractId}/results/{resultId}/reject`: rejects a result. The body is `{request, reason?,
/// message?}`. A rejection is final and deletes the result key.
///
/// # Errors
/// Any error from [`review`]; 400 `InvalidInput` or `DecisionInvalid`; 400 `UpgradeIncomplete` for a message.
pub fn reject(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, ResultRejection>,
    context: &mut AttestedContext,
) -> AttestedResult<ResultStatus> {
    decide(tx, caller, &input, context, Verdict::Reject)
}

fn decide(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &AttestedContext,
    verdict: Verdict,
) -> AttestedResult<ResultStatus> {
    let mut review = Review::begin(tx, caller, input, context)?;
    let body = records::read_body(input)?;
    let request = verify_signed_decision(tx, &review, &body, verdict)?;
    if verdict == Verdict::Approve && review.record.approvals().any(|id| id == caller.id) {
        // This reviewer has already approved and is retrying after a lost response, so return the current status
        // without recording anything.
        return Ok(Output::from_body(&review.status(tx)?)?.into());
    }
    // A rejection releases nothing, so it is allowed even after consent to the data has been withdrawn.
    if verdict == Verdict::Approve {
        require_data_consent(tx, review.contract, review.id)?;
        require_signed_result(tx, review.contract, review.id)?;
    }
    let mut private = PrivateRecord::read(tx, review.contract, review.id)?;
    if let Some(reason) = reviewer_text(&body, "reason")? {
        private.reasons.insert(caller.id.clone(), reason.to_owned());
    }
    match (verdict, &mut private.key) {
        (Verdict::Reject, key) => {
            *key = None;
            private.rejection = RejectionNotice::new(tx, reviewer_text(&body, "message")?, context.now())?;
            store::remove(tx, review.contract, review.id);
            super::lock::discard(tx, review.contract, review.id)?;
        }
        (Verdict::Approve, Some(key)) => {
            let share = body.get("share").ok_or_else(|| invalid("share is missing."))?;
            key.submit(&caller.id, records::text(share, "share")?)?;
        }
        (Verdict::Approve, None) => return Err(records::invalid_record("results", "the key is missing").into()),
    }
    private.write(tx, review.contract, review.id);
    let decision = Decision { member_id: caller.id.clone(), decision: verdict, request };
    review.record.decide(decision, &review.terms);
    review.record.write(tx, review.contract, review.id);
    let action = if verdict == Verdict::Approve { Action::Approved } else { Action::Rejected };
    let status = review.status(tx)?;
    review.finish(tx, action, &status)
}

/// Verifies the signed decision in a request body and returns it in base64.
fn verify_signed_decision(tx: &mut Tx, review: &Review<'_>, body: &Value, verdict: Verdict) -> Result<String> {
    let request = signed_message::decode_from_body(body, "decision", MAX_REQUEST_BYTES)?;
    let subject = DecisionSubject { contract: review.contract, id: review.id, commitment: &review.record.commitment };
    let member = &review.reviewer.id;
    let certificate = signed_message::member_certificate(tx, member);
    subject
        .verify(&request, verdict, member, &certificate)
        .map_err(|why| ApiError::bad_request(codes::DECISION_INVALID, format!("The signed decision {why}.")))?;
    Ok(STANDARD.encode(request))
}

fn reviewer_text<'a>(body: &'a Value, field: &str) -> Result<Option<&'a str>> {
    let Some(text) = records::truthy_field(body, field) else {
        return Ok(None);
    };
    let text = records::text(text, field)?;
    if text.len() > MAX_REASON_BYTES {
        let length = text.len();
        return Err(invalid(format!("{field} is {length} bytes long, but the limit is {MAX_REASON_BYTES} bytes.")));
    }
    Ok(Some(text))
}

// Signed reviewer decisions.

#[derive(Debug, Clone, Copy)]
pub(super) struct DecisionSubject<'a> {
    pub(super) contract: &'a str,
    pub(super) id: &'a str,
    /// The commitment to the result's description. It changes each time the result is announced, which invalidates
    /// decisions that were signed for a previous announcement.
    pub(super) commitment: &'a str,
}

impl DecisionSubject<'_> {
    /// Returns the payload that a reviewer signs for `verdict`.
    pub(super) fn payload(&self, verdict: Verdict) -> Value {
        json!({
            "contractId": self.contract,
            "resultId": self.id,
            "commitment": self.commitment,
            "decision": verdict,
        })
    }

    /// Verifies that the holder of the PEM `certificate` signed this decision.
    ///
    /// # Errors
    /// A phrase that completes the sentence "The signed decision …".
    pub(super) fn verify(
        &self,
        message: &[u8],
        verdict: Verdict,
        member: &str,
        certificate: &str,
    ) -> Result<(), String> {
        let payload = signed_message::verify(message, MESSAGE_TYPE, member, certificate)?;
        if payload.as_ref() == Some(&self.payload(verdict)) {
            return Ok(());
        }
        Err(format!("does not match the current version of this result: expected {}", self.payload(verdict)))
    }
}

// The endpoint for recipients.

/// The public key with which the result's key is encrypted.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
pub struct ResultKeyRequest {
    /// The PEM-encoded RSA key that wraps the result's key.
    #[schemars(extend("format" = "byte"))]
    pub public_key: String,
    /// The caller's share, if the caller is both a reviewer and a recipient and all other required approvals have been
    /// given.
    #[schemars(extend("format" = "byte"))]
    pub share: Option<String>,
}

/// `POST /app/contracts/{contractId}/results/{resultId}/open`: releases an approved result's key to a recipient or
/// reviewer, wrapped for `publicKey` (a base64-encoded PEM RSA key).
///
/// A reviewer that is also a recipient can send its `share` once no other approval is missing, so that it can read the
/// file before approving.
///
/// # Errors
/// Any error from [`authorise_write`]; 403 `ContractNotAccepted`, `ContractDisabled`, `ResultTermsMissing`,
/// `NotResultRecipient` or `ResultNotApproved`; 404 `ResultNotFound`; 400 `InvalidInput` or `ShareInvalid`. For the
/// answer to a question, also 403 `UserDocumentRuntimeOptionDisabled` or `TableKeyDeleted`.
pub fn open(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, ResultKeyRequest>,
    context: &mut AttestedContext,
) -> AttestedResult {
    authorise_write(tx, caller)?;
    let contract = input.param("contractId");
    let id = input.param("resultId");
    let terms = require_result_terms(tx, contract)?;
    let reader = caller.principal();
    check_reader(contract, &terms, &reader)?;
    let record = ResultRecord::require(tx, contract, id)?;
    let body = records::read_body(&input)?;
    let share = records::truthy_field(&body, "share").map(|share| records::text(share, "share"));
    let share = share.transpose()?.filter(|_| record.state == ResultState::Pending);
    let is_last = share.is_some() && record.awaits_only(&terms, &reader);
    if record.state != ResultState::Approved && !is_last {
        let terms = record.reading_terms(tx, contract, &terms)?;
        return Err(not_approved(contract, id, &record, &terms, &reader).into());
    }
    require_data_consent(tx, contract, id)?;
    require_signed_result(tx, contract, id)?;
    let key = public_key(&body)?;
    let private = PrivateRecord::read(tx, contract, id)?;
    let split = private.key.ok_or_else(|| records::invalid_record("results", "the key is missing"))?;
    let secret = split.restore(share.map(|share| (reader.id.as_str(), share)))?;
    let step = RecordedStep::new(
        (contract, id),
        Action::Opened,
        Some(&reader),
        &record,
        terms::time(tx, contract, context.now())?,
    );
    require_consent_to_open(tx, contract, &record, context.now())?;
    release_result(tx, context, &step, key, move || Ok(secret))
}

fn public_key(body: &Value) -> Result<String> {
    let key = body
        .get("publicKey")
        .ok_or_else(|| invalid("publicKey is missing. It is required to wrap the result's key."))?;
    let key = STANDARD.decode(records::text(key, "publicKey")?).ok().filter(|key| key.len() <= MAX_KEY_BYTES);
    let key = key.and_then(|key| String::from_utf8(key).ok());
    key.ok_or_else(|| invalid(format!("publicKey must be a base64-encoded PEM key of at most {MAX_KEY_BYTES} bytes.")))
}
