//! Decides whether a service may receive a member's recovery share, which opens every earlier deposit (D96).

use std::collections::BTreeSet;

use connection::finding::{Concern, RiskFinding};
use protocol::custody::{Binding, CustodyChain, Program, Risk};

use super::{
    acceptance::Acceptance,
    keys::{KeyHistory, is_trusted},
};
use crate::{Profiles, Result};

/// What a profile requires of the programs that hold a service's keys. Later variants include the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RequiredProof {
    /// Only what the profile has pinned, because its owner trusts the hosts.
    Pinned,
    /// A bound key must be bound to a program that the owner has identified.
    CurrentProgram,
    /// Every key that the service has had must be bound to such a program.
    WholeHistory,
}

impl Profiles {
    /// Returns what a profile requires, given the binding of its `pinned` key and the risks that are accepted `now`. An
    /// earlier acceptance of the hosts counts only while its cause remains.
    pub(crate) fn required_proof(&self, name: &str, pinned: Option<&Binding>, now: &[Risk]) -> Result<RequiredProof> {
        let earlier = self.gate_state(name)?.accepted.unwrap_or_default().causes;
        let has_accepted = |concern: Concern| concern.cause().is_some_and(|cause| earlier.contains(&cause));
        let trusted = self.trusted_programs(name)?;
        let has_tee = pinned.is_some() || self.load(name)?.nodes.is_some();
        // Trusting only a newer image than the pinned one must not revive the acceptance.
        let is_attested = pinned.is_some_and(|binding| !trusted.is_empty() || is_trusted(&binding.program, &trusted));
        let trusts_hosts = (has_accepted(Concern::VirtualPlatform) && !has_tee)
            || (has_accepted(Concern::UnattestedProgram) && !is_attested);
        Ok(if trusts_hosts || now.contains(&Risk::VirtualPlatform) || now.contains(&Risk::UnattestedProgram) {
            RequiredProof::Pinned
        } else if now.contains(&Risk::UnprovenCustody) {
            RequiredProof::CurrentProgram
        } else {
            RequiredProof::WholeHistory
        })
    }

    /// Returns the findings about a recovering service's keys, marking those that are accepted in the profile or `now`.
    pub(crate) fn history_findings(
        &self,
        name: &str,
        chain: &CustodyChain,
        history: &KeyHistory,
        now: &[Risk],
    ) -> Result<Vec<RiskFinding>> {
        let accepted = self.gate_state(name)?.accepted.unwrap_or_default();
        let mut earlier = accepted.causes;
        let mut findings = history.findings(None);
        if chain.up_to(&accepted.custody).is_none() {
            // These causes are entry numbers, which can identify other keys in another chain.
            for finding in findings.iter().filter(|found| found.concern == Concern::UnprovenKey) {
                earlier.retain(|cause| !finding.causes.contains(cause));
            }
            earlier.retain(|cause| !cause.starts_with(super::keys::MISSING_FIX));
        }
        for found in findings.iter_mut().filter(|found| found.concern == Concern::ForgeableEvidence) {
            found.text += ". If your service never admitted such machines, treat this recovery as a forgery";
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
    use crate::{Profile, custody::state::AcceptedRisks, protection::TrustedPrograms};

    #[test]
    fn d96_only_a_handover_reinstates_a_retired_program() {
        let [old, new] =
            ["old", "new"].map(|name| Program::Image { measurement: name.into(), host_data: String::new() });
        let retired = |later: &[(&Program, bool)]| {
            let keys = [(&old, false)].into_iter().chain(later.iter().copied());
            Vec::from_iter(retired_programs(keys).into_iter().cloned())
        };
        assert_eq!(retired(&[(&old, false)]), []);
        assert_eq!(retired(&[(&new, false)]), std::slice::from_ref(&old));
        assert_eq!(retired(&[(&new, true), (&old, false), (&old, false)]), std::slice::from_ref(&old));
        assert_eq!(retired(&[(&new, true), (&old, true)]), std::slice::from_ref(&new));
    }

    #[test]
    fn d96_stored_acceptance_covers_only_its_cause() {
        let directory = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_directory(directory.path().into());
        let profile = Profile {
            url: "https://127.0.0.1:1".into(),
            service_certificate: String::new(),
            member_certificate_file: None,
            member_key_file: None,
            nodes: None,
            token_file: None,
        };
        profiles.save("a", &profile).unwrap();
        let bound = Binding {
            program: Program::Image { measurement: "00".repeat(48), host_data: String::new() },
            minimum_tcb: Default::default(),
        };
        for (concern, pinned, expected) in [
            (Concern::VirtualPlatform, None, RequiredProof::Pinned),
            (Concern::VirtualPlatform, Some(&bound), RequiredProof::WholeHistory),
            (Concern::UnattestedProgram, Some(&bound), RequiredProof::Pinned),
            (Concern::TransferableKey, Some(&bound), RequiredProof::WholeHistory),
        ] {
            let accepted = AcceptedRisks {
                risks: [concern.risk().unwrap().name().to_owned()].into(),
                causes: concern.cause().into_iter().collect(),
                ..AcceptedRisks::default()
            };
            profiles.update_gate_state("a", |state| state.accepted = Some(accepted)).unwrap();
            assert_eq!(profiles.required_proof("a", pinned, &[]).unwrap(), expected, "{concern:?}");
            let other = TrustedPrograms { host_data: ["ab".repeat(32)].into(), ..TrustedPrograms::default() };
            profiles.set_trusted_programs("a", &other).unwrap();
            assert_eq!(profiles.required_proof("a", Some(&bound), &[]).unwrap(), RequiredProof::WholeHistory);
            profiles.set_trusted_programs("a", &TrustedPrograms::default()).unwrap();
        }
    }
}
