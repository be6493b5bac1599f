//! Recovery quorums, and their descriptions.

use protocol::custody::Epoch;
use serde::Serialize;

use super::{recovery_key::registered_key, survey::Survey};
use crate::{Member, Names, RecoveryRole};

/// The groups that can decrypt one ledger secret: any `threshold` of the participants, or any one owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Quorum {
    /// The number of participants that must cooperate.
    pub threshold: u64,
    /// The IDs of the members that hold one share each.
    pub participants: Vec<String>,
    /// The IDs of the members that hold the whole secret.
    pub owners: Vec<String>,
}

impl From<&Epoch> for Quorum {
    fn from(epoch: &Epoch) -> Self {
        let ids = |owner: bool| {
            let holders = epoch.holders.iter().filter(|holder| holder.owner == owner);
            holders.map(|holder| holder.member.clone()).collect()
        };
        Self { threshold: epoch.threshold, participants: ids(false), owners: ids(true) }
    }
}

impl Quorum {
    /// Returns the quorum that the service will have once the invited member `caller` is active.
    pub(super) fn after_activation(survey: &Survey, caller: &Member) -> Self {
        let active = || survey.members.iter().filter(|member| member.is_active() || member.id == caller.id);
        let ids = |role| {
            let holders = active().filter(|member| member.recovery_role == role);
            holders.map(|member| member.id.clone()).collect::<Vec<_>>()
        };
        let participants = ids(RecoveryRole::Participant);
        let count = participants.len() as u64;
        let confirmations = active().filter_map(|member| survey.custody.confirmations.get(&member.id));
        let needs_all = registered_key(caller).is_some() && { confirmations }.any(|own| own.require_all_shares);
        let least = match (needs_all, survey.custody.threshold_follows) {
            (true, _) => count,
            (_, true) => count / 2 + 1,
            _ => 0,
        };
        Self { threshold: survey.recovery_threshold.max(least), participants, owners: ids(RecoveryRole::Owner) }
    }

    pub(crate) fn describe(&self, names: &Names) -> String {
        let list = |ids: &[String]| ids.iter().map(|id| names.of(id)).collect::<Vec<_>>().join(", ");
        let participants = list(&self.participants);
        let shares = match self.participants.len() as u64 {
            held if held == 0 || held < self.threshold => None,
            1 => Some(format!("{participants} alone")),
            held if held == self.threshold => Some(format!("{participants} together")),
            _ => Some(format!("any {} of {participants}", self.threshold)),
        };
        let owners = self.owners.iter().map(|id| format!("{} alone", names.of(id)));
        let groups: Vec<String> = shares.into_iter().chain(owners).collect();
        if groups.is_empty() {
            "nobody until enough share holders are active".to_owned()
        } else {
            groups.join(", or by ")
        }
    }
}
