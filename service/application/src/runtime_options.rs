//! Runtime options for contracts, documents and the service. Some options are enabled and disabled by individual
//! principals, and others are set by a vote of the consortium.

use std::collections::BTreeMap;

use handler::{ApiError, Caller, Input, Output, Result, Table};
use kv::Tx;
use protocol::{
    codes,
    consent::{ConsentAction, ConsentItem},
    tables::{DOCUMENT_CONSENT, SERVICE_OPTIONS},
};
use serde_json::Value;

use crate::{
    attested::{AttestedContext, AttestedResult, ReleasedItem, authorise_or_verify, report_consent},
    authorisation::{Principal, PrincipalKind, authorise, authorise_write, require_active_member},
    countersigning,
    drafts::USER_DOCUMENT,
    inbox::stops,
    jobs::inputs::approval_obstacle,
    option_status::{self, EXECUTION, NOT_ACCEPTED, OptionStatus, StatusMap, StatusTable},
    principal::stored_approvers,
    records::{ACCEPTED_CONTRACTS, DocumentRecord},
    signed_consent::{self, SignedConsent},
    terms::{self, EffectiveTerms, departures},
    unconfirmed_members,
    withdrawals::{Grant, Precondition},
};

// Contract options. Any member can disable execution, whereas logging and telemetry are set by vote.

/// `POST /app/contracts/{contractId}/runtimeoptions/{option}/status`: returns a contract option's status to a clean
/// room, member or user. Reporting consent to a clean room is recorded in the ledger (D33).
///
/// # Errors
/// Any error from [`crate::authorise`]; for a caller without credentials, evidence errors, 401 (D12) or 400
/// `AttestationMissing`; 400 `InvalidOption`.
pub fn get_contract_option(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<OptionStatus> {
    let contract = input.param("contractId");
    let option = option_from_path(input);
    let verified = authorise_or_verify(tx, caller, input, contract, context)?;
    if ![EXECUTION, "logging", "telemetry"].contains(&option) {
        let message =
            format!("The option value {option} is invalid. Valid values are 'execution', 'logging' and 'telemetry'.");
        return Err(ApiError::bad_request(codes::INVALID_OPTION, message).into());
    }
    let status = option_status::consent_status(tx, contract, option, context.now())?;
    let output = Output::from_body(&status)?;
    let Some(request) = verified.filter(|_| status.is_enabled()) else {
        return Ok(output.into());
    };
    let last_change = option_status::last_consent_change(tx, contract, option);
    let item = ReleasedItem { kind: "consent", id: option, statements: &[], content: "" };
    Ok(report_consent(tx, context, &request, item, last_change, output)?)
}

/// `POST /app/contracts/{contractId}/runtimeoptions/{option}/enable`: grants the caller's consent to execute a
/// contract.
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17), `NotParty` or `ContractEnded`, 400 `InvalidOption`, `InvalidInput` or
/// `ContractNotAccepted`; 412 `PreconditionFailed` (D56). If the body is `{request}`, with the caller's signed consent:
/// 400 `ConsentInvalid` or 409 `ConsentReplayed`.
pub fn enable_contract(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    set_contract_status(tx, caller, input, true)
}

/// `POST /app/contracts/{contractId}/runtimeoptions/{option}/disable`: withdraws the caller's consent to execute a
/// contract.
///
/// # Errors
/// The same as [`enable_contract`], except that a withdrawal has no precondition, and ignores an unusable signature.
pub fn disable_contract(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    set_contract_status(tx, caller, input, false)
}

fn set_contract_status(tx: &mut Tx, caller: &Caller, input: &Input, enabled: bool) -> Result<Output> {
    require_active_member(tx, caller)?;
    let contract = input.param("contractId");
    let option = option_from_path(input);
    if option != EXECUTION {
        let message =
            format!("The option value {option} is invalid. Use proposals for options other than 'execution'.");
        return Err(ApiError::bad_request(codes::INVALID_OPTION, message));
    }
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        return Err(ApiError::bad_request(NOT_ACCEPTED.0, NOT_ACCEPTED.1));
    }
    check_terms(tx, contract, caller)?;
    let by = &caller.principal();
    if enabled {
        // Check the precondition against replaced contracts too, because a withdrawal of consent under a replaced
        // contract also applies to its successor.
        let lineage = terms::lineage(tx, contract)?;
        let grants = lineage.iter().map(|contract| {
            let what = format!("You withdrew your consent to contract {contract}");
            (Grant::Contract { contract, by }, what)
        });
        if !admit_consent(tx, caller, input, ConsentItem::Execution, grants)? {
            return Ok(Output::empty());
        }
    } else {
        Grant::Contract { contract, by }.record_withdrawal(tx);
        stops::record(tx, contract, None, input.now);
        signed_consent::record_withdrawal(tx, caller, input, ConsentItem::Execution, ConsentAction::Disable);
    }
    option_status::set_execution_consent(tx, contract, caller.principal(), enabled)?;
    let link = if enabled { None } else { countersigning::note_withdrawal(tx, caller, contract)? };
    Ok(countersigning::consent_response(link))
}

/// Checks a request to give consent against the caller's withdrawals of `grants`, and records its signature. Each grant
/// comes with the description of its withdrawal. Returns false for the retry of a signed request that is still in
/// effect, which must succeed without being applied again.
fn admit_consent<'a>(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    item: ConsentItem,
    grants: impl IntoIterator<Item = (Grant<'a>, String)>,
) -> Result<bool> {
    let signed = SignedConsent::from_body(tx, caller, input, item, ConsentAction::Enable)?;
    let precondition = Precondition::from_query(input)?.and_signed(signed.as_ref().map(SignedConsent::read_at));
    let mut last_withdrawal = None;
    for (grant, what) in grants {
        let withdrawal = grant.last_withdrawal(tx);
        precondition.require_after(tx, withdrawal)?;
        precondition.check(withdrawal, &what)?;
        last_withdrawal = last_withdrawal.max(withdrawal);
    }
    let Some(signed) = signed else { return Ok(true) };
    match signed.used_in(tx) {
        Some(used) if last_withdrawal > Some(used) => Err(signed_consent::replayed(used)),
        Some(_) => Ok(false),
        None => {
            signed.record(tx);
            Ok(true)
        }
    }
}

/// Rejects a consent change if the caller is not a party, or if the contract has been replaced, because consent then
/// belongs to the successor.
fn check_terms(tx: &mut Tx, contract: &str, caller: &Caller) -> Result {
    let in_force = EffectiveTerms::read(tx, contract)?;
    if let Some(successor) = in_force.replaced_by {
        let message = format!(
            "Contract '{contract}' was replaced by '{successor}'. Give or withdraw consent for that contract \
                 instead."
        );
        return Err(ApiError::forbidden(codes::CONTRACT_ENDED, message));
    }
    match in_force.terms.has_party(&caller.id) {
        Some(false) => {
            let mut error = terms::not_party(&caller.id, contract, "give or withdraw consent");
            error.message += " To stop the release of a secret or grant that you stored, delete it.";
            Err(error)
        }
        _ => Ok(()),
    }
}

/// Returns the option from the request path. The deprecated routes without an option (D29) mean `execution`.
fn option_from_path(input: &Input) -> &str {
    match input.param("option") {
        "" => EXECUTION,
        option => option,
    }
}

// Service options.

const OPTIONS: [&str; 6] = [
    "autoapprove-constitution-proposal",
    "autoapprove-jsapp-proposal",
    "autoapprove-deploymentspec-proposal",
    "autoapprove-deploymentinfo-proposal",
    "autoapprove-cleanroompolicy-proposal",
    "members-only-governance",
];

/// `POST /app/runtimeoptions/{option}/status`: returns the voted status of a service option.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidOption`.
pub fn get_service_option(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<OptionStatus>> {
    authorise(tx, caller)?;
    let option = input.param("option");
    if !OPTIONS.contains(&option) {
        return Err(ApiError::bad_request(codes::INVALID_OPTION, format!("Option '{option}' is not a valid value.")));
    }
    let status = option_status::voted(tx, SERVICE_OPTIONS, option)?;
    Output::from_body(&OptionStatus::voted(status, None))
}

// User document options, which any of the document's approvers can disable.

const OPTION_STATUS: StatusTable =
    StatusTable { table: Table::new(DOCUMENT_CONSENT), field: "serializedApproverToStatusMap" };

/// `POST /app/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/status`: returns a document
/// option's status to a clean room, member or user. Reporting consent to a clean room is recorded in the ledger (D33).
///
/// # Errors
/// Any error from [`crate::authorise`]; for a caller without credentials, evidence errors, 401 (D12) or 400
/// `AttestationMissing`; 400 `InvalidUserDocumentRuntimeOption` or `ContractIdMismatch`.
pub fn get_document_option(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<OptionStatus> {
    let document = input.param("documentId");
    let option = input.param("option");
    let contract = requested_contract(tx, input, document)?;
    let verified = authorise_or_verify(tx, caller, input, &contract, context)?;
    let status = document_status(tx, input, document, option)?;
    let output = Output::from_body(&status)?;
    let Some(request) = verified.filter(|_| status.is_enabled()) else {
        return Ok(output.into());
    };
    let last_change = OPTION_STATUS.table.written(tx, &document_key(document, option));
    let id = format!("{document}/{option}");
    let item = ReleasedItem { kind: "document-consent", id: &id, statements: &[], content: "" };
    Ok(report_consent(tx, context, &request, item, last_change, output)?)
}

/// Returns the contract whose policy a clean room must meet: the contract in the path or, for a deprecated route
/// without one (D29), the document's contract.
fn requested_contract(tx: &mut Tx, input: &Input, document: &str) -> Result<String> {
    match input.param("contractId") {
        "" => {
            let accepted = USER_DOCUMENT.accepted.get_or_default(tx, document)?;
            Ok(contract_of(&accepted).to_owned())
        }
        contract => Ok(contract.to_owned()),
    }
}

fn contract_of(accepted: &Value) -> &str {
    DocumentRecord::new(accepted).contract_id.unwrap_or_default()
}

fn document_status(tx: &mut Tx, input: &Input, document: &str, option: &str) -> Result<OptionStatus> {
    let Some(accepted) = USER_DOCUMENT.accepted.get(tx, document)? else {
        return Ok(OptionStatus::disabled(codes::USER_DOCUMENT_NOT_ACCEPTED, &not_accepted(document)));
    };
    check_option(option)?;
    check_contract(input.param("contractId"), &accepted)?;
    let successors = EffectiveTerms::read(tx, contract_of(&accepted))?.former_parties;
    let status = approvers_consent(tx, document, option, &successors)?;
    match document_obstacle(tx, document, &accepted, &successors)? {
        Some(why) => Ok(status.overruled_by(&why)),
        None => Ok(status),
    }
}

/// Returns one of a contract's accepted user documents, provided that its approvers consent to its use.
///
/// # Errors
/// 403 `UserDocumentNotAccepted` or `UserDocumentRuntimeOptionDisabled`, 400 `ContractIdMismatch`, 503
/// `ServiceResuming`.
pub(crate) fn require_document_consent(tx: &mut Tx, contract: &str, document: &str) -> Result<Value> {
    let Some(accepted) = USER_DOCUMENT.accepted.get(tx, document)? else {
        return Err(ApiError::forbidden(codes::USER_DOCUMENT_NOT_ACCEPTED, not_accepted(document)));
    };
    check_contract(contract, &accepted)?;
    let successors = EffectiveTerms::read(tx, contract_of(&accepted))?.former_parties;
    if let Some(why) = document_obstacle(tx, document, &accepted, &successors)? {
        return Err(why);
    }
    approvers_consent(tx, document, EXECUTION, &successors)?.require(codes::USER_DOCUMENT_RUNTIME_OPTION_DISABLED)?;
    Ok(accepted)
}

/// Returns whether `principal` is an approver of an accepted document and is not known to have withdrawn its consent.
pub(crate) fn approver_consents(tx: &mut Tx, document: &str, accepted: &Value, principal: &Principal) -> bool {
    let in_force = EffectiveTerms::read(tx, contract_of(accepted));
    let successors = in_force.map(|in_force| in_force.former_parties).unwrap_or_default();
    if !current_approvers(accepted, &successors).is_ok_and(|approvers| approvers.contains(principal)) {
        return false;
    }
    let Ok(mut statuses) = StatusMap::read(tx, &OPTION_STATUS, &document_key(document, EXECUTION)) else {
        return true;
    };
    statuses.transfer_to_successors(&successors);
    statuses.disabled().all(|approver| approver != *principal)
}

/// Maps a party's former ID to its current ID.
type Successors = BTreeMap<String, String>;

/// Returns the error that blocks the use of an accepted document regardless of consent, if an approver has departed, or
/// has yet to confirm a restart or recovery, or if a removal has ended a job's approval.
fn document_obstacle(
    tx: &mut Tx,
    document: &str,
    accepted: &Value,
    successors: &Successors,
) -> Result<Option<ApiError>> {
    if let Some(why) = approval_obstacle(tx, document, accepted) {
        return Ok(Some(why));
    }
    let approvers = current_approvers(accepted, successors)?;
    if let Some(why) =
        departures::document_obstacle(tx, document, &approvers, codes::USER_DOCUMENT_RUNTIME_OPTION_DISABLED)
    {
        return Ok(Some(why));
    }
    let is_approver = |member: &str| approvers.iter().any(|approver| approver.is_member(member));
    unconfirmed_members::obstacle(tx, &format!("UserDocument {document}"), is_approver)
}

/// Returns the status of a document option, which is enabled only if no approver's withdrawal counts.
fn approvers_consent(tx: &mut Tx, document: &str, option: &str, successors: &Successors) -> Result<OptionStatus> {
    let mut statuses = StatusMap::read(tx, &OPTION_STATUS, &document_key(document, option))?;
    statuses.transfer_to_successors(successors);
    let mut disabled_by: Vec<Principal> = statuses.disabled().collect();
    disabled_by.retain(|approver| departures::document_withdrawal_counts(tx, document, approver));
    let text = format!(
        "UserDocument runtime option '{option}' for document {document} has been disabled by the following approver(s)"
    );
    Ok(OptionStatus::unless_disabled(disabled_by, codes::USER_DOCUMENT_RUNTIME_OPTION_DISABLED, &text))
}

/// Returns an accepted document's approvers under their current IDs. A party whose ID has changed is an approver under
/// its new ID, so the documents that it approved stay usable and it can still withdraw consent.
fn current_approvers(accepted: &Value, successors: &Successors) -> Result<Vec<Principal>> {
    let mut approvers = stored_approvers(accepted)?;
    for approver in approvers.iter_mut().filter(|principal| principal.kind == PrincipalKind::Member) {
        if let Some(id) = successors.get(&approver.id) {
            approver.id.clone_from(id);
        }
    }
    Ok(approvers)
}

/// `POST /app/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/enable`: grants the caller's
/// consent to a document option.
///
/// # Errors
/// Any error from [`authorise_write`]; 400 `UserDocumentNotAccepted` or `ApproversNotFound`, 403
/// `NotUserDocumentApprover`, 400 `InvalidUserDocumentRuntimeOption` or `InvalidInput`; 412 `PreconditionFailed` (D56);
/// the errors for signed consent, as in [`enable_contract`].
pub fn enable_document(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    set_document_status(tx, caller, input, true)
}

/// `POST /app/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/disable`: withdraws the
/// caller's consent to a document option.
///
/// # Errors
/// The same as [`enable_document`], except that a withdrawal has no precondition, and ignores an unusable signature.
pub fn disable_document(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    set_document_status(tx, caller, input, false)
}

fn set_document_status(tx: &mut Tx, caller: &Caller, input: &Input, enabled: bool) -> Result<Output> {
    authorise_write(tx, caller)?;
    let document = input.param("documentId");
    let option = input.param("option");
    let Some(accepted) = USER_DOCUMENT.accepted.get(tx, document)? else {
        return Err(ApiError::bad_request(codes::USER_DOCUMENT_NOT_ACCEPTED, not_accepted(document)));
    };
    let successors = EffectiveTerms::read(tx, contract_of(&accepted))?.former_parties;
    let approvers = current_approvers(&accepted, &successors)?;
    let principal = caller.principal();
    if approvers.is_empty() {
        let message = "An accepted UserDocument must have its approvers set.";
        return Err(ApiError::bad_request(codes::APPROVERS_NOT_FOUND, message));
    }
    if !approvers.contains(&principal) {
        let message = "The caller is not an approver for this UserDocument.";
        return Err(ApiError::forbidden(codes::NOT_USER_DOCUMENT_APPROVER, message));
    }
    check_option(option)?;
    let by = &principal;
    let grant = Grant::Document { document, option, by };
    let item = ConsentItem::Document { document_id: document.to_owned(), option: option.to_owned() };
    let link = if enabled { None } else { countersigning::note_withdrawal(tx, caller, contract_of(&accepted))? };
    if enabled {
        let what = format!("You withdrew your consent to document {document}");
        if !admit_consent(tx, caller, input, item, [(grant, what)])? {
            return Ok(Output::empty());
        }
    } else {
        grant.record_withdrawal(tx);
        signed_consent::record_withdrawal(tx, caller, input, item, ConsentAction::Disable);
    }
    let key = document_key(document, option);
    let mut statuses = StatusMap::read(tx, &OPTION_STATUS, &key)?;
    statuses.set(principal, enabled);
    statuses.write(tx, &OPTION_STATUS, &key);
    Ok(countersigning::consent_response(link))
}

/// Returns the table key for a document option's status map. Option names contain no underscore, so the last underscore
/// separates the document ID from the option.
fn document_key(document: &str, option: &str) -> String {
    format!("{document}_{option}")
}

fn not_accepted(document: &str) -> String {
    format!("UserDocument {document} does not exist or has not been accepted.")
}

fn check_option(option: &str) -> Result {
    if ["execution", "telemetry"].contains(&option) {
        return Ok(());
    }
    let message = "UserDocument runtime option must be either 'execution' or 'telemetry'.";
    Err(ApiError::bad_request(codes::INVALID_USER_DOCUMENT_RUNTIME_OPTION, message))
}

/// Rejects a request whose path specifies a contract other than the document's contract. Deprecated routes have no
/// contract ID (D29).
fn check_contract(requested: &str, accepted: &Value) -> Result {
    let contract = contract_of(accepted);
    if contract == requested || requested.is_empty() {
        return Ok(());
    }
    let message = format!(
        "The contractId value specified in the URL {requested} and that in the UserDocument {contract} don't match."
    );
    Err(ApiError::bad_request(codes::CONTRACT_ID_MISMATCH, message))
}

#[cfg(test)]
mod tests;
