//! Derives the findings about a whole service from its survey.

use std::collections::BTreeSet;

use connection::{
    finding::{Concern, RiskFinding},
    names::abbreviate_id,
};

use super::{
    constitutions::{downgrades, is_released_constitution},
    recovery_key::RecoveryKeyStatus,
    state::{GateState, Verification},
    survey::Survey,
};
use crate::Hint;

/// Returns the findings that do not need the service's state.
pub(super) fn preconditions(state: &GateState, has_level: bool) -> Vec<RiskFinding> {
    let mut findings = Vec::new();
    if state.verification == Verification::Mismatch {
        findings.push(failed_verification());
    }
    if !has_level {
        let text = "the service has not reached format level 3, so it does not replace its ledger secret when members \
                    join, and earlier share holders such as the founder may be able to decrypt every secret alone. Ask \
                    the operator to upgrade all nodes";
        findings.push(RiskFinding::new(Concern::OldService, text));
    }
    findings
}

pub(super) fn failed_verification() -> RiskFinding {
    let text = "the last verification found that the service does not match what you expected";
    RiskFinding::new(Concern::FailedVerification, text).then(Hint::VerifyAgain)
}

pub(super) fn check_recovery_key(status: RecoveryKeyStatus) -> Option<RiskFinding> {
    match status {
        RecoveryKeyStatus::Mismatch => Some(RiskFinding::new(
            Concern::WrongRecoveryKey,
            "the recovery key that is registered for you is not the key that you hold, so somebody else may receive \
             your recovery share. Ask to be added again with your own NAME_enc_pubk.pem",
        )),
        RecoveryKeyStatus::Unconfirmed => Some(
            RiskFinding::new(
                Concern::UnconfirmedRecoveryKey,
                "your recovery key is unconfirmed, so it counts as a key that any other member may hold",
            )
            .then(Hint::ConfirmRecoveryKey),
        ),
        RecoveryKeyStatus::Confirmed | RecoveryKeyStatus::NoShare => None,
    }
}

impl Survey {
    /// Returns the findings about the service.
    pub(super) fn findings(&self) -> Vec<RiskFinding> {
        let has_level = match self.is_open {
            true => self.custody.chain.current_epoch().is_some(),
            false => self.custody.head().is_some(),
        };
        let mut findings = preconditions(&self.state, has_level);
        findings.extend(self.setup.iter().cloned());
        let mut concerns = findings.iter().map(|found| found.concern);
        let nodes = concerns.find(|concern| matches!(concern, Concern::VirtualPlatform | Concern::UnattestedProgram));
        findings.extend(self.keys.findings(nodes));
        findings.extend(self.check_constitutions());
        findings.extend(self.check_downgrades());
        findings.sort_by_key(|finding| finding.concern);
        findings
    }

    fn check_constitutions(&self) -> Option<RiskFinding> {
        let recorded = self.custody.chain.constitutions().map(|(_, digest)| digest);
        let all = recorded.chain(self.proposed_constitutions.iter().map(String::as_str));
        let custom: BTreeSet<&str> = all.filter(|digest| !is_released_constitution(digest)).collect();
        let digests: Vec<_> = custom.iter().map(|digest| abbreviate_id(digest)).collect();
        let text = format!(
            "the service has had a constitution that this cgs version does not know as a released one ({}), and its \
             effects can outlast it",
            digests.join(", ")
        );
        let causes = custom.iter().map(|digest| format!("constitution:{digest}"));
        (!custom.is_empty())
            .then(|| RiskFinding::caused_by(Concern::CustomConstitution, text, causes).then(Hint::ReviewConstitution))
    }

    fn check_downgrades(&self) -> Vec<RiskFinding> {
        let history = self.custody.chain.constitutions().map(|(_, digest)| digest);
        let describe = |digest: &str| {
            let text = format!(
                "the service was returned to an older release's constitution ({}), which lacks later protections, and \
                 its effects can outlast it",
                abbreviate_id(digest)
            );
            RiskFinding::caused_by(Concern::CustomConstitution, text, [format!("constitution:{digest}")])
                .then(Hint::ReviewProposals)
        };
        BTreeSet::from_iter(downgrades(history)).into_iter().map(describe).collect()
    }
}
