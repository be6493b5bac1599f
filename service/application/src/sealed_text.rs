//! Sealed contract text (`terms.sealed`), which only the contract's parties and clean rooms can read.
//!
//! The text is stored in a private table. The draft, proposal, ballots and accepted contract contain a commitment in
//! its place, `{"sealed": "…"}`. The commitment is an HMAC-SHA-256, under a random key, of the contract's ID, terms and
//! text. Including the ID and terms prevents the commitment from being proposed with different parties, who could then
//! read the text.

use crypto::{Zeroizing, hmac_sha256};
use handler::{ApiError, Caller, Input, Output, Request, Result, to_js_text};
use kv::Tx;
use protocol::{codes, consent::ConsentItem};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    attested::{AttestedContext, AttestedRequest, AttestedResult, ReleasedItem, is_clean_room, release},
    authorisation::{authorise, require_active_member},
    deposit_request::{DepositRequest, check_custody},
    drafts::{CONTRACT, ContractDraft},
    proposals::{self, proposed},
    records::{self, DocumentRecord},
    signed_consent::replayed,
    terms,
    trusted_host::require_hardware,
};

/// Private table that maps a contract ID to `{document, salt}`.
const TEXTS: &str = "sealed_texts";
/// Records are padded to a multiple of this many bytes, because the ledger reveals the length of private data.
const PADDING_BLOCK_BYTES: usize = 4096;

/// A commitment that replaces a sealed text in drafts, proposals and ballots.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Commitment {
    /// The hex-encoded HMAC-SHA-256 of the contract's ID, terms and text.
    commitment: String,
}

/// `PUT /app/contracts/{contractId}/text`: writes a draft with sealed text, given `{data, terms, version?}`, and
/// responds with the commitment. With conditions, the body is `{deposit, conditions, request?}`.
///
/// # Errors
/// 403 `CallerNotAuthorized` or `NotParty`, 405 `ContractAlreadyAccepted`, 400 `InvalidInput`, `DataMissing`,
/// `InvalidTerms` or `TermsNotSupported`, 409 `ContractAlreadyExists` or `ContractProposed`, 412 `PreconditionFailed`;
/// the errors of a conditional deposit (see [`crate::secrets::put_secret`]).
pub fn put_text(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, ContractDraft>,
    context: &mut AttestedContext,
) -> AttestedResult<Commitment> {
    require_active_member(tx, caller)?;
    let id = input.param("contractId");
    CONTRACT.check_changeable(tx, id)?;
    let deposit = DepositRequest::read(tx, &input, &["data"])?;
    if deposit.countersigner.is_some() {
        return Err(records::invalid("countersigner applies only to secrets.").into());
    }
    if deposit.conditions.policy.is_some() {
        let message = "conditions.policy applies only to secrets. A sealed text's parties vote on every policy.";
        return Err(records::invalid(message).into());
    }
    if let Some(signed) = deposit.signature(tx, caller, &input, ConsentItem::SealedText)? {
        if let Some(used) = signed.used_in(tx) {
            return Err(replayed(used).into());
        }
        signed.record(tx);
    }
    check_custody(tx, &deposit.conditions)?;
    let body = deposit.body;
    let Some(data) = records::truthy_field(&body, "data") else {
        return Err(ApiError::bad_request(
            codes::DATA_MISSING,
            "The data field is missing. It must contain the contract text.",
        )
        .into());
    };
    let Some(sealing) = terms::non_empty_terms(DocumentRecord::new(&body).terms).filter(|terms| is_sealed(terms))
    else {
        let message = "This endpoint requires terms.sealed to be true. To write a public draft, use PUT \
             /app/contracts/{contractId}.";
        return Err(ApiError::bad_request(codes::INVALID_TERMS, message).into());
    };
    terms::check_author(tx, caller, id, Some(sealing))?;
    check_not_proposed(tx, id)?;
    let document = to_js_text(&json!({ "contractId": id, "terms": sealing, "data": data }));
    let salt = context.random("salt of a sealed text");
    let commitment = hex::encode(hmac_sha256(&*salt, document.as_bytes()));
    let draft = json!({ "data": { "sealed": commitment }, "terms": sealing });
    CONTRACT.put(tx, caller, id, DocumentRecord::new(&body).version, &draft)?;
    let mut record = to_js_text(&json!({ "document": document, "salt": hex::encode(*salt) }));
    record.extend(std::iter::repeat_n(' ', record.len().next_multiple_of(PADDING_BLOCK_BYTES) - record.len()));
    tx.put(TEXTS, id.to_owned(), record);
    Ok(Output::from_body(&Commitment { commitment })?.into())
}

/// `POST /app/contracts/{contractId}/text`: returns the sealed text to a party as `{document, salt}`. Once the contract
/// is accepted, its clean rooms can also fetch the text, wrapped for their key. `document` is the JSON text that the
/// commitment covers, `{contractId, terms, data}`.
///
/// # Errors
/// Any error from [`authorise`]; 403 `NotParty`; 404 `ContractNotFound` or `ContractNotSealed`. For clean rooms:
/// evidence errors, 400 `EncryptionMissing`, 403 `ContractNotAccepted`, `ContractDisabled` or `TrustedHostNotAllowed`.
pub fn get_text(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let id = input.param("contractId");
    if is_clean_room(caller) {
        let request = AttestedRequest::read(caller, input)?;
        request.require_encryption_key()?;
        let verified = request.verify(tx, context, id, None)?;
        require_hardware(&verified, "read the contract's sealed text")?;
        let text = Zeroizing::new(to_js_text(&read_sealed_text(tx, id)?).into_bytes());
        let item = ReleasedItem { kind: "text", id, statements: &[], content: "" };
        return release(tx, context, &verified, item, move || Ok(text));
    }
    authorise(tx, caller)?;
    let draft = CONTRACT.drafts.get(tx, id)?.ok_or_else(|| CONTRACT.not_found())?;
    let parties = draft.pointer("/terms/parties").and_then(Value::as_array);
    let is_party = |party: &Value| *party == caller.id.as_str();
    if caller.policy != handler::CallerPolicy::MemberCert
        || !parties.is_some_and(|parties| parties.iter().any(is_party))
    {
        // Try to read the sealed text before refusing the caller, so that a contract without sealed text yields
        // `ContractNotSealed` instead of `NotParty`, regardless of the caller.
        read_sealed_text(tx, id)?;
        return Err(terms::not_party(&caller.id, id, "read the sealed text").into());
    }
    Ok(Output::json(&read_sealed_text(tx, id)?).into())
}

/// Checks a draft that is submitted in plaintext. A draft with `terms.sealed` must repeat the stored commitment and
/// terms unchanged, as clients do when they send back what they read. If the draft is no longer sealed, its sealed text
/// is removed.
///
/// # Errors
/// 400 `TextNotSealed`; 409 `ContractProposed`.
pub(crate) fn check_draft(tx: &mut Tx, id: &str, data: &Value, terms: Option<&Value>) -> Result {
    if terms.is_some_and(is_sealed) {
        let stored = CONTRACT.drafts.get_or_default(tx, id)?;
        let is_kept = |name: &str, value: Option<&Value>| stored.get(name).map(to_js_text) == value.map(to_js_text);
        if is_kept("data", Some(data)) && is_kept("terms", terms) {
            return Ok(());
        }
        let message = format!(
            "Nothing was written because this request would publish the sealed text of contract '{id}' \
             (terms.sealed). To change the text or the terms, use PUT /app/contracts/{id}/text."
        );
        return Err(ApiError::bad_request(codes::TEXT_NOT_SEALED, message));
    }
    if tx.has(TEXTS, id) {
        check_not_proposed(tx, id)?;
        remove(tx, id);
    }
    Ok(())
}

pub(crate) fn remove(tx: &mut Tx, id: &str) {
    tx.remove_existing(TEXTS, id);
}

/// Rejects changes to the sealed text while the members are voting on its commitment.
fn check_not_proposed(tx: &mut Tx, id: &str) -> Result {
    if !proposed(tx, proposals::CONTRACT)?.contains_key(id) {
        return Ok(());
    }
    let message = format!(
        "The sealed text of contract '{id}' cannot be changed while the contract is proposed. Withdraw the \
             proposal first."
    );
    Err(ApiError::new(409, codes::CONTRACT_PROPOSED, message))
}

fn is_sealed(terms: &Value) -> bool {
    terms.get("sealed") == Some(&Value::Bool(true))
}

/// Reads a contract's sealed text as `{document, salt}`.
fn read_sealed_text(tx: &mut Tx, id: &str) -> Result<Value> {
    let message = || format!("Contract '{id}' has no sealed text. To read the contract, use POST /app/contracts/{id}.");
    let record = tx.get(TEXTS, id).ok_or_else(|| ApiError::not_found(codes::CONTRACT_NOT_SEALED, message()))?;
    // Discard the parser's error message, which could quote the sealed text.
    let record: Map<String, Value> =
        serde_json::from_slice(&record).map_err(|_| records::invalid_record(TEXTS, "malformed JSON"))?;
    Ok(record.into())
}

#[cfg(test)]
mod tests;
