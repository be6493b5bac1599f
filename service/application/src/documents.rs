//! Endpoints for member documents and user documents, which are attached to contracts.

use handler::{
    ApiError, Caller, Input, Nullable, Output, Request, Result, StoredJson, UncheckedField,
    paging::{ListOrder, PageFields, Paging, Position, Selection},
    to_js_text, typed_to_js_text,
};
use kv::Tx;
use protocol::{
    Approver,
    api::{ContractState, JobRejection, UserVote},
    codes,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{
    attested::{AttestedContext, AttestedRequest, AttestedResult, release_public},
    authorisation::{authorise, authorise_write, require_active_member},
    drafts::{CONTRACT, DraftKind, MEMBER_DOCUMENT, USER_DOCUMENT, VotedKind, VotedResource},
    history::{encode_url_component, invalid_query_value},
    principal::approvers,
    proposals, queries,
    records::{self, DocumentRecord, RawObject, UserAction, UserProposalRecord, invalid},
    schemas::Labels,
    table_documents::NewDocument,
    user_proposals::{open_proposal_for, rejections},
};

/// Total size of the labels after which a page of user documents ends early, in bytes. Authors choose the labels, so a
/// limit on the number of documents alone would not bound the response.
const MAX_PAGE_LABEL_BYTES: usize = 1 << 20;

// Member documents. Like contracts, they start as drafts and are accepted by a vote of the consortium.
//
// A document belongs to one contract, but its ID is unique across the service. The contract ID in the path is therefore
// ignored, except in clean room requests.

const VOTED: VotedKind<MemberDocument> = VotedKind {
    kind: MEMBER_DOCUMENT,
    action: proposals::MEMBER_DOCUMENT,
    content: |record| MemberDocument { contract_id: record.stored("contractId"), data: record.stored("data") },
};

/// A member document.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberDocument {
    #[serde(skip_serializing_if = "Option::is_none")]
    contract_id: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<StoredJson>,
}

/// A new or updated draft of a member document.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberDocumentDraft {
    contract_id: UncheckedField<String>,
    /// Any JSON value except null, false, 0 or an empty string.
    data: UncheckedField,
    /// The version that you last read, as `<view>.<seqno>`. Required when updating an existing draft.
    version: Option<UncheckedField<String>>,
}

/// A document ID.
#[derive(Debug, Serialize, JsonSchema)]
pub struct DocumentId {
    id: String,
}

/// `PUT /app/contracts/{contractId}/memberdocuments/{documentId}`: writes a draft.
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17), 405 `DocumentAlreadyAccepted`, 400 `InvalidInput` (D4), `ContractIdMissing` or
/// `DataMissing`, 404 `ContractNotFound`, 409 `DocumentAlreadyExists`, 412 `PreconditionFailed`.
pub fn put_member_document(tx: &mut Tx, caller: &Caller, request: Request<'_, MemberDocumentDraft>) -> Result<Output> {
    require_active_member(tx, caller)?;
    let id = request.param("documentId");
    MEMBER_DOCUMENT.check_changeable(tx, id)?;
    let body = request.read()?;
    let contract = check_content(tx, &body.contract_id, &body.data, "document")?;
    let draft = json!({ "contractId": contract, "data": body.data.into_value() });
    MEMBER_DOCUMENT.put(tx, caller, id, body.version.as_deref(), &draft)
}

/// `POST /app/contracts/{contractId}/memberdocuments/{documentId}`: returns a member document in its current state:
/// accepted, proposed or draft.
///
/// # Errors
/// Any error from [`authorise`]; 404 `DocumentNotFound`.
pub fn get_member_document(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
) -> Result<Output<VotedResource<MemberDocument>>> {
    authorise(tx, caller)?;
    VOTED.get(tx, input.param("documentId"))
}

/// `POST /app/contracts/{contractId}/memberdocuments/accepted/{documentId}`: returns one of the contract's accepted
/// member documents, wrapped for a clean room that meets the contract's policy.
///
/// # Errors
/// Any error from [`accepted_document`].
pub fn get_accepted_member_document(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult {
    accepted_document(tx, (caller, input, context), MEMBER_DOCUMENT.unknown.0, "document", |tx, id| {
        VOTED.accepted(tx, id)
    })
}

/// `GET /app/contracts/{contractId}/memberdocuments?limit=&after=&ids=`: lists the IDs of the member documents, across
/// all contracts. The body is an array, so the path of the next page is in the `link` header (RFC 8288).
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter.
pub fn list_member_documents(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<Vec<DocumentId>>> {
    authorise(tx, caller)?;
    let (paging, Selection { ids, last }) = select_documents(tx, input, &MEMBER_DOCUMENT)?;
    let output = Output::from_body(&ids.into_iter().map(|id| DocumentId { id }).collect())?;
    let page = paging.fields(None, last.as_ref(), &list_path(input, "memberdocuments"), "");
    Ok(match page.next_link {
        Some(link) => output.with_header("link", format!("<{link}>; rel=\"next\"")),
        None => output,
    })
}

// User documents. Members and users draft them, and each document is accepted by its own approvers.
//
// If a draft lists approvers, its proposal must list the same approvers (D13). As with member documents, the contract
// ID in the path is ignored, except in clean room requests.

/// A new or updated draft of a user document.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserDocumentDraft {
    contract_id: UncheckedField<String>,
    /// Any JSON value except null, false, 0 or an empty string.
    data: UncheckedField,
    /// The version that you last read, as `<view>.<seqno>`. Required when updating an existing draft.
    version: Option<UncheckedField<String>>,
    #[serde(default, deserialize_with = "UncheckedField::or_null")]
    labels: Option<UncheckedField<Nullable<Labels>>>,
    /// The document's approvers. If omitted, the proposer specifies them.
    #[serde(default, deserialize_with = "UncheckedField::or_null")]
    approvers: Option<UncheckedField<Nullable<Vec<Approver>>>>,
}

/// A user document.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum UserDocument {
    /// The accepted document.
    Accepted(AcceptedUserDocument),
    /// The proposed document.
    Proposed(ProposedUserDocument),
    /// The draft.
    Draft(DraftedUserDocument),
}

/// An accepted user document.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AcceptedUserDocument {
    id: String,
    /// The transaction that accepted the document, as `<view>.<seqno>`.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    state: ContractState,
    #[serde(skip_serializing_if = "Option::is_none")]
    contract_id: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    approvers: Option<StoredJson<Nullable<Vec<Approver>>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<StoredJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<StoredJson<Nullable<Labels>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proposal_id: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proposer_id: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    final_votes: Option<StoredJson<Vec<UserVote>>>,
    /// The IDs of the members that signed their approvals. Omitted if no approval is signed.
    #[serde(skip_serializing_if = "Option::is_none")]
    signed_by: Option<StoredJson<Vec<String>>>,
}

/// A proposed user document.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProposedUserDocument {
    id: String,
    state: ContractState,
    #[serde(skip_serializing_if = "Option::is_none")]
    contract_id: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<StoredJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<StoredJson<Nullable<Labels>>>,
    /// The version of the proposed draft.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    approvers: Option<StoredJson<Vec<Approver>>>,
    proposal_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    proposer_id: Option<StoredJson<String>>,
}

/// A draft.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DraftedUserDocument {
    id: String,
    state: ContractState,
    /// The transaction that wrote the draft, as `<view>.<seqno>`. Updates must specify this version.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    contract_id: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<StoredJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<StoredJson<Nullable<Labels>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    approvers: Option<StoredJson<Nullable<Vec<Approver>>>>,
    /// Always empty.
    proposal_id: String,
    /// Always empty.
    proposer_id: String,
    /// Present if the document is a job or a query, and an approver has rejected this version of the draft.
    #[serde(skip_serializing_if = "Option::is_none")]
    rejection: Option<JobRejection>,
}

/// A list of document IDs and labels.
#[derive(Debug, Serialize, JsonSchema)]
pub struct UserDocuments {
    value: Vec<LabelledDocument>,
    #[serde(flatten)]
    page: PageFields,
}

/// A document's ID and labels.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LabelledDocument {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<StoredJson<Nullable<Labels>>>,
}

/// `PUT /app/contracts/{contractId}/userdocuments/{documentId}`: writes a draft.
///
/// # Errors
/// Any error from [`authorise_write`]; 405 `UserDocumentAlreadyAccepted`, 400 `InvalidInput` (D4), `ContractIdMissing`
/// or `DataMissing`, 403 `NotParty` or `DocumentIdReserved`, 404 `ContractNotFound`, 409 `UserDocumentAlreadyExists`,
/// 412 `PreconditionFailed`; the errors for an invalid analysis or job.
pub fn put_user_document(tx: &mut Tx, caller: &Caller, request: Request<'_, UserDocumentDraft>) -> Result<Output> {
    authorise_write(tx, caller)?;
    let id = request.param("documentId");
    USER_DOCUMENT.check_changeable(tx, id)?;
    let body = request.read()?;
    let contract = check_content(tx, &body.contract_id, &body.data, "UserDocument")?;
    let named = match &body.approvers {
        Some(list) if !list.is_null() => approvers(list)?,
        _ => Vec::new(),
    };
    let new = NewDocument { id, contract, data: &body.data, approvers: &named };
    queries::check_new_document(tx, caller, &new)?;
    let mut draft =
        Map::from_iter([("contractId".to_owned(), contract.into()), ("data".to_owned(), body.data.into_value())]);
    if let Some(labels) = body.labels {
        check_labels(&labels)?;
        draft.insert("labels".into(), labels.into_value());
    }
    if let Some(list) = body.approvers {
        draft.insert("approvers".into(), list.into_value());
    }
    USER_DOCUMENT.put(tx, caller, id, body.version.as_deref(), &draft.into())
}

/// `POST /app/contracts/{contractId}/userdocuments/{documentId}`: returns a user document in its current state:
/// accepted, proposed or draft.
///
/// # Errors
/// Any error from [`authorise`]; 404 `UserDocumentNotFound`.
pub fn get_user_document(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<UserDocument>> {
    authorise(tx, caller)?;
    let id = input.param("documentId");
    if let Some(accepted) = read_accepted_user_document(tx, id)? {
        return Output::from_body(&UserDocument::Accepted(accepted));
    }
    if let Some(proposed) = read_proposed_user_document(tx, id)? {
        return Output::from_body(&UserDocument::Proposed(proposed));
    }
    let draft = read_user_document_draft(tx, id)?.ok_or_else(|| USER_DOCUMENT.not_found())?;
    Output::from_body(&UserDocument::Draft(draft))
}

/// `POST /app/contracts/{contractId}/userdocuments/accepted/{documentId}`: returns one of the contract's accepted user
/// documents, wrapped for a clean room that meets the contract's policy.
///
/// # Errors
/// The same as for member documents, except that the 404 code is `UserDocumentNotFound`.
pub fn get_accepted_user_document(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult {
    accepted_document(
        tx,
        (caller, input, context),
        USER_DOCUMENT.unknown.0,
        "UserDocument",
        read_accepted_user_document,
    )
}

/// `GET /app/contracts/{contractId}/userdocuments?labelSelector=a:b,c:d&limit=&after=&ids=`: lists the user documents,
/// across all contracts, that have every label in the selector. `limit` counts the documents that are examined, so a
/// page can be short or empty although more pages follow.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidParameter` or `InvalidQueryParameterValue`.
pub fn list_user_documents(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<UserDocuments>> {
    authorise(tx, caller)?;
    let selector_text = input.query.get("labelSelector");
    let selector = selector_text.map(LabelSelector::parse).transpose()?;
    let (paging, Selection { ids, mut last }) = select_documents(tx, input, &USER_DOCUMENT)?;
    let mut value = Vec::new();
    let mut label_bytes = 0;
    for id in ids {
        let record = [USER_DOCUMENT.accepted.name, USER_DOCUMENT.drafts.name]
            .iter()
            .find_map(|table| Some((*table, tx.get(table, &id)?)));
        let Some((table, record)) = record else { continue };
        let record = RawObject::read(table, &record)?;
        if selector.as_ref().is_some_and(|selector| !selector.matches(record.get("labels").as_ref())) {
            continue;
        }
        let position = Position::of_id(id.as_bytes());
        let labels = record.stored("labels");
        value.push(LabelledDocument { id, labels });
        label_bytes += record.size("labels");
        if paging.has_limit() && paging.ids.is_none() && label_bytes > MAX_PAGE_LABEL_BYTES {
            last = Some(position);
            break;
        }
    }
    // The selector has been decoded, so a percent sign in it must be escaped again.
    let filter =
        selector_text.map(|text| format!("&labelSelector={}", encode_url_component(&text.replace('%', "%25"))));
    let path = list_path(input, "userdocuments");
    let page = paging.fields(None, last.as_ref(), &path, &filter.unwrap_or_default());
    Output::from_body(&UserDocuments { value, page })
}

fn read_accepted_user_document(tx: &mut Tx, id: &str) -> Result<Option<AcceptedUserDocument>> {
    let Some(record) = tx.get(USER_DOCUMENT.accepted.name, id) else {
        return Ok(None);
    };
    let record = RawObject::read(USER_DOCUMENT.accepted.name, &record)?;
    Ok(Some(AcceptedUserDocument {
        id: id.to_owned(),
        version: records::version(tx, &USER_DOCUMENT.accepted, id),
        state: ContractState::Accepted,
        contract_id: record.stored("contractId"),
        approvers: record.stored("approvers"),
        data: record.stored("data"),
        labels: record.stored("labels"),
        proposal_id: record.stored("proposalId"),
        proposer_id: record.stored("proposerId"),
        final_votes: record.stored("finalVotes"),
        signed_by: record.stored("signedBy"),
    }))
}

fn read_proposed_user_document(tx: &mut Tx, id: &str) -> Result<Option<ProposedUserDocument>> {
    let Some(proposal) = open_proposal_for(tx, id)? else {
        return Ok(None);
    };
    let document = RawObject::from(proposal.document());
    Ok(Some(ProposedUserDocument {
        id: id.to_owned(),
        state: ContractState::Proposed,
        contract_id: document.stored("contractId"),
        data: document.stored("data"),
        labels: document.stored("labels"),
        version: document.stored("version"),
        approvers: UserAction::new(&proposal.action).approvers.map(StoredJson::from),
        proposer_id: UserProposalRecord::new(&proposal.info).proposer_id.map(StoredJson::from),
        proposal_id: proposal.id,
    }))
}

fn read_user_document_draft(tx: &mut Tx, id: &str) -> Result<Option<DraftedUserDocument>> {
    let Some(record) = tx.get(USER_DOCUMENT.drafts.name, id) else {
        return Ok(None);
    };
    let record = RawObject::read(USER_DOCUMENT.drafts.name, &record)?;
    Ok(Some(DraftedUserDocument {
        id: id.to_owned(),
        state: ContractState::Draft,
        version: records::version(tx, &USER_DOCUMENT.drafts, id),
        contract_id: record.stored("contractId"),
        data: record.stored("data"),
        labels: record.stored("labels"),
        approvers: record.stored("approvers"),
        proposal_id: String::new(),
        proposer_id: String::new(),
        rejection: rejections::find(tx, id)?,
    }))
}

// Code shared by member documents and user documents.

/// Selects the drafts and accepted documents that a list request asks for.
///
/// # Errors
/// 400 `InvalidQueryParameterValue`, identifying the parameter.
fn select_documents(tx: &mut Tx, input: &Input, kind: &DraftKind) -> Result<(Paging, Selection)> {
    let paging = Paging::parse(input)?;
    if paging.order != ListOrder::Id {
        return Err(invalid_query_value("order must be id, because documents are listed by ID"));
    }
    let selection = paging.select_by_id(tx, &[kind.drafts.name, kind.accepted.name]);
    Ok((paging, selection))
}

/// Returns the path of a document list in the form that the request used. The deprecated form has no contract ID.
fn list_path(input: &Input, list: &str) -> String {
    match input.param("contractId") {
        "" => format!("/app/{list}"),
        contract => format!("/app/contracts/{}/{list}", encode_url_component(contract)),
    }
}

/// Returns an accepted document, wrapped for one of its contract's clean rooms. No key release record is written,
/// because documents are public in the ledger. `noun` is the word used for the document in error messages.
///
/// # Errors
/// Evidence errors; 400 `EncryptionMissing`; 404 with the code `unknown`; 400 `ContractIdMismatch`.
fn accepted_document<D: Serialize>(
    tx: &mut Tx,
    (caller, input, context): (&Caller, &Input, &AttestedContext),
    unknown: &'static str,
    noun: &str,
    lookup: impl Fn(&mut Tx, &str) -> Result<Option<D>>,
) -> AttestedResult {
    let request = AttestedRequest::read(caller, input)?;
    request.require_encryption_key()?;
    let contract = input.param("contractId");
    let id = input.param("documentId");
    let verified = request.verify(tx, context, contract, None)?;
    let Some(document) = lookup(tx, id)? else {
        let message = "A document with the specified id was not found or has not been accepted.";
        return Err(ApiError::not_found(unknown, message).into());
    };
    let document = typed_to_js_text(&document)?;
    let fields: Value = serde_json::from_str(&document).map_err(|why| records::invalid_record(noun, why))?;
    let owner = DocumentRecord::new(&fields).contract_id.unwrap_or_default();
    if owner != contract {
        let message =
            format!("The contractId value specified in the URL {contract} and that in the {noun} {owner} don't match.");
        return Err(ApiError::bad_request(codes::CONTRACT_ID_MISMATCH, message).into());
    }
    release_public(tx, context, &verified, document)
}

/// Validates a document draft's contract ID and data, and returns the contract ID. The contract must have a draft.
/// `noun` is the word used for the document in error messages.
///
/// # Errors
/// 400 `ContractIdMissing`, `DataMissing` or `InvalidInput`, 404 `ContractNotFound`.
fn check_content<'a>(
    tx: &mut Tx,
    contract: &'a UncheckedField<String>,
    data: &UncheckedField,
    noun: &str,
) -> Result<&'a str> {
    let Some(contract) = contract.truthy() else {
        let message = format!("ContractId must be specified in {noun} payload.");
        return Err(ApiError::bad_request(codes::CONTRACT_ID_MISSING, message));
    };
    if data.truthy().is_none() {
        let message = format!("data key must be present in {noun} payload.");
        return Err(ApiError::bad_request(codes::DATA_MISSING, message));
    }
    let contract = records::text(contract, "contractId")?;
    if !CONTRACT.drafts.has(tx, contract) {
        return Err(CONTRACT.not_found());
    }
    Ok(contract)
}

// User document labels.

/// Checks that `labels` is an object of strings, numbers and booleans, or is null (no labels).
///
/// # Errors
/// 400 `InvalidInput`, identifying the label.
fn check_labels(labels: &Value) -> Result {
    let Some(labels) = labels.as_object() else {
        return if labels.is_null() {
            Ok(())
        } else {
            Err(invalid("labels must be an object that maps names to values."))
        };
    };
    let plain = |value: &Value| value.is_string() || value.is_number() || value.is_boolean();
    match labels.iter().find(|(_, value)| !plain(value)) {
        Some((name, _)) => Err(invalid(format!("The label {name} must be a string, a number or a boolean."))),
        None => Ok(()),
    }
}

/// The labels that a document must have, parsed from comma-separated `name:value` pairs.
struct LabelSelector(Vec<(String, String)>);

impl LabelSelector {
    /// Parses a selector.
    ///
    /// # Errors
    /// 400 `InvalidParameter`.
    fn parse(text: &str) -> Result<Self> {
        let labels: Option<Vec<_>> = text.split(',').map(parse_label).collect();
        labels.map(Self).ok_or_else(|| {
            let message = "labelSelector query parameter must be of the form labelName:labelValue.";
            ApiError::bad_request(codes::INVALID_PARAMETER, message)
        })
    }

    fn matches(&self, labels: Option<&Value>) -> bool {
        let has = |(name, value): &(String, String)| match labels.and_then(|labels| labels.get(name)) {
            Some(Value::String(label)) => label == value,
            Some(label) => to_js_text(label) == *value,
            None => false,
        };
        self.0.iter().all(has)
    }
}

fn parse_label(part: &str) -> Option<(String, String)> {
    let (name, value) = part.split_once(':')?;
    let name = name.trim();
    let value = value.trim();
    let whole = !name.is_empty() && !value.is_empty() && !value.contains(':');
    whole.then(|| (name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests;
