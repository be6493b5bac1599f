//! Signs for tables: the owner of data describes them in a document that only this member accepts, and whose text never changes again.

use client::{
    Approver, ApproverKind, ClientError, ContractState, Service, Switch, UserBallot, UserDocument, UserDraft,
};
use serde_json::Value;
use tabular::Table;

/// The option of a document that its approvers can switch off.
const USE: &str = "execution";

/// A table that its owner is about to sign for.
#[derive(Debug, Clone)]
pub struct NewTable {
    contract: String,
    name: String,
    owner: Approver,
    data: Value,
}

/// How far the document of a table has come.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Progress {
    /// There is none of this name.
    New,
    /// An earlier attempt has left a draft.
    Drafted(UserDocument),
    /// An earlier attempt has proposed it.
    Proposed(UserDocument),
    /// This description is signed.
    Signed,
    /// The name belongs to something else, in a sentence.
    Taken(&'static str),
}

impl NewTable {
    /// Describes a table. `name` is that of the table in analyses, and of the key of its data; `owner` is the member id of the caller.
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

    /// Looks for what is there already.
    ///
    /// # Errors
    /// Those of the service.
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

    /// Proposes the description to its owner, and returns the id of the proposal; `None` if it is signed, or if the name is taken. After an
    /// error it can be repeated.
    ///
    /// From then on the name is that of the table. Store the key of the data next, then [accept](Self::accept) it.
    ///
    /// # Errors
    /// Those of the service.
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

    /// Signs the proposed description.
    ///
    /// # Errors
    /// Those of the service.
    pub async fn accept(&self, proposal: &str, service: &Service) -> client::Result<()> {
        let decided = service.decide_user_proposal(proposal, UserBallot::Accepted).await;
        decided.map(drop)
    }
}

/// Returns the id of the document that describes a table.
#[must_use]
pub fn document(contract: &str, name: &str) -> String {
    format!("{contract}.{name}")
}

/// Lets clean rooms use a table again that was taken back.
///
/// # Errors
/// Those of the service.
pub async fn allow(contract: &str, name: &str, service: &Service) -> client::Result<()> {
    let document = document(contract, name);
    service
        .set_document_option(contract, &document, USE, Switch::Enabled)
        .await
}

/// Takes a table back: no question can be about it, and no clean room gets its key any more.
///
/// # Errors
/// Those of the service.
pub async fn take_back(contract: &str, name: &str, service: &Service) -> client::Result<()> {
    let document = document(contract, name);
    service
        .set_document_option(contract, &document, USE, Switch::Disabled)
        .await?;
    match service.delete_secret(contract, name).await {
        // It was taken back before.
        Err(ClientError::Refused { status: 404, .. }) => Ok(()),
        deleted => deleted.map(drop),
    }
}
