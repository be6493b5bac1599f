//! Fetches the facts that a checklist is based on. Only the tables of a contract for queries, and the jobs of a
//! contract without results, take a varying number of requests.

use std::collections::BTreeSet;

use client::{ChangeKind, CleanRoomResult, ClientError, ContractState, Member, Reason, Service};
use protocol::{SecretId, terms::Terms};
use serde_json::{Map, Value};

use super::jobs::JobTask;
use crate::{
    TextKind,
    purpose::{Purpose, is_for_queries},
    tables::PublishedTable,
};

/// The owner in the ID of a secret that a clean room has stored.
const CLEAN_ROOM: &str = "cleanroom";

/// How far a contract has come. Members and users appear as IDs.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) is_accepted: bool,
    pub(super) terms: Terms,
    pub(super) purpose: Option<Purpose>,
    pub(super) parties: Vec<String>,
    /// The parties that have been admitted, but have not joined.
    pub(super) invited: Vec<String>,
    /// The vote on the text or, once the text is accepted, on the first policy.
    pub(super) vote: Option<OpenVote>,
    pub(super) policy: Map<String, Value>,
    /// The owners of the contract's secrets or, in a contract for queries, of the tables that have a key.
    pub(super) owners: Vec<String>,
    /// The owners that allow trusted hosts to receive a secret.
    pub(super) trusting_owners: Vec<String>,
    pub(super) has_run: bool,
    pub(super) jobs: Option<JobTask>,
    pub(super) has_released_keys: bool,
    pub(super) results: usize,
    pub(super) pending: Vec<CleanRoomResult>,
    pub(super) withdrawn_by: Vec<String>,
    /// Why the terms allow no key releases.
    pub(super) refusal: Option<Reason>,
}

#[derive(Debug)]
pub(super) struct OpenVote {
    pub(super) proposal: String,
    pub(super) missing: Vec<String>,
}

impl Progress {
    pub(super) async fn read(service: &Service, id: &str, members: &[Member]) -> client::Result<Self> {
        let mut progress = Self::default();
        // Ask for the terms first, so that an accepted contract's text, which can be long, is fetched only if the
        // terms allow a purpose.
        let proposal = match service.contract_terms(id).await {
            Ok(status) => {
                progress.is_accepted = true;
                progress.terms = crate::terms::in_force(&status);
                progress.refusal = status.reason;
                if progress.terms.results.is_some() {
                    progress.purpose = Purpose::read(service, id).await?;
                }
                None
            }
            Err(ClientError::Refused { status: 404 | 405, .. }) => {
                let text = TextKind::Contract.read(service, id).await?;
                progress.is_accepted = text.state == ContractState::Accepted;
                progress.terms = text.known_terms();
                progress.purpose = text.purpose;
                (text.state == ContractState::Proposed).then_some(text.proposal)
            }
            Err(why) => return Err(why),
        };
        progress.find_parties(members);
        let (policy, mut secrets) = tokio::try_join!(service.policy(id), service.secrets(id))?;
        progress.policy = policy.claims;
        if progress.is_for_questions() && !secrets.is_empty() {
            let tables = PublishedTable::read_all(service, id, &progress.terms).await?;
            let is_table_key = |key: SecretId<'_>| tables.iter().any(|table| table.describes(key.owner, key.name));
            secrets.retain(|secret| SecretId::parse(secret).is_some_and(is_table_key));
        }
        progress.owners = owners(&secrets);
        let lacks_policy = progress.is_accepted && progress.policy.is_empty();
        let policy_proposal = policy.proposal_ids.into_iter().next().filter(|_| lacks_policy);
        if let Some(proposal) = proposal.or(policy_proposal) {
            progress.vote = Some(OpenVote::read(service, proposal, members).await?);
        }
        if progress.is_accepted {
            progress.read_activity(service, id).await?;
        }
        Ok(progress)
    }

    fn find_parties(&mut self, members: &[Member]) {
        // An accepted contract between all members does not wait for a member that is admitted later.
        let is_party = |member: &&Member| member.is_counted() && (member.is_active() || !self.is_accepted);
        let everyone = || {
            members
                .iter()
                .filter(is_party)
                .map(|member| member.id.clone())
                .collect()
        };
        self.parties = self.terms.parties.clone().unwrap_or_else(everyone);
        let invited = members
            .iter()
            .filter(|member| !member.is_active() && self.parties.contains(&member.id));
        self.invited = invited.map(|member| member.id.clone()).collect();
    }

    async fn read_activity(&mut self, service: &Service, id: &str) -> client::Result<()> {
        let ids = [id];
        let kind = ChangeKind::Releases;
        let (consent, releases) = tokio::try_join!(service.contract_consent(id), service.changes_to(&kind, &ids))?;
        self.withdrawn_by = consent.disabled_by;
        if self.terms.results.is_some() {
            let (newest, pending) = tokio::try_join!(service.newest_results(id, 1, None), service.pending_results(id))?;
            self.results = newest.total;
            self.pending = pending;
        }
        // `cgs room run` also obtains keys for checks that can fail, so a result is the better sign of a run. However, the
        // query engine runs before it has any question to answer.
        let expects_result = self.terms.results.is_some() && !self.is_for_questions();
        self.has_released_keys = !releases.is_empty();
        self.has_run = self.results > 0 || (!expects_result && !releases.is_empty());
        if expects_result && !self.has_run && !self.policy.is_empty() {
            self.jobs = Box::pin(JobTask::read(service, id)).await?;
        }
        if self.needs_trusted_host() {
            self.trusting_owners = owners(&service.trusted_host_secrets(id).await?);
        }
        Ok(())
    }

    /// Returns whether the policy admits nothing but trusted hosts.
    pub(super) fn needs_trusted_host(&self) -> bool {
        self.policy.len() == 1 && self.policy.contains_key(attestation::TrustedOperator::CLAIM)
    }

    pub(super) fn is_for_questions(&self) -> bool {
        is_for_queries(self.purpose, &self.terms)
    }
}

impl OpenVote {
    async fn read(service: &Service, proposal: String, members: &[Member]) -> client::Result<Self> {
        let (actions, log) = tokio::try_join!(service.proposal_actions(&proposal), service.proposal_log(&proposal))?;
        let deciders = service.deciders(&actions).await?;
        let counted = members.iter().filter(|member| member.is_counted());
        let mut missing = deciders.among(counted.map(|member| member.id.as_str()));
        missing.retain(|id| {
            !log.iter()
                .any(|entry| entry.kind == "ballot" && entry.by.as_ref() == Some(id))
        });
        Ok(Self {
            proposal,
            missing: missing.into_iter().collect(),
        })
    }
}

fn owners(secrets: &[String]) -> Vec<String> {
    let owners: BTreeSet<&str> = secrets
        .iter()
        .filter_map(|id| Some(SecretId::parse(id)?.owner))
        .collect();
    owners
        .into_iter()
        .filter(|owner| *owner != CLEAN_ROOM)
        .map(str::to_owned)
        .collect()
}
