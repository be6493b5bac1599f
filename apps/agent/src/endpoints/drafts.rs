//! Logic shared by contracts and documents, which both start as drafts. A draft is written and proposed at a specific
//! version, and voted on by proposal ID.

use client::{Ballot, Body};
use crypto::ExposedKey;
use http::Method;
use protocol::JsonFields as _;
use serde_json::{Value, json};
use strict_input::json::unquoted;

use super::relay::{id, parse, pass, propose, reply, require_object};
use crate::{
    call::Call,
    reply::{EndpointResult, Failure},
};

/// Describes one kind of item that starts as a draft: a contract, member document or user document.
pub(super) struct DraftKind {
    /// Path after `/app/`, excluding the item's ID.
    path: &'static str,
    /// HTTP method with which the service's API reads this kind of contract or document.
    read: Method,
    /// Error code for when the item is not at the requested version.
    modified: &'static str,
    /// Error code for a vote on an item that has not been proposed.
    not_proposed: &'static str,
    /// Name of the proposal action for this kind of item.
    action: &'static str,
    /// Name of the action argument that holds the item. Appending `Id` gives the name of the argument that holds its
    /// ID.
    argument: &'static str,
}

pub(super) static CONTRACT: DraftKind = DraftKind {
    path: "contracts",
    read: Method::POST,
    modified: "ContractModified",
    not_proposed: "ContractNotProposed",
    action: "set_contract",
    argument: "contract",
};

/// Documents that the members vote on.
pub(super) static MEMBER_DOCUMENT: DraftKind = DraftKind {
    path: "memberdocuments",
    read: Method::GET,
    modified: "DocumentModified",
    not_proposed: "DocumentNotProposed",
    action: "set_member_document",
    argument: "document",
};

/// Documents that their approvers decide on.
pub(super) static USER_DOCUMENT: DraftKind = DraftKind {
    path: "userdocuments",
    read: Method::GET,
    modified: "UserDocumentModified",
    not_proposed: "UserDocumentNotProposed",
    action: "set_user_document",
    argument: "document",
};

/// Creates or updates a draft.
///
/// # Errors
/// Returns 400 `PrivateKeyInRequest` if the body contains a private key, because drafts are public in the ledger. Also
/// fails if the service rejects the request.
pub(super) async fn write(call: Call, kind: &DraftKind) -> EndpointResult {
    let body = require_object(&call.body)?.clone();
    if let Some(key) = ExposedKey::find(body.to_string().as_bytes()) {
        return Err(client::ClientError::PrivateKey { key }.into());
    }
    // The service rejects a sealed text on this route, but it would have received the text by then.
    let is_sealed = body.pointer("/terms/sealed") == Some(&Value::Bool(true));
    if is_sealed && body.get("data").and_then(client::sealed_commitment).is_none() {
        call.upstream.service().await?.check_deposit(&id(&call, "id")?).await?;
    }
    pass(&call, Method::PUT, &kind.path_of(&call)?, Body::Json(body)).await
}

/// Proposes the current draft to the members, provided that it is at the version given in the request body.
///
/// # Errors
/// See [`DraftKind::prepare_proposal`].
pub(super) async fn propose_draft(call: Call, kind: &DraftKind) -> EndpointResult {
    let (_, args) = kind.prepare_proposal(&call).await?;
    propose(&call, kind.action, &args).await
}

/// Submits the member's ballot on the proposal specified in the request body.
pub(super) async fn vote(call: Call, kind: &DraftKind, ballot: Ballot) -> EndpointResult {
    submit(&call, kind, &json!({ "ballot": ballot.script() })).await
}

/// Submits a custom ballot from the request body, `{"proposalId", "ballot": {"ballot": "…"}}`.
pub(super) async fn vote_with_script(call: Call, kind: &DraftKind) -> EndpointResult {
    submit(&call, kind, required_ballot(&call)?).await
}

async fn submit(call: &Call, kind: &DraftKind, ballot: &Value) -> EndpointResult {
    let proposal = kind.proposal(call).await?;
    Ok(reply(&super::proposals::cast(call, &proposal, ballot).await?))
}

impl DraftKind {
    fn path_of(&self, call: &Call) -> Result<String, Failure> {
        Ok(format!("{}/{}", self.path, id(call, "id")?))
    }

    /// Fetches the current state of the contract or document.
    pub(super) async fn current(&self, call: &Call) -> Result<Value, Failure> {
        let path = self.path_of(call)?;
        parse(&call.upstream.app(self.read.clone(), &path, Body::Empty).await?)
    }

    /// Returns the current draft and the arguments of the action that proposes it, which embed the whole draft. The
    /// draft must be at the version given in the request body.
    ///
    /// # Errors
    /// Returns 400 with `VersionMissing`, or with this kind's `modified` code if the version differs.
    pub(super) async fn prepare_proposal(&self, call: &Call) -> Result<(Value, Value), Failure> {
        let Some(version) = call.field("version").map(unquoted) else {
            let message = "The version field is missing. Specify the version of the draft that you reviewed.";
            return Err(Failure::invalid("VersionMissing", message));
        };
        let current = self.current(call).await?;
        let now = current.get("version").map(unquoted).unwrap_or_default();
        if now != version {
            let message =
                format!("The draft is now at version {now}, not {version}. Review it again before you propose it.");
            return Err(Failure::invalid(self.modified, message));
        }
        let id_name = format!("{}Id", self.argument);
        let args = json!({ id_name: id(call, "id")?, self.argument: current });
        Ok((current, args))
    }

    /// Returns the proposal ID from the request body, after checking that it is the item's current proposal.
    ///
    /// # Errors
    /// Returns 400 with `ProposalIdMissing`, `ProposalIdMismatch` or this kind's `not_proposed` code.
    pub(super) async fn proposal(&self, call: &Call) -> Result<String, Failure> {
        let Some(named) = call.field("proposalId").map(unquoted) else {
            return Err(Failure::invalid(
                "ProposalIdMissing",
                "The proposalId field is missing. Specify the proposal to vote on.",
            ));
        };
        let current = self.current(call).await?;
        let text = |name| current.text(name).unwrap_or_default();
        match text("proposalId") {
            "" => {
                let message =
                    format!("There is no proposal to vote on, because the current state is {}.", text("state"));
                Err(Failure::invalid(self.not_proposed, message))
            }
            open if open == named => Ok(named),
            open => {
                let message = format!("The current proposal is {open}, not {named}.");
                Err(Failure::invalid("ProposalIdMismatch", message))
            }
        }
    }
}

/// Returns the ballot object from the request body.
///
/// # Errors
/// Returns 400 `BallotKeyMissing` if there is none.
pub(super) fn required_ballot(call: &Call) -> Result<&Value, Failure> {
    let ballot = call.field("ballot").filter(|ballot| ballot.is_object());
    ballot.ok_or_else(|| {
        Failure::invalid("BallotKeyMissing", "The ballot field is missing. Send {\"ballot\": {\"ballot\": \"…\"}}.")
    })
}
