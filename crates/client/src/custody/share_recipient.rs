//! Decides whether a service may receive a member's recovery share, which opens every earlier deposit (D96).

use std::collections::BTreeSet;

use protocol::custody::{CustodyChain, Program, Risk};

use super::{
    acceptance::Acceptance,
    finding::{Concern, RiskFinding},
    keys::KeyHistory,
};
use crate::{Profiles, Result};

/// What a profile requires of the programs that hold a service's keys. Later variants include the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RequiredProof {
    /// Only what the profile has pinned, because it is not strict or its owner trusts the hosts.
    Pinned,
    /// A bound key must be bound to a program that the owner has identified.
    CurrentProgram,
    /// Every key that the service has had must be bound to such a program.
    WholeHistory,
}

impl Profiles {
    /// Returns what a profile requires, given the risks in its own acceptances and those that are accepted `now`.
    pub(crate) fn required_proof(&self, name: &str, now: &[Risk]) -> Result<RequiredProof> {
        if !self.is_strict(name)? {
            return Ok(RequiredProof::Pinned);
        }
        let earlier = self.gate_state(name)?.accepted.unwrap_or_default().risks;
        let accepts = |risk: Risk| now.contains(&risk) || earlier.contains(risk.name());
        Ok(if accepts(Risk::VirtualPlatform) || accepts(Risk::UnattestedProgram) {
            RequiredProof::Pinned
        } else if accepts(Risk::UnprovenCustody) {
            RequiredProof::CurrentProgram
        } else {
            RequiredProof::WholeHistory
        })
    }

    /// Returns the findings about a recovering service's keys, marking those that are accepted in the profile or `now`.
    pub(crate) fn history_findings(&self, name: &str, history: &KeyHistory, now: &[Risk]) -> Result<Vec<RiskFinding>> {
        let earlier = self.gate_state(name)?.accepted.unwrap_or_default().causes;
        let mut findings = history.findings(None);
        if let Some(milan) = findings
            .iter_mut()
            .find(|found| found.concern == Concern::ForgeableEvidence)
        {
            milan.text += ". If your service never admitted Milan, treat this recovery as a forgery";
        }
        Acceptance::from_risks(now).mark(&mut findings, &earlier);
        Ok(findings)
    }
}

/// Describes a recovery onto a program that the members have replaced according to `chain`, because they may have
/// replaced it for a vulnerability.
pub(crate) fn find_retirement(chain: &CustodyChain, new: &Program) -> Option<String> {
    let origins = chain.origins().map(|(_, origin)| origin);
    let programs = origins.filter_map(|origin| Some((&origin.binding.as_ref()?.program, origin.is_handover())));
    let is_retired = retired_programs(programs).iter().any(|retired| retired.admits(new));
    is_retired.then(|| format!("the recovering node runs {new}, which the members have since replaced"))
}

/// Returns a finding for each way in which a recovery weakens the service. Only the risks that are `accepted` for this
/// recovery cover them.
pub(crate) fn regression_findings(texts: Vec<String>, accepted: &[Risk]) -> Vec<RiskFinding> {
    let finding = |text| RiskFinding::new(Concern::UnprovenKey, text);
    let mut findings: Vec<_> = texts.into_iter().map(finding).collect();
    Acceptance::from_risks(accepted).mark(&mut findings, &BTreeSet::new());
    findings
}

/// Takes each key's program, and whether a handover introduced the key. Only a handover reinstates a retired program,
/// because a host can record a recovery without any member.
fn retired_programs<'a>(keys: impl Iterator<Item = (&'a Program, bool)>) -> Vec<&'a Program> {
    let mut retired: Vec<&Program> = Vec::new();
    let mut current: Option<&Program> = None;
    for (program, is_handover) in keys {
        if is_handover {
            retired.retain(|earlier| !earlier.admits(program));
        }
        if !retired.iter().any(|earlier| earlier.admits(program)) {
            retired.extend(current.replace(program).filter(|previous| !previous.admits(program)));
        }
    }
    retired
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d96_only_a_handover_reinstates_a_retired_program() {
        let [old, new] = ["old", "new"].map(|name| Program::Image {
            measurement: name.into(),
            host_data: String::new(),
        });
        let retired = |later: &[(&Program, bool)]| {
            let keys = [(&old, false)].into_iter().chain(later.iter().copied());
            Vec::from_iter(retired_programs(keys).into_iter().cloned())
        };
        assert_eq!(retired(&[(&old, false)]), []);
        assert_eq!(retired(&[(&new, false)]), std::slice::from_ref(&old));
        assert_eq!(
            retired(&[(&new, true), (&old, false), (&old, false)]),
            std::slice::from_ref(&old)
        );
        assert_eq!(retired(&[(&new, true), (&old, true)]), std::slice::from_ref(&new));
    }
}
