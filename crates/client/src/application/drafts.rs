//! Drafts of contracts and documents, with their previous versions.

use http::Method;
use kv::TxId;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{ApproverKind, Pages, check_id, path};
use crate::{Body, ClientError, Result, Service};

/// Names the draft of a contract or document.
///
/// The service finds documents by their own id, so the contract of a removed document, which is unknown, can be `-`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DraftId<'a> {
    /// The draft of a contract.
    Contract(&'a str),
    /// A document that the members vote on.
    MemberDocument {
        /// Contract that the document belongs to.
        contract: &'a str,
        /// Id of the document.
        id: &'a str,
    },
    /// A document that its approvers decide on.
    UserDocument {
        /// Contract that the document belongs to.
        contract: &'a str,
        /// Id of the document.
        id: &'a str,
    },
}

/// Author of a draft.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Author {
    /// Id of the member or user.
    pub id: String,
    /// Kind of the id.
    #[serde(rename = "idType")]
    pub kind: ApproverKind,
}

/// A version that a draft has had.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DraftVersion {
    /// Id of the transaction that wrote it.
    pub version: String,
    /// Its time in seconds since 1970, by the clock of the node; `None` if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// Its author; `None` for drafts of early versions of the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Author>,
}

/// Content of an earlier version of a draft.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct EarlierDraft {
    /// Id of the contract or document.
    pub id: String,
    /// Id of the transaction that wrote it.
    pub version: String,
    /// Its time in seconds since 1970, by the clock of the node; `None` if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// Its author; `None` for drafts of early versions of the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Author>,
    /// Contract that a document belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract_id: Option<String>,
    /// Content. That of a sealed text is the commitment to it: the service keeps only the latest text.
    pub data: Value,
    /// Terms of a contract.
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
            Ok(format!(
                "{}/{collection}/{}",
                path::contract(contract)?,
                path::segment("document", id)?
            ))
        };
        match self {
            Self::Contract(id) => path::contract(id),
            Self::MemberDocument { contract, id } => document(contract, "memberdocuments", id),
            Self::UserDocument { contract, id } => document(contract, "userdocuments", id),
        }
    }
}

impl Service {
    /// Returns the versions that a draft has had, oldest first.
    ///
    /// # Errors
    /// [`ClientError::Name`] or [`ClientError::Id`] for an id that cannot be sent.
    pub fn draft_versions(&self, draft: DraftId<'_>) -> Result<Pages<'_, DraftVersion>> {
        Ok(Pages::new(self, draft.path()? + "/versions", "the draft versions"))
    }

    /// Returns an earlier version of a draft.
    ///
    /// # Errors
    /// As [`Self::application`]: 404 `VersionNotFound`; [`ClientError::NotYet`] while the service rebuilds its index.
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

    /// Removes a draft that was never accepted. Fails unless it is still at `version`, if that is given.
    ///
    /// # Errors
    /// As [`Self::application`]: 405 for an accepted contract or document, 409 if it is proposed or in use, 412 if it has
    /// another version.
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
    /// Removes the draft of a contract in one step with its member documents whose ids begin with `documents`, as far as they are drafts.
    /// Fails unless the contract is still at `version`, if that is given.
    ///
    /// # Errors
    /// As [`Self::delete_draft`]. A service of an earlier version refuses contracts with documents: 409 `ContractInUse`.
    pub async fn delete_contract_with(&self, contract: &str, documents: &str, version: Option<TxId>) -> Result<()> {
        let version = version.map(|version| version.to_string());
        let query = path::query(&[("version", version.as_deref()), ("documents", Some(documents))])?;
        self.connection()
            .send(
                Method::POST,
                &(path::contract(contract)? + "/delete" + &query),
                Body::Empty,
            )
            .await?
            .success()
            .map(drop)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn each_kind_of_drafts_has_its_path() {
        for (draft, path) in [
            (DraftId::Contract("c"), "/app/contracts/c"),
            (
                DraftId::MemberDocument { contract: "c", id: "d" },
                "/app/contracts/c/memberdocuments/d",
            ),
            (
                DraftId::UserDocument { contract: "c", id: "d" },
                "/app/contracts/c/userdocuments/d",
            ),
        ] {
            assert_eq!(draft.path().unwrap(), path);
        }
        assert!(
            DraftId::UserDocument {
                contract: "c",
                id: "../x"
            }
            .path()
            .is_err()
        );
    }
}
