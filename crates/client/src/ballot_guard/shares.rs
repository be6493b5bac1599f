//! Predicts who can decrypt the ledger after a proposal, under the released constitutions.
//!
//! The service's preview cannot be used for this, because it describes only the current state: a proposal that would
//! fail now, and therefore shows no change, can succeed when its last ballot arrives.

use std::collections::BTreeSet;

use crypto::Certificate;
use protocol::custody::{Epoch, Holder, recovery_key_digest};
use serde_json::Value;

use crate::{Action, Member};

const PARTICIPANT: &str = "Participant";
const ACTIVE: &str = "Active";

/// The members and the recovery threshold.
#[derive(Debug, Clone)]
pub(super) struct Shares {
    pub(super) members: Vec<Member>,
    pub(super) threshold: u64,
    /// Whether the threshold rises to a majority of the shares when a member becomes active.
    pub(super) threshold_follows: bool,
}

/// How a proposal exposes the secrets of the member that votes for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Exposure {
    /// The member gives up its vote or its share, and a group that needed it no longer does.
    Departure,
    /// Each of these other members becomes able to decrypt alone.
    SoleReaders(BTreeSet<String>),
}

/// Returns whether an action can change the members, their shares or the threshold.
pub(super) fn is_relevant(action: &Action) -> bool {
    ["set_member", "set_member_data", "remove_member"].contains(&action.name.as_str()) || threshold_of(action).is_some()
}

impl Shares {
    /// Returns the state after `actions`. An action that the service would reject is assumed to succeed.
    pub(super) fn after(&self, actions: &[Action]) -> Self {
        let mut after = self.clone();
        for action in actions {
            let args = action.args.as_ref().unwrap_or(&Value::Null);
            match action.name.as_str() {
                "set_member" => after.set_member(args),
                "set_member_data" => {
                    if let Some(member) = after.member_mut(args) {
                        member.member_data = args.get("member_data").cloned().unwrap_or_default();
                    }
                }
                "remove_member" => after.remove_member(args),
                _ => {}
            }
            if let Some(threshold) = threshold_of(action) {
                after.threshold = threshold;
                after.threshold_follows = false;
            }
        }
        after
    }

    /// Returns how the change from this state to `after` exposes the secrets of the member `me`.
    pub(super) fn exposure(&self, after: &Self, me: &str) -> Option<Exposure> {
        let before = self.epoch();
        let holds = |epoch: &Epoch| epoch.holders.iter().any(|holder| holder.member == me);
        let loses_share = holds(&before) && !holds(&after.epoch());
        let loses_vote = self.has_vote(me) && !after.has_vote(me);
        // The remaining voters can change the threshold as they like, so a share without a vote protects nothing.
        let voters_gain =
            after.members.iter().any(Member::decides) && !before.is_quorum(|holder| after.has_vote(&holder.member));
        if (loses_vote && voters_gain) || ((loses_vote || loses_share) && !before.keeps_quorums_of(&after.epoch())) {
            return Some(Exposure::Departure);
        }
        let mut readers = &after.sole_readers(me) - &self.sole_readers(me);
        readers.remove(me);
        (!readers.is_empty()).then_some(Exposure::SoleReaders(readers))
    }

    fn has_vote(&self, id: &str) -> bool {
        self.members.iter().any(|member| member.id == id && member.decides())
    }

    /// Returns the members that can decrypt alone, now or once the invited members other than `me` are active.
    fn sole_readers(&self, me: &str) -> BTreeSet<String> {
        let mut activated = self.clone();
        for member in activated.members.iter_mut().filter(|member| member.id != me) {
            ACTIVE.clone_into(&mut member.status);
        }
        if self.threshold_follows {
            activated.threshold = self.threshold.max(activated.participants() / 2 + 1);
        }
        let epochs = [self.epoch(), activated.epoch()];
        let readers = epochs.iter().flat_map(Epoch::sole_readers);
        readers.map(|holder| holder.member.clone()).collect()
    }

    fn epoch(&self) -> Epoch {
        let holders = self.members.iter().filter_map(|member| {
            let key = member.public_encryption_key.as_ref()?;
            (member.holds_share() || member.holds_recovery_secret()).then(|| Holder {
                member: member.id.clone(),
                key: recovery_key_digest(key).unwrap_or_else(|| key.clone()),
                owner: member.holds_recovery_secret(),
            })
        });
        Epoch {
            threshold: self.threshold,
            holders: holders.collect(),
            ..Epoch::default()
        }
    }

    fn participants(&self) -> u64 {
        self.members.iter().filter(|member| member.holds_share()).count() as u64
    }

    fn member_mut(&mut self, args: &Value) -> Option<&mut Member> {
        let id = args.get("member_id")?.as_str()?;
        self.members.iter_mut().find(|member| member.id == id)
    }

    fn set_member(&mut self, args: &Value) {
        let text = |name: &str| args.get(name).and_then(Value::as_str);
        let pem = text("cert").unwrap_or_default();
        let id_of = |pem: &str| {
            Certificate::from_pem(pem)
                .map(|certificate| certificate.member_id())
                .ok()
        };
        let id = id_of(pem).unwrap_or_else(|| hex::encode(crypto::sha256(pem.as_bytes())));
        // A member that has renewed its certificate keeps its first ID.
        let mut members = self.members.iter();
        let renewed = members.find(|member| id_of(&member.certificate).as_ref() == Some(&id));
        let id = renewed.map_or(id, |member| member.id.clone());
        let key = text("encryption_pub_key");
        let default_role = if key.is_some() { PARTICIPANT } else { "NonParticipant" };
        self.members.retain(|member| member.id != id);
        self.members.push(Member {
            id,
            certificate: pem.to_owned(),
            member_data: args.get("member_data").cloned().unwrap_or_default(),
            public_encryption_key: key.map(str::to_owned),
            recovery_role: text("recovery_role").unwrap_or(default_role).to_owned(),
            status: "Accepted".into(),
        });
    }

    fn remove_member(&mut self, args: &Value) {
        let Some(id) = self.member_mut(args).map(|member| member.id.clone()) else {
            return;
        };
        self.members.retain(|member| member.id != id);
        let successors = args.get("recovery_keys").and_then(Value::as_array);
        for successor in successors.into_iter().flatten() {
            if let Some(member) = self.member_mut(successor) {
                let key = successor.get("encryption_pub_key").and_then(Value::as_str);
                member.public_encryption_key = key.map(str::to_owned);
                PARTICIPANT.clone_into(&mut member.recovery_role);
            }
        }
        let participants = self.participants();
        if participants > 0 && (successors.is_some() || participants < self.threshold) {
            self.threshold = participants;
        }
    }
}

/// Returns the recovery threshold that an action sets.
fn threshold_of(action: &Action) -> Option<u64> {
    if !["set_recovery_threshold", "set_service_configuration"].contains(&action.name.as_str()) {
        return None;
    }
    let threshold = action.args.as_ref()?.get("recovery_threshold")?;
    // JavaScript also reads `1.0` as an integer.
    threshold
        .as_u64()
        .or_else(|| threshold.as_f64()?.to_string().parse().ok())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the state in which each letter of `members` is an active voting member with a share.
    fn consortium(threshold: u64, members: &str) -> Shares {
        let member = |id: char| Member {
            id: id.into(),
            certificate: String::new(),
            member_data: Value::Null,
            public_encryption_key: Some(format!("key of {id}")),
            recovery_role: PARTICIPANT.into(),
            status: ACTIVE.into(),
        };
        Shares {
            members: members.chars().map(member).collect(),
            threshold,
            threshold_follows: true,
        }
    }

    /// Returns the exposure of the member `a`.
    fn exposure(before: &Shares, actions: &[Action]) -> Option<Exposure> {
        assert!(actions.iter().all(is_relevant));
        before.exposure(&before.after(actions), "a")
    }

    fn readers(ids: &str) -> Option<Exposure> {
        Some(Exposure::SoleReaders(ids.chars().map(String::from).collect()))
    }

    fn remove(id: &str) -> Action {
        Action::new("remove_member", json!({ "member_id": id }))
    }

    fn add(key: &str, role: &str) -> Action {
        let args = json!({ "cert": "new", "encryption_pub_key": key, "recovery_role": role });
        Action::new("set_member", args)
    }

    #[test]
    fn departure_exposes_secrets_unless_others_are_already_quorum() {
        let operator = json!({ "member_id": "a", "member_data": { "isOperator": true } });
        for leave in [remove("a"), Action::new("set_member_data", operator)] {
            for (threshold, members, expected) in [
                (2, "ab", Some(Exposure::Departure)),
                (3, "abc", Some(Exposure::Departure)),
                (2, "abc", None),
                (1, "ab", None),
            ] {
                let found = exposure(&consortium(threshold, members), std::slice::from_ref(&leave));
                assert_eq!(found, expected, "{}: {threshold} of {members}", leave.name);
            }
        }
    }

    #[test]
    fn replacing_own_record_is_departure() {
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let validity = crypto::issue::Validity { from: 0, days: 1 };
        let renewed = crypto::issue::self_signed(&key, "a", &[], validity).unwrap().to_pem();
        let mut before = consortium(2, "ab");
        before.members[0].certificate.clone_from(&renewed);
        let reset = Action::new("set_member", json!({ "cert": renewed }));
        assert_eq!(exposure(&before, &[reset]), Some(Exposure::Departure));
    }

    #[test]
    fn threshold_of_one_exposes_secrets_in_any_notation() {
        for name in ["set_recovery_threshold", "set_service_configuration"] {
            let set = |threshold: Value| [Action::new(name, json!({ "recovery_threshold": threshold }))];
            assert_eq!(exposure(&consortium(2, "abc"), &set(json!(1))), readers("bc"));
            assert_eq!(exposure(&consortium(2, "abc"), &set(json!(1.0))), readers("bc"));
            assert_eq!(exposure(&consortium(3, "abc"), &set(json!(2))), None);
        }
    }

    #[test]
    fn removing_third_member_exposes_only_voter_without_share() {
        let mut before = consortium(2, "abc");
        assert_eq!(exposure(&before, &[remove("c")]), None);
        assert_eq!(exposure(&before, &[remove("b"), remove("c")]), None);
        before.members[0].recovery_role = "NonParticipant".into();
        assert_eq!(exposure(&before, &[remove("c")]), readers("b"));
        let keys = json!([{ "member_id": "a", "encryption_pub_key": "key of a" }]);
        let taking_share = Action::new("remove_member", json!({ "member_id": "c", "recovery_keys": keys }));
        assert_eq!(exposure(&before, &[taking_share]), None);
    }

    #[test]
    fn invited_member_counts_as_if_it_were_active() {
        let is_exposed = |before: &Shares, action: Action| exposure(before, &[action]).is_some();
        let mut alone = consortium(1, "a");
        assert!(!is_exposed(&alone, add("new key", PARTICIPANT)));
        alone.threshold_follows = false;
        assert!(is_exposed(&alone, add("new key", PARTICIPANT)));
        let two = consortium(2, "ab");
        assert!(!is_exposed(&two, add("new key", PARTICIPANT)));
        assert!(is_exposed(&two, add("new key", "Owner")));
        assert!(is_exposed(&two, add("key of b", PARTICIPANT)));
    }
}
