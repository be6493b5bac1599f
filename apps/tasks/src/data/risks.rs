//! The three questions under which an owner decides who else could get its data, and which warnings they make redundant.

use std::collections::BTreeMap;

use attestation::TrustedOperator;
use client::{
    Action, Service,
    custody::{Risk, RiskFinding},
};
use itertools::Itertools;
use protocol::JsonFields as _;
use serde_json::{Map, Value};

use crate::{
    policies::lint::describe_trusted_hosts,
    voting::check::{ProposalFinding, arguments_of, unless_refused},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RiskQuestion {
    /// Whoever controls the machines of the service's nodes.
    ServiceHosts,
    /// Some other members, without the owner.
    Members,
    /// Whoever controls the clean room's machine.
    CleanRoomHost,
}

impl RiskQuestion {
    /// Returns the question that covers a risk. A contract that the owner has not seen is shown, and not asked about.
    pub fn of(risk: Risk) -> Option<Self> {
        match risk {
            Risk::VirtualPlatform | Risk::UnattestedProgram | Risk::UnprovenCustody | Risk::ForgeableEvidence => {
                Some(Self::ServiceHosts)
            }
            Risk::UnlockedKey | Risk::CustomRules => Some(Self::Members),
            Risk::UnrestrictedVerifier | Risk::UnidentifiedCleanRoom => Some(Self::CleanRoomHost),
            _ => None,
        }
    }

    /// Sorts findings under their questions. Returns `None` if no question covers one of them.
    pub fn group(findings: &[RiskFinding]) -> Option<Vec<(Self, Vec<&RiskFinding>)>> {
        let mut groups: BTreeMap<Self, Vec<&RiskFinding>> = BTreeMap::new();
        for finding in findings {
            groups.entry(Self::of(finding.risk?)?).or_default().push(finding);
        }
        Some(groups.into_iter().collect())
    }

    /// Returns the question, to which yes accepts the causes that are shown with it.
    pub fn text(self) -> &'static str {
        match self {
            Self::ServiceHosts => "Do you trust the service's hosts with your data?",
            Self::Members => "Do you trust these members with your data, without your say?",
            Self::CleanRoomHost => "Do you trust the clean room's host with your data?",
        }
    }
}

/// Turns the warning about a contract's trusted hosts into a note unless they gain access to any data. A new contract has
/// none yet, because each owner is asked when it provides data, and a replacement can keep the hosts that it had.
pub(crate) async fn rank_trusted_hosts(
    mut findings: Vec<ProposalFinding>,
    actions: &[Action],
    service: &Service,
) -> client::Result<Vec<ProposalFinding>> {
    let mut contracts = arguments_of(actions, "set_contract");
    let (Some(contract), None) = (contracts.next(), contracts.next()) else {
        return Ok(findings);
    };
    let policies: Vec<&Value> = arguments_of(actions, "set_clean_room_policy").collect();
    if policies.iter().any(|policy| policy.text("contractId") != contract.text("contractId")) {
        return Ok(findings);
    }
    let replaced =
        contract.pointer("/contract/terms/replaces").and_then(Value::as_str).filter(|_| !policies.is_empty());
    let harmless: Vec<Map<String, Value>> = match replaced {
        Some(replaced) => Vec::from_iter(unless_refused(service.policy(replaced).await)?.map(|policy| policy.claims)),
        None => policies.iter().filter_map(|policy| policy.get("claims")?.as_object().cloned()).collect(),
    };
    for claims in &harmless {
        let warning = describe_trusted_hosts(claims);
        let hosts = TrustedOperator::listed_in(claims).iter().join(" or ");
        for finding in findings.iter_mut().filter(|finding| Some(&finding.text) == warning.as_ref()) {
            *finding = ProposalFinding::note(format!(
                "the trusted host {hosts} has no TEE, and can read the data of owners that allow it"
            ));
        }
    }
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_risk_but_an_unseen_contract_has_a_question() {
        let unasked: Vec<Risk> = Risk::ALL.into_iter().filter(|risk| RiskQuestion::of(*risk).is_none()).collect();
        assert_eq!(unasked, [Risk::ExistingContract]);
    }
}
