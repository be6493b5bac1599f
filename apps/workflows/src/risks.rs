//! The three questions under which an owner decides who else could get its data.

use client::custody::{Risk, RiskFinding};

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
            Risk::SoleDecryptor | Risk::CustomRules => Some(Self::Members),
            Risk::UnrestrictedVerifier => Some(Self::CleanRoomHost),
            _ => None,
        }
    }

    /// Sorts findings under their questions. Returns `None` if no question covers one of them.
    pub fn group(findings: &[RiskFinding]) -> Option<Vec<(Self, Vec<&RiskFinding>)>> {
        let mut groups: Vec<(Self, Vec<&RiskFinding>)> = Vec::new();
        for finding in findings {
            let question = Self::of(finding.risk?)?;
            match groups.iter_mut().find(|(known, _)| *known == question) {
                Some((_, group)) => group.push(finding),
                None => groups.push((question, vec![finding])),
            }
        }
        groups.sort_by_key(|(question, _)| *question);
        Some(groups)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_risk_but_an_unseen_contract_has_a_question() {
        let unasked: Vec<Risk> = Risk::ALL.into_iter().filter(|risk| RiskQuestion::of(*risk).is_none()).collect();
        assert_eq!(unasked, [Risk::ExistingContract]);
    }
}
