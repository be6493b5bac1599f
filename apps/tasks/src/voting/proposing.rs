//! Makes a proposal, with the proposer's own vote and whatever follows an acceptance.

use client::{Action, ClientError, PrivateActions, Proposal, Service};

use super::{
    check::{ProposalFinding, check_actions},
    decisions::{ProposalBallot, VoteOutcome},
};
use crate::error::{Result, TaskError};

/// Actions that have been checked, and not yet proposed.
#[derive(Debug)]
pub struct ProposalPlan<'a> {
    actions: &'a [Action],
    pub findings: Vec<ProposalFinding>,
}

/// The proposer's vote on its new proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnVote<'a> {
    None,
    /// Nothing is proposed if the gate would refuse the vote.
    Required,
    /// The proposal is made in any case, for a front end that then shows the proposer why it cannot vote.
    IfPossible {
        reason: Option<&'a str>,
    },
}

/// A new proposal.
#[derive(Debug)]
pub struct Proposed {
    pub outcome: VoteOutcome,
    /// The actions as they were signed, with digests in the place of personal data.
    pub actions: Vec<Action>,
    /// Why the proposer's vote failed. The proposal exists regardless.
    pub vote_failure: Option<ClientError>,
}

impl<'a> ProposalPlan<'a> {
    pub async fn read(actions: &'a [Action], service: &Service) -> client::Result<Self> {
        Ok(Self { actions, findings: Box::pin(check_actions(actions, service)).await? })
    }

    /// Returns the first finding that prevents the proposal.
    pub fn error(&self) -> Option<&ProposalFinding> {
        self.findings.iter().find(|finding| finding.is_error())
    }

    /// Fails with [`Self::error`].
    pub fn require_valid(&self) -> Result {
        self.error().map_or(Ok(()), |error| Err(TaskError::noted(TaskError::Usage, error.to_note())))
    }

    pub async fn apply(&self, vote: OwnVote<'_>, service: &Service) -> Result<Proposed> {
        self.require_valid()?;
        if vote == OwnVote::Required {
            service.check_vote_for(self.actions).await?;
        }
        let private = PrivateActions::new(self.actions)?;
        let made = service.propose_privately(&private).await?;
        Ok(Box::pin(Proposed::finish(made, private.actions(), vote, service)).await)
    }
}

impl Proposed {
    /// Casts the proposer's vote on a proposal that it has just made, and generates the keys that an acceptance approves.
    pub async fn finish(made: Proposal, actions: &[Action], vote: OwnVote<'_>, service: &Service) -> Self {
        let ballot = |reason| ProposalBallot::for_own_actions(&made.id, actions, reason);
        let voted = match vote {
            OwnVote::Required if made.is_open() => Some(ballot(None).sign(service).await),
            OwnVote::IfPossible { reason } if made.is_open() => Some(ballot(reason).sign(service).await),
            _ => None,
        };
        let (outcome, vote_failure) = match voted {
            Some(Ok(outcome)) => (outcome, None),
            unvoted => (VoteOutcome::complete(made, actions, service).await, unvoted.and_then(Result::err)),
        };
        Self { outcome, actions: actions.to_vec(), vote_failure }
    }
}
