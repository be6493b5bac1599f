//! The gate's state, which is kept in separate files beside a profile.

use std::collections::{BTreeMap, BTreeSet};

use protocol::custody::{CustodyHead, Risk};
use serde::{Deserialize, Serialize};

use crate::{Invitation, Profiles, Result, pin::CUSTODY_HEAD_FILE};

const STATE_FILE: &str = "gate.json";

/// The file that caches the custody chain's entries, so that a later command fetches only new ones.
pub(super) const CHAIN_FILE: &str = "chain.json";
/// The file that caches what accepted proposals have decided.
pub(super) const DECISIONS_FILE: &str = "decisions.json";

/// What a profile's owner has verified, accepted and been shown about the profile's service.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct GateState {
    /// The invitation, until the member is active.
    pub(crate) invitation: Option<Invitation>,
    pub(crate) verification: Verification,
    pub(super) accepted: Option<AcceptedRisks>,
    /// The cause that identifies the version last shown, for each contract and each policy.
    pub(super) shown: BTreeMap<String, String>,
    /// The trusted clean rooms' launch measurements and host data, each as `VALUE` or `VALUE/CONTRACT`.
    #[serde(default)]
    pub(super) clean_rooms: BTreeSet<String>,
}

/// The result of a profile's last verification.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Verification {
    /// The service has not been compared with the current invitation.
    #[default]
    Missing,
    Passed,
    /// The software could not be verified. Accepting the risk, if there is one, would have passed the verification.
    Unproven(Option<Risk>),
    Mismatch,
}

/// The findings that an owner has accepted for one history of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AcceptedRisks {
    pub(super) service_key: String,
    pub(super) custody: CustodyHead,
    /// The [names](Risk::name) of the risks.
    pub(super) risks: BTreeSet<String>,
    pub(super) causes: BTreeSet<String>,
}

impl Profiles {
    /// Stores the invitation with which the service is compared until the member is active. Call this after
    /// [`Self::save`].
    ///
    /// # Errors
    /// See [`Self::recall`] and [`Self::remember`].
    pub fn keep_invitation(&self, name: &str, invitation: &Invitation) -> Result<()> {
        self.update_gate_state(name, |state| {
            if state.invitation.as_ref() != Some(invitation) && state.verification != Verification::Mismatch {
                state.verification = Verification::Missing;
            }
            state.invitation = Some(invitation.clone());
        })
    }

    pub(super) fn gate_state(&self, name: &str) -> Result<GateState> {
        Ok(self.recall(name, STATE_FILE)?.unwrap_or_default())
    }

    pub(super) fn update_gate_state(&self, name: &str, change: impl FnOnce(&mut GateState)) -> Result<()> {
        let _lock = self.lock(name)?;
        let mut state = self.gate_state(name)?;
        change(&mut state);
        self.remember(name, STATE_FILE, &state)
    }

    /// Discards what a profile has verified and accepted, because it now refers to another service.
    pub(crate) fn forget_gate_state(&self, name: &str) -> Result<()> {
        self.forget(name, DECISIONS_FILE)?;
        self.forget(name, CHAIN_FILE)?;
        self.forget(name, STATE_FILE)
    }

    /// Returns the head of the longest custody chain that a profile has verified.
    pub(super) fn custody_head(&self, name: &str) -> Result<CustodyHead> {
        Ok(self.recall(name, CUSTODY_HEAD_FILE)?.unwrap_or_default())
    }

    pub(super) fn advance_custody_head(&self, name: &str, head: CustodyHead) -> Result<()> {
        let _lock = self.lock(name)?;
        if self.custody_head(name)?.length >= head.length {
            return Ok(());
        }
        self.remember(name, CUSTODY_HEAD_FILE, &head)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClientError, Profile};

    fn profile(certificate: &str) -> Profile {
        Profile {
            url: "https://127.0.0.1:1".into(),
            service_certificate: certificate.into(),
            member_certificate_file: None,
            member_key_file: None,
            nodes: None,
            token_file: None,
        }
    }

    #[test]
    fn new_login_forgets_only_another_service() {
        let directory = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_directory(directory.path().into());
        profiles.save("a", &profile("one")).unwrap();
        let fail = |state: &mut GateState| state.verification = Verification::Mismatch;
        profiles.update_gate_state("a", fail).unwrap();
        let head = CustodyHead::default().extended(&[1; 32]);
        profiles.advance_custody_head("a", head).unwrap();
        let remembered = || {
            let verification = profiles.gate_state("a").unwrap().verification;
            (verification, profiles.custody_head("a").unwrap())
        };
        profiles.save("a", &profile("one")).unwrap();
        assert_eq!(remembered(), (Verification::Mismatch, head));
        profiles.save("a", &profile("two")).unwrap();
        assert_eq!(remembered(), (Verification::Missing, CustodyHead::default()));
    }

    #[test]
    fn damaged_state_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let profiles = Profiles::in_directory(directory.path().into());
        profiles.save("a", &profile("one")).unwrap();
        for content in ["", "{}", "null"] {
            for file in [STATE_FILE, CUSTODY_HEAD_FILE] {
                std::fs::write(directory.path().join("a").join(file), content).unwrap();
            }
            assert!(matches!(profiles.gate_state("a"), Err(ClientError::Content { .. })));
            assert!(matches!(profiles.custody_head("a"), Err(ClientError::Content { .. })));
        }
    }
}
