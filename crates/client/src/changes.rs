//! Metadata about the most recent change to each record: its time, transaction and author.

use connection::{error::if_found, path};
use protocol::api::Change;

use crate::{Pages, Result, Service};

const LIST: &str = "the list of changes";

/// The kinds of record for which the service tracks the most recent change.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeKind {
    /// Contract drafts, by contract ID.
    Contracts,
    /// The acceptance of each contract, by contract ID.
    AcceptedContracts,
    /// The creation of each proposal.
    Proposals,
    /// The latest vote on, decision on or withdrawal of each proposal.
    Decisions,
    /// Drafts of member documents.
    Documents,
    /// The acceptance of each member document.
    AcceptedDocuments,
    /// Drafts of user documents.
    UserDocuments,
    /// The acceptance of each user document.
    AcceptedUserDocuments,
    /// Each member's admission, activation or latest data change.
    Members,
    /// Users that authenticate with a certificate.
    Users,
    /// Users that authenticate with tokens.
    Identities,
    /// User invitations.
    Invitations,
    /// Attestation policies, by contract ID.
    Policies,
    /// Consent to execute a contract, by contract ID.
    Consent,
    /// The latest key release to a clean room, by contract ID.
    Releases,
    /// The secrets of the contract with the given ID.
    Secrets(String),
    /// The clean room results of the contract with the given ID.
    Results(String),
}

impl ChangeKind {
    /// Returns the value of the query parameter `kind`.
    fn name(&self) -> &'static str {
        match self {
            Self::Contracts => "contracts",
            Self::AcceptedContracts => "acceptedContracts",
            Self::Proposals => "proposals",
            Self::Decisions => "decisions",
            Self::Documents => "documents",
            Self::AcceptedDocuments => "acceptedDocuments",
            Self::UserDocuments => "userDocuments",
            Self::AcceptedUserDocuments => "acceptedUserDocuments",
            Self::Members => "members",
            Self::Users => "users",
            Self::Identities => "identities",
            Self::Invitations => "invitations",
            Self::Policies => "policies",
            Self::Consent => "consent",
            Self::Releases => "releases",
            Self::Secrets(_) => "secrets",
            Self::Results(_) => "results",
        }
    }

    fn contract(&self) -> Option<&str> {
        match self {
            Self::Secrets(contract) | Self::Results(contract) => Some(contract),
            _ => None,
        }
    }

    fn path(&self) -> Result<String> {
        self.contract().map(path::contract).transpose()?;
        let query = path::query(&[("kind", Some(self.name())), ("contract", self.contract())])?;
        Ok(format!("/app/changes{query}"))
    }
}

impl Service {
    /// Returns the most recent change to every record of a kind, newest first (`GET /app/changes`).
    ///
    /// The order comes from the ledger, but the times come from the nodes' clocks, which their hosts control. A service
    /// that is not open reports no changes, and one that is still rebuilding its index reports no time or author.
    ///
    /// # Errors
    /// Returns [`ClientError::Name`](crate::ClientError::Name) if the contract ID is invalid.
    pub async fn changes(&self, kind: ChangeKind) -> Result<Vec<Change>> {
        Ok(if_found(self.change_pages(&kind)?.all().await)?.unwrap_or_default())
    }

    /// Returns the most recent [changes](Self::changes) to the records with the given IDs, in no particular order.
    ///
    /// # Errors
    /// See [`Self::changes`].
    pub async fn changes_to(&self, kind: &ChangeKind, ids: &[&str]) -> Result<Vec<Change>> {
        let changes = self.select_ids(&kind.path()?, ids, |change: &Change| &change.id, LIST).await;
        Ok(if_found(changes)?.unwrap_or_default())
    }

    /// Returns the newest [change](Self::changes) of a kind without fetching the full list, or `None` if there are no
    /// changes.
    ///
    /// # Errors
    /// See [`Self::changes`].
    pub async fn last_change(&self, kind: ChangeKind) -> Result<Option<Change>> {
        let mut pages = self.change_pages(&kind)?;
        while let Some(page) = if_found(pages.next().await)?.flatten() {
            if let Some(change) = page.into_iter().next() {
                return Ok(Some(change));
            }
        }
        Ok(None)
    }

    /// Returns the first page of changes of a kind, which holds the newest changes, up to a thousand.
    pub(crate) async fn newest_changes(&self, kind: &ChangeKind) -> Result<Vec<Change>> {
        Ok(if_found(self.change_pages(kind)?.next().await)?.flatten().unwrap_or_default())
    }

    fn change_pages(&self, kind: &ChangeKind) -> Result<Pages<'_, Change>> {
        Ok(Pages::new(self, kind.path()?, LIST))
    }
}
