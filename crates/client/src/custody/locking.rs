//! Decides whether a secret is locked (D243).

use connection::finding::{Concern, RiskFinding};

/// Whether a secret under a contract can be locked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Locking {
    /// The service has no TEE, so its host would see the key at the first release.
    #[default]
    Pointless,
    /// The profile countersigns, because that is the default on an attested service, or a term of the contract.
    Required,
    /// The secret is not locked, for this reason.
    Waived(&'static str),
}

impl Locking {
    /// Returns what the owner must accept, or be told before the profile `is_new` as a countersigner of the contract.
    pub(super) fn finding(self, contract: &str, is_new: bool) -> Option<RiskFinding> {
        match self {
            Self::Pointless => None,
            Self::Required => is_new.then(|| {
                let text = format!(
                    "only the profile that first provides your data to {contract} can unlock it, so clean rooms and results \
                     wait while its machine is off. If you lose it, you need your spare key, and must provide the data again"
                );
                RiskFinding::new(Concern::FirstLock, text)
            }),
            Self::Waived(why) => {
                let text = format!(
                    "your key is not locked, because {why}. A majority of the members, or a hidden copy of the \
                     service, can then obtain it"
                );
                // The host chooses the reason by its choice of a copy, so an acceptance covers no other.
                Some(RiskFinding::caused_by(Concern::UnlockedKey, text, [format!("unlocked-key:{contract}:{why}")]))
            }
        }
    }
}
