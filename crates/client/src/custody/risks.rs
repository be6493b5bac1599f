//! Derives the findings about a whole service from its survey.

use std::collections::{BTreeMap, BTreeSet};

use connection::{
    finding::{Concern, RiskFinding},
    names::abbreviate_id,
};
use protocol::stale_keys::StaleKey;

use super::{
    consortium::Means,
    constitutions::{downgrades, is_released_constitution},
    recovery_key::RecoveryKeyStatus,
    state::{GateState, Verification},
    survey::Survey,
};
use crate::{Hint, Names, REMOVAL_DAYS, application::stale_keys};

/// The cause of the keys that become stale when the caller receives its first share. An invited member can accept it
/// before the service reports these keys.
pub(super) const KEYS_BEFORE_JOINING: &str = "stale-key:before-joining";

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

fn stale_key_cause(key: &StaleKey) -> String {
    format!("stale-key:{}", serde_json::json!([key.kind, key.contract, key.seqno]))
}

impl Survey {
    /// Returns the findings about the service. Given a contract, keys that only other contracts use are ignored.
    pub(super) fn findings(&self, contract: Option<&str>) -> Vec<RiskFinding> {
        let has_level = match self.is_open {
            true => self.custody.chain.current_epoch().is_some(),
            false => self.custody.head().is_some(),
        };
        let mut findings = preconditions(&self.state, has_level);
        findings.extend(self.setup.iter().cloned());
        let mut concerns = findings.iter().map(|found| found.concern);
        let nodes = concerns.find(|concern| matches!(concern, Concern::VirtualPlatform | Concern::UnattestedProgram));
        findings.extend(self.keys.findings(nodes));
        if self.custody.head().is_some() {
            findings.extend(self.check_decryptors());
        }
        let stale_keys = self.stale_keys.iter();
        let stale_keys = stale_keys.filter(|key| contract.is_none_or(|contract| key.is_relevant_to(contract)));
        findings.extend(stale_keys.map(Self::describe_stale_key));
        findings.extend(self.check_constitutions());
        findings.extend(self.check_downgrades());
        findings.sort_by_key(|finding| finding.concern);
        findings
    }

    fn check_decryptors(&self) -> Vec<RiskFinding> {
        let names = Names::new(&self.members);
        let list = |ids: &[&str]| ids.iter().map(|id| names.of(id)).collect::<Vec<_>>().join(", ");
        let decryptors = self.sole_decryptors();
        let mut by_means: BTreeMap<Means, Vec<&str>> = BTreeMap::new();
        for decryptor in &decryptors {
            by_means.entry(decryptor.means).or_default().push(&decryptor.member);
        }
        let doubtful = list(&self.consortium.doubtful_keys());
        let describe = |(means, ids): (&Means, &Vec<&str>)| {
            let how = match means {
                Means::OwnShare => "with a copy of the ledger and one recovery key. Give more members a share, or \
                                    raise the recovery threshold"
                    .to_owned(),
                Means::OnlyVoter => "by lowering the recovery threshold, which needs nobody else's vote".to_owned(),
                Means::UnconfirmedKeys => {
                    format!("by holding the unconfirmed or duplicate recovery keys of: {doubtful}")
                }
                Means::MembershipChange => {
                    let change = self.consortium.pending_change();
                    format!("once {}. {}", change.event(), change.remedy())
                }
                Means::Removal => format!(
                    "by removing the other voting member, which takes {REMOVAL_DAYS} days and can be done unnoticed \
                     on a copy of the service. Add a third voting member, or add the missing protections (see \
                     \"Upgrade a service\" in the manual)"
                ),
            };
            let each = if ids.len() > 1 { "each of " } else { "" };
            let text = format!("{each}{} could decrypt your deposits alone, {how}", list(ids));
            let causes = ids.iter().map(|id| format!("sole-decryptor:{id}"));
            let finding = RiskFinding::caused_by(Concern::SoleDecryptor, text, causes);
            if *means == Means::UnconfirmedKeys { finding.then(Hint::MembersConfirmKeys) } else { finding }
        };
        by_means.iter().map(describe).collect()
    }

    /// Returns the causes of the stale keys for which [`KEYS_BEFORE_JOINING`] stands.
    pub(super) fn keys_before_joining(&self) -> impl Iterator<Item = String> {
        let joined = self.joined_at();
        let keys = self.stale_keys.iter().filter(move |key| Some(key.seqno) <= joined);
        keys.map(stale_key_cause)
    }

    fn describe_stale_key(key: &StaleKey) -> RiskFinding {
        let (remedy, hint) = stale_keys::remedy(key);
        let text = format!("{key} is stale: a group that is no longer a recovery quorum could read it. {remedy}");
        RiskFinding::caused_by(Concern::StaleKey, text, [stale_key_cause(key)]).stating(hint)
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
