//! Stores a new analysis and proposes it to the owners of the budgets that it charges.

use client::{Approver, ContractState, ProposalState, Service, UserBallot, UserDocument, UserDraft};
use protocol::table_documents::{MAX_VERSIONS, document_id};

use super::{QueryDefinition, SqlSource, versions};
use crate::{
    data::tables::find_document,
    voting::decisions::{DocumentBallot, SignError},
};

/// An analysis that has been checked, with the ID of its document.
#[derive(Debug, Clone)]
pub struct NewQuery {
    pub contract: String,
    pub id: String,
    pub analysis: QueryDefinition,
    /// `None` unless the query was written in SQL.
    pub sql: Option<SqlSource>,
    /// The document's state, if an earlier attempt has already stored it.
    pub state: Option<ContractState>,
    /// The version of the rejected draft that this analysis corrects. The ledger keeps the rejected one.
    pub corrects: Option<String>,
}

impl NewQuery {
    /// Like [`Self::with_id`], for the newest version of the query `name`, or for the next if that is approved and differs.
    pub async fn with_name(
        service: &Service,
        me: Option<&str>,
        (contract, name): (&str, &str),
        analysis: QueryDefinition,
        sql: Option<SqlSource>,
    ) -> client::Result<Option<Self>> {
        let newest = versions::later_numbers(service, contract, name).await?.pop().unwrap_or(1);
        let id = document_id(contract, name, newest);
        let same = Self::with_id(service, me, contract, &id, analysis.clone(), sql.clone()).await?;
        if same.is_some()
            || newest == MAX_VERSIONS
            || !versions::is_approved(&service.user_document(&id).await?, contract)
        {
            return Ok(same);
        }
        Self::with_id(service, me, contract, &document_id(contract, name, newest + 1), analysis, sql).await
    }

    /// Prepares an analysis for the document `id`. Returns `None` if that document has other content, unless it is a
    /// rejected proposal of the member `me`.
    pub async fn with_id(
        service: &Service,
        me: Option<&str>,
        contract: &str,
        id: &str,
        analysis: QueryDefinition,
        sql: Option<SqlSource>,
    ) -> client::Result<Option<Self>> {
        let mut stored = find_document(service, id).await?;
        let is_draft =
            stored.as_ref().is_some_and(|old| old.state == ContractState::Draft && old.contract_id == contract);
        let mut corrects = None;
        if is_draft && let Some(rejection) = service.job_rejection(id).await? {
            let author = service.user_proposal(&rejection.proposal_id).await?.proposer_id;
            corrects = stored.take_if(|_| me == Some(&author)).map(|rejected| rejected.version);
        }
        let new = Self {
            contract: contract.to_owned(),
            id: id.to_owned(),
            analysis,
            sql,
            state: stored.as_ref().map(|stored| stored.state),
            corrects,
        };
        Ok(stored.is_none_or(|stored| new.is_in(&stored)).then_some(new))
    }

    /// Returns whether an earlier attempt has already proposed the analysis.
    pub fn was_proposed(&self) -> bool {
        self.state.is_some_and(|state| state != ContractState::Draft)
    }

    /// Writes the draft, unless an earlier attempt already did.
    ///
    /// # Errors
    /// Fails if the service refuses the analysis, or if a request fails.
    pub async fn write(&self, service: &Service) -> client::Result<()> {
        if self.state.is_some() {
            return Ok(());
        }
        let draft = UserDraft {
            contract: &self.contract,
            data: self.analysis.to_document(),
            labels: SqlSource::to_labels(self.sql.as_ref()),
            version: self.corrects.as_deref(),
            approvers: None,
        };
        service.put_user_document(&self.id, &draft).await.map(drop)
    }

    /// Writes the draft, proposes it and returns its approvers. Returns `None`, and proposes nothing, if another member has changed the draft.
    ///
    /// # Errors
    /// See [`Self::write`].
    pub async fn propose(&self, service: &Service) -> client::Result<Option<Vec<Approver>>> {
        self.write(service).await?;
        let document = service.user_document(&self.id).await?;
        if !self.is_in(&document) {
            return Ok(None);
        }
        let mut approvers = service.usual_approvers(&self.contract, &document.data).await?;
        let name = versions::name_of(&self.contract, &self.id);
        if self.id.starts_with(&format!("{}.{name}.v", self.contract)) {
            // Otherwise, the name would not select this version.
            for earlier in Box::pin(versions::approved(service, &self.contract, name)).await? {
                let others = earlier.approvers.into_iter().flatten().filter(|other| !approvers.contains(other));
                approvers.extend(others.collect::<Vec<_>>());
            }
        }
        service.propose_user_document(&document, &approvers).await?;
        Ok(Some(approvers))
    }

    /// Approves the analysis that the caller has just proposed, if that waits for the member `me`. Returns whether the
    /// analysis can now run.
    pub async fn approve(&self, me: Option<&str>, service: &Service) -> Result<bool, SignError> {
        let document = service.user_document(&self.id).await?;
        if !self.is_in(&document) {
            return Err(SignError::Changed(format!("another party has changed {}", self.id)));
        }
        let mut approvers = document.approvers.iter().flatten();
        if document.state != ContractState::Proposed || !approvers.any(|approver| me == Some(&approver.id)) {
            return Ok(document.state == ContractState::Accepted);
        }
        let ballot = DocumentBallot::check(&document, (UserBallot::Accepted, None), service).await?;
        Ok(ballot.sign(service).await?.state == ProposalState::Accepted)
    }

    /// Returns whether a document holds exactly this analysis.
    pub fn is_in(&self, document: &UserDocument) -> bool {
        let stored = QueryDefinition::from_document(&document.data);
        document.contract_id == self.contract && stored.as_ref() == Some(&self.analysis)
    }
}
