//! Drafts of contracts and documents. Several authors can edit a draft until a proposal accepts its content. The draft
//! remains stored alongside the accepted content.

mod removal;

use std::collections::BTreeSet;

use handler::{ApiError, Caller, Output, Result, StoredJson, Table, UncheckedField, is_truthy};
use kv::Tx;
use protocol::{
    api::{ContractState, Vote},
    codes,
    tables::{ACCEPTED_MEMBER_DOCUMENTS, ACCEPTED_USER_DOCUMENTS},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    authorisation::Principal,
    proposals::{AcceptAction, proposed},
    records::{self, ACCEPTED_CONTRACTS, CONTRACTS, RawObject},
    terms::Terms,
};
pub use removal::{delete_contract, delete_member_document, delete_user_document};

const PRECONDITION_FAILED: &str = "The operation specified a version that is different from the version available at the \
    server, that is, an optimistic concurrency error. Retry the request after reading the latest version of the resource \
    and updating the version on the request.";

/// Describes a kind of resource that has drafts: its tables, and its error codes and messages.
pub(crate) struct DraftKind {
    pub(crate) noun: &'static str,
    /// Table that maps an ID to its draft.
    pub(crate) drafts: Table,
    /// Table that maps an ID to its accepted content.
    pub(crate) accepted: Table,
    /// Table that holds the author of the most recently written draft. The ledger records each author in the
    /// transaction that wrote the draft (D13), so the state does not need to keep them all.
    pub(crate) authors: Table,
    /// Error code for an update to an existing draft that does not specify a version.
    pub(crate) exists: &'static str,
    /// Error code and message for an attempt to change an accepted resource.
    is_accepted: (&'static str, &'static str),
    /// Error code and message for an unknown ID.
    pub(crate) unknown: (&'static str, &'static str),
}

pub(crate) const CONTRACT: DraftKind = DraftKind {
    noun: "contract",
    drafts: Table::new(CONTRACTS),
    accepted: Table::new(ACCEPTED_CONTRACTS),
    authors: Table::new("public:cgs.authors.contracts"),
    exists: codes::CONTRACT_ALREADY_EXISTS,
    is_accepted: (codes::CONTRACT_ALREADY_ACCEPTED, "An accepted contract cannot be changed."),
    unknown: (codes::CONTRACT_NOT_FOUND, "A contract with the specified id was not found."),
};

pub(crate) const MEMBER_DOCUMENT: DraftKind = DraftKind {
    noun: "document",
    drafts: Table::new("public:documents"),
    accepted: Table::new(ACCEPTED_MEMBER_DOCUMENTS),
    authors: Table::new("public:cgs.authors.documents"),
    exists: codes::DOCUMENT_ALREADY_EXISTS,
    is_accepted: (codes::DOCUMENT_ALREADY_ACCEPTED, "An accepted document cannot be changed."),
    unknown: (codes::DOCUMENT_NOT_FOUND, "A document with the specified id was not found."),
};

pub(crate) const USER_DOCUMENT: DraftKind = DraftKind {
    noun: "document",
    drafts: Table::new("public:user_documents"),
    accepted: Table::new(ACCEPTED_USER_DOCUMENTS),
    authors: Table::new("public:cgs.authors.user_documents"),
    exists: codes::USER_DOCUMENT_ALREADY_EXISTS,
    is_accepted: (codes::USER_DOCUMENT_ALREADY_ACCEPTED, "The specified document has already been accepted."),
    unknown: (codes::USER_DOCUMENT_NOT_FOUND, "A document with the specified id was not found."),
};

impl DraftKind {
    /// Rejects changes to a contract or document that has already been accepted.
    ///
    /// # Errors
    /// 405 with this resource kind's error code.
    pub(crate) fn check_changeable(&self, tx: &mut Tx, id: &str) -> Result {
        let (code, message) = self.is_accepted;
        if self.accepted.has(tx, id) { Err(ApiError::new(405, code, message)) } else { Ok(()) }
    }

    /// Writes a draft and records its author. If a draft already exists, `read` must be its current version.
    ///
    /// # Errors
    /// 409 with this resource kind's error code; 412 `PreconditionFailed`.
    pub(crate) fn put(
        &self,
        tx: &mut Tx,
        caller: &Caller,
        id: &str,
        read: Option<&Value>,
        draft: &Value,
    ) -> Result<Output> {
        if let Some(current) = records::version(tx, &self.drafts, id) {
            let Some(read) = read.filter(|version| is_truthy(version)) else {
                return Err(self.already_exists());
            };
            check_version(read, &current)?;
        }
        self.drafts.put(tx, id, draft);
        self.record_author(tx, caller, id);
        Ok(Output::empty())
    }

    fn record_author(&self, tx: &mut Tx, caller: &Caller, draft: &str) {
        let Principal { id, kind } = caller.principal();
        let author = json!({ "draftId": draft, "id": id, "idType": kind });
        self.authors.put_single(tx, &author);
    }

    /// Returns the IDs of all drafts and accepted resources.
    pub(crate) fn ids(&self, tx: &mut Tx) -> BTreeSet<String> {
        let mut all = ids(tx, self.drafts.name);
        all.extend(ids(tx, self.accepted.name));
        all
    }

    pub(crate) fn not_found(&self) -> ApiError {
        ApiError::not_found(self.unknown.0, self.unknown.1)
    }

    fn already_exists(&self) -> ApiError {
        let noun = self.noun;
        let message = format!(
            "The specified {noun} already exists. If the intent was to update the existing {noun} then retry the request \
             after reading the latest version of the resource and setting the version on the request."
        );
        ApiError::new(409, self.exists, message)
    }
}

/// A new or updated draft of a contract.
#[derive(Deserialize, JsonSchema)]
pub struct ContractDraft {
    /// Any JSON value except null, false, 0 or an empty string.
    pub(crate) data: UncheckedField,
    pub(crate) terms: Option<UncheckedField<Terms>>,
    /// The version that you last read, as `<view>.<seqno>`. Required when updating an existing draft.
    pub(crate) version: Option<UncheckedField<String>>,
}

// The type parameter `C` holds the fields that are specific to contracts or to documents.
/// A contract or document that the consortium accepts by vote.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "{C}")]
pub enum VotedResource<C> {
    /// The accepted version.
    Accepted(AcceptedResource<C>),
    /// The proposed version.
    Proposed(ProposedResource<C>),
    /// The draft.
    Draft(Draft<C>),
}

/// An accepted contract or document.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Accepted{C}")]
pub struct AcceptedResource<C> {
    id: String,
    /// The transaction that accepted it, as `<view>.<seqno>`.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    state: ContractState,
    #[serde(flatten)]
    content: C,
    #[serde(skip_serializing_if = "Option::is_none")]
    proposal_id: Option<StoredJson<String>>,
    /// The votes, sorted by member ID.
    final_votes: Vec<Vote>,
}

/// A proposed contract or document.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Proposed{C}")]
pub struct ProposedResource<C> {
    id: String,
    state: ContractState,
    #[serde(flatten)]
    content: C,
    /// The version of the proposed draft.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<StoredJson<String>>,
    proposal_id: String,
}

/// A draft.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Drafted{C}")]
pub struct Draft<C> {
    id: String,
    state: ContractState,
    /// The transaction that wrote the draft, as `<view>.<seqno>`. Updates must specify this version.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    #[serde(flatten)]
    content: C,
    /// Always empty.
    proposal_id: String,
}

/// A kind of resource that the consortium accepts by voting on a proposal.
pub(crate) struct VotedKind<C> {
    pub(crate) kind: DraftKind,
    pub(crate) action: AcceptAction,
    /// Extracts the fields that are specific to this kind of resource from its record.
    pub(crate) content: fn(&RawObject<'_>) -> C,
}

impl<C: Serialize> VotedKind<C> {
    /// Returns the accepted resource if there is one, otherwise the proposed resource, otherwise the draft.
    ///
    /// # Errors
    /// 404 with this resource kind's error code.
    pub(crate) fn get(&self, tx: &mut Tx, id: &str) -> Result<Output<VotedResource<C>>> {
        if let Some(accepted) = self.accepted(tx, id)? {
            return Output::from_body(&VotedResource::Accepted(accepted));
        }
        if let Some(proposed) = self.proposed(tx, id)? {
            return Output::from_body(&VotedResource::Proposed(proposed));
        }
        let draft = self.draft(tx, id)?.ok_or_else(|| self.kind.not_found())?;
        Output::from_body(&VotedResource::Draft(draft))
    }

    /// Returns the accepted resource, or `None` if it has not been accepted.
    pub(crate) fn accepted(&self, tx: &mut Tx, id: &str) -> Result<Option<AcceptedResource<C>>> {
        let Some(record) = tx.get(self.kind.accepted.name, id) else {
            return Ok(None);
        };
        let record = RawObject::read(self.kind.accepted.name, &record)?;
        Ok(Some(AcceptedResource {
            id: id.to_owned(),
            version: records::version(tx, &self.kind.accepted, id),
            state: ContractState::Accepted,
            content: (self.content)(&record),
            proposal_id: record.stored("proposalId"),
            final_votes: final_votes(&record),
        }))
    }

    fn proposed(&self, tx: &mut Tx, id: &str) -> Result<Option<ProposedResource<C>>> {
        let Some(proposed) = proposed(tx, self.action)?.remove(id) else {
            return Ok(None);
        };
        let content = RawObject::from(&proposed.content);
        Ok(Some(ProposedResource {
            id: id.to_owned(),
            state: ContractState::Proposed,
            content: (self.content)(&content),
            version: content.stored("version"),
            proposal_id: proposed.proposal_id,
        }))
    }

    fn draft(&self, tx: &mut Tx, id: &str) -> Result<Option<Draft<C>>> {
        let Some(record) = tx.get(self.kind.drafts.name, id) else {
            return Ok(None);
        };
        let record = RawObject::read(self.kind.drafts.name, &record)?;
        Ok(Some(Draft {
            id: id.to_owned(),
            state: ContractState::Draft,
            version: records::version(tx, &self.kind.drafts, id),
            content: (self.content)(&record),
            proposal_id: String::new(),
        }))
    }
}

/// Checks that the version sent by the client, `read`, equals `current`. A numeric version is compared by its
/// JavaScript string form.
///
/// # Errors
/// 412 `PreconditionFailed`.
pub(crate) fn check_version(read: &Value, current: &str) -> Result {
    let matches = match read {
        Value::String(read) => read == current,
        Value::Number(read) => read.to_string() == current,
        _ => false,
    };
    if matches { Ok(()) } else { Err(ApiError::new(412, codes::PRECONDITION_FAILED, PRECONDITION_FAILED)) }
}

/// Returns a table's keys as strings.
pub(crate) fn ids(tx: &mut Tx, table: &str) -> BTreeSet<String> {
    tx.text_keys(table).into_iter().collect()
}

/// Returns the final votes on an accepted resource, sorted by member ID.
fn final_votes(record: &RawObject<'_>) -> Vec<Vote> {
    let votes = record.get("finalVotes").unwrap_or_default();
    let mut votes: Vec<(&String, &Value)> = votes.as_object().into_iter().flatten().collect();
    votes.sort_by_key(|(member, _)| *member);
    votes.into_iter().map(|(member, vote)| Vote { member_id: member.clone(), vote: *vote == true }).collect()
}
