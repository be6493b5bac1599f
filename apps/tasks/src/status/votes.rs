//! Finds the open proposals, and the members whose votes they lack.

use client::{Action, Member, Names, Service};
use futures_util::future::try_join_all;

use super::task::{Task, TaskAction};
use crate::{
    contract_of,
    policies::deployments::needs_image,
    voting::{check::unless_refused, decisions::is_majority_enough},
};

/// Maximum number of open proposals that are examined. The service's inbox lists all those that await the caller.
pub(super) const MAX_OPEN_PROPOSALS: usize = 32;

#[derive(Debug, Clone)]
pub(super) struct OpenVote {
    pub(super) proposal: String,
    /// The contract of the first action that has one.
    pub(super) contract: Option<String>,
    pub(super) missing: Vec<String>,
    /// Whether a vote against it has ruled the proposal out.
    is_rejected: bool,
    is_majority_enough: bool,
    needs_image: bool,
}

impl OpenVote {
    pub(super) async fn read(service: &Service, proposal: String, members: &[Member]) -> client::Result<Self> {
        let (actions, log) = tokio::try_join!(service.proposal_actions(&proposal), service.proposal_log(&proposal))?;
        // Any member can propose an action with an invalid contract ID, which must not hide the other tasks.
        let deciders = unless_refused(service.deciders(&actions).await)?;
        let counted = members.iter().filter(|member| member.is_counted());
        let counted = counted.map(|member| member.id.as_str());
        let mut missing = deciders.map(|deciders| deciders.among(counted)).unwrap_or_default();
        missing.retain(|id| !log.iter().any(|entry| entry.kind == "ballot" && entry.by.as_ref() == Some(id)));
        let voters = members.iter().filter(|member| member.decides() && missing.contains(&member.id)).count();
        Ok(Self {
            is_rejected: Box::pin(service.blocking_ballot(&proposal, &actions, &log, members)).await.is_some(),
            is_majority_enough: is_majority_enough(service, &proposal, &actions, voters).await?,
            proposal,
            contract: actions.iter().find_map(|action: &Action| contract_of(action)).map(str::to_owned),
            missing: missing.into_iter().collect(),
            needs_image: needs_image(&actions, service),
        })
    }

    /// Returns the open proposals that can still be accepted, and lack the vote of an active member.
    pub(super) async fn read_all(service: &Service, members: &[Member]) -> client::Result<Vec<Self>> {
        let open = unless_refused(service.open_proposals().await)?.unwrap_or_default();
        let reads = open.into_iter().take(MAX_OPEN_PROPOSALS);
        let reads = reads.map(|proposal| Self::read(service, proposal.id, members));
        let mut votes = try_join_all(reads.collect::<Vec<_>>()).await?;
        for vote in &mut votes {
            vote.missing.retain(|id| members.iter().any(|member| member.id == *id && member.is_active()));
        }
        votes.retain(|vote| !vote.is_rejected && !vote.missing.is_empty());
        Ok(votes)
    }

    pub(super) fn action(&self) -> TaskAction {
        TaskAction::Vote {
            proposal: self.proposal.clone(),
            is_stalled: self.missing.is_empty(),
            needs_image: self.needs_image,
        }
    }

    pub(super) fn task(&self, names: &Names) -> Task {
        let mut task = Task::for_each(self.action(), &self.missing, names);
        if self.is_majority_enough {
            task.who.insert_str(0, "enough of ");
        }
        task
    }
}
