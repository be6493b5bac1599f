//! Deletion of drafts. Accepted contracts and documents can never be deleted, so their IDs are never reused.

use std::collections::BTreeSet;

use handler::{ApiError, Caller, Input, Output, Result};
use kv::{Tx, lossy};
use protocol::codes;
use serde_json::Value;

use super::{CONTRACT, DraftKind, MEMBER_DOCUMENT, USER_DOCUMENT, check_version};
use crate::{
    authorisation::{authorise_write, require_active_member},
    proposals::{self, AcceptAction, proposed},
    records::{self, RawObject},
    sealed_text, secrets, terms,
    user_proposals::open_proposal_for,
};

const MAX_LISTED_ITEMS: usize = 5;

/// `POST /app/contracts/{contractId}/delete?version=&documents=`: deletes a contract draft. As with editing, any party
/// can do this, or any member if the draft lists no parties. If `version` is given, the draft must still be at that
/// version.
///
/// A draft that has secrets or documents cannot be deleted, because they would pass to the next contract with the same
/// ID, which could have different terms. Member document drafts whose IDs start with the prefix `documents` are deleted
/// along with the contract.
///
/// # Errors
/// 403 `CallerNotAuthorized` or `NotParty`, 405 `ContractAlreadyAccepted`, 404 `ContractNotFound`, 412
/// `PreconditionFailed`, 409 `ContractProposed` or `ContractInUse`.
pub fn delete_contract(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    require_active_member(tx, caller)?;
    let id = input.param("contractId");
    check_draft(tx, &CONTRACT, id, input)?;
    terms::check_author(tx, caller, id, None)?;
    check_not_proposed(tx, proposals::CONTRACT, id, (codes::CONTRACT_PROPOSED, "Contract"))?;
    let documents = documents_to_delete(tx, id, input)?;
    check_unused(tx, id, &documents)?;
    sealed_text::remove(tx, id);
    for document in &documents {
        remove(tx, &MEMBER_DOCUMENT, caller, document);
    }
    Ok(remove(tx, &CONTRACT, caller, id))
}

/// Returns the member document drafts to delete along with a contract: those whose IDs start with the `documents` query
/// parameter.
fn documents_to_delete(tx: &mut Tx, contract: &str, input: &Input) -> Result<BTreeSet<String>> {
    let Some(beginning) = input.query.get("documents").filter(|beginning| !beginning.is_empty()) else {
        return Ok(BTreeSet::new());
    };
    let proposed = proposed(tx, proposals::MEMBER_DOCUMENT)?;
    let mut documents = BTreeSet::new();
    for (id, record) in tx.entries(MEMBER_DOCUMENT.drafts.name) {
        let owner = RawObject::read(MEMBER_DOCUMENT.drafts.name, &record)?.get("contractId");
        let is_accepted = MEMBER_DOCUMENT.accepted.has(tx, &id);
        let id = lossy(&id);
        let is_meant = id.starts_with(beginning) && owner.is_some_and(|owner| owner == contract);
        if is_meant && !is_accepted && !proposed.contains_key(&id) {
            documents.insert(id);
        }
    }
    Ok(documents)
}

/// `POST /app/contracts/{contractId}/memberdocuments/{documentId}/delete?version=`: deletes a member document draft.
///
/// # Errors
/// 403 `CallerNotAuthorized`, 405 `DocumentAlreadyAccepted`, 404 `DocumentNotFound`, 412 `PreconditionFailed`, 409
/// `DocumentProposed`.
pub fn delete_member_document(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    require_active_member(tx, caller)?;
    let id = input.param("documentId");
    check_draft(tx, &MEMBER_DOCUMENT, id, input)?;
    check_not_proposed(tx, proposals::MEMBER_DOCUMENT, id, (codes::DOCUMENT_PROPOSED, "Document"))?;
    Ok(remove(tx, &MEMBER_DOCUMENT, caller, id))
}

/// `POST /app/contracts/{contractId}/userdocuments/{documentId}/delete?version=`: deletes a user document draft.
///
/// # Errors
/// Any error from [`authorise_write`]; 405 `UserDocumentAlreadyAccepted`, 404 `UserDocumentNotFound`, 412
/// `PreconditionFailed`, 409 `UserDocumentAlreadyProposed`.
pub fn delete_user_document(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    authorise_write(tx, caller)?;
    let id = input.param("documentId");
    check_draft(tx, &USER_DOCUMENT, id, input)?;
    if let Some(proposal) = open_proposal_for(tx, id)? {
        return Err(open_proposal_error(codes::USER_DOCUMENT_ALREADY_PROPOSED, "Document", id, &proposal.id));
    }
    Ok(remove(tx, &USER_DOCUMENT, caller, id))
}

/// Checks that the draft exists, has not been accepted, and matches the `version` query parameter if one is given.
fn check_draft(tx: &mut Tx, kind: &DraftKind, id: &str, input: &Input) -> Result {
    kind.check_changeable(tx, id)?;
    let current = records::version(tx, &kind.drafts, id).ok_or_else(|| kind.not_found())?;
    match input.query.get("version").filter(|version| !version.is_empty()) {
        Some(read) => check_version(&Value::from(read), &current),
        None => Ok(()),
    }
}

fn check_not_proposed(tx: &mut Tx, accept: AcceptAction, id: &str, (code, noun): (&'static str, &str)) -> Result {
    match proposed(tx, accept)?.remove(id) {
        Some(open) => Err(open_proposal_error(code, noun, id, &open.proposal_id)),
        None => Ok(()),
    }
}

fn open_proposal_error(code: &'static str, noun: &str, id: &str, proposal: &str) -> ApiError {
    let message =
        format!("{noun} '{id}' cannot be removed while proposal {proposal} is open. Withdraw the proposal first.");
    ApiError::new(409, code, message)
}

/// Rejects the deletion of a contract that still has secrets, or has documents other than the `documents` being deleted
/// with it.
fn check_unused(tx: &mut Tx, contract: &str, documents: &BTreeSet<String>) -> Result {
    let mut found: Vec<String> = secrets::ids(tx, contract).into_iter().map(|id| format!("secret '{id}'")).collect();
    for table in [&MEMBER_DOCUMENT, &USER_DOCUMENT].into_iter().flat_map(|kind| [kind.drafts.name, kind.accepted.name])
    {
        for (id, record) in tx.entries(table) {
            let owner = RawObject::read(table, &record)?.get("contractId");
            let goes = table == MEMBER_DOCUMENT.drafts.name && documents.contains(&lossy(&id));
            if !goes && owner.is_some_and(|owner| owner == contract) {
                found.push(format!("document '{}'", lossy(&id)));
            }
        }
    }
    // An accepted document also has a draft, so it can appear twice.
    found.sort();
    found.dedup();
    if found.is_empty() {
        return Ok(());
    }
    let more = found.len().saturating_sub(MAX_LISTED_ITEMS);
    found.truncate(MAX_LISTED_ITEMS);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let message = format!(
        "Contract '{contract}' cannot be removed because it is still in use. A new contract with the same ID would \
         inherit {}{more}. Remove these first.",
        found.join(", ")
    );
    Err(ApiError::new(409, codes::CONTRACT_IN_USE, message))
}

/// Removes a draft, and records the caller as the author of this change.
fn remove(tx: &mut Tx, kind: &DraftKind, caller: &Caller, id: &str) -> Output {
    kind.drafts.remove(tx, id);
    kind.record_author(tx, caller, id);
    Output::empty()
}

#[cfg(test)]
mod tests;
