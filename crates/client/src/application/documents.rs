//! Member documents and user documents, which are attached to a contract.

use std::collections::BTreeMap;

use connection::path;
use http::Method;
use kv::TxId;
use protocol::{add_some, api::UserVote};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{
    Approver, NamedItem, check_id,
    paging::{FULL_PAGE, Pages},
};
use crate::{Body, ClientError, ContractState, ProposalState, Result, Service, Vote};

/// The only action that a user document proposal can contain.
const SET_DOCUMENT: &str = "set_user_document";

// Member documents, which are accepted by a vote of the members.

/// A document that the members vote on.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberDocument {
    /// The document's ID, which is unique among member documents.
    pub id: String,
    /// The document's state. Documents have the same states as contracts.
    pub state: ContractState,
    /// ID of the transaction that last wrote the document.
    #[serde(default)]
    pub version: String,
    /// ID of the contract that the document belongs to.
    pub contract_id: String,
    /// The document's content.
    pub data: Value,
    /// ID of the proposal to accept the document, or empty if there is none.
    #[serde(default)]
    pub proposal_id: String,
    /// The members' votes, once the document is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub final_votes: Option<Vec<Vote>>,
}

impl Service {
    /// Returns the sorted IDs of all member documents, across all contracts.
    pub async fn member_documents(&self) -> Result<Vec<String>> {
        let list: Vec<NamedItem> = self.fetch("/app/memberdocuments", "the list of documents").await?;
        let mut ids: Vec<String> = list.into_iter().map(|entry| entry.id).collect();
        ids.sort();
        Ok(ids)
    }

    /// Returns a member document in its current state.
    pub async fn member_document(&self, id: &str) -> Result<MemberDocument> {
        let value = self.member_document_json(id).await?;
        serde_json::from_value(value).map_err(|why| ClientError::malformed("the document", why))
    }

    /// Returns a member document as the service's raw JSON. A proposal to accept the document must contain this JSON.
    pub async fn member_document_json(&self, id: &str) -> Result<Value> {
        let path = format!("/app/memberdocuments/{}", path::segment("document", id)?);
        check_id(id, self.fetch(&path, "the document").await?)
    }

    /// Writes a member document draft and returns its new version. `version` is the version to replace, or `None` to
    /// create the draft.
    ///
    /// # Errors
    /// The same as [`Self::put_contract`].
    pub async fn put_member_document(
        &self,
        contract: &str,
        id: &str,
        data: &Value,
        version: Option<&str>,
    ) -> Result<TxId> {
        let path = format!("/app/memberdocuments/{}", path::segment("document", id)?);
        self.put_draft(&path, draft_fields(contract, data, version)).await
    }

    /// Sends a contract or document draft to `path`, and returns the draft's new version, which is the ID of the
    /// transaction that wrote it.
    pub(super) async fn put_draft(&self, path: &str, draft: Map<String, Value>) -> Result<TxId> {
        let draft = Value::from(draft);
        ClientError::check_public(draft.to_string().as_bytes())?;
        let answer = self.connection().send(Method::PUT, path, Body::Json(draft)).await?.success()?;
        answer
            .tx_id
            .ok_or_else(|| ClientError::malformed("the response to the draft request", "the transaction ID is missing"))
    }
}

/// Builds the JSON fields that member and user document drafts have in common.
pub(super) fn draft_fields(contract: &str, data: &Value, version: Option<&str>) -> Map<String, Value> {
    let mut draft = Map::from_iter([("contractId".to_owned(), contract.into()), ("data".to_owned(), data.clone())]);
    add_some(&mut draft, "version", version);
    draft
}

// User documents, each of which is decided by its own approvers.

/// A document that is decided by its own list of approvers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserDocument {
    /// The document's ID, which is unique among user documents.
    pub id: String,
    /// The document's state.
    pub state: ContractState,
    /// ID of the transaction that last wrote the document.
    #[serde(default)]
    pub version: String,
    /// ID of the contract that the document belongs to.
    pub contract_id: String,
    /// The document's content.
    pub data: Value,
    /// Labels that can be used to filter the list of documents.
    #[serde(default)]
    pub labels: Option<BTreeMap<String, Value>>,
    /// The document's approvers, or `None` until they are specified.
    #[serde(default)]
    pub approvers: Option<Vec<Approver>>,
    /// ID of the proposal to accept the document, or empty if there is none.
    #[serde(default)]
    pub proposal_id: String,
    /// ID of the member or user that proposed the document.
    #[serde(default)]
    pub proposer_id: String,
    /// The approvers' votes, once the document is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub final_votes: Option<Vec<UserVote>>,
}

/// The status of a user document proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserProposal {
    /// ID of the member or user that made the proposal.
    pub proposer_id: String,
    /// The proposal's state, which is never `Failed` or `Dropped`.
    pub state: ProposalState,
    /// The votes cast so far.
    pub ballots: Vec<UserVote>,
}

/// A user document draft to write to the service.
#[derive(Debug, Clone, Default)]
pub struct UserDraft<'a> {
    /// ID of the contract that the document belongs to.
    pub contract: &'a str,
    /// The document's content.
    pub data: Value,
    /// Labels that can be used to filter the list of documents.
    pub labels: BTreeMap<String, Value>,
    /// The document's approvers, or `None` to let the proposer choose them.
    pub approvers: Option<Vec<Approver>>,
    /// The version to replace, or `None` for a new document.
    pub version: Option<&'a str>,
}

#[derive(Deserialize)]
struct UserDocumentEntry {
    id: String,
    #[serde(default)]
    labels: Option<BTreeMap<String, Value>>,
}

impl Service {
    /// Returns the labels of each user document, keyed by document ID. If `selector` is given (`a:b,c:d`), only
    /// documents with all of its labels are returned.
    ///
    /// # Errors
    /// 400 `InvalidParameter` for a malformed selector.
    pub async fn user_documents(&self, selector: Option<&str>) -> Result<BTreeMap<String, BTreeMap<String, Value>>> {
        let query = path::query(&[("labelSelector", selector), ("limit", Some(FULL_PAGE))])?;
        let pages = Pages::new(self, format!("/app/userdocuments{query}"), "the list of documents");
        let documents: Vec<UserDocumentEntry> = pages.all().await?;
        Ok(documents.into_iter().map(|entry| (entry.id, entry.labels.unwrap_or_default())).collect())
    }

    /// Returns the IDs in `ids` that belong to a user document.
    pub async fn existing_user_documents(&self, ids: &[&str]) -> Result<Vec<String>> {
        let found = self.select_ids("/app/userdocuments", ids, |entry: &NamedItem| &entry.id, "the list of documents");
        Ok(found.await?.into_iter().map(|entry| entry.id).collect())
    }

    /// Returns a user document in its current state.
    pub async fn user_document(&self, id: &str) -> Result<UserDocument> {
        let document = check_id(id, self.fetch(&document_path(id)?, "the document").await?)?;
        serde_json::from_value(document).map_err(|why| ClientError::malformed("the document", why))
    }

    /// Writes a user document draft and returns its new version.
    ///
    /// # Errors
    /// The same as [`Self::put_contract`].
    pub async fn put_user_document(&self, id: &str, of: &UserDraft<'_>) -> Result<TxId> {
        let mut body = draft_fields(of.contract, &of.data, of.version);
        if !of.labels.is_empty() {
            body.insert("labels".into(), json!(of.labels));
        }
        body.extend(of.approvers.as_ref().map(|approvers| ("approvers".to_owned(), json!(approvers))));
        self.put_draft(&document_path(id)?, body).await
    }

    /// Proposes a user document draft to its approvers and returns the proposal ID. If the draft lists approvers,
    /// `approvers` must match them.
    ///
    /// # Errors
    /// 409 `UserDocumentAlreadyProposed`, 412 if the draft has changed.
    pub async fn propose_user_document(&self, document: &UserDocument, approvers: &[Approver]) -> Result<String> {
        let id = hex::encode(crypto::random_bytes::<16>()?);
        let labels = &document.labels;
        let mut content =
            json!({ "contractId": document.contract_id, "data": document.data, "version": document.version });
        if let (Some(labels), Some(content)) = (labels, content.as_object_mut()) {
            content.insert("labels".into(), json!(labels));
        }
        let args = json!({ "documentId": document.id, "document": content });
        let body = json!({ "name": SET_DOCUMENT, "approvers": approvers, "args": args });
        let path = format!("/app/users/proposals/{id}");
        ClientError::check_public(body.to_string().as_bytes())?;
        self.connection().send(Method::PUT, &path, Body::Json(body)).await?.success()?;
        Ok(id)
    }

    /// Returns the status of a user document proposal.
    pub async fn user_proposal(&self, id: &str) -> Result<UserProposal> {
        let path = user_proposal_path(id, "status")?;
        self.read(&path, "the proposal").await
    }

    /// Withdraws one of the caller's user document proposals.
    ///
    /// # Errors
    /// 403 `NotProposalOwner`.
    pub async fn withdraw_user_proposal(&self, id: &str) -> Result<UserProposal> {
        self.post_to_user_proposal(id, "withdraw", Body::Empty).await
    }

    pub(super) async fn post_to_user_proposal(&self, id: &str, what: &str, body: Body) -> Result<UserProposal> {
        self.connection().post(&user_proposal_path(id, what)?, body).await?.json("the proposal")
    }
}

pub(super) fn user_proposal_path(id: &str, what: &str) -> Result<String> {
    Ok(format!("/app/users/proposals/{}/{what}", path::segment("proposal", id)?))
}

fn document_path(id: &str) -> Result<String> {
    Ok(format!("/app/userdocuments/{}", path::segment("document", id)?))
}
