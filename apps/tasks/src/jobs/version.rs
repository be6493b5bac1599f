//! One version of a job: its approval state, and an owner's decision on it.

use client::{
    ChargedRuns, ContractState, JobRejection, Names, Service, UserBallot, UserDocument, UserProposal, UserVote,
};
use protocol::{codes, jobs::parse_document_id};
use serde::Serialize;
use serde_json::{Value, json};

use super::{definition::JobDefinition, refusal::refusal};
use crate::{data::tables::find_document, voting::decisions};

/// The approval state of a job's version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum VersionState {
    /// The version was never proposed, or its proposal was rejected or withdrawn. See [`JobVersion::rejection`].
    Draft,
    Proposed,
    Approved,
}

/// A version of a job, as the service currently has it.
#[derive(Debug, Clone, PartialEq)]
pub struct JobVersion {
    pub contract: String,
    pub name: String,
    pub number: u32,
    /// The hex-encoded SHA-256 of the document's data, which is what the owners sign.
    pub digest: String,
    pub state: VersionState,
    pub definition: JobDefinition,
    pub document: UserDocument,
    /// The member IDs of the owners that have approved the version.
    pub signed_by: Vec<String>,
    /// The member IDs of the owners that must still vote on an open proposal.
    pub awaited: Vec<String>,
    /// The number of runs that a runner has started.
    pub runs_used: u64,
    /// The member IDs of the owners that have withdrawn their consent to an approved version.
    pub paused_by: Vec<String>,
    /// Whether the removal of an input has ended the approval, which leaves the version without runs.
    pub has_ended: bool,
    /// Who rejected a draft's last proposal, and why. Older services do not record this.
    pub rejection: Option<JobRejection>,
}

impl VersionState {
    pub fn label(self) -> &'static str {
        match self {
            Self::Draft => "rejected, withdrawn or not yet proposed",
            Self::Proposed => "awaiting approval",
            Self::Approved => "approved",
        }
    }
}

impl JobVersion {
    /// Reads the version with this document ID. Returns `None` unless the document is a job of `contract`.
    pub async fn read(service: &Service, contract: &str, document_id: &str) -> client::Result<Option<Self>> {
        match Self::fetch(service, contract, document_id).await? {
            Some(version) => version.with_current_status(service).await.map(Some),
            None => Ok(None),
        }
    }

    /// Reads the status of a document that the caller already has. Returns `None` unless the document is a job.
    pub async fn from_document(service: &Service, document: UserDocument) -> client::Result<Option<Self>> {
        match Self::parse(document) {
            Some(version) => version.with_current_status(service).await.map(Some),
            None => Ok(None),
        }
    }

    /// Fetches only the document. Open ballots, runs and consent are missing.
    pub async fn fetch(service: &Service, contract: &str, document_id: &str) -> client::Result<Option<Self>> {
        if parse_document_id(contract, document_id).is_none() {
            return Ok(None);
        }
        let document = find_document(service, document_id).await?;
        let document = document.filter(|document| document.contract_id == contract);
        Ok(document.and_then(Self::parse))
    }

    /// Any member can choose any document ID, so the ID, the data and the approvers must all be those of a job.
    pub(super) fn parse(document: UserDocument) -> Option<Self> {
        let (name, number) = parse_document_id(&document.contract_id, &document.id)?;
        let definition = JobDefinition::from_document(&document.data)?;
        let state = match document.state {
            ContractState::Draft => VersionState::Draft,
            ContractState::Proposed => VersionState::Proposed,
            ContractState::Accepted => VersionState::Approved,
        };
        let owners = definition.approvers();
        let approvers = document.approvers.as_deref().unwrap_or_default();
        let has_owners = owners.iter().all(|owner| approvers.contains(owner))
            && approvers.iter().all(|approver| owners.contains(approver));
        if !has_owners && state != VersionState::Draft {
            return None;
        }
        Some(Self {
            contract: document.contract_id.clone(),
            name: name.to_owned(),
            number,
            digest: decisions::digest(&document.data),
            state,
            definition,
            signed_by: accepting(document.final_votes.as_deref().unwrap_or_default()),
            document,
            awaited: Vec::new(),
            runs_used: 0,
            paused_by: Vec::new(),
            has_ended: false,
            rejection: None,
        })
    }

    async fn with_current_status(self, service: &Service) -> client::Result<Self> {
        let started = match self.state {
            VersionState::Approved => service.charged_runs(&self.contract).await?,
            _ => Vec::new(),
        };
        self.with_status(service, &started).await
    }

    /// Adds what the document does not contain. `started` counts the contract's started questions.
    pub(super) async fn with_status(mut self, service: &Service, started: &[ChargedRuns]) -> client::Result<Self> {
        match self.state {
            VersionState::Draft => self.rejection = service.job_rejection(&self.document.id).await?,
            VersionState::Proposed => {
                let ballots = service.user_proposal(&self.document.proposal_id).await?.ballots;
                let owners = self.definition.job.owners().into_iter();
                let awaited = owners.filter(|owner| ballots.iter().all(|ballot| ballot.approver_id != *owner));
                self.awaited = awaited.map(str::to_owned).collect();
                self.signed_by = accepting(&ballots);
            }
            VersionState::Approved => {
                let runs = started.iter().filter(|runs| runs.analysis == self.document.id);
                self.runs_used = runs.map(|runs| runs.count as u64).sum();
                let consent = service.document_consent(&self.contract, &self.document.id).await?;
                self.has_ended = consent.status.reason.is_some_and(|why| why.code == codes::INPUT_REPLACED);
                self.paused_by = consent.disabled_by;
            }
        }
        Ok(self)
    }

    /// Describes the state, for use after "is".
    pub fn state_label(&self, names: &Names) -> String {
        match &self.rejection {
            Some(rejection) => format!("rejected by {}", names.of(&rejection.by)),
            None if self.has_ended => "no longer approved, because an input was removed".to_owned(),
            None => self.state.label().to_owned(),
        }
    }

    pub fn runs_left(&self) -> u64 {
        if self.has_ended { 0 } else { self.definition.job.runs.saturating_sub(self.runs_used) }
    }

    /// Returns whether the version's open proposal still needs a vote from `member`.
    pub fn awaits(&self, member: &str) -> bool {
        self.awaited.iter().any(|owner| owner == member)
    }

    #[must_use]
    pub fn is_signed_by(&self, member: &str) -> bool {
        self.signed_by.iter().any(|owner| owner == member)
    }

    /// Returns the version as the command line and the agent report it, without the script.
    pub fn to_json(&self) -> Value {
        json!({
            "contractId": self.contract, "name": self.name, "version": self.number, "documentId": self.document.id,
            "digest": self.digest, "state": self.state, "title": self.definition.title,
            "proposerId": Some(&self.document.proposer_id).filter(|id| !id.is_empty()),
            "signedBy": self.signed_by, "awaited": self.awaited, "pausedBy": self.paused_by,
            "runsUsed": self.runs_used, "runsLeft": self.runs_left(),
            "rejectedBy": self.rejection.as_ref().map(|rejection| &rejection.by),
            "rejectionReason": self.rejection.as_ref().and_then(|rejection| rejection.reason.as_ref()),
            "parameters": self.definition.parameters, "job": self.definition.job,
        })
    }

    /// Signs the caller's ballot, provided that the version has the digest that the caller was shown. Repeating an
    /// approval changes nothing. Only a rejection uses `reason`, which is public in the ledger.
    ///
    /// # Errors
    /// 409 `JobChanged` or `JobNotProposed`, [`client::ClientError::NoIdentity`]. See also [`Service::reject_job`].
    pub async fn vote(
        &self,
        service: &Service,
        digest_shown: &str,
        ballot: UserBallot,
        reason: Option<&str>,
    ) -> client::Result<UserProposal> {
        let version = format!("version {} of the job {}", self.number, self.name);
        if !self.digest.eq_ignore_ascii_case(digest_shown) {
            let why = format!(
                "{version} has the digest {}, not {digest_shown:?}. Nothing was signed. Read the job again",
                self.digest
            );
            return Err(refusal(409, "JobChanged", &why));
        }
        let me = service.connection().identity()?.id();
        if ballot == UserBallot::Accepted && self.is_signed_by(me) {
            return service.user_proposal(&self.document.proposal_id).await;
        }
        let why = match self.state {
            VersionState::Proposed if self.definition.job.owners().contains(me) => {
                if ballot == UserBallot::Rejected {
                    return service.reject_job(&self.document, reason).await;
                }
                return service.decide_job(&self.document, ballot).await;
            }
            VersionState::Proposed => {
                let why = format!("only the owners of its inputs vote on {version}, and you own none of them");
                return Err(refusal(403, "NotProposalApprover", &why));
            }
            VersionState::Draft => {
                let state = self.state_label(&Names::new(&service.members().await?));
                format!("{version} is {state}. Propose it again to vote on it")
            }
            VersionState::Approved => format!(
                "{version} is already approved. An owner can stop it by withdrawing consent to the document {}",
                self.document.id
            ),
        };
        Err(refusal(409, "JobNotProposed", &why))
    }
}

fn accepting(votes: &[UserVote]) -> Vec<String> {
    let accepted = votes.iter().filter(|vote| vote.ballot == UserBallot::Accepted);
    accepted.map(|vote| vote.approver_id.clone()).collect()
}
