//! Reads the parts of a service's state that a consortium file can describe, and the members' past decisions about
//! them.

use std::collections::{BTreeMap, BTreeSet};

use client::{
    Action, ContractState, LogEntry, Member, NextPolicy, Proposal, ProposalState, Service, Switch, TermsStatus,
    TokenIssuers,
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;
use serde_json::{Map, Value};

use super::{Consortium, same};
use crate::{
    CurrentText, TextKind,
    voting::check::{ServiceState, proposed_threshold},
};

const MAX_CONCURRENT: usize = 8;
/// The contract options that members can enable by vote.
pub(super) const OPTIONS: [&str; 2] = ["logging", "telemetry"];

/// The current state of a service, for comparison with a consortium file.
#[derive(Debug, Clone)]
pub struct CurrentState {
    pub members: Vec<Member>,
    /// Number of recovery shares needed to recover the service.
    pub recovery_threshold: u64,
    /// Token issuers, with their keys and CA bundles.
    pub issuers: TokenIssuers,
    /// Accepted audiences, by issuer.
    pub audiences: BTreeMap<String, Vec<String>>,
    /// All contracts, by ID.
    pub contracts: BTreeMap<String, CurrentContract>,
    /// All member documents, by ID.
    pub documents: BTreeMap<String, CurrentText>,
    /// All open proposals, plus the closed proposals that are relevant to a plan.
    pub(super) proposals: Vec<KnownProposal>,
}

/// A contract's current state. If the consortium file does not list the contract, only its text is fetched.
#[derive(Debug, Clone)]
pub struct CurrentContract {
    /// The contract's text and approval state.
    pub text: CurrentText,
    /// The terms in force, if the contract has been accepted.
    pub status: Option<TermsStatus>,
    /// The attestation policy in force.
    pub policy: Map<String, Value>,
    /// A scheduled replacement for the attestation policy, if any.
    pub next_policy: Option<NextPolicy>,
    /// The names of the enabled contract options.
    pub options: BTreeSet<String>,
}

/// A proposal with its actions and, once it has closed, its log entries.
#[derive(Debug, Clone)]
pub(super) struct KnownProposal {
    pub(super) proposal: Proposal,
    pub(super) actions: Vec<Action>,
    pub(super) log: Vec<LogEntry>,
}

/// A past decision on a proposal that is relevant to a plan entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Decision {
    pub proposal: String,
    /// The proposal's final state: `Accepted`, `Rejected` or `Withdrawn`.
    pub state: ProposalState,
    /// For a rejected proposal, the IDs of the members who voted against it. Otherwise, the proposer's ID.
    pub by: Vec<String>,
    /// Time of the decision by the node's clock, in seconds since the Unix epoch.
    pub time: Option<i64>,
    /// The reasons that the members in `by` gave with their votes. This text is member-supplied.
    pub reasons: Vec<String>,
}

impl Default for CurrentState {
    /// Returns the state of a service without members.
    fn default() -> Self {
        Self {
            members: Vec::new(),
            recovery_threshold: 1,
            issuers: TokenIssuers { issuers: BTreeMap::new(), keys: BTreeMap::new(), ca_cert_bundles: BTreeMap::new() },
            audiences: BTreeMap::new(),
            contracts: BTreeMap::new(),
            documents: BTreeMap::new(),
            proposals: Vec::new(),
        }
    }
}

impl CurrentContract {
    pub fn is_accepted(&self) -> bool {
        self.text.state == ContractState::Accepted
    }
}

impl CurrentState {
    /// Fetches a service's state, with full details for the contracts listed in `wanted`, or for all contracts if
    /// `wanted` is `None`.
    pub async fn read(wanted: Option<&Consortium>, service: &Service) -> client::Result<Self> {
        let (info, members, issuers, audiences, proposals) = tokio::try_join!(
            service.service_info(),
            service.members(),
            service.token_issuers(),
            service.token_audiences(),
            service.proposals(),
        )?;
        let (known, proposed, documents) = tokio::try_join!(
            service.contracts(None),
            service.contracts(Some(ContractState::Proposed)),
            service.member_documents(),
        )?;
        let ids: BTreeSet<String> = known.into_iter().chain(proposed).collect();
        let is_named = |id: &str| wanted.is_none_or(|wanted| wanted.contracts.iter().any(|contract| contract.id == id));
        let contracts = fetch_all(ids.iter().map(|id| read_contract(id, is_named(id), service))).await?;
        let texts = fetch_all(documents.iter().map(|id| TextKind::Document.read(service, id))).await?;
        let open = proposals.into_iter().filter(Proposal::is_open);
        Ok(Self {
            members,
            recovery_threshold: info.configuration.recovery_threshold,
            issuers,
            audiences,
            contracts: ids.into_iter().zip(contracts).collect(),
            documents: documents.into_iter().zip(texts).collect(),
            proposals: fetch_all(open.map(|proposal| KnownProposal::read(proposal, service))).await?,
        })
    }

    /// Adds the closed proposals whose actions satisfy `is_relevant`, with their logs.
    pub(super) async fn read_history(
        &mut self,
        service: &Service,
        is_relevant: impl Fn(&[Action]) -> bool,
    ) -> client::Result<()> {
        let closed = service.proposals().await?;
        let closed = closed.into_iter().filter(|proposal| {
            matches!(proposal.state, ProposalState::Accepted | ProposalState::Rejected | ProposalState::Withdrawn)
        });
        let mut closed = fetch_all(closed.map(|proposal| KnownProposal::read(proposal, service))).await?;
        closed.retain(|known| is_relevant(&known.actions));
        for known in &mut closed {
            known.log = service.proposal_log(&known.proposal.id).await?;
        }
        self.proposals.retain(|known| known.proposal.is_open());
        self.proposals.extend(closed);
        Ok(())
    }

    /// Returns whether an accepted proposal has set the recovery threshold. Until then, the threshold is either the
    /// founders' setting or tracks a majority of the share holders.
    pub async fn is_threshold_voted(service: &Service) -> client::Result<bool> {
        let proposals = service.proposals().await?;
        let accepted = proposals.iter().filter(|proposal| proposal.state == ProposalState::Accepted);
        let actions = fetch_all(accepted.map(|proposal| service.proposal_actions(&proposal.id))).await?;
        Ok(actions.iter().flatten().any(|action| proposed_threshold(action).is_some()))
    }

    /// Returns the subset of the state that is needed to check a proposal's actions.
    pub(super) fn for_check(&self) -> ServiceState {
        let contracts = self.contracts.iter();
        ServiceState {
            members: self.members.clone(),
            recovery_threshold: self.recovery_threshold,
            issuers: Some(self.issuers.clone()),
            audiences: self.audiences.clone(),
            policies: contracts.clone().map(|(id, contract)| (id.clone(), contract.policy.clone())).collect(),
            next_policies: contracts
                .filter_map(|(id, contract)| Some((id.clone(), contract.next_policy.clone()?)))
                .collect(),
        }
    }

    pub fn member(&self, id: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    pub(super) fn open_proposals(&self) -> impl Iterator<Item = &KnownProposal> {
        self.proposals.iter().filter(|known| known.proposal.is_open())
    }

    /// Returns the most recent decision among the closed proposals that satisfy `is_wanted`.
    pub(super) fn last_decision(&self, is_wanted: impl Fn(&KnownProposal) -> bool) -> Option<Decision> {
        let closed = self.proposals.iter().filter(|known| !known.proposal.is_open());
        let last = closed.filter(|known| is_wanted(known)).max_by_key(|known| known.closing_seqno());
        last.map(KnownProposal::decision)
    }
}

impl KnownProposal {
    async fn read(proposal: Proposal, service: &Service) -> client::Result<Self> {
        Ok(Self { actions: service.proposal_actions(&proposal.id).await?, proposal, log: Vec::new() })
    }

    /// Returns the seqno of the proposal's last log entry, which is where it closed.
    fn closing_seqno(&self) -> u64 {
        let transactions = self.log.iter().filter_map(|entry| entry.transaction_id.split_once('.'));
        let positions = transactions.filter_map(|(_, seqno)| seqno.parse().ok());
        positions.max().unwrap_or_default()
    }

    fn decision(&self) -> Decision {
        let proposal = &self.proposal;
        let votes = proposal.final_votes.iter().flatten();
        let against = votes.filter(|(_, vote)| !**vote && proposal.state == ProposalState::Rejected);
        let mut by: Vec<String> = against.map(|(member, _)| member.clone()).collect();
        if by.is_empty() {
            by.push(proposal.proposer_id.clone());
        }
        let theirs = self.log.iter().filter(|entry| entry.kind == "ballot");
        let theirs = theirs.filter(|entry| entry.by.as_ref().is_some_and(|id| by.contains(id)));
        let reasons = theirs.filter_map(|entry| entry.reason.clone()).collect();
        Decision {
            proposal: proposal.id.clone(),
            state: proposal.state,
            by,
            time: self.log.iter().filter_map(|entry| entry.time).max(),
            reasons,
        }
    }

    /// Returns whether the proposal has exactly the same effect as `actions`.
    pub(super) fn has_same_effect(&self, actions: &[Action]) -> bool {
        same::keys(&self.actions) == same::keys(actions)
    }
}

async fn read_contract(id: &str, with_details: bool, service: &Service) -> client::Result<CurrentContract> {
    let text = TextKind::Contract.read(service, id).await?;
    let mut contract =
        CurrentContract { text, status: None, policy: Map::new(), next_policy: None, options: BTreeSet::new() };
    if !with_details || !contract.is_accepted() {
        return Ok(contract);
    }
    contract.status = Some(service.contract_terms(id).await?);
    let policy = service.policy_status(id).await?;
    contract.policy = policy.present.claims;
    contract.next_policy = policy.next;
    for option in OPTIONS {
        if service.contract_option(id, option).await?.status == Switch::Enabled {
            contract.options.insert(option.to_owned());
        }
    }
    Ok(contract)
}

/// Runs requests with limited concurrency, and returns their results in order.
async fn fetch_all<T>(
    requests: impl Iterator<Item = impl Future<Output = client::Result<T>>>,
) -> client::Result<Vec<T>> {
    let requests: Vec<_> = requests.collect();
    stream::iter(requests).buffered(MAX_CONCURRENT).try_collect().await
}
