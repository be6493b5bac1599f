//! The members' votes and recovery shares, and the ways in which one member could come to decrypt alone.

mod changes;
mod exposure;
mod groups;

use std::collections::BTreeMap;

pub(super) use changes::Change;
pub(super) use exposure::{Combination, Exposure, Voter};
use protocol::custody::{Epoch, Holder, MemberConfirmation, recovery_key_digest};
use serde::Serialize;

use crate::{Member, RecoveryRole};

/// How one member can decrypt a deposit without the depositor's vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Means {
    /// Its own recovery key is enough.
    OwnShare,
    /// It makes every decision alone, so it can lower the threshold.
    OnlyVoter,
    /// It may hold recovery keys that are unconfirmed or registered twice.
    UnconfirmedKeys,
    /// It can be a quorum once invited members become active or operators leave.
    MembershipChange,
    /// It can remove the other voting member after the waiting period, because the service is not strict.
    Removal,
}

/// A member other than the depositor that can decrypt a deposit alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SoleDecryptor {
    /// The member ID.
    pub member: String,
    /// The most direct way in which the member can decrypt.
    pub means: Means,
}

/// The changes of share holders that can happen without a vote, and that [`Means::MembershipChange`] depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PendingChange {
    Activation,
    OperatorRemoval,
    Both,
}

impl PendingChange {
    /// Returns a clause that can follow "once" or "after".
    pub(crate) fn event(self) -> &'static str {
        match self {
            Self::Activation => "invited members become active",
            Self::OperatorRemoval => "operators leave",
            Self::Both => "operators leave or invited members become active",
        }
    }

    pub(super) fn remedy(self) -> &'static str {
        match self {
            Self::OperatorRemoval => "Raise the recovery threshold",
            Self::Activation | Self::Both => {
                "The invited members' recovery keys are still unconfirmed. Wait for these members, or raise the \
                 recovery threshold"
            }
        }
    }
}

/// A model of the membership, under the rules of the default constitution.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Consortium {
    seats: Vec<Seat>,
    threshold: u64,
    /// Whether the threshold follows the majority of the shares, because nobody has set it.
    threshold_follows: bool,
    is_strict: bool,
}

#[derive(Debug, Clone, PartialEq)]
struct Seat {
    id: String,
    is_active: bool,
    is_counted: bool,
    is_operator: bool,
    /// The share that the member holds while it is active.
    share: Option<Holder>,
    confirmation: MemberConfirmation,
}

impl Seat {
    fn new(member: &Member, confirmation: MemberConfirmation) -> Self {
        Self {
            id: member.id.clone(),
            is_active: member.is_active(),
            is_counted: member.is_counted(),
            is_operator: member.flag("isOperator"),
            share: registered_key(member).map(|key| Holder {
                member: member.id.clone(),
                key,
                owner: member.recovery_role == RecoveryRole::Owner,
            }),
            confirmation,
        }
    }

    fn is_participant(&self) -> bool {
        self.is_active && self.share.as_ref().is_some_and(|share| !share.owner)
    }
}

/// Returns the digest of the key to which a member's recovery share is encrypted, or `None` if it gets no share. A key
/// that cannot be parsed has the empty digest, which nobody can confirm.
pub(super) fn registered_key(member: &Member) -> Option<String> {
    let digest = member.public_encryption_key.as_deref().and_then(recovery_key_digest);
    (member.recovery_role != RecoveryRole::NonParticipant).then(|| digest.unwrap_or_default())
}

impl Consortium {
    pub(super) fn new(
        members: &[Member],
        confirmations: &BTreeMap<String, MemberConfirmation>,
        threshold: u64,
        threshold_follows: bool,
        is_strict: bool,
    ) -> Self {
        let seat = |member: &Member| Seat::new(member, confirmations.get(&member.id).cloned().unwrap_or_default());
        let mut consortium =
            Self { seats: members.iter().map(seat).collect(), threshold, threshold_follows, is_strict };
        // A service that has not opened yet raises its threshold when it opens.
        consortium.follow_majority();
        consortium
    }

    /// Applies an acknowledgement in which the member confirms its recovery key, if `confirms_key` is set, and becomes
    /// active.
    pub(super) fn acknowledge(&mut self, id: &str, confirms_key: bool, requires_all_shares: bool) {
        let Some(seat) = self.seat_mut(id) else {
            return;
        };
        if confirms_key {
            seat.confirmation.recovery_key = seat.share.as_ref().map(|share| share.key.clone());
        }
        if seat.is_active {
            return;
        }
        seat.is_active = true;
        seat.confirmation.require_all_shares |= requires_all_shares;
        if seat.share.is_none() {
            return;
        }
        self.follow_majority();
        if (self.seats.iter()).any(|seat| seat.is_active && seat.confirmation.require_all_shares) {
            self.threshold = self.threshold.max(self.participants());
        }
    }

    /// Returns the share holders and the threshold.
    pub(super) fn epoch(&self) -> Epoch {
        let active = self.seats.iter().filter(|seat| seat.is_active);
        Epoch {
            threshold: self.threshold,
            holders: active.filter_map(|seat| seat.share.clone()).collect(),
            ..Epoch::default()
        }
    }

    fn epoch_without(&self, member: &str) -> Epoch {
        let mut epoch = self.epoch();
        epoch.holders.retain(|holder| holder.member != member);
        epoch
    }

    /// Returns the members, including invited ones, whose recovery key any other member may hold.
    pub(super) fn doubtful_keys(&self) -> Vec<&str> {
        let shares = self.seats.iter().filter_map(|seat| seat.share.as_ref());
        let doubtful = shares.filter(|share| self.is_doubtful(share));
        doubtful.map(|share| share.member.as_str()).collect()
    }

    /// Returns the kinds of change that this membership allows. The result is meaningless if it allows none.
    pub(super) fn pending_change(&self) -> PendingChange {
        let holders = || self.seats.iter().filter(|seat| seat.share.is_some());
        let has_invited = holders().any(|seat| !seat.is_active);
        match (has_invited, holders().any(|seat| seat.is_operator)) {
            (true, true) => PendingChange::Both,
            (true, false) => PendingChange::Activation,
            (false, _) => PendingChange::OperatorRemoval,
        }
    }

    /// Returns the other members that can decrypt a new deposit alone. `depositor` is `None` for a user. `recorded` is
    /// the epoch under which the deposit will be encrypted, if that epoch has already started.
    pub(super) fn sole_decryptors(&self, depositor: Option<&str>, recorded: Option<&Epoch>) -> Vec<SoleDecryptor> {
        let others = self.seats.iter().filter(|seat| Some(seat.id.as_str()) != depositor);
        let decryptor = |seat: &Seat| {
            let is_doubtful = |holder: &Holder| self.is_doubtful(holder);
            self.means(seat, depositor, recorded, is_doubtful)
                .map(|means| SoleDecryptor { member: seat.id.clone(), means })
        };
        others.filter_map(decryptor).collect()
    }

    /// Returns how `seat` can decrypt alone, if it also holds the keys for which `is_doubtful` is true.
    fn means(
        &self,
        seat: &Seat,
        depositor: Option<&str>,
        recorded: Option<&Epoch>,
        is_doubtful: impl Fn(&Holder) -> bool,
    ) -> Option<Means> {
        let is_own = |holder: &Holder| holder.member == seat.id;
        let may_hold = |holder: &Holder| is_own(holder) || is_doubtful(holder);
        let current = self.epoch();
        let epochs = || recorded.into_iter().chain([&current]);

        let has_vote = self.voters().any(|voter| Some(voter.id.as_str()) == depositor);
        // An invited member obtains its vote without anybody's agreement.
        let other_voters = self.voters().filter(|voter| voter.id != seat.id).count();
        let is_unopposed = other_voters == 0 && (seat.is_counted || seat.is_operator);

        if epochs().any(|epoch| epoch.is_quorum(is_own)) {
            Some(Means::OwnShare)
        } else if !has_vote && is_unopposed {
            Some(Means::OnlyVoter)
        } else if epochs().any(|epoch| epoch.is_quorum(may_hold)) {
            Some(Means::UnconfirmedKeys)
        } else if self.can_become_quorum(depositor, may_hold) {
            Some(Means::MembershipChange)
        } else if !self.is_strict && seat.is_counted && other_voters == 1 {
            Some(Means::Removal)
        } else {
            None
        }
    }

    /// Returns whether the shares for which `is_held` is true can become a quorum without a vote. Removing the other
    /// operators first can only lower the threshold, so no other order of events needs to be tried.
    fn can_become_quorum(&self, depositor: Option<&str>, is_held: impl Fn(&Holder) -> bool) -> bool {
        let is_depositor = |seat: &Seat| Some(seat.id.as_str()) == depositor;
        let has_remover = self.seats.iter().any(|seat| seat.is_operator && !is_depositor(seat));
        let holds = |seat: &Seat| seat.share.as_ref().is_some_and(&is_held);
        let mut later = self.clone();
        for operator in (self.seats.iter()).filter(|seat| has_remover && seat.is_operator && !holds(seat)) {
            later.remove(operator);
        }
        let mut invited: Vec<&Seat> = (self.seats.iter()).filter(|seat| !seat.is_active && holds(seat)).collect();
        invited.sort_by_key(|seat| seat.share.as_ref().is_some_and(|share| !share.owner));
        later.epoch().is_quorum(&is_held)
            || invited.iter().any(|seat| {
                later.acknowledge(&seat.id, false, false);
                later.epoch().is_quorum(&is_held)
            })
    }

    /// Removes a member, unless too few shares would remain for a threshold that the members have set.
    fn remove(&mut self, leaving: &Seat) {
        let remaining = self.participants().saturating_sub(leaving.is_participant().into());
        if remaining >= self.threshold || (self.threshold_follows && remaining > 0) {
            self.seats.retain(|seat| seat.id != leaving.id);
            self.threshold = self.threshold.min(remaining);
        }
    }

    fn is_doubtful(&self, holder: &Holder) -> bool {
        let confirms =
            |seat: &Seat| seat.id == holder.member && seat.confirmation.recovery_key.as_ref() == Some(&holder.key);
        let duplicates = |share: &Holder| share.member != holder.member && share.key == holder.key;
        !self.seats.iter().any(confirms) || self.seats.iter().filter_map(|seat| seat.share.as_ref()).any(duplicates)
    }

    fn voters(&self) -> impl Iterator<Item = &Seat> {
        self.seats.iter().filter(|seat| seat.is_active && seat.is_counted)
    }

    fn seat_mut(&mut self, id: &str) -> Option<&mut Seat> {
        self.seats.iter_mut().find(|seat| seat.id == id)
    }

    fn follow_majority(&mut self) {
        if self.threshold_follows {
            self.threshold = self.threshold.max(self.participants() / 2 + 1);
        }
    }

    fn participants(&self) -> u64 {
        self.seats.iter().filter(|seat| seat.is_participant()).count() as u64
    }
}

#[cfg(test)]
mod tests;
