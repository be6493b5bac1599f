//! Finds the groups that could decrypt a member's deposits without that member (D125).
//!
//! Every intermediate membership counts, because its quorums can decrypt all earlier deposits. If two members invite two
//! more, the threshold is 2 of 3 before it becomes 3 of 4.

use protocol::custody::Epoch;

use super::{Change, Combination, Consortium};
use crate::custody::quorum::{Quorum, QuorumList};

/// Maximum number of memberships to examine, which is enough for eight invited members.
const MAX_MEMBERSHIPS: usize = 300;

impl Consortium {
    /// Returns the quorums that exclude `me`, now or as invited members become active.
    pub(in crate::custody) fn quorums_without(&self, me: &str) -> QuorumList {
        self.find_quorums(me, &[], |_| true)
    }

    /// Returns the quorums that exclude `me` and that only the last of `proposals` makes possible.
    pub(in crate::custody) fn new_quorums_without(&self, me: &str, proposals: &[Vec<Change>]) -> QuorumList {
        let last = proposals.len().saturating_sub(1);
        self.find_quorums(me, proposals, |applied| applied.contains(&last))
    }

    fn find_quorums(&self, me: &str, proposals: &[Vec<Change>], is_new: impl Fn(&Combination) -> bool) -> QuorumList {
        let memberships = self.memberships(me, proposals);
        let (new, known): (Vec<_>, Vec<_>) = memberships.iter().partition(|(_, applied)| is_new(applied));
        let known: Vec<Epoch> = known.iter().map(|(membership, _)| membership.epoch_without(me)).collect();
        let mut found: Vec<Epoch> = Vec::new();
        for (membership, _) in new {
            let epoch = membership.epoch_without(me);
            if epoch.is_quorum(|_| true) && !known.iter().chain(&found).any(|other| other.keeps_quorums_of(&epoch)) {
                found.retain(|other| !epoch.keeps_quorums_of(other));
                found.push(epoch);
            }
        }
        QuorumList {
            quorums: found.iter().map(Quorum::from).collect(),
            is_partial: memberships.len() > MAX_MEMBERSHIPS,
        }
    }

    /// Returns the memberships that proposals and activations lead to in any order, each with the proposals that it needs.
    fn memberships(&self, me: &str, proposals: &[Vec<Change>]) -> Vec<(Self, Combination)> {
        let mut all = vec![(self.clone().after(&[]), Combination::new())];
        let mut next = 0;
        while all.len() <= MAX_MEMBERSHIPS
            && let Some((before, applied)) = all.get(next).cloned()
        {
            next += 1;
            let invited = before.seats.iter().filter(|seat| !seat.is_active && seat.share.is_some() && seat.id != me);
            let activated = invited.map(|seat| {
                let mut later = before.clone();
                later.acknowledge(&seat.id, false, false);
                (later, applied.clone())
            });
            let open = proposals.iter().enumerate().filter(|(position, _)| !applied.contains(position));
            let decided = open
                .map(|(position, changes)| (before.clone().after(changes), &applied | &Combination::from([position])));
            for outcome in activated.chain(decided) {
                if !all.contains(&outcome) {
                    all.push(outcome);
                }
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Names, custody::consortium::tests::consortium};

    fn invite(id: &str, role: &str) -> Change {
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let mut member = crate::types::member(id, "Accepted", json!({}));
        member.recovery_role = serde_json::from_value(role.into()).unwrap();
        member.public_encryption_key = Some(key.public().to_pem());
        Change::SetMember(member)
    }

    fn describe(list: &QuorumList) -> String {
        list.describe(&Names::default()).unwrap_or_default()
    }

    #[test]
    fn d125_voter_sees_only_groups_that_the_proposal_creates() {
        let add = |id| invite(id, "Participant");
        for (members, changes, expected) in [
            (&["me"][..], vec![add("ada")], ""),
            (&["me", "ada"], vec![add("cedar")], "ada, cedar together"),
            (&["me all", "ada"], vec![add("cedar")], ""),
            (&["me all", "ada"], vec![invite("cedar", "Owner")], "cedar alone"),
            (&["me", "ada", "cedar invited"], vec![invite("dan", "NonParticipant")], ""),
            (&["me", "ada", "cedar"], vec![add("dan")], ""),
            (&["me", "ada"], vec![add("cedar"), add("dan")], "ada, cedar together, or by ada, dan together"),
            (&["me", "ada", "cedar", "dan"], vec![Change::SetThreshold(2)], "any 2 of ada, cedar, dan"),
        ] {
            let found = consortium(members).new_quorums_without("me", &[changes]);
            assert_eq!(describe(&found), expected, "{members:?}");
        }
    }

    #[test]
    fn d125_supported_proposals_count_in_combination() {
        let proposals = [vec![Change::SetThreshold(2)], vec![invite("dan", "Participant")]];
        let found = consortium(&["me", "ada", "cedar"]).new_quorums_without("me", &proposals);
        assert_eq!(describe(&found), "any 2 of ada, cedar, dan");
    }

    #[test]
    fn d125_newcomer_sees_operators_and_invited_members() {
        for (members, expected) in [
            (&["me", "ada"][..], ""),
            (&["me", "ada", "ops operator"], "ada, ops together"),
            (&["me", "ada", "cedar invited"], "ada, cedar together"),
        ] {
            assert_eq!(describe(&consortium(members).quorums_without("me")), expected);
        }
    }

    #[test]
    fn incomplete_search_is_reported() {
        let many = (0..12).map(|number| invite(&format!("m{number}"), "Participant")).collect();
        let found = consortium(&["me", "ada"]).new_quorums_without("me", &[many]);
        assert!(found.is_partial && describe(&found).ends_with("too many to list"));
    }
}
