//! What a service has of the things that a text can name, and what its members have decided about them.

use std::collections::{BTreeMap, BTreeSet};

use client::{
    Action, ContractState, LogEntry, Member, NextPolicy, Proposal, Service, Switch, TermsStatus, TokenIssuers,
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;
use serde_json::{Map, Value};

use super::{Consortium, same};
use crate::{
    CurrentText, TextKind,
    check::{ServiceState, proposed_threshold},
};

/// Most requests that are sent at the same time.
const MAX_CONCURRENT: usize = 8;
/// Options of a contract that its members switch on by vote.
pub(super) const OPTIONS: [&str; 2] = ["logging", "telemetry"];

/// The state of a service.
#[derive(Debug, Clone)]
pub struct Present {
    /// The members.
    pub members: Vec<Member>,
    /// Number of recovery shares that recover the service.
    pub recovery_threshold: u64,
    /// Issuers of tokens, with their keys and bundles.
    pub issuers: TokenIssuers,
    /// Accepted audiences of each issuer.
    pub audiences: BTreeMap<String, Vec<String>>,
    /// All contracts.
    pub contracts: BTreeMap<String, PresentContract>,
    /// All documents that members agree on.
    pub documents: BTreeMap<String, CurrentText>,
    /// The open proposals, and those closed ones that matter for a plan.
    pub(super) proposals: Vec<KnownProposal>,
}

/// A contract. Of one that the text does not name, only its own text is read.
#[derive(Debug, Clone)]
pub struct PresentContract {
    /// Its text and state.
    pub text: CurrentText,
    /// The terms in force, if it is accepted.
    pub status: Option<TermsStatus>,
    /// The policy in force.
    pub policy: Map<String, Value>,
    /// The scheduled replacement of the policy.
    pub next_policy: Option<NextPolicy>,
    /// Enabled options.
    pub options: BTreeSet<String>,
}

/// A proposal with its actions, and with its log once it is closed.
#[derive(Debug, Clone)]
pub(super) struct KnownProposal {
    pub(super) proposal: Proposal,
    pub(super) actions: Vec<Action>,
    pub(super) log: Vec<LogEntry>,
}

/// A decision of members that matters for an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Decision {
    /// Id of the proposal.
    pub proposal: String,
    /// Its state: `Accepted`, `Rejected` or `Withdrawn`.
    pub state: String,
    /// Ids of the members who voted against a rejected proposal, and otherwise that of the proposer.
    pub by: Vec<String>,
    /// Its time in seconds since 1970, by the clock of the node.
    pub time: Option<i64>,
    /// The reasons that these members gave: texts of theirs.
    pub reasons: Vec<String>,
}

impl Default for Present {
    /// Returns the state of a service without members.
    fn default() -> Self {
        Self {
            members: Vec::new(),
            recovery_threshold: 1,
            issuers: TokenIssuers {
                issuers: BTreeMap::new(),
                keys: BTreeMap::new(),
                ca_cert_bundles: BTreeMap::new(),
            },
            audiences: BTreeMap::new(),
            contracts: BTreeMap::new(),
            documents: BTreeMap::new(),
            proposals: Vec::new(),
        }
    }
}

impl PresentContract {
    /// Returns whether its members have accepted it.
    #[must_use]
    pub fn is_accepted(&self) -> bool {
        self.text.state == ContractState::Accepted
    }
}

impl Present {
    /// Reads the state of a service, with the details of the contracts that a text names, or of all.
    ///
    /// # Errors
    /// Those of the service.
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
        let contracts = all(ids.iter().map(|id| read_contract(id, is_named(id), service))).await?;
        let texts = all(documents.iter().map(|id| TextKind::Document.read(service, id))).await?;
        let open = proposals.into_iter().filter(Proposal::is_open);
        Ok(Self {
            members,
            recovery_threshold: info.configuration.recovery_threshold,
            issuers,
            audiences,
            contracts: ids.into_iter().zip(contracts).collect(),
            documents: documents.into_iter().zip(texts).collect(),
            proposals: all(open.map(|proposal| KnownProposal::read(proposal, service))).await?,
        })
    }

    /// Adds the closed proposals whose actions satisfy `is_relevant`, with their logs.
    pub(super) async fn read_history(
        &mut self,
        service: &Service,
        is_relevant: impl Fn(&[Action]) -> bool,
    ) -> client::Result<()> {
        let closed = service.proposals().await?;
        let closed = closed
            .into_iter()
            .filter(|proposal| ["Accepted", "Rejected", "Withdrawn"].contains(&proposal.state.as_str()));
        let mut closed = all(closed.map(|proposal| KnownProposal::read(proposal, service))).await?;
        closed.retain(|known| is_relevant(&known.actions));
        for known in &mut closed {
            known.log = service.proposal_log(&known.proposal.id).await?;
        }
        self.proposals.retain(|known| known.proposal.is_open());
        self.proposals.extend(closed);
        Ok(())
    }

    /// Returns whether an accepted proposal has set the recovery threshold. Until then, the threshold is either the founders'
    /// setting or follows the majority of the share holders.
    ///
    /// # Errors
    /// Those of the service.
    pub async fn is_threshold_voted(service: &Service) -> client::Result<bool> {
        let proposals = service.proposals().await?;
        let accepted = proposals.iter().filter(|proposal| proposal.state == "Accepted");
        let actions = all(accepted.map(|proposal| service.proposal_actions(&proposal.id))).await?;
        Ok(actions
            .iter()
            .flatten()
            .any(|action| proposed_threshold(action).is_some()))
    }

    /// Returns the state that actions are checked against.
    pub(super) fn for_check(&self) -> ServiceState {
        let contracts = self.contracts.iter();
        ServiceState {
            members: self.members.clone(),
            recovery_threshold: self.recovery_threshold,
            issuers: Some(self.issuers.clone()),
            audiences: self.audiences.clone(),
            policies: contracts
                .clone()
                .map(|(id, contract)| (id.clone(), contract.policy.clone()))
                .collect(),
            next_policies: contracts
                .filter_map(|(id, contract)| Some((id.clone(), contract.next_policy.clone()?)))
                .collect(),
        }
    }

    /// Returns a member by its id.
    #[must_use]
    pub fn member(&self, id: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Returns the open proposals.
    pub(super) fn open(&self) -> impl Iterator<Item = &KnownProposal> {
        self.proposals.iter().filter(|known| known.proposal.is_open())
    }

    /// Returns the latest decision among the closed proposals for which a condition holds.
    pub(super) fn last_decision(&self, is_wanted: impl Fn(&KnownProposal) -> bool) -> Option<Decision> {
        let closed = self.proposals.iter().filter(|known| !known.proposal.is_open());
        let last = closed
            .filter(|known| is_wanted(known))
            .max_by_key(|known| known.position());
        last.map(KnownProposal::decision)
    }
}

impl KnownProposal {
    async fn read(proposal: Proposal, service: &Service) -> client::Result<Self> {
        Ok(Self {
            actions: service.proposal_actions(&proposal.id).await?,
            proposal,
            log: Vec::new(),
        })
    }

    /// Returns the position of its end in the ledger.
    fn position(&self) -> u64 {
        let transactions = self.log.iter().filter_map(|entry| entry.transaction_id.split_once('.'));
        let positions = transactions.filter_map(|(_, seqno)| seqno.parse().ok());
        positions.max().unwrap_or_default()
    }

    fn decision(&self) -> Decision {
        let proposal = &self.proposal;
        let votes = proposal.final_votes.iter().flatten();
        let against = votes.filter(|(_, vote)| !**vote && proposal.state == "Rejected");
        let mut by: Vec<String> = against.map(|(member, _)| member.clone()).collect();
        if by.is_empty() {
            by.push(proposal.proposer_id.clone());
        }
        let theirs = self.log.iter().filter(|entry| entry.kind == "ballot");
        let theirs = theirs.filter(|entry| entry.by.as_ref().is_some_and(|id| by.contains(id)));
        let reasons = theirs.filter_map(|entry| entry.reason.clone()).collect();
        Decision {
            proposal: proposal.id.clone(),
            state: proposal.state.clone(),
            by,
            time: self.log.iter().filter_map(|entry| entry.time).max(),
            reasons,
        }
    }

    /// Returns whether it asks for exactly these actions.
    pub(super) fn has_same(&self, actions: &[Action]) -> bool {
        same::keys(&self.actions) == same::keys(actions)
    }
}

async fn read_contract(id: &str, with_details: bool, service: &Service) -> client::Result<PresentContract> {
    let text = TextKind::Contract.read(service, id).await?;
    let mut contract = PresentContract {
        text,
        status: None,
        policy: Map::new(),
        next_policy: None,
        options: BTreeSet::new(),
    };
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

/// Runs requests, a few at a time, and returns their results in the same order.
async fn all<T>(requests: impl Iterator<Item = impl Future<Output = client::Result<T>>>) -> client::Result<Vec<T>> {
    let requests: Vec<_> = requests.collect();
    stream::iter(requests).buffered(MAX_CONCURRENT).try_collect().await
}
