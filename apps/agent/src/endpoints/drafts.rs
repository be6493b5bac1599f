//! Texts with drafts, which are contracts and documents: written by a version, proposed at one, and voted on by the id of their
//! proposal.

use client::{Ballot, Body};
use crypto::ExposedKey;
use http::Method;
use protocol::JsonFields as _;
use serde_json::{Value, json};

use super::relay::{id, parse, pass, propose, reply, require_object};
use crate::{
    call::Call,
    reply::{Failure, Replied},
};

/// A kind of texts with drafts.
pub(super) struct DraftKind {
    /// Path after `/app/`, without the id.
    path: &'static str,
    /// Method that reads the current text.
    read: Method,
    /// Error code for a text that is at another version.
    modified: &'static str,
    /// Error code for a vote on a text that is not proposed.
    not_proposed: &'static str,
    /// Action that proposes a text.
    action: &'static str,
    /// Name of the text among the arguments of that action. With `Id` after it, it is that of the id.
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

/// Writes a draft.
///
/// # Errors
/// Those of the service; 400 `PrivateKeyInRequest`, since drafts are public in the ledger.
pub(super) async fn write(call: Call, kind: &DraftKind) -> Replied {
    let body = require_object(&call.body)?.clone();
    if let Some(key) = ExposedKey::find(body.to_string().as_bytes()) {
        return Err(client::ClientError::PrivateKey { key }.into());
    }
    pass(&call, Method::PUT, &kind.path_of(&call)?, Body::Json(body)).await
}

/// Proposes the current text to the members, if it is at the version in the body.
///
/// # Errors
/// As [`DraftKind::proposed`].
pub(super) async fn propose_text(call: Call, kind: &DraftKind) -> Replied {
    let (_, args) = kind.proposed(&call).await?;
    propose(&call, kind.action, &args).await
}

/// Submits the ballot of a member on the proposal in the body.
pub(super) async fn vote(call: Call, kind: &DraftKind, ballot: Ballot) -> Replied {
    submit(&call, kind, &json!({ "ballot": ballot.script() })).await
}

/// Submits the ballot in the body, `{"proposalId", "ballot": {"ballot": "…"}}`.
pub(super) async fn vote_with_script(call: Call, kind: &DraftKind) -> Replied {
    submit(&call, kind, required_ballot(&call)?).await
}

async fn submit(call: &Call, kind: &DraftKind, ballot: &Value) -> Replied {
    let proposal = kind.proposal(call).await?;
    Ok(reply(&call.upstream.ballot(&proposal, ballot).await?))
}

impl DraftKind {
    fn path_of(&self, call: &Call) -> Result<String, Failure> {
        Ok(format!("{}/{}", self.path, id(call, "id")?))
    }

    /// Returns the current text.
    pub(super) async fn current(&self, call: &Call) -> Result<Value, Failure> {
        let path = self.path_of(call)?;
        parse(&call.upstream.app(self.read.clone(), &path, Body::Empty).await?)
    }

    /// Returns the current text if it is at the version in the body, and the arguments of the action that proposes it, which contain it as
    /// a whole.
    ///
    /// # Errors
    /// 400 `VersionMissing`, or with the code of the kind.
    pub(super) async fn proposed(&self, call: &Call) -> Result<(Value, Value), Failure> {
        let Some(version) = call.field("version").map(plain) else {
            let message = "The version field is missing. Specify the version of the draft that you reviewed.";
            return Err(Failure::invalid("VersionMissing", message));
        };
        let current = self.current(call).await?;
        let now = current.get("version").map(plain).unwrap_or_default();
        if now != version {
            let message =
                format!("The draft is now at version {now}, not {version}. Review it again before you propose it.");
            return Err(Failure::invalid(self.modified, message));
        }
        let id_name = format!("{}Id", self.argument);
        let args = json!({ id_name: id(call, "id")?, self.argument: current });
        Ok((current, args))
    }

    /// Returns the proposal in the body if it is the one of the current text.
    ///
    /// # Errors
    /// 400 `ProposalIdMissing`, `ProposalIdMismatch`, or with the code of the kind.
    pub(super) async fn proposal(&self, call: &Call) -> Result<String, Failure> {
        let Some(named) = call.field("proposalId").map(plain) else {
            return Err(Failure::invalid(
                "ProposalIdMissing",
                "The proposalId field is missing. Specify the proposal to vote on.",
            ));
        };
        let current = self.current(call).await?;
        let text = |name| current.text(name).unwrap_or_default();
        match text("proposalId") {
            "" => {
                let message = format!(
                    "There is no proposal to vote on, because the current state is {}.",
                    text("state")
                );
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

/// Returns the ballot in the body.
///
/// # Errors
/// 400 `BallotKeyMissing`.
pub(super) fn required_ballot(call: &Call) -> Result<&Value, Failure> {
    let ballot = call.field("ballot").filter(|ballot| ballot.is_object());
    ballot.ok_or_else(|| {
        Failure::invalid(
            "BallotKeyMissing",
            "The ballot field is missing. Send {\"ballot\": {\"ballot\": \"…\"}}.",
        )
    })
}

/// Returns a text without its quotation marks. Some clients send versions as numbers.
fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
