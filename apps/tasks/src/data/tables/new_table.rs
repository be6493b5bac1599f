//! Publishes the first description of a table, or a later version of it.

use client::{Approver, ApproverKind, ChangeKind, ContractState, Service, UserBallot, UserDocument, UserDraft};
use protocol::table_documents::{MAX_VERSIONS, document_id};
use serde_json::Value;
use tabular::Table;

use super::published::{PublishedTable, TableVersion, digest, find_document, read_terms, replaced_contracts};

/// A table description that its owner is about to sign.
#[derive(Debug, Clone)]
pub struct NewTable {
    contract: String,
    name: String,
    owner: Approver,
    table: Table,
    data: Value,
    replaces_data: bool,
}

#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Progress {
    /// No document has the ID under which the description will be stored.
    New { document: String },
    /// A previous attempt left the description as a draft, or someone who is not a party has left a draft in its place.
    Drafted(UserDocument),
    /// A previous attempt to sign the table description proposed it, but it has not been accepted.
    Proposed(UserDocument),
    /// This exact description has already been signed, and is the table's newest version.
    Signed { document: String },
    /// The name is already in use for something else, as the message explains.
    Taken(String),
}

impl Progress {
    /// Returns the ID of the description's document, or `None` if the name is taken.
    pub fn document(&self) -> Option<&str> {
        match self {
            Self::New { document } | Self::Signed { document } => Some(document),
            Self::Drafted(document) | Self::Proposed(document) => Some(&document.id),
            Self::Taken(_) => None,
        }
    }
}

impl NewTable {
    /// Prepares a table description. `name` identifies the table in analyses and also names its data key. `owner` is
    /// the caller's member ID.
    pub fn new(contract: &str, name: &str, owner: &str, table: &Table) -> Self {
        Self {
            contract: contract.to_owned(),
            name: name.to_owned(),
            owner: Approver { id: owner.to_owned(), kind: ApproverKind::Member },
            table: table.clone(),
            data: table.to_document(),
            replaces_data: false,
        }
    }

    /// Sets whether the table can take the name of other data that its owner has granted.
    #[must_use]
    pub fn replacing_data(self, replaces_data: bool) -> Self {
        Self { replaces_data, ..self }
    }

    /// Prepares a copy of a signed description, which has the same digest.
    pub(super) fn copy_of(contract: &str, name: &str, owner: &str, version: &TableVersion) -> Self {
        Self { data: version.data.clone(), ..Self::new(contract, name, owner, &version.table) }
    }

    /// Returns the digest by which queries will pin the description.
    pub fn digest(&self) -> String {
        digest(self.data.get("table").unwrap_or(&self.data))
    }

    /// Checks the service for an existing description or key with this table's name. If the owner has already published
    /// a table with this name, the description must be able to follow it.
    pub async fn progress(&self, service: &Service) -> client::Result<Progress> {
        let taken = |why: &str| Ok(Progress::Taken(why.to_owned()));
        let Some(published) = PublishedTable::read(service, &self.contract, &self.name).await? else {
            let progress = self.progress_of_version(1, service).await?;
            let is_new = matches!(progress, Some(Progress::New { .. }));
            if is_new && !self.replaces_data && self.is_key_for_other_data(service).await? {
                return taken(
                    "You have already stored a key with this name for other data. The name becomes free if you \
                     remove that data, which also closes the results that were computed from it.",
                );
            }
            return progress.map_or_else(|| taken("Another document already uses this name."), Ok);
        };
        let newest = published.newest();
        if published.owner != self.owner.id {
            return taken("A table with this name already exists, and belongs to another party.");
        }
        if newest.table == self.table {
            let document = newest.document.clone();
            return Ok(Progress::Signed { document });
        }
        if let Err(why) = self.table.check_follows(&newest.table) {
            return taken(&format!("A table with this name already exists, so {why}."));
        }
        for number in 2..=MAX_VERSIONS {
            if let Some(progress) = self.progress_of_version(number, service).await? {
                return Ok(progress);
            }
        }
        taken(&format!("The table already has {MAX_VERSIONS} versions, which is the limit."))
    }

    /// Returns the progress for the document of one version, or `None` if a document with that ID has been accepted.
    async fn progress_of_version(&self, number: u32, service: &Service) -> client::Result<Option<Progress>> {
        let document = document_id(&self.contract, &self.name, number);
        let Some(found) = find_document(service, &document).await? else {
            return Ok(Some(Progress::New { document }));
        };
        let is_own = found.approvers.as_deref() == Some(std::slice::from_ref(&self.owner));
        Ok(Some(match found.state {
            ContractState::Accepted => return Ok(None),
            ContractState::Proposed if is_own => Progress::Proposed(found),
            ContractState::Proposed => Progress::Taken(format!(
                "Another document already uses this name. If its approvers reject {document}, the name becomes free."
            )),
            ContractState::Draft if is_own || self.is_by_outsider(&document, service).await? => {
                Progress::Drafted(found)
            }
            ContractState::Draft => Progress::Taken(format!(
                "Another document already uses this name. To free the name, remove the draft {document}."
            )),
        }))
    }

    /// Returns whether the last author of a draft is not a party to the contract.
    async fn is_by_outsider(&self, draft: &str, service: &Service) -> client::Result<bool> {
        let changes = service.changes_to(&ChangeKind::UserDocuments, &[draft]).await?;
        let terms = read_terms(service, &self.contract).await?;
        let mut authors = changes.iter().filter_map(|change| change.by.as_deref());
        Ok(authors.any(|author| terms.has_party(author) == Some(false)))
    }

    /// Returns whether the owner has a key with the table's name that does not belong to this table. A contract
    /// inherits the keys of the contracts that it replaced, including the keys of their tables.
    async fn is_key_for_other_data(&self, service: &Service) -> client::Result<bool> {
        let secret = format!("{}_{}", self.owner.id, self.name);
        if !service.secrets(&self.contract).await?.contains(&secret) {
            return Ok(false);
        }
        let inherited = inherited_table(service, &self.contract, &self.name, &self.owner.id).await?;
        Ok(inherited.is_none())
    }

    /// Proposes the description with its owner as the only approver, and returns the proposal ID. Returns `None` if the
    /// description is already signed or the name is taken. It is safe to retry after an error.
    ///
    /// Once this succeeds, the name is reserved for the table. Store the data key next, then [accept](Self::accept) the
    /// proposal.
    pub async fn propose(&self, progress: Progress, service: &Service) -> client::Result<Option<String>> {
        let (id, version) = match progress {
            Progress::Signed { .. } | Progress::Taken(_) => return Ok(None),
            Progress::New { document } => (document, None),
            Progress::Drafted(draft) => (draft.id, Some(draft.version)),
            Progress::Proposed(found) if found.data == self.data && found.contract_id == self.contract => {
                return Ok(Some(found.proposal_id));
            }
            Progress::Proposed(found) => {
                if found.proposer_id == self.owner.id {
                    service.withdraw_user_proposal(&found.proposal_id).await?;
                } else {
                    service.decide_user_proposal(&found.proposal_id, UserBallot::Rejected).await?;
                }
                let version = service.user_document(&found.id).await?.version;
                (found.id, Some(version))
            }
        };
        let draft = UserDraft {
            contract: &self.contract,
            data: self.data.clone(),
            approvers: Some(vec![self.owner.clone()]),
            version: version.as_deref(),
            ..UserDraft::default()
        };
        write_and_propose(&id, &draft, service).await.map(Some)
    }

    /// Signs the proposed table description.
    pub async fn accept(&self, proposal: &str, service: &Service) -> client::Result<()> {
        let decided = service.decide_user_proposal(proposal, UserBallot::Accepted).await;
        decided.map(drop)
    }
}

/// Returns the table `name` of the most recent replaced contract that has it, if that table belongs to `owner`.
pub async fn inherited_table(
    service: &Service,
    contract: &str,
    name: &str,
    owner: &str,
) -> client::Result<Option<PublishedTable>> {
    for replaced in replaced_contracts(service, contract).await? {
        if let Some(table) = PublishedTable::read(service, &replaced, name).await? {
            return Ok(Some(table).filter(|table| table.owner == owner));
        }
    }
    Ok(None)
}

/// Writes a draft and proposes it to its approvers. Returns the proposal ID.
///
/// # Errors
/// Fails if a request to the service fails, or if someone else changes the draft in between.
pub async fn write_and_propose(id: &str, draft: &UserDraft<'_>, service: &Service) -> client::Result<String> {
    service.put_user_document(id, draft).await?;
    // Anyone can overwrite a draft. Proposing the caller's own content makes the service refuse if someone has.
    let mut document = service.user_document(id).await?;
    document.data = draft.data.clone();
    draft.contract.clone_into(&mut document.contract_id);
    let approvers = draft.approvers.as_deref().unwrap_or_default();
    service.propose_user_document(&document, approvers).await
}
