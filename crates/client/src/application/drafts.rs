//! Drafts of contracts and documents, with their previous versions.

use connection::path;
use http::Method;
use kv::TxId;
use protocol::Principal;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Pages, check_id};
use crate::{Body, ClientError, Result, Service};

/// Identifies a contract or document draft.
///
/// The service looks up a document by its own ID alone, so `contract` can be `-` if it is unknown, as for a deleted
/// document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DraftId<'a> {
    /// A contract draft, identified by the contract ID.
    Contract(&'a str),
    /// A member document, which the members vote on.
    MemberDocument {
        /// ID of the contract that the document belongs to.
        contract: &'a str,
        /// The document's ID.
        id: &'a str,
    },
    /// A user document, which its approvers decide on.
    UserDocument {
        /// ID of the contract that the document belongs to.
        contract: &'a str,
        /// The document's ID.
        id: &'a str,
    },
}

/// An entry in a draft's version history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DraftVersion {
    /// ID of the transaction that wrote this version.
    pub version: String,
    /// When this version was written, in seconds since the Unix epoch by the node's clock. `None` if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// The author of this version, or `None` for drafts written by early versions of the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Principal>,
}

/// The content of a previous version of a draft.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct EarlierDraft {
    /// The contract or document ID.
    pub id: String,
    /// ID of the transaction that wrote this version.
    pub version: String,
    /// When this version was written, in seconds since the Unix epoch by the node's clock. `None` if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// The author of this version, or `None` for drafts written by early versions of the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Principal>,
    /// For a document, the ID of the contract that it belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract_id: Option<String>,
    /// The draft's content. For sealed text, this is only the commitment, because the service stores only the latest
    /// text.
    pub data: Value,
    /// For a contract, its terms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terms: Option<Value>,
}

impl<'a> DraftId<'a> {
    fn id(self) -> &'a str {
        match self {
            Self::Contract(id) | Self::MemberDocument { id, .. } | Self::UserDocument { id, .. } => id,
        }
    }

    fn path(self) -> Result<String> {
        let document = |contract: &str, collection: &str, id: &str| {
            Ok(format!("{}/{collection}/{}", path::contract(contract)?, path::segment("document", id)?))
        };
        match self {
            Self::Contract(id) => path::contract(id),
            Self::MemberDocument { contract, id } => document(contract, "memberdocuments", id),
            Self::UserDocument { contract, id } => document(contract, "userdocuments", id),
        }
    }
}

impl Service {
    /// Returns a draft's version history, oldest first.
    ///
    /// # Errors
    /// [`ClientError::Name`] or [`ClientError::Id`] if an ID cannot be used in a request.
    pub fn draft_versions(&self, draft: DraftId<'_>) -> Result<Pages<'_, DraftVersion>> {
        Ok(Pages::new(self, draft.path()? + "/versions", "the draft versions"))
    }

    /// Returns a previous version of a draft.
    ///
    /// # Errors
    /// 404 `VersionNotFound`, [`ClientError::NotYet`] while the service rebuilds its index.
    pub async fn draft_version(&self, draft: DraftId<'_>, version: TxId) -> Result<EarlierDraft> {
        let path = format!("{}/versions/{version}", draft.path()?);
        let answer = self.get_when_available(&path, "the previous version").await?;
        let found: EarlierDraft = serde_json::from_value(check_id(draft.id(), answer.json("the previous version")?)?)
            .map_err(|why| ClientError::malformed("the previous version", why))?;
        if found.version == version.to_string() {
            return Ok(found);
        }
        Err(ClientError::malformed(
            "the previous version",
            format!("expected version {version}, but received {}", found.version),
        ))
    }

    /// Deletes a draft that has never been accepted. If `version` is given, the draft must still be at that version.
    ///
    /// # Errors
    /// 405 for an accepted contract or document, 409 if the draft is proposed or in use, 412 if it is at a different
    /// version.
    pub async fn delete_draft(&self, draft: DraftId<'_>, version: Option<TxId>) -> Result<()> {
        let query = version.map(|version| format!("?version={version}")).unwrap_or_default();
        self.connection()
            .send(Method::POST, &(draft.path()? + "/delete" + &query), Body::Empty)
            .await?
            .success()
            .map(drop)
    }
}

impl Service {
    /// Atomically deletes a contract draft and those of its member document drafts whose IDs start with the prefix
    /// `documents`. If `version` is given, the contract must still be at that version.
    ///
    /// # Errors
    /// The same as [`Self::delete_draft`].
    pub async fn delete_contract_with(&self, contract: &str, documents: &str, version: Option<TxId>) -> Result<()> {
        let version = version.map(|version| version.to_string());
        let query = path::query(&[("version", version.as_deref()), ("documents", Some(documents))])?;
        self.connection()
            .send(Method::POST, &(path::contract(contract)? + "/delete" + &query), Body::Empty)
            .await?
            .success()
            .map(drop)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn each_draft_kind_has_expected_path() {
        for (draft, path) in [
            (DraftId::Contract("c"), "/app/contracts/c"),
            (DraftId::MemberDocument { contract: "c", id: "d" }, "/app/contracts/c/memberdocuments/d"),
            (DraftId::UserDocument { contract: "c", id: "d" }, "/app/contracts/c/userdocuments/d"),
        ] {
            assert_eq!(draft.path().unwrap(), path);
        }
        assert!(DraftId::UserDocument { contract: "c", id: "../x" }.path().is_err());
    }
}
