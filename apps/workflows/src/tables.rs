//! Signs and withdraws table descriptions. A data owner describes a table in a document that only that owner approves,
//! and whose text can never change afterwards.

use client::{
    Approver, ApproverKind, ClientError, ContractState, Service, Switch, UserBallot, UserDocument, UserDraft,
};
use serde_json::Value;
use tabular::Table;

/// The document option that approvers can disable to stop the table from being used.
const EXECUTION_OPTION: &str = "execution";

/// A table description that its owner is about to sign.
#[derive(Debug, Clone)]
pub struct NewTable {
    contract: String,
    name: String,
    owner: Approver,
    data: Value,
}

#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Progress {
    /// No table description with this name exists.
    New,
    /// A previous attempt to sign the table description left it as a draft.
    Drafted(UserDocument),
    /// A previous attempt to sign the table description proposed it, but it has not been accepted.
    Proposed(UserDocument),
    /// This exact description has already been signed.
    Signed,
    /// The name is already in use for something else, as the message explains.
    Taken(&'static str),
}

impl NewTable {
    /// Prepares a table description. `name` identifies the table in analyses and also names its data key. `owner` is
    /// the caller's member ID.
    #[must_use]
    pub fn new(contract: &str, name: &str, owner: &str, table: &Table) -> Self {
        Self {
            contract: contract.to_owned(),
            name: name.to_owned(),
            owner: Approver {
                id: owner.to_owned(),
                kind: ApproverKind::Member,
            },
            data: table.to_document(),
        }
    }

    /// Checks the service for an existing description or key with this table's name.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub async fn progress(&self, service: &Service) -> client::Result<Progress> {
        let found = match service.user_document(&document(&self.contract, &self.name)).await {
            Err(ClientError::Refused { status: 404, .. }) => {
                let secret = format!("{}_{}", self.owner.id, self.name);
                let is_taken = service.secrets(&self.contract).await?.contains(&secret);
                return Ok(if is_taken {
                    Progress::Taken("You have already stored a key with this name for other data.")
                } else {
                    Progress::New
                });
            }
            found => found?,
        };
        let is_own = found.approvers.as_deref() == Some(std::slice::from_ref(&self.owner));
        Ok(match found.state {
            ContractState::Accepted if is_own && found.data == self.data => Progress::Signed,
            ContractState::Accepted => {
                Progress::Taken("A table with this name already exists, and its description can no longer be changed.")
            }
            ContractState::Proposed if is_own => Progress::Proposed(found),
            ContractState::Draft if is_own => Progress::Drafted(found),
            _ => Progress::Taken("Another document already uses this name."),
        })
    }

    /// Proposes the description with its owner as the only approver, and returns the proposal ID. Returns `None` if the
    /// description is already signed or the name is taken. It is safe to retry after an error.
    ///
    /// Once this succeeds, the name is reserved for the table. Store the data key next, then [accept](Self::accept) the
    /// proposal.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub async fn propose(&self, progress: Progress, service: &Service) -> client::Result<Option<String>> {
        let id = document(&self.contract, &self.name);
        let version = match progress {
            Progress::Signed | Progress::Taken(_) => return Ok(None),
            Progress::New => None,
            Progress::Drafted(draft) => Some(draft.version),
            Progress::Proposed(document) if document.data == self.data => return Ok(Some(document.proposal_id)),
            Progress::Proposed(document) => {
                service.withdraw_user_proposal(&document.proposal_id).await?;
                Some(service.user_document(&id).await?.version)
            }
        };
        let approvers = [self.owner.clone()];
        let draft = UserDraft {
            contract: &self.contract,
            data: self.data.clone(),
            approvers: Some(approvers.to_vec()),
            version: version.as_deref(),
            ..UserDraft::default()
        };
        service.put_user_document(&id, &draft).await?;
        let document = service.user_document(&id).await?;
        service.propose_user_document(&document, &approvers).await.map(Some)
    }

    /// Signs the proposed table description.
    ///
    /// # Errors
    /// Fails if the request to the service fails.
    pub async fn accept(&self, proposal: &str, service: &Service) -> client::Result<()> {
        let decided = service.decide_user_proposal(proposal, UserBallot::Accepted).await;
        decided.map(drop)
    }
}

/// Returns the ID of the document that describes the table `name`.
#[must_use]
pub fn document(contract: &str, name: &str) -> String {
    format!("{contract}.{name}")
}

/// Allows clean rooms to use a previously withdrawn table again.
///
/// # Errors
/// Fails if the request to the service fails.
pub async fn allow(contract: &str, name: &str, service: &Service) -> client::Result<()> {
    let document = document(contract, name);
    service
        .set_document_option(contract, &document, EXECUTION_OPTION, Switch::Enabled)
        .await
}

/// Withdraws a table, so that no question can use it and its key is no longer released to clean rooms.
///
/// # Errors
/// Fails if a request to the service fails.
pub async fn take_back(contract: &str, name: &str, service: &Service) -> client::Result<()> {
    let document = document(contract, name);
    service
        .set_document_option(contract, &document, EXECUTION_OPTION, Switch::Disabled)
        .await?;
    match service.delete_secret(contract, name).await {
        // The table's data key has already been deleted, because the table was withdrawn before.
        Err(ClientError::Refused { status: 404, .. }) => Ok(()),
        deleted => deleted.map(drop),
    }
}
