//! The hosts without a TEE that a contract admits, and that receive a key only with its owner's permission.

use attestation::TrustedOperator;
use client::{ContractState, PolicyStatus, Service};
use serde_json::{Map, Value};
use text_diff::one_line;

use crate::{error::Result, hint::Hint, note, reporter::Reporter};

/// The trusted hosts in a contract's current and scheduled policies, and in the policy that is proposed with the contract.
#[derive(Debug, Default)]
pub struct TrustedHosts {
    pub operators: Vec<TrustedOperator>,
    admits_others: bool,
}

impl TrustedHosts {
    pub async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        let (policy, found) = tokio::try_join!(service.policy_status(contract), service.contract(contract))?;
        let mut hosts = Self::from_policy(&policy);
        if found.state == ContractState::Proposed {
            let actions = service.proposal_actions(&found.proposal_id).await?;
            let changes = crate::voting::check::arguments_of(&actions, "set_clean_room_policy");
            for change in changes.filter(|change| change.get("contractId").is_some_and(|id| id == contract)) {
                if let Some(Value::Object(claims)) = change.get("claims") {
                    hosts.add(claims);
                }
            }
        }
        Ok(hosts)
    }

    pub fn from_policy(policy: &PolicyStatus) -> Self {
        let mut hosts = Self::default();
        hosts.add(&policy.present.claims);
        if let Some(next) = &policy.next {
            hosts.add(&next.claims);
        }
        hosts
    }

    fn add(&mut self, claims: &Map<String, Value>) {
        self.admits_others |= claims.keys().any(|claim| !claim.starts_with("trusted-host-"));
        for operator in TrustedOperator::listed_in(claims) {
            if !self.operators.contains(&operator) {
                self.operators.push(operator);
            }
        }
    }

    /// Returns whether no clean room can use a grant that lacks the permission.
    pub fn is_permission_needed(&self) -> bool {
        !self.operators.is_empty() && !self.admits_others
    }

    /// Returns why no clean room can use a grant that lacks the permission, if that is so.
    pub fn obstacle(&self) -> Option<String> {
        self.is_permission_needed().then(|| {
            format!("the contract admits only trusted hosts, whose operators ({}) can read your data", self.names())
        })
    }

    /// Describes whom an owner trusts by giving the permission, which also applies after later votes.
    pub fn describe(&self) -> String {
        format!("{}, and any trusted host that this contract or a replacement admits later", self.names())
    }

    pub(super) fn names(&self) -> String {
        let names: Vec<String> = self.operators.iter().map(|operator| format!("{:?}", operator.name)).collect();
        if names.is_empty() { "none yet".to_owned() } else { one_line(&names.join(", ")).into_owned() }
    }
}

/// Warns an owner who withdraws the permission for trusted hosts under a replaced contract, because a secret that it
/// stored under the replacement has its own permission.
pub async fn warn_if_replaced(contract: &str, service: &Service, reporter: &Reporter) -> Result {
    if let Some(replacement) = super::secret::successor(contract, service).await? {
        let note = note!(
            "warning: {contract} has been replaced by {}. If you also stored this secret there, trusted hosts may still \
             receive it",
            one_line(&replacement)
        );
        reporter.advise(&note.then(Hint::ListSecrets { contract: replacement }));
    }
    Ok(())
}
