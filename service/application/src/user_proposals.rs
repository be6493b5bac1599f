//! Proposals to accept a user document. Any caller with write access can make one, and the approvers that it lists
//! decide on it.
//!
//! A proposal is accepted once all approvers have accepted it, and is rejected by a single rejection. It refers to a
//! specific version of a stored draft, and must list the same approvers as the draft if the draft has any (D13). The
//! decision does not wait for approvers that were members or users when the proposal was made but have since been
//! removed. A job is different, because it needs a signed ballot from every approver (D59).

pub mod audit;
mod ballots;
pub(crate) mod rejections;

use handler::{
    ApiError, Caller, Input, Nullable, Output, Request, Result, StoredJson, Table, UncheckedField, is_truthy,
    to_js_text,
};
use kv::Tx;
use protocol::{
    Approver, action_names,
    api::{self, UserVote},
    codes,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    authorisation::{Principal, authorise, authorise_write},
    drafts::{USER_DOCUMENT, check_version},
    format_level::has_level,
    jobs,
    principal::{approvers, stored_approvers},
    queries,
    records::{self, BallotRecord, DocumentRecord, UserAction, UserActionArguments, UserProposalRecord, invalid},
    schemas::Labels,
    table_documents::NewDocument,
};
pub(crate) use ballots::awaiting;
pub use ballots::{UserBallot, reconsider, submit_ballot};

/// Maps a proposal ID to the proposal as it was submitted, `{actions:[…]}`.
pub(crate) const PROPOSALS: &str = "public:user_proposals";

/// Maps a proposal ID to its status record, `{proposerId, proposerIdType, state, ballots:[{approverId, approverIdType,
/// ballot, request?, reason?}], present:[{approverId, approverIdType}], isProject?}`. `request` is a member's signed
/// ballot, in base64. `present` lists the approvers that were registered members or users when the proposal was
/// made.
pub(crate) const PROPOSALS_INFO: &str = "public:user_proposals_info";

const BODIES: Table = Table::new(PROPOSALS);
pub(crate) const STATES: Table = Table::new(PROPOSALS_INFO);

/// Maps a document ID to the ID of its Open proposal. This is only an index. The proposal records are authoritative.
const OPEN_PROPOSALS: &str = "public:cgs.open_user_proposals";

const OPEN: &str = "Open";

/// A proposal to accept a user document. It is stored exactly as sent.
#[derive(JsonSchema)]
pub struct NewUserProposal {
    /// The kind of proposal.
    #[schemars(extend("enum" = ["set_user_document"]))]
    pub name: String,
    /// The approvers. If the draft lists approvers, these must match.
    #[schemars(length(min = 1))]
    pub approvers: Vec<Approver>,
    /// The document.
    pub args: UserProposalArgs,
}

/// The document being proposed.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
pub struct UserProposalArgs {
    /// The document ID.
    pub document_id: String,
    /// The stored draft, including its version.
    pub document: UserDocumentAtVersion,
}

/// A stored draft.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase")]
pub struct UserDocumentAtVersion {
    /// The contract that the document belongs to.
    pub contract_id: String,
    /// Any JSON value except null, false, 0 or an empty string.
    pub data: Value,
    /// The draft version, as `<view>.<seqno>`.
    pub version: String,
    /// The draft's labels.
    pub labels: Option<Nullable<Labels>>,
}

/// A proposal ID.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserProposalId {
    proposal_id: String,
}

/// A proposal, exactly as it was sent.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserProposal {
    proposal_id: String,
    name: StoredJson<String>,
    approvers: StoredJson<Vec<Approver>>,
    args: StoredJson<Map<String, Value>>,
}

/// The state of a proposal and its ballots.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UserProposalStatus {
    proposer_id: StoredJson<String>,
    #[schemars(extend("enum" = ["Open", "Accepted", "Rejected", "Withdrawn"]))]
    state: StoredJson<String>,
    ballots: Vec<UserVote>,
    /// The IDs of the members that signed their ballots. Omitted if no ballot is signed.
    #[serde(skip_serializing_if = "Option::is_none")]
    signed_by: Option<Vec<String>>,
}

/// `PUT /app/users/proposals/{proposalId}`: proposes a user document draft to its approvers. The caller chooses the
/// proposal ID.
///
/// # Errors
/// Any error from [`authorise_write`]; 409 `ProposalAlreadyExists`, 400 `InvalidInput` (D4), `ApproversMissing`,
/// `EmptyApprovers`, `InvalidProposalType` or `InvalidUserDocumentId`, 405 `UserDocumentAlreadyAccepted`, 409
/// `UserDocumentAlreadyProposed`; 400 `InvalidAnalysis`. If the proposal differs from the draft (D13): 404
/// `UserDocumentNotFound`, 400 `VersionMissing`, 412 `PreconditionFailed`, 400 `UserDocumentMismatch` or
/// `ApproversMismatch`.
pub fn put_proposal(
    tx: &mut Tx,
    caller: &Caller,
    request: Request<'_, UncheckedField<NewUserProposal>>,
) -> Result<Output<UserProposalId>> {
    authorise_write(tx, caller)?;
    let id = request.param("proposalId");
    if BODIES.has(tx, id) {
        let message = "The specified proposal already exists.";
        return Err(ApiError::new(409, codes::PROPOSAL_ALREADY_EXISTS, message));
    }
    let action = request.read()?.into_value();
    let document_id = check_action(tx, caller, &action)?;
    let proposer = caller.principal();
    let mut info = json!({
        "proposerId": proposer.id, "proposerIdType": proposer.kind.name(), "state": OPEN, "ballots": [],
        "present": ballots::registered_approvers(tx, &action)?,
    });
    let document = UserActionArguments::new(UserAction::new(&action).args).document;
    if jobs::project_level(DocumentRecord::new(document).data).is_some_and(|level| has_level(tx, level))
        && let Some(fields) = info.as_object_mut()
    {
        fields.insert(jobs::PROJECT_MARK.into(), true.into());
    }
    rejections::forget(tx, &document_id);
    BODIES.put(tx, id, &json!({ "actions": [action] }));
    STATES.put(tx, id, &info);
    tx.put(OPEN_PROPOSALS, document_id, id.to_owned());
    Output::from_body(&UserProposalId { proposal_id: id.to_owned() })
}

/// `POST /app/users/proposals/{proposalId}`: returns a proposal as it was submitted.
///
/// # Errors
/// Any error from [`authorise`]; 404 `ProposalNotFound`.
pub fn get_proposal(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<UserProposal>> {
    authorise(tx, caller)?;
    let Proposal { id, action, .. } = require_proposal(tx, input.param("proposalId"))?;
    Output::from_body(&UserProposal {
        proposal_id: id,
        name: field_or_null(&action, "name"),
        approvers: field_or_null(&action, "approvers"),
        args: field_or_null(&action, "args"),
    })
}

/// Copies a record's field for use in a response, using null if the field is absent.
fn field_or_null<T>(record: &Value, name: &str) -> StoredJson<T> {
    record.get(name).unwrap_or(&Value::Null).into()
}

/// `POST /app/users/proposals/{proposalId}/status`: returns a proposal's proposer, state and ballots.
///
/// # Errors
/// The same as [`get_proposal`].
pub fn get_status(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<UserProposalStatus>> {
    authorise(tx, caller)?;
    Output::from_body(&require_proposal(tx, input.param("proposalId"))?.status())
}

/// `POST /app/users/proposals/{proposalId}/withdraw`: withdraws one of the caller's Open proposals.
///
/// # Errors
/// Any error from [`authorise_write`]; 404 `ProposalNotFound`, 403 `NotProposalOwner`, 409 `ProposalNotOpen`.
pub fn withdraw(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<UserProposalStatus>> {
    authorise_write(tx, caller)?;
    let mut proposal = require_proposal(tx, input.param("proposalId"))?;
    if Principal::from_record(&proposal.info, "proposerId", "proposerIdType") != Some(caller.principal()) {
        let message = "Only the proposal owner can withdraw the proposal.";
        return Err(ApiError::forbidden(codes::NOT_PROPOSAL_OWNER, message));
    }
    proposal.require_open()?;
    proposal.set_state(tx, "Withdrawn");
    Output::from_body(&proposal.status())
}

// Validation of new proposals.

/// Validates a new proposal and returns the ID of the proposed document.
fn check_action(tx: &mut Tx, caller: &Caller, action: &Value) -> Result<String> {
    let approvers = parse_approvers(action)?;
    check_type(action)?;
    let args = Some(UserAction::new(action).args).filter(|args| args.is_object());
    let args = args.ok_or_else(|| invalid("args must be an object with documentId and document."))?;
    let Some(id) = records::truthy_field(args, "documentId") else {
        let message = "The UserDocumentId is required for set_user_document action.";
        return Err(ApiError::bad_request(codes::INVALID_USER_DOCUMENT_ID, message));
    };
    let id = records::text(id, "args.documentId")?;
    USER_DOCUMENT.check_changeable(tx, id)?;
    check_not_proposed(tx, id)?;
    check_matches_draft(tx, caller, id, UserActionArguments::new(args).document, &approvers)?;
    Ok(id.to_owned())
}

fn parse_approvers(action: &Value) -> Result<Vec<Principal>> {
    let Some(list) = UserAction::new(action).approvers.filter(|list| !list.is_null()) else {
        let message = "The approvers field is required in the proposal.";
        return Err(ApiError::bad_request(codes::APPROVERS_MISSING, message));
    };
    if list.as_array().is_some_and(Vec::is_empty) {
        return Err(ApiError::bad_request(codes::EMPTY_APPROVERS, "The approvers field cannot be empty."));
    }
    approvers(list)
}

fn check_type(action: &Value) -> Result {
    let name = UserAction::new(action).name;
    if name == action_names::SET_USER_DOCUMENT {
        return Ok(());
    }
    let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
    Err(ApiError::bad_request(codes::INVALID_PROPOSAL_TYPE, format!("A proposal of type '{name}' is not supported.")))
}

fn check_not_proposed(tx: &mut Tx, document_id: &str) -> Result {
    let Some(other) = open_proposal_for(tx, document_id)? else {
        return Ok(());
    };
    let message = format!("Proposal {} for the specified documentId already exists.", json!([other.id]));
    Err(ApiError::new(409, codes::USER_DOCUMENT_ALREADY_PROPOSED, message))
}

/// Checks that the proposed document matches the stored draft and that the proposal lists the draft's approvers (D13).
fn check_matches_draft(tx: &mut Tx, caller: &Caller, id: &str, document: &Value, named: &[Principal]) -> Result {
    let Some(draft) = USER_DOCUMENT.drafts.get(tx, id)? else {
        return Err(USER_DOCUMENT.not_found());
    };
    let Some(read) = DocumentRecord::new(document).version.filter(|version| is_truthy(version)) else {
        let message = "args.document.version must be the version of the draft being proposed.";
        return Err(ApiError::bad_request(codes::VERSION_MISSING, message));
    };
    let current = records::version(tx, &USER_DOCUMENT.drafts, id).unwrap_or_default();
    check_version(read, &current)?;
    for name in ["contractId", "data", "labels"] {
        if as_stored(document, name) != as_stored(&draft, name) {
            let message = format!("args.document.{name} does not match the stored draft at version {current}.");
            return Err(ApiError::bad_request(codes::USER_DOCUMENT_MISMATCH, message));
        }
    }
    check_approvers(named, stored_approvers(&draft)?)?;
    let DocumentRecord { contract_id, data, .. } = DocumentRecord::new(&draft);
    let contract = contract_id.unwrap_or_default();
    queries::check_new_document(tx, caller, &NewDocument { id, contract, data, approvers: named })
}

/// Returns a field normalised to the form in which it would be stored. Null counts as absent.
fn as_stored(value: &Value, name: &str) -> Option<Value> {
    let value = value.get(name).filter(|value| !value.is_null())?;
    serde_json::from_str(&to_js_text(value)).ok()
}

/// Checks that the proposal lists the same approvers as the draft. If the draft has none, the proposer can choose them.
fn check_approvers(named: &[Principal], mut required: Vec<Principal>) -> Result {
    let mut named = named.to_vec();
    for list in [&mut named, &mut required] {
        list.sort();
        list.dedup();
    }
    if required.is_empty() || named == required {
        return Ok(());
    }
    let message = "The proposal's approvers must match the approvers listed in the document.";
    Err(ApiError::bad_request(codes::APPROVERS_MISMATCH, message))
}

// Stored proposals.

pub(crate) struct Proposal {
    pub(crate) id: String,
    /// The proposal as it was submitted: its name, approvers and arguments.
    pub(crate) action: Value,
    /// The status record: the proposer, state and ballots.
    pub(crate) info: Value,
}

impl Proposal {
    pub(crate) fn document(&self) -> &Value {
        self.arguments().document
    }

    fn arguments(&self) -> UserActionArguments<'_> {
        UserActionArguments::new(UserAction::new(&self.action).args)
    }

    fn record(&self) -> UserProposalRecord<'_> {
        UserProposalRecord::new(&self.info)
    }

    fn is_query(&self) -> bool {
        DocumentRecord::new(self.document()).data.get("analysis").is_some()
    }

    fn is_job(&self, tx: &mut Tx) -> bool {
        jobs::has_project_mark(&self.info) || jobs::is_script_job(tx, DocumentRecord::new(self.document()).data)
    }

    fn document_id(&self) -> &str {
        self.arguments().document_id.unwrap_or_default()
    }

    fn state(&self) -> &str {
        self.record().state.unwrap_or_default()
    }

    /// Checks that the proposal is Open.
    ///
    /// # Errors
    /// 409 `ProposalNotOpen`
    fn require_open(&self) -> Result {
        if self.state() == OPEN {
            return Ok(());
        }
        let message = format!("The proposal is not in an open state. State is: '{}'.", self.state());
        Err(ApiError::new(409, codes::PROPOSAL_NOT_OPEN, message))
    }

    fn set_state(&mut self, tx: &mut Tx, state: &str) {
        if let Some(known) = self.info.get_mut("state") {
            *known = state.into();
        }
        STATES.put(tx, &self.id, &self.info);
        if state != OPEN {
            tx.remove(OPEN_PROPOSALS, self.document_id().to_owned());
        }
    }

    /// Returns the proposal's status for an API response. The ballots omit each approver's kind, which the proposal
    /// itself contains.
    fn status(&self) -> UserProposalStatus {
        UserProposalStatus {
            proposer_id: field_or_null(&self.info, "proposerId"),
            state: field_or_null(&self.info, "state"),
            ballots: self.ballots_summary(),
            signed_by: self.signed_by(),
        }
    }

    /// Returns the members that signed their ballots, or `None` if no ballot is signed.
    fn signed_by(&self) -> Option<Vec<String>> {
        let ballots = self.record().ballots.iter().map(BallotRecord::new);
        let signed = ballots.filter(|ballot| ballot.request.is_some());
        let members = signed.filter_map(|ballot| ballot.approver_id.map(str::to_owned));
        Some(members.collect::<Vec<_>>()).filter(|members| !members.is_empty())
    }

    /// Returns each ballot with the approver that cast it.
    fn ballots(&self) -> impl Iterator<Item = (Principal, &str)> {
        let ballots = self.record().ballots.iter();
        ballots.filter_map(|ballot| {
            let approver = Principal::from_record(ballot, "approverId", "approverIdType")?;
            Some((approver, BallotRecord::new(ballot).choice?))
        })
    }

    fn ballots_summary(&self) -> Vec<UserVote> {
        let shown = |(approver, ballot): (Principal, &str)| UserVote {
            approver_id: approver.id,
            ballot: if ballot == ballots::ACCEPTED { api::UserBallot::Accepted } else { api::UserBallot::Rejected },
        };
        self.ballots().map(shown).collect()
    }
}

/// Returns the principal that made the last change to a proposal's status record: the proposer if the proposal is new
/// or withdrawn, and otherwise the last voter.
pub(crate) fn last_actor(info: &Value) -> Option<Principal> {
    let record = UserProposalRecord::new(info);
    let is_withdrawn = record.state == Some("Withdrawn");
    match record.ballots.last().filter(|_| !is_withdrawn) {
        Some(ballot) => Principal::from_record(ballot, "approverId", "approverIdType"),
        None => Principal::from_record(info, "proposerId", "proposerIdType"),
    }
}

/// Returns the Open proposal for a document, if there is one.
pub(crate) fn open_proposal_for(tx: &mut Tx, document_id: &str) -> Result<Option<Proposal>> {
    let Some(id) = tx.text(OPEN_PROPOSALS, document_id) else {
        return Ok(None);
    };
    let proposal = find_proposal(tx, &id)?;
    Ok(proposal.filter(|proposal| proposal.state() == OPEN && proposal.document_id() == document_id))
}

/// Returns a proposal that must exist.
///
/// # Errors
/// 404 `ProposalNotFound`
fn require_proposal(tx: &mut Tx, id: &str) -> Result<Proposal> {
    let message = "A proposal with the specified id was not found.";
    find_proposal(tx, id)?.ok_or_else(|| ApiError::not_found(codes::PROPOSAL_NOT_FOUND, message))
}

/// Reads a proposal, or returns `None` if it does not exist.
fn find_proposal(tx: &mut Tx, id: &str) -> Result<Option<Proposal>> {
    let Some(mut proposal) = BODIES.get(tx, id)? else {
        return Ok(None);
    };
    let Some(info) = STATES.get(tx, id)? else {
        return Ok(None);
    };
    let action = proposal.pointer_mut("/actions/0").map(Value::take).unwrap_or_default();
    Ok(Some(Proposal { id: id.to_owned(), action, info }))
}

#[cfg(test)]
mod tests;
