//! Checks the contract and the policy under which an owner deposits.

use connection::finding::{Concern, RiskFinding};
use protocol::{
    consent::{DelegatedClaims, ReleasePolicy, claims_digest},
    terms::Terms,
};
use serde_json::{Map, Value, json};

use super::{Locking, survey::Survey};
use crate::{
    Contract, Hint, Member, PolicyStatus, Proposal, ProposalState, Result, Service, protection::token_warning,
};

/// A contract's state at the time of the check.
#[derive(Debug, Default)]
pub(super) struct ContractCheck {
    pub(super) policy: Option<ReleasePolicy>,
    pub(super) findings: Vec<RiskFinding>,
    pub(super) locking: Locking,
    /// Whether the service stores locks.
    pub(super) has_locks: bool,
    /// What the owner must know about `locking`, which concerns only secrets.
    pub(super) lock_finding: Option<RiskFinding>,
}

/// The responses that concern one contract. A failure counts only if the check needs that response.
pub(super) struct ContractFacts {
    policy: ReleasePolicy,
    contract: Result<Contract>,
    has_voted_for_policy: Result<bool>,
    is_countersigner: bool,
    /// Why this handle would not lock a secret under any contract, unless it must countersign.
    lock_waiver: Option<&'static str>,
    has_locks: Result<bool>,
}

impl Service {
    /// Records that the owner has been shown this content and these parties of a contract.
    ///
    /// # Errors
    /// See [`Profiles::remember`](crate::Profiles::remember).
    pub fn record_contract_shown(&self, contract: &str, data: &Value, parties: Option<&[String]>) -> Result<()> {
        self.record_shown(format!("contract {contract}"), contract_cause(contract, data, parties))
    }

    /// Records that the owner has been shown this policy of a contract, including its scheduled replacement.
    ///
    /// # Errors
    /// See [`Profiles::remember`](crate::Profiles::remember).
    pub fn record_policy_shown(&self, contract: &str, policy: &PolicyStatus) -> Result<()> {
        let next = policy.next.as_ref().map(|next| &next.claims);
        let cause = policy_cause(contract, &policy.present.claims, next, &[]);
        self.record_shown(format!("policy {contract}"), cause)
    }

    fn record_shown(&self, subject: String, cause: String) -> Result<()> {
        if self.gate_state()?.shown.get(&subject) == Some(&cause) {
            return Ok(());
        }
        self.update_gate_state(|state| {
            state.shown.insert(subject, cause);
        })
    }

    /// Checks one contract. Nothing has been decided about a draft, and a deposit is released only under the
    /// terms and policy that it names or that its owner votes for, so a draft causes no finding.
    pub(super) async fn check_contract(&self, survey: &Survey, id: &str) -> Result<ContractCheck> {
        ContractFacts::check(self.read_contract(id).await?, survey, id)
    }

    /// Reads what [`ContractFacts::check`] needs. Returns `None` if the node cannot tie deposits to a policy.
    pub(super) async fn read_contract(&self, id: &str) -> Result<Option<ContractFacts>> {
        let Some(policy) = self.release_policy(id).await? else {
            return Ok(None);
        };
        let (contract, has_voted_for_policy, has_locks) =
            tokio::join!(self.contract(id), self.has_voted_for_policy(id), self.has_format_level(protocol::LEVEL_9));
        let lock_waiver = match self.countersigning_file().zip(self.calling_member()) {
            None => Some("only a member's profile can lock one"),
            Some(_) => self.safeguards().acceptance.opts_out_of_locks().then_some("you have chosen so"),
        };
        // The host can have one request answered by a node from before the upgrade.
        let has_locked =
            self.countersigning_file().map(|file| file.keyrings()).transpose()?.is_some_and(|all| !all.is_empty());
        let has_locks = if has_locked { Ok(true) } else { has_locks };
        let is_countersigner = self.countersigns(id)?;
        Ok(Some(ContractFacts { policy, contract, has_voted_for_policy, is_countersigner, lock_waiver, has_locks }))
    }

    /// Returns whether the caller has voted for every proposal that has shaped a contract's policy. Call this after
    /// reading the policy, so that none of these proposals is missed.
    pub async fn has_voted_for_policy(&self, contract: &str) -> Result<bool> {
        let Some(member) = self.calling_member() else {
            return Ok(false);
        };
        let proposals = self.proposals().await?;
        let is_unvoted = |proposal: &&Proposal| {
            let vote = proposal.final_votes.as_ref().and_then(|votes| votes.get(member));
            proposal.state == ProposalState::Accepted && vote != Some(&true)
        };
        let unvoted: Vec<&Proposal> = proposals.iter().filter(is_unvoted).collect();
        let decisions = self.decisions(&unvoted).await?;
        Ok(!decisions.iter().flat_map(|decision| &decision.policies).any(|changed| changed == contract))
    }
}

impl ContractFacts {
    pub(super) fn check(facts: Option<Self>, survey: &Survey, id: &str) -> Result<ContractCheck> {
        let Some(Self { policy, contract, has_voted_for_policy, is_countersigner, lock_waiver, has_locks }) = facts
        else {
            return Ok(ContractCheck::default());
        };
        let parties = policy.parties();
        let is_unseen = |cause: &String| !survey.state.shown.values().any(|shown| shown == cause);
        let mut findings = Vec::new();
        if policy.accepted {
            let contract = contract?;
            let mut votes = contract.final_votes.iter().flatten();
            let has_voted = votes.any(|vote| vote.vote && Some(vote.member_id.as_str()) == survey.caller_id());
            let cause = contract_cause(id, &contract.data, parties.as_deref());
            if !has_voted && is_unseen(&cause) {
                let text = format!("you have neither voted for nor been shown contract {id}");
                let hint = Hint::ReviewContract { contract: id.to_owned() };
                findings.push(RiskFinding::caused_by(Concern::ExistingContract, text, [cause]).then(hint));
            }
        }
        let next = policy.scheduled.as_ref().map(|next| &next.claims);
        let admits_software = !policy.claims.is_empty() || next.is_some() || !policy.delegates.is_empty();
        let cause = policy_cause(id, &policy.claims, next, &policy.delegates);
        if admits_software && is_unseen(&cause) && !has_voted_for_policy? {
            let delegates = if policy.delegates.is_empty() { "" } else { ", and check its delegates" };
            let hint = Hint::ReviewPolicy { contract: id.to_owned() };
            let text =
                format!("you have neither voted for nor been shown the policy of contract {id}. {hint}{delegates}");
            findings.push(RiskFinding::caused_by(Concern::ExistingContract, text, [cause]).stating([hint]));
        }
        // Delegates inherit the hardware claims, and dstack receives no deposits.
        if let Some(warning) = std::iter::once(&policy.claims).chain(next).find_map(token_warning) {
            let text = format!("in contract {id}, {warning}");
            let cause = format!("external-verifier:{}", policy_cause(id, &policy.claims, next, &[]));
            findings.push(RiskFinding::caused_by(Concern::UnrestrictedVerifier, text, [cause]));
        }
        let is_virtual = survey.setup.iter().any(|found| found.concern == Concern::VirtualPlatform);
        if !is_virtual {
            findings.extend(survey.state.check_clean_rooms(&policy, &survey.supported));
        }
        let is_party = |member: &Member| parties.as_ref().is_none_or(|parties| parties.contains(&member.id));
        let has_say = survey.caller.as_ref().is_some_and(|member| member.decides() && is_party(member));
        if policy.accepted && !has_say {
            let text = format!(
                "you are not a party to contract {id}, so others can change its policy without you. Your deposit is \
                 then withheld until you store it again"
            );
            findings.push(RiskFinding::new(Concern::NoSay, text));
        }
        let terms = policy.terms.as_ref().map(Terms::from_json_lossy).unwrap_or_default();
        let must_countersign = is_countersigner || terms.lists_countersigner(survey.caller_id());
        let has_locks = if is_virtual && !must_countersign { has_locks.unwrap_or(false) } else { has_locks? };
        let locking = match lock_waiver {
            _ if is_virtual && !must_countersign => Locking::Pointless,
            _ if !is_virtual && !has_locks => Locking::Waived("a node has not been upgraded"),
            _ if must_countersign => Locking::Required,
            Some(why) => Locking::Waived(why),
            None if !policy.accepted => Locking::Waived("the contract has not been accepted yet"),
            None if !has_say => Locking::Waived("you are not a party"),
            None => Locking::Required,
        };
        let lock_finding = locking.finding(id, !is_countersigner);
        Ok(ContractCheck { policy: Some(policy), findings, locking, has_locks, lock_finding })
    }
}

fn contract_cause(contract: &str, data: &Value, parties: Option<&[String]>) -> String {
    format!("contract:{}", crypto::sha256_hex(json!([contract, data, parties]).to_string()))
}

fn policy_cause(
    contract: &str,
    claims: &Map<String, Value>,
    next: Option<&Map<String, Value>>,
    delegates: &[DelegatedClaims],
) -> String {
    let content = json!([contract, claims_digest(claims), next.map(claims_digest), delegates]);
    format!("policy:{}", crypto::sha256_hex(content.to_string()))
}
