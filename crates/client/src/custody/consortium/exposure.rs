//! Finds the ways in which proposals expose the deposits of a member that votes for them.
//!
//! Whoever casts the last ballot on a proposal chooses when it takes effect, so every subset of the proposals is tried,
//! in every order.

use std::collections::{BTreeMap, BTreeSet};

use protocol::custody::{Epoch, Holder};

use super::{Change, Consortium, Means, Seat};

/// Maximum number of memberships to examine, which is enough for nine independent proposals.
const MAX_OUTCOMES: usize = 1000;

/// The member whose deposits are at stake.
#[derive(Debug, Clone)]
pub(in crate::custody) struct Voter {
    pub(in crate::custody) id: String,
    /// The digests of the recovery keys that the member holds or has confirmed.
    pub(in crate::custody) keys: Vec<String>,
    /// Whether any member may gain from an unconfirmed recovery key. A strict service refuses such a gain itself.
    pub(in crate::custody) doubts_keys: bool,
}

/// How proposals expose the secrets of the member that votes for them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::custody) enum Exposure {
    /// The member gives up its vote or its share, and a group that needed it no longer does. These voters remain.
    Departure(Vec<String>),
    /// The member's share is encrypted to the key with this digest, which is not known to be its own.
    ForeignKey(String),
    /// Each of these other members becomes able to decrypt alone, by at least these means.
    SoleReaders(BTreeSet<String>, Means),
    /// The member requires all shares, and a group without it becomes a quorum.
    Exclusion,
}

/// Positions in a list of proposals.
pub(in crate::custody) type Combination = BTreeSet<usize>;

impl Consortium {
    /// Returns each exposure with the smallest combinations of `proposals` that cause it, or `None` if there are too many
    /// combinations to examine.
    pub(in crate::custody) fn exposures(
        &self,
        voter: &Voter,
        proposals: &[Vec<Change>],
    ) -> Option<Vec<(Exposure, Combination)>> {
        let mut known = self.readers(voter);
        for (id, means) in self.with_invited(&voter.id).readers(voter) {
            let earlier = known.entry(id).or_insert(means);
            *earlier = means.min(*earlier);
        }
        let mut found = Vec::new();
        for (after, combination) in self.outcomes(&voter.id, proposals)?.into_iter().skip(1) {
            if let Some(exposure) = self.exposure(&after, voter, &known) {
                push_if_minimal(&mut found, exposure, combination);
            }
        }
        Some(found)
    }

    /// Returns this membership and every membership that the proposals can lead to, the smallest combinations first.
    fn outcomes(&self, me: &str, proposals: &[Vec<Change>]) -> Option<Vec<(Self, Combination)>> {
        let mut outcomes = vec![(self.clone().after(&[]), Combination::new())];
        for next in 0..=MAX_OUTCOMES {
            let Some((before, applied)) = outcomes.get(next).cloned() else {
                return Some(outcomes);
            };
            // An activation can raise the threshold, so it matters whether a proposal takes effect before or after it.
            let activated = Some(before.with_invited(me)).filter(|later| later.threshold != before.threshold);
            for (position, changes) in proposals.iter().enumerate().filter(|(at, _)| !applied.contains(at)) {
                let sets_threshold = changes.iter().any(|change| matches!(change, Change::SetThreshold(_)));
                for start in activated.iter().filter(|_| sets_threshold).chain([&before]) {
                    let combination = applied.iter().copied().chain([position]).collect();
                    push_if_minimal(&mut outcomes, start.clone().after(changes), combination);
                }
                if outcomes.len() > MAX_OUTCOMES {
                    return None;
                }
            }
        }
        None
    }

    /// Compares this membership with `after`. The `known` readers can already decrypt alone.
    fn exposure(&self, after: &Self, voter: &Voter, known: &BTreeMap<String, Means>) -> Option<Exposure> {
        let me = voter.id.as_str();
        let before = self.epoch();
        let holds = |epoch: &Epoch| epoch.holders.iter().any(|holder| holder.member == me);
        let loses_share = holds(&before) && !holds(&after.epoch());
        let loses_vote = self.has_vote(me) && !after.has_vote(me);
        let voters: Vec<String> = after.voters().map(|seat| seat.id.clone()).collect();
        // The remaining voters can change the threshold as they like, so a share without a vote protects nothing.
        let voters_gain = !voters.is_empty() && !before.is_quorum(|holder| voters.contains(&holder.member));
        if (loses_vote && voters_gain) || ((loses_vote || loses_share) && !before.keeps_quorums_of(&after.epoch())) {
            return Some(Exposure::Departure(voters));
        }
        if let Some(key) = after.key_of(me)
            && self.key_of(me) != Some(key)
            && !voter.keys.contains(key)
        {
            return Some(Exposure::ForeignKey(key.clone()));
        }
        let mut readers = after.readers(voter);
        // A ballot that is not counted hands nobody the power to decide.
        let is_by_ballot = |means: Means| self.has_vote(me) || !matches!(means, Means::OnlyVoter | Means::Removal);
        readers.retain(|id, means| is_by_ballot(*means) && known.get(id).is_none_or(|earlier| *means < *earlier));
        if let Some(means) = readers.values().copied().min() {
            return Some(Exposure::SoleReaders(readers.into_keys().collect(), means));
        }
        let requires_all = self.seat(me).is_some_and(|seat| seat.confirmation.require_all_shares);
        let is_excluded = requires_all && !self.epoch_without(me).keeps_quorums_of(&after.epoch_without(me));
        is_excluded.then_some(Exposure::Exclusion)
    }

    /// Returns the other members that can decrypt alone, each with its most direct means.
    fn readers(&self, voter: &Voter) -> BTreeMap<String, Means> {
        let is_voters = |holder: &Holder| holder.member == voter.id && voter.keys.contains(&holder.key);
        let reader = |seat: &Seat| {
            let has_key = |holder: &Holder| seat.share.as_ref().is_some_and(|own| own.key == holder.key);
            let may_hold = |holder: &Holder| {
                has_key(holder) || (voter.doubts_keys && !is_voters(holder) && self.is_doubtful(holder))
            };
            Some((seat.id.clone(), self.means(seat, Some(&voter.id), None, may_hold)?))
        };
        let others = self.seats.iter().filter(|seat| seat.id != voter.id);
        others.filter_map(reader).collect()
    }

    /// Returns the membership once the invited members other than `me` are active.
    fn with_invited(&self, me: &str) -> Self {
        let mut later = self.clone();
        for seat in self.seats.iter().filter(|seat| seat.id != me) {
            later.acknowledge(&seat.id, false, false);
        }
        later
    }

    fn has_vote(&self, id: &str) -> bool {
        self.voters().any(|seat| seat.id == id)
    }

    fn key_of(&self, id: &str) -> Option<&String> {
        Some(&self.seat(id)?.share.as_ref()?.key)
    }

    fn seat(&self, id: &str) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.id == id)
    }
}

/// Adds a result, unless a part of the same combination already leads to it.
fn push_if_minimal<T: PartialEq>(results: &mut Vec<(T, Combination)>, result: T, combination: Combination) {
    if !(results.iter()).any(|(other, smaller)| smaller.is_subset(&combination) && *other == result) {
        results.push((result, combination));
    }
}

#[cfg(test)]
mod tests;
