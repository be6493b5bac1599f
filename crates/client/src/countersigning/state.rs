//! The state that decides what a profile's countersigning keys sign.
//!
//! The positions are kept apart from the pinned receipt, which any command advances and `--accept-rollback` discards.

mod file;
mod keyring;
mod keys;
mod succession;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use protocol::{
    consent::ConsentItem,
    countersigning::{ChainStatus, CountersignerStatus, Position, WithdrawnItem},
};
use serde::{Deserialize, Serialize};

use crate::{
    AccessWithdrawal, Hint,
    custody::Exposure,
    file_identity::{FileIdentity, SelfIdentifying},
};

pub(crate) use file::StateFile;
pub(crate) use succession::SuccessorKeys;

/// How far the node's clock may be ahead of this machine's, in seconds.
const MAX_CLOCK_LEAD: i64 = 300;

/// What a profile has done with the disclosures that waited for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum Verdict {
    /// It has signed them.
    #[display("countersigned")]
    Signed,
    /// The service still grants something that was withdrawn in this profile.
    #[display(
        "not countersigned, because the service still grants something that you withdrew in this profile. To \
         continue, repeat that withdrawal, or give that consent or data again from this profile"
    )]
    Withdrawn,
    /// The contract has expired by this machine's clock.
    #[display("not countersigned, because the contract has expired by this machine's clock")]
    Expired,
    /// The node's clock is ahead of this machine's, so a token or certificate could outlast a later withdrawal.
    #[display("not countersigned yet, because a request is dated more than five minutes ahead of this machine's clock")]
    Postdated,
    /// The service lacks disclosures that this profile has signed or a replacement that it has seen, so it is another copy or was rolled back.
    #[display(
        "not countersigned, because the service is a copy or was rolled back. It may have lost up to {lost} of the key \
         releases, charges and results that you countersigned, amendments, and withdrawals from your other machines. {}",
        Hint::AcceptLoss
    )]
    Diverged {
        /// The greatest number of key releases, charges and results that it can have lost.
        lost: u64,
    },
    /// The profile appears to have been restored or copied, and signs nothing until
    /// [`Service::resume_countersigning`](crate::Service::resume_countersigning).
    #[display(
        "not countersigned, because this profile appears to have been restored or copied, or replaces a lost one. cgs \
         cannot know how much was disclosed, nor which withdrawals were lost, including those of single tables. Make sure \
         that no other profile countersigns for you, and repeat those withdrawals here, before you {}",
        Hint::GiveConsent
    )]
    Restored,
    /// The custody chain has a change that the owner has not [approved](crate::Service::resume_countersigning).
    #[display(
        "not countersigned, because the service has been recovered or upgraded, has another constitution, or has been \
         without your vote. The other members could do that on a copy, to take your data. Make sure that you agreed to \
         the change before you {}",
        Hint::GiveConsent
    )]
    Unapproved,
}

impl Verdict {
    /// Returns the hint that the verdict's text states.
    pub fn hint(self) -> Option<Hint> {
        match self {
            Self::Diverged { .. } => Some(Hint::AcceptLoss),
            Self::Restored | Self::Unapproved => Some(Hint::GiveConsent),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    /// By the ID of each lineage's first contract.
    lineages: BTreeMap<String, Lineage>,
    /// Everything that was withdrawn in this profile, until it is granted here again. No response can remove an entry,
    /// because the host chooses which copy responds.
    withdrawals: Vec<KeptWithdrawal>,
    /// The file to which this state was written, or `None` if it must be written again.
    file: Option<FileIdentity>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct KeptWithdrawal {
    withdrawal: AccessWithdrawal,
    /// How often it was decided. This never decreases, so a grant whose response comes late cannot undo a later decision.
    decisions: u64,
    /// How many of those decisions have been taken back.
    undone: u64,
    /// The ID of the process that decided last, which alone can discard its decision.
    process: u32,
}

/// What a profile does for a lineage. No role leads back to an earlier one, except while the lineage has no contracts.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum Role {
    /// It waits for the last link of the member's countersigner.
    Successor,
    /// It signs for the member.
    #[default]
    Countersigner,
    /// It has stopped signing, to hand over to this PEM-encoded key.
    Moved(String),
    /// It has stopped signing for good, even if the service has not heard of that.
    Left,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Lineage {
    /// Renamed so that version 0.3, which would ignore the role and drop the newer fields, cannot read the file.
    #[serde(rename = "contract_ids", alias = "contracts")]
    pub(super) contracts: BTreeSet<String>,
    /// Each lineage has a key of its own, so that a backup from before its nomination cannot sign for it.
    key_id: String,
    pub(crate) role: Role,
    pub(crate) is_restored: bool,
    /// Whether the service has recorded the profile's last link. Until then, the key is needed to repeat it.
    has_ended: bool,
    /// The sequence number up to which deposited keys have lost their limits, in a restore or an accepted rollback.
    pub(crate) limits_lost_until: Option<u64>,
    /// The conditions of the guarantee that were broken before a move.
    pub(crate) exposures: BTreeSet<Exposure>,
    /// The last position that the profile has decided to sign.
    position: Option<Position>,
    /// The number of lost disclosures that the owner was shown, until a copy that has lost nothing responds.
    shown_loss: u64,
    /// After accepted losses, the counts that both an abandoned history and a later one may have.
    ambiguous: Option<RangeInclusive<u64>>,
    /// The replacements whose loss the owner has accepted. They stay in `contracts`, so that its withdrawals still apply.
    /// `None` until they are first recorded, and an earlier accepted loss can then include any.
    lost_contracts: Option<BTreeSet<String>>,
}

impl Lineage {
    pub(crate) fn is_active(&self) -> bool {
        self.role == Role::Countersigner && !self.is_restored
    }

    /// Returns whether a copy lists this key for `member`, and has every link and replacement that the profile knows.
    pub(crate) fn follows(&self, chain: &ChainStatus, member: &str) -> bool {
        self.entry_in(chain, member).is_some_and(|own| own.count <= self.count())
            && self.position.as_ref().is_none_or(|pinned| contains(chain, pinned))
            && self.has_contracts_in(chain)
    }

    pub(super) fn entry_in<'a>(&self, chain: &'a ChainStatus, member: &str) -> Option<&'a CountersignerStatus> {
        chain.countersigner(member).filter(|own| own.key_id == self.key_id)
    }

    pub(super) fn awaits_consent(&self) -> bool {
        self.role == Role::Countersigner && self.is_restored
    }

    /// Returns how many signed links a diverged copy can lack, if its own latest checkpoint has the count `signed`.
    fn loss(&self, signed: u64) -> u64 {
        let ambiguous = self.ambiguous.as_ref().filter(|counts| counts.contains(&signed));
        let shared = ambiguous.map_or(signed, |counts| *counts.start());
        self.count().saturating_sub(shared).max(1)
    }

    fn missing_from(&self, chain: &ChainStatus) -> BTreeSet<String> {
        &self.contracts - &chain.contracts().cloned().collect()
    }

    fn has_contracts_in(&self, chain: &ChainStatus) -> bool {
        let missing = self.missing_from(chain);
        match &self.lost_contracts {
            Some(lost) => missing.is_subset(lost),
            None => missing.is_empty() || self.ambiguous.is_some(),
        }
    }

    fn learn_contracts(&mut self, chain: &ChainStatus) {
        self.contracts.extend(chain.contracts().cloned());
        self.lost_contracts = Some(self.missing_from(chain));
    }

    fn count(&self) -> u64 {
        self.position.as_ref().map_or(0, |position| position.count)
    }

    fn abandon_for(&mut self, copy: &Divergence) {
        let (mut first, mut last) = (self.count().saturating_sub(copy.lost), self.count());
        if let Some(earlier) = &self.ambiguous {
            (first, last) = (first.min(*earlier.start()), last.max(*earlier.end()));
        }
        self.continue_from((copy.end.clone(), &copy.contracts), copy.seqno, first..=last);
    }

    fn continue_from(
        &mut self,
        (end, contracts): (Position, &BTreeSet<String>),
        seqno: u64,
        ambiguous: RangeInclusive<u64>,
    ) {
        self.lost_contracts = Some(&self.contracts - contracts);
        self.ambiguous = Some(ambiguous);
        self.position = Some(end);
        self.shown_loss = 0;
        self.limits_lost_until = self.limits_lost_until.max(Some(seqno));
    }
}

pub(super) fn contains(chain: &ChainStatus, position: &Position) -> bool {
    chain.links.iter().any(|link| link.position == *position)
}

/// A copy that lacks signed disclosures or a replacement.
#[derive(Debug, Clone)]
pub(crate) struct Divergence {
    /// The ID of the lineage's first contract.
    pub(super) contract: String,
    pub(super) end: Position,
    /// The lineage's contracts in the copy.
    pub(super) contracts: BTreeSet<String>,
    pub(super) lost: u64,
    /// The sequence number at which the copy was read.
    pub(super) seqno: u64,
}

impl SelfIdentifying for State {
    const DESCRIPTION: &'static str = "the state of a countersigner";

    fn identity(&mut self) -> &mut Option<FileIdentity> {
        &mut self.file
    }
}

impl State {
    /// Returns the contracts for which the service may need the profile's signature.
    pub(crate) fn contracts(&self) -> impl Iterator<Item = &String> {
        self.lineages.values().filter(|lineage| !lineage.has_ended).flat_map(|lineage| &lineage.contracts)
    }

    /// Returns whether the profile has never had a role.
    pub(super) fn is_unused(&self) -> bool {
        self.lineages.values().all(|lineage| lineage.contracts.is_empty())
    }

    pub(super) fn has_restored(&self) -> bool {
        self.lineages.values().any(Lineage::awaits_consent)
    }

    pub(crate) fn lineage(&self, contract: &str) -> Option<&Lineage> {
        self.lineages.values().find(|lineage| lineage.contracts.contains(contract))
    }

    pub(crate) fn enforces(&self, withdrawal: &AccessWithdrawal) -> bool {
        self.keeps(withdrawal) && self.lineage(&withdrawal.contract).is_some_and(Lineage::is_active)
    }

    /// Like [`Self::enforces`], whatever the profile's role.
    pub(super) fn keeps(&self, withdrawal: &AccessWithdrawal) -> bool {
        let kept = self.kept(withdrawal);
        self.first_contract(&withdrawal.contract).is_some() && kept.decisions > kept.undone
    }

    pub(crate) fn decisions(&self, withdrawal: &AccessWithdrawal) -> u64 {
        self.kept(withdrawal).decisions
    }

    /// Like [`Self::decisions`], but also recognises the replacements that the profile has learnt of by the state `later`.
    pub(super) fn decisions_with_lineages_of(self, later: Self, withdrawal: &AccessWithdrawal) -> u64 {
        let lineages = later.lineages;
        Self { lineages, ..self }.decisions(withdrawal)
    }

    /// Adds up the entries for a withdrawal, of which there are several if the profile has learnt of a replacement since.
    fn kept(&self, withdrawal: &AccessWithdrawal) -> KeptWithdrawal {
        let same = || {
            let all = self.withdrawals.iter();
            all.filter(|kept| self.is_same(&kept.withdrawal, withdrawal))
        };
        KeptWithdrawal {
            withdrawal: withdrawal.clone(),
            decisions: same().map(|kept| kept.decisions).sum(),
            undone: same().map(|kept| kept.undone).sum(),
            process: same().next_back().map_or(0, |kept| kept.process),
        }
    }

    fn change_kept(&mut self, withdrawal: &AccessWithdrawal, change: impl FnOnce(&mut KeptWithdrawal)) {
        let mut changed = self.kept(withdrawal);
        change(&mut changed);
        let mut others = std::mem::take(&mut self.withdrawals);
        others.retain(|kept| !self.is_same(&kept.withdrawal, withdrawal));
        others.extend((changed.decisions > 0).then_some(changed));
        self.withdrawals = others;
    }

    /// Makes the profile follow the copies that contain `link`. Returns false if it already follows another history.
    fn follow(&mut self, link: &Position, chains: &[ChainStatus]) -> bool {
        let Some(chain) = chains.iter().find(|chain| contains(chain, link)) else {
            return false;
        };
        let Some(lineage) = self.lineages.get_mut(&chain.contract_id).filter(|lineage| lineage.is_active()) else {
            return false;
        };
        match &lineage.position {
            Some(pinned) if !contains(chain, pinned) => return false,
            Some(pinned) if pinned.count >= link.count => {}
            _ => lineage.position = Some(link.clone()),
        }
        true
    }

    /// Returns whether the owner has withdrawn its consent to a lineage in this profile.
    fn has_withdrawn_consent(&self, first: &str) -> bool {
        self.keeps(&AccessWithdrawal::contract(first))
    }

    /// Returns the withdrawals under their lineages' first contracts, which every copy knows.
    pub(super) fn withdrawn_items(&self) -> Vec<WithdrawnItem> {
        let item = |withdrawal: &AccessWithdrawal| WithdrawnItem {
            contract_id: self.first_contract(&withdrawal.contract).unwrap_or(&withdrawal.contract).clone(),
            item: withdrawal.item.clone(),
        };
        self.in_force().map(item).collect()
    }

    fn in_force(&self) -> impl Iterator<Item = &AccessWithdrawal> {
        self.withdrawals.iter().filter(|kept| kept.decisions > kept.undone).map(|kept| &kept.withdrawal)
    }

    pub(super) fn first_contract(&self, contract: &str) -> Option<&String> {
        let mut lineages = self.lineages.iter();
        lineages.find_map(|(first, lineage)| lineage.contracts.contains(contract).then_some(first))
    }

    fn is_same(&self, one: &AccessWithdrawal, other: &AccessWithdrawal) -> bool {
        let first = self.first_contract(&one.contract);
        let is_same_lineage = first.is_some() && first == self.first_contract(&other.contract);
        let is_document = matches!(one.item, ConsentItem::Document { .. });
        one.item == other.item && (is_document || is_same_lineage || one.contract == other.contract)
    }

    /// Decides on a chain that was requested when this state was `before`, and returns the position to sign with
    /// [`Verdict::Signed`]. Returns `None` if nothing waits, or the response is outdated.
    fn decide(
        &mut self,
        before: &Self,
        chain: &ChainStatus,
        member: &str,
        now: i64,
        is_approved: bool,
    ) -> Option<(Verdict, Position)> {
        let asked = before.withdrawn_items();
        let is_outdated = !self.withdrawn_items().iter().all(|item| asked.contains(item));
        let lineage =
            self.lineages.get_mut(&chain.contract_id).filter(|lineage| lineage.role == Role::Countersigner)?;
        let own = lineage.entry_in(chain, member)?;
        let earlier = before.lineages.get(&chain.contract_id)?;
        if is_outdated || (&lineage.position, &lineage.contracts) != (&earlier.position, &earlier.contracts) {
            return None;
        }
        let end = chain.links.last()?.position.clone();
        // The key has signed something that the file does not remember.
        let abandoned = lineage.ambiguous.as_ref().map_or(0, |counts| *counts.end());
        lineage.is_restored |= own.count > lineage.count().max(abandoned);
        if lineage.is_restored {
            return Some((Verdict::Restored, end));
        }
        if !lineage.follows(chain, member) {
            let lost = lineage.loss(own.count);
            return Some((Verdict::Diverged { lost }, end));
        }
        lineage.shown_loss = 0;
        lineage.learn_contracts(chain);
        let unsigned = || chain.unsigned_links(&own.member_id);
        chain.waits_for(member).then_some(())?;
        let latest = u64::try_from(now + MAX_CLOCK_LEAD).unwrap_or_default() * 1000;
        let has_expired = chain.valid_until.is_some_and(|end| end <= now);
        let verdict = if chain.lacks_withdrawal {
            Verdict::Withdrawn
        } else if !is_approved {
            Verdict::Unapproved
        } else if has_expired && (unsigned().next().is_none() || unsigned().any(|link| link.withdrawn_by.is_none())) {
            Verdict::Expired
        } else if unsigned().any(|link| link.held_since > Some(latest)) {
            Verdict::Postdated
        } else {
            lineage.position = Some(end.clone());
            Verdict::Signed
        };
        Some((verdict, end))
    }
}

#[cfg(test)]
mod tests;
