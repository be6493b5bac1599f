//! The checks that precede every ballot, and the only code that signs one for a front end.

use client::{
    Action, Ballot, ClientError, Proposal, ProposalState, Service, UserBallot, UserDocument, UserProposal,
    sealed_commitment,
};
use protocol::JsonFields as _;

use super::{ProposalDecision, document::takes_reason};
use crate::{
    jobs::{JobVersion, is_job},
    voting::{
        check::unless_refused,
        service_keys::{KeyGeneration, ServiceKey},
    },
};

/// Why nothing was signed. Each text completes the sentence "Nothing was signed, because".
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    /// The subject is not what the voter, or the signed digests, say that it must be.
    #[error("{0}")]
    NotAsExpected(String),
    /// Another party has changed the subject.
    #[error("{0}")]
    Changed(String),
    /// The voter must change its request.
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// A ballot on a proposal that has passed its checks.
#[derive(Debug)]
pub struct ProposalBallot {
    proposal: String,
    ballot: Ballot,
    reason: Option<String>,
    /// The keys to generate if this ballot is the deciding one.
    keys: Vec<ServiceKey>,
}

/// A proposal after a vote, with the keys that its acceptance has called for.
#[derive(Debug)]
pub struct VoteOutcome {
    pub proposal: Proposal,
    pub keys: Vec<KeyGeneration>,
}

/// A ballot on a job, a query or another user document that has passed its checks.
#[derive(Debug)]
pub struct DocumentBallot {
    document: UserDocument,
    job: Option<JobVersion>,
    ballot: UserBallot,
    reason: Option<String>,
}

impl ProposalDecision {
    /// Returns why an approval would not be signed.
    pub fn obstacle(&self) -> Option<String> {
        self.contradiction().or(self.withheld.clone()).or(self.copy_obstacle.clone())
    }

    fn contradiction(&self) -> Option<String> {
        self.check_failure
            .clone()
            .or(self.mismatch.clone())
            .or_else(|| crate::unverified_value_message(&self.details.personal))
    }

    /// Checks a ballot on exactly this proposal.
    pub fn ballot(&self, ballot: Ballot, reason: Option<&str>) -> Result<ProposalBallot, SignError> {
        if let Some(contract) = self.sealed_contract.as_ref().filter(|_| reason.is_some()) {
            let why = format!(
                "the reason for a vote is public, so it could reveal the sealed text of {contract}. Vote without a reason"
            );
            return Err(SignError::Invalid(why));
        }
        if !matches!(ballot, Ballot::Reject) {
            self.contradiction().map_or(Ok(()), |why| Err(SignError::NotAsExpected(why)))?;
            self.obstacle().map_or(Ok(()), |why| Err(SignError::Invalid(why)))?;
        }
        Ok(ProposalBallot {
            ballot,
            ..ProposalBallot::for_own_actions(&self.details.proposal.id, &self.details.actions, reason)
        })
    }
}

impl ProposalBallot {
    /// Creates the approval of actions that the caller has composed itself, and so needs no description of.
    pub fn for_own_actions(proposal: &str, actions: &[Action], reason: Option<&str>) -> Self {
        let keys = actions.iter().filter_map(ServiceKey::requested_by).collect();
        Self { proposal: proposal.to_owned(), ballot: Ballot::Accept, reason: reason.map(str::to_owned), keys }
    }

    /// Submits the ballot. If it is the deciding one, also generates the keys that the proposal approves.
    pub async fn sign(&self, service: &Service) -> client::Result<VoteOutcome> {
        let proposal = match &self.reason {
            None => service.vote(&self.proposal, &self.ballot).await?,
            Some(reason) => service.vote_with_reason(&self.proposal, &self.ballot, reason).await?,
        };
        Ok(VoteOutcome::generate(proposal, self.keys.clone(), service).await)
    }
}

impl VoteOutcome {
    /// Does what [`ProposalBallot::sign`] does after its vote, for a proposal that needed no vote, or whose ballot
    /// another program has composed.
    pub async fn complete(proposal: Proposal, actions: &[Action], service: &Service) -> Self {
        Self::generate(proposal, actions.iter().filter_map(ServiceKey::requested_by).collect(), service).await
    }

    async fn generate(proposal: Proposal, requested: Vec<ServiceKey>, service: &Service) -> Self {
        let mut keys = Vec::new();
        if proposal.state == ProposalState::Accepted {
            for key in requested {
                let outcome = Box::pin(key.generate(service)).await;
                keys.push(KeyGeneration { key, outcome });
            }
        }
        Self { proposal, keys }
    }
}

impl DocumentBallot {
    /// Checks a ballot on the document exactly as the voter was shown it.
    pub async fn check(
        document: &UserDocument,
        (ballot, reason): (UserBallot, Option<&str>),
        service: &Service,
    ) -> Result<Self, SignError> {
        if reason.is_some() && !(ballot == UserBallot::Rejected && takes_reason(&document.data)) {
            return Err(SignError::Invalid("only the rejection of a job or a query can have a reason".into()));
        }
        let job = JobVersion::from_document(service, document.clone()).await?;
        if ballot == UserBallot::Accepted && job.is_none() && is_job(&document.data) {
            let why =
                format!("this version of cgs cannot verify the job in {}, which would read raw rows", document.id);
            return Err(SignError::Invalid(why));
        }
        Ok(Self { document: document.clone(), job, ballot, reason: reason.map(str::to_owned) })
    }

    /// Creates a ballot on a job that has already been verified.
    pub fn on_job(job: &JobVersion, ballot: UserBallot, reason: Option<&str>) -> Self {
        Self { document: job.document.clone(), job: Some(job.clone()), ballot, reason: reason.map(str::to_owned) }
    }

    pub async fn sign(&self, service: &Service) -> client::Result<UserProposal> {
        let reason = self.reason.as_deref();
        match (&self.job, self.ballot) {
            (Some(job), ballot) => job.vote(service, &job.digest, ballot, reason).await,
            (None, UserBallot::Accepted) => service.decide_user_document(&self.document, self.ballot).await,
            (None, UserBallot::Rejected) => service.reject_job(&self.document, reason).await,
        }
    }
}

/// Returns a contract that the actions concern, and whose text is sealed.
pub(super) async fn sealed_contract(actions: &[Action], service: &Service) -> client::Result<Option<String>> {
    let mut seen = Vec::new();
    for args in actions.iter().filter_map(|action| action.args.as_ref()) {
        let Some(id) = args.text("contractId") else { continue };
        let data = match args.pointer("/contract/data") {
            None if seen.contains(&id) => continue,
            None => unless_refused(service.contract(id).await)?.map(|contract| contract.data),
            proposed => proposed.cloned(),
        };
        if data.as_ref().and_then(sealed_commitment).is_some() {
            return Ok(Some(id.to_owned()));
        }
        seen.push(id);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::voting::decisions::details::tests::details;

    fn decision() -> ProposalDecision {
        ProposalDecision {
            details: details(&json!([]), &json!({}), &[]),
            request: crate::Phrase::default(),
            digest: String::new(),
            sections: Vec::new(),
            findings: Vec::new(),
            departures: Vec::new(),
            is_complete: true,
            needs_copy: false,
            is_copy_compared: false,
            copy_obstacle: None,
            sealed_contract: None,
            check_failure: None,
            mismatch: None,
            withheld: None,
        }
    }

    #[test]
    fn approval_requires_every_personal_value() {
        let obstacle = |state: &str| {
            let value = json!({"digest": "d", "kind": "invitation", "id": "analyst", "field": "email", "state": state});
            let mut decision = decision();
            decision.details.personal = vec![serde_json::from_value(value).unwrap()];
            decision.obstacle()
        };
        assert_eq!((decision().obstacle(), obstacle("verified")), (None, None));
        assert!(obstacle("missing").unwrap().contains("does not have the email of invitation analyst"));
        assert!(obstacle("forged").unwrap().contains("does not match what the proposer signed"));
    }

    #[test]
    fn vote_on_sealed_text_cannot_give_reason() {
        let decision = ProposalDecision { sealed_contract: Some("trial".into()), ..decision() };
        let is_refused = |reason| decision.ballot(Ballot::Reject, reason).is_err();
        assert!(is_refused(Some("since § 3 …")) && !is_refused(None));
    }
}
