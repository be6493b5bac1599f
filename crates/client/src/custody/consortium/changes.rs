//! Predicts the membership after a proposal, under the released constitutions.
//!
//! The service's preview cannot be used for this, because it describes only the current state: a proposal that would
//! fail now, and therefore shows no change, can succeed when its last ballot arrives.

use crypto::Certificate;
use protocol::{
    ActionView, JsonFields,
    custody::{Holder, recovery_key_digest},
};
use serde_json::Value;

use super::{Consortium, Seat};
use crate::{Action, Member, RecoveryRole};

/// An action's effect on the members, their shares or the threshold.
#[derive(Debug, Clone)]
pub(in crate::custody) enum Change {
    /// Invites a member, or replaces its record.
    SetMember(Member),
    SetData {
        id: String,
        data: Value,
    },
    Remove {
        id: String,
        /// The shares that other members take over.
        successors: Option<Vec<Holder>>,
    },
    SetThreshold(u64),
}

impl Change {
    /// Returns the changes that `actions` make. `members` are the current members.
    pub(in crate::custody) fn all(actions: &[Action], members: &[Member]) -> Vec<Self> {
        let changes = actions.iter().filter_map(|action| Self::read(action.into(), members));
        changes.collect()
    }

    fn read(action: ActionView<'_>, members: &[Member]) -> Option<Self> {
        let argument = |name: &str| action.arguments.get(name);
        let id = || action.text("member_id").map(str::to_owned);
        let data = || argument("member_data").cloned().unwrap_or_default();
        Some(match action.name {
            "set_member" => {
                let pem = action.text("cert").unwrap_or_default();
                let key = action.text("encryption_pub_key");
                // An unknown role counts as the most powerful one.
                let recovery_role = match action.text("recovery_role") {
                    None if key.is_some() => RecoveryRole::Participant,
                    None => RecoveryRole::NonParticipant,
                    Some(role) => serde_json::from_value(role.into()).unwrap_or(RecoveryRole::Owner),
                };
                Self::SetMember(Member {
                    certificate: pem.to_owned(),

                    public_encryption_key: key.map(str::to_owned),
                    recovery_role,
                    ..Member::newcomer(member_id(pem, members), data())
                })
            }
            "set_member_data" => Self::SetData { id: id()?, data: data() },
            "remove_member" => {
                let keys = argument("recovery_keys").and_then(Value::as_array);
                Self::Remove { id: id()?, successors: keys.map(|keys| keys.iter().filter_map(successor).collect()) }
            }
            "set_recovery_threshold" | "set_service_configuration" => {
                let threshold = argument("recovery_threshold")?;
                // JavaScript also reads `1.0` as an integer.
                let from_float = || threshold.as_f64()?.to_string().parse().ok();
                Self::SetThreshold(threshold.as_u64().or_else(from_float)?)
            }
            _ => return None,
        })
    }
}

/// Returns the ID under which a certificate is registered. A member that has renewed its certificate keeps its first ID.
fn member_id(pem: &str, members: &[Member]) -> String {
    let id_of = |pem: &str| Some(Certificate::from_pem(pem).ok()?.member_id());
    let id = id_of(pem).unwrap_or_else(|| crypto::sha256_hex(pem));
    let renewed = (members.iter()).find(|member| id_of(&member.certificate).as_ref() == Some(&id));
    renewed.map_or(id, |member| member.id.clone())
}

fn successor(entry: &Value) -> Option<Holder> {
    let key = entry.text("encryption_pub_key");
    Some(Holder {
        member: entry.text("member_id")?.to_owned(),
        key: key.and_then(recovery_key_digest).unwrap_or_default(),
        owner: false,
    })
}

impl Consortium {
    /// Returns the membership after `changes`. A change that the service would reject is assumed to succeed.
    pub(super) fn after(mut self, changes: &[Change]) -> Self {
        for change in changes {
            match change {
                Change::SetMember(member) => {
                    let earlier = self.take_seat(&member.id).map(|seat| seat.confirmation);
                    (self.seats).push(Seat::new(member, earlier.unwrap_or_default()));
                }
                Change::SetData { id, data } => {
                    if let Some(seat) = self.seat_mut(id) {
                        seat.is_counted = protocol::is_counted(data);
                        seat.is_operator = data.get("isOperator").is_some_and(protocol::is_truthy);
                    }
                }
                Change::Remove { id, successors } => self.remove_by_vote(id, successors.as_deref()),
                Change::SetThreshold(threshold) => {
                    self.threshold = *threshold;
                    self.threshold_follows = false;
                }
            }
        }
        // The same membership must compare equal, whichever order of proposals has led to it.
        self.seats.sort_by(|seat, other| seat.id.cmp(&other.id));
        self
    }

    fn remove_by_vote(&mut self, id: &str, successors: Option<&[Holder]>) {
        if self.take_seat(id).is_none() {
            return;
        }
        for share in successors.into_iter().flatten() {
            if let Some(seat) = self.seat_mut(&share.member) {
                seat.share = Some(share.clone());
            }
        }
        let participants = self.participants();
        if participants > 0 && (successors.is_some() || participants < self.threshold) {
            self.threshold = participants;
        }
    }

    fn take_seat(&mut self, id: &str) -> Option<Seat> {
        let position = self.seats.iter().position(|seat| seat.id == id)?;
        Some(self.seats.remove(position))
    }
}
