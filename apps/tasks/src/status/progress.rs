//! Fetches the facts that a checklist is based on. Independent requests are sent together.

use std::collections::BTreeSet;

use client::{ChangeKind, ClientError, ContractState, Member, Reason, Service};
use protocol::{SecretId, terms::Terms};
use serde_json::{Map, Value};

use super::{
    carry_overs::{self, CarryOvers},
    votes::OpenVote,
    workload::Workload,
};
use crate::{
    TextKind,
    agreement::{
        draft_history::{ClosedProposal, load_history},
        purpose::{Purpose, is_for_queries},
    },
    data::{deliveries::Deliveries, tables::PublishedTable},
    policies::deployments::GeneratedRoom,
    voting::check::unless_refused,
};

/// The owner in the ID of a secret that a clean room has stored.
const CLEAN_ROOM: &str = "cleanroom";

/// How far a contract has come. Members and users appear as IDs.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) contract: String,
    pub(super) is_accepted: bool,
    /// The vote that has rejected the current draft.
    pub(super) rejection: Option<ClosedProposal>,
    pub(super) terms: Terms,
    pub(super) purpose: Option<Purpose>,
    pub(super) parties: Vec<String>,
    /// The parties that have been admitted, but have not joined.
    pub(super) invited: Vec<String>,
    /// The vote on the text or, once the text is accepted, on the first policy.
    pub(super) vote: Option<OpenVote>,
    /// The votes on anything else that concerns the contract.
    pub(super) other_votes: Vec<OpenVote>,
    pub(super) policy: Map<String, Value>,
    /// How the clean room is deployed, if the policy admits one that `cgs deployment generate` describes.
    pub(super) deployment: Option<GeneratedRoom>,
    /// The owners of the contract's secrets or, in a contract for queries, of the tables that have a key.
    pub(super) owners: Vec<String>,
    /// The owners that allow trusted hosts to receive a secret.
    pub(super) trusting_owners: Vec<String>,
    /// The owners whose secrets are withheld until they approve the policy.
    pub(super) withheld: Vec<String>,
    /// The IDs of the secrets that their owners have paused before a removal.
    pub(super) paused: Vec<String>,
    /// The countersigners that have left, and can never provide data again.
    pub(super) departed: Vec<String>,
    pub(super) deliveries: Deliveries,
    pub(super) carry_overs: CarryOvers,
    pub(super) has_released_keys: bool,
    pub(super) workload: Workload,
    pub(super) withdrawn_by: Vec<String>,
    /// Why the terms allow no key releases.
    pub(super) refusal: Option<Reason>,
    /// Whether the contract has been replaced, or its expiry date has passed.
    pub(super) has_ended: bool,
}

impl Progress {
    pub(super) async fn read(service: &Service, id: &str, members: &[Member]) -> client::Result<Self> {
        let mut progress = Self { contract: id.to_owned(), ..Self::default() };
        let agreed = async {
            // The last two responses are shared with the catalogue of jobs, which would otherwise wait for them in turn.
            let (proposal, policy, secrets, ..) = tokio::join!(
                progress.read_terms(service),
                service.policy(id),
                service.secret_pauses(id),
                service.user_documents(None),
                service.charged_runs(id)
            );
            let proposal = proposal?;
            let policy = policy?;
            progress.policy = policy.claims;
            progress.find_parties(members);
            let lacks_policy = progress.is_accepted && progress.policy.is_empty();
            let proposal = proposal.or(policy.proposal_ids.into_iter().next().filter(|_| lacks_policy));
            let vote = async {
                match proposal {
                    Some(proposal) => OpenVote::read(service, proposal, members).await.map(Some),
                    None => Ok(None),
                }
            };
            let policy = progress.policy.clone();
            let predecessor = progress.terms.replaces.clone();
            let deployment = Box::pin(GeneratedRoom::read(id, &policy, predecessor.as_deref(), service));
            let (vote, deployment, ()) = tokio::try_join!(vote, deployment, Box::pin(progress.read_activity(service)))?;
            progress.deployment = deployment;
            progress.vote = vote;
            progress.find_owners(secrets?);
            Ok::<_, ClientError>(())
        };
        let ((), mut votes) = tokio::try_join!(Box::pin(agreed), Box::pin(OpenVote::read_all(service, members)))?;
        let first = progress.vote.as_ref().map(|vote| &vote.proposal);
        votes.retain(|vote| vote.contract.as_deref() == Some(id) && Some(&vote.proposal) != first);
        progress.other_votes = votes;
        Ok(progress)
    }

    /// Reads the terms, and returns the open proposal of a contract that is not accepted yet. An accepted contract's
    /// text can be long, so it is not fetched here.
    async fn read_terms(&mut self, service: &Service) -> client::Result<Option<String>> {
        match service.contract_terms(&self.contract).await {
            Ok(status) => {
                self.is_accepted = true;
                self.terms = crate::agreement::terms::in_force(&status);
                let has_expired = self.terms.valid_until.is_some_and(|end| end.0 <= client::now());
                self.has_ended = status.replaced_by.is_some() || has_expired;
                self.refusal = status.reason;
                Ok(None)
            }
            Err(ClientError::Refused { status: 404 | 405, .. }) => {
                let text = TextKind::Contract.read(service, &self.contract).await?;
                self.is_accepted = text.state == ContractState::Accepted;
                self.terms = text.known_terms();
                self.purpose = text.purpose;
                if text.state == ContractState::Draft {
                    self.rejection = Box::pin(load_history(text.draft(), service)).await?.rejection();
                }
                Ok((text.state == ContractState::Proposed).then_some(text.proposal))
            }
            Err(why) => Err(why),
        }
    }

    fn find_parties(&mut self, members: &[Member]) {
        // An accepted contract between all members does not wait for a member that is admitted later.
        let is_party = |member: &&Member| member.is_counted() && (member.is_active() || !self.is_accepted);
        let everyone = || members.iter().filter(is_party).map(|member| member.id.clone()).collect();
        self.parties = self.terms.parties.clone().unwrap_or_else(everyone);
        let invited = members.iter().filter(|member| !member.is_active() && self.parties.contains(&member.id));
        self.invited = invited.map(|member| member.id.clone()).collect();
    }

    async fn read_activity(&mut self, service: &Service) -> client::Result<()> {
        if !self.is_accepted {
            return Ok(());
        }
        let id = self.contract.as_str();
        let ids = [id];
        let kind = ChangeKind::Releases;
        let reviewed = async {
            match self.terms.results {
                Some(_) => tokio::try_join!(Purpose::read(service, id), Box::pin(Workload::read(service, id))),
                None => Ok((None, Box::pin(Workload::read_approvals(service, id)).await?)),
            }
        };
        let trusting = async {
            match self.needs_trusted_host() {
                true => service.trusted_host_secrets(id).await,
                false => Ok(Vec::new()),
            }
        };
        let deliveries = async {
            match self.needs_trusted_host() && !self.has_ended {
                true => Box::pin(Deliveries::read(service, id)).await,
                false => Ok(Deliveries::default()),
            }
        };
        let carried = async {
            match self.terms.replaces.is_some() && self.refusal.is_none() {
                true => unless_refused(Box::pin(carry_overs::read(service, id, &self.parties)).await),
                false => Ok(None),
            }
        };
        let (policy, consent, releases, (purpose, workload), trusting, deliveries, carried, departed) = tokio::try_join!(
            service.policy_details(id),
            service.contract_consent(id),
            service.changes_to(&kind, &ids),
            reviewed,
            trusting,
            deliveries,
            carried,
            async { unless_refused(service.departed_countersigners(id).await) }
        )?;
        self.departed = departed.unwrap_or_default();
        self.withheld = if self.policy.is_empty() { Vec::new() } else { policy.withheld };
        self.withdrawn_by = consent.disabled_by;
        self.has_released_keys = !releases.is_empty();
        self.purpose = purpose;
        self.workload = workload;
        self.trusting_owners = owners(&trusting);
        self.deliveries = deliveries;
        self.carry_overs = carried.unwrap_or_default();
        Ok(())
    }

    fn find_owners(&mut self, listed: Vec<(String, bool)>) {
        self.paused = listed.iter().filter(|(_, is_paused)| *is_paused).map(|(id, _)| id.clone()).collect();
        let mut secrets: Vec<String> = listed.into_iter().map(|(id, _)| id).collect();
        if self.is_for_queries() {
            let tables = PublishedTable::all_in(&self.contract, &self.terms, &self.workload.documents);
            let is_table_key = |key: SecretId<'_>| tables.iter().any(|table| table.describes(key.owner, key.name));
            secrets.retain(|secret| SecretId::parse(secret).is_some_and(is_table_key));
        }
        self.owners = owners(&secrets);
    }

    /// Returns whether the policy admits nothing but trusted hosts.
    pub(super) fn needs_trusted_host(&self) -> bool {
        self.policy.len() == 1 && self.policy.contains_key(attestation::TrustedOperator::CLAIM)
    }

    pub(super) fn is_for_queries(&self) -> bool {
        is_for_queries(self.purpose, &self.terms)
    }

    /// Returns whether a clean room has done what the contract is for. `cgs room run` also obtains keys for checks that
    /// can fail, so a key release counts only if the contract has no results.
    pub(super) fn has_run(&self) -> bool {
        match self.terms.results {
            Some(_) => self.workload.results > 0,
            None => self.has_released_keys,
        }
    }
}

fn owners(secrets: &[String]) -> Vec<String> {
    let owners: BTreeSet<&str> = secrets.iter().filter_map(|id| Some(SecretId::parse(id)?.owner)).collect();
    owners.into_iter().filter(|owner| *owner != CLEAN_ROOM).map(str::to_owned).collect()
}
