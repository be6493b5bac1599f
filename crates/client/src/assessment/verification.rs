//! Records the result of a verification in the profile, where activation and the deposit gate find it.

use super::{
    Assessment, EVIDENCE, Finding, Judged, Level, PROGRAM_NOT_ATTESTED, SERVICE_KEY, Verdict,
    findings::VIRTUAL_EVIDENCE_FORMAT,
};
use crate::{
    Invitation, Result, Service,
    custody::{Acceptance, CustodyReport, Risk, Verification},
    protection::Protection,
};

/// The file in a profile that stores the assessed state.
const JUDGED_FILE: &str = "judged.json";

impl Assessment {
    /// Like [`Self::verdict`], but software that cannot be verified passes if its risk is among the `accepted` ones.
    #[must_use]
    pub fn verdict_accepting(&self, accepted: &[Risk]) -> Verdict {
        match self.verdict() {
            Verdict::NotVerifiable if self.unproven_risk().is_some_and(|risk| accepted.contains(&risk)) => {
                Verdict::Verified
            }
            verdict => verdict,
        }
    }

    /// Returns the risk that covers all the findings that could not be verified, if there is one.
    fn unproven_risk(&self) -> Option<Risk> {
        let (risk, covered) = if self.judged.platform == VIRTUAL_EVIDENCE_FORMAT {
            (Risk::VirtualPlatform, &[EVIDENCE][..])
        } else if self.protection() == Protection::ProgramAttested {
            (Risk::UnprovenCustody, &[SERVICE_KEY][..])
        } else {
            (Risk::UnattestedProgram, &[EVIDENCE, PROGRAM_NOT_ATTESTED][..])
        };
        let is_covered = |finding: &Finding| finding.level != Level::NotVerifiable || covered.contains(&finding.what);
        self.findings.iter().all(is_covered).then_some(risk)
    }
}

impl Service {
    /// Stores an assessment's result in the profile, and returns its [verdict](Assessment::verdict_accepting).
    ///
    /// `invitation` is the invitation that the caller supplied for the assessment, which replaces the profile's. Unless
    /// the service contradicts the expectations, the `accepted` risks apply to the member's activation and to the
    /// profile's deposits.
    pub async fn record_verification(
        &self,
        assessment: &Assessment,
        report: &CustodyReport,
        invitation: Option<&Invitation>,
        accepted: &[Risk],
    ) -> Result<Verdict> {
        let verdict = assessment.verdict_accepting(accepted);
        let Some((profiles, name)) = self.gate_profile() else {
            return Ok(verdict);
        };
        // The previous state is discarded first, so that an interruption cannot pair it with this result.
        profiles.forget(name, JUDGED_FILE)?;
        self.update_gate_state(|state| {
            state.invitation = invitation.cloned().or(state.invitation.take());
            state.verification = match verdict {
                Verdict::NotAsExpected => Verification::Mismatch,
                _ if state.invitation.is_some() && !assessment.has_compared_invitation() => Verification::Missing,
                Verdict::NotVerifiable => Verification::Unproven(assessment.unproven_risk()),
                Verdict::Verified => Verification::Passed,
            };
        })?;
        if verdict != Verdict::NotAsExpected {
            (self.accept_in_profile(&report.risks, &Acceptance::from_risks(accepted))).await?;
            profiles.remember(name, JUDGED_FILE, &assessment.judged)?;
        }
        Ok(verdict)
    }

    /// Returns the state that the profile's last verification assessed, unless that verification found a mismatch.
    ///
    /// # Errors
    /// See [`Profiles::recall`](crate::Profiles::recall).
    pub fn verified_state(&self) -> Result<Option<Judged>> {
        (self.gate_profile()).map_or(Ok(None), |(profiles, name)| profiles.recall(name, JUDGED_FILE))
    }
}
