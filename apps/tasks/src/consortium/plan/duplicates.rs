//! Finds the proposals that have the same effect as a plan entry, including proposals that other members submit while
//! the plan is being applied.

use std::collections::BTreeMap;

use client::{Action, Proposal, ProposalState, Service, TxId};

use super::{Plan, PlannedEntry, Step};

/// Looks up the proposals for a plan's entries.
#[derive(Debug)]
pub struct EquivalentProposals<'p> {
    plan: &'p Plan,
    /// The actions of the proposals that were created after the plan was read, by proposal ID.
    actions: BTreeMap<String, Vec<Action>>,
}

impl<'p> EquivalentProposals<'p> {
    pub fn new(plan: &'p Plan) -> Self {
        Self { plan, actions: BTreeMap::new() }
    }

    /// Returns the open or newly accepted proposals that have the same effect as `entry`. The first is the proposal to
    /// keep, and the others are duplicates.
    ///
    /// An accepted proposal comes first, and otherwise the oldest. Every member therefore picks the same proposal, and
    /// the member who creates a duplicate can always see that it is one.
    pub async fn find(&mut self, entry: &PlannedEntry, service: &Service) -> client::Result<Vec<Proposal>> {
        let mut found = Vec::new();
        for proposal in service.proposals().await? {
            if (proposal.is_open() || proposal.state == ProposalState::Accepted)
                && self.matches(entry, &proposal.id, service).await?
            {
                found.push(proposal);
            }
        }
        if found.len() < 2 {
            return Ok(found);
        }
        let mut ordered = BTreeMap::new();
        for proposal in found {
            let log = service.proposal_log(&proposal.id).await?;
            let transactions = log.iter().filter_map(|entry| entry.transaction_id.parse::<TxId>().ok());
            let created = transactions.map(|id| id.seqno).min().unwrap_or(u64::MAX);
            ordered.insert((proposal.is_open(), created, proposal.id.clone()), proposal);
        }
        Ok(ordered.into_values().collect())
    }

    async fn matches(&mut self, entry: &PlannedEntry, id: &String, service: &Service) -> client::Result<bool> {
        if self.plan.earlier_proposals.contains(id) {
            return Ok(matches!(&entry.step, Step::InVote(ids) if ids.contains(id)));
        }
        if !self.actions.contains_key(id) {
            let actions = service.proposal_actions(id).await?;
            self.actions.insert(id.clone(), actions);
        }
        Ok(self.actions.get(id).is_some_and(|actions| entry.compare(actions).is_none()))
    }
}
