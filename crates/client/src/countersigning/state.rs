//! The file that decides what a profile's countersigning keys sign.
//!
//! The positions are kept apart from the pinned receipt, which any command advances and `--accept-rollback` discards.

mod keys;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use connection::files;
use crypto::{PublicKey, hpke};
use protocol::{
    consent::ConsentItem,
    countersigning::{ChainStatus, Checkpoint, CountersignerStatus, Position, Successor, WithdrawnItem},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    AccessWithdrawal, ClientError, Hint, Result,
    custody::Condition,
    file_identity::{self, FileIdentity, SelfIdentifying},
};

const STATE_FILE: &str = "countersigning.json";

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
    /// The service lacks disclosures that this profile has signed, so it is another copy or was rolled back.
    #[display(
        "not countersigned, because the service is a copy or was rolled back. It may have lost up to {lost} of the key \
         releases, charges and results that you countersigned, and withdrawals from your other machines. {}",
        Hint::AcceptLoss
    )]
    Diverged {
        /// The greatest number of key releases, charges and results that it can have lost.
        lost: u64,
    },
    /// The profile appears to have been restored or copied, and signs nothing until
    /// [`Service::resume_countersigning`](crate::Service::resume_countersigning).
    #[display(
        "not countersigned, because this profile appears to have been restored or copied. cgs cannot know how much was \
         disclosed since the backup, nor which withdrawals were lost, including those of single tables. Make sure that \
         no other profile countersigns for you, and repeat those withdrawals here, before you {}",
        Hint::GiveConsent
    )]
    Restored,
}

impl Verdict {
    /// Returns the hint that the verdict's text states.
    pub fn hint(self) -> Option<Hint> {
        match self {
            Self::Diverged { .. } => Some(Hint::AcceptLoss),
            Self::Restored => Some(Hint::GiveConsent),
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
pub(crate) enum Role {
    /// It waits for the last link of the member's countersigner.
    Successor,
    #[default]
    Countersigner,
    /// It has stopped signing, to hand over to this PEM-encoded key.
    Moved(String),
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
    pub(crate) exposures: BTreeSet<Condition>,
    /// The last position that the profile has decided to sign.
    position: Option<Position>,
    /// The number of lost disclosures that the owner was shown, until a copy that has lost nothing responds.
    shown_loss: u64,
    /// After accepted losses, the counts that both an abandoned history and a later one may have.
    ambiguous: Option<RangeInclusive<u64>>,
}

impl Lineage {
    pub(crate) fn is_active(&self) -> bool {
        self.role == Role::Countersigner && !self.is_restored
    }

    /// Returns whether a copy lists this key for `member`, and contains everything that the profile has signed.
    pub(crate) fn follows(&self, chain: &ChainStatus, member: &str) -> bool {
        self.entry_in(chain, member).is_some_and(|own| own.count <= self.count())
            && self.position.as_ref().is_none_or(|pinned| contains(chain, pinned))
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

    fn count(&self) -> u64 {
        self.position.as_ref().map_or(0, |position| position.count)
    }

    fn abandon_for(&mut self, copy: &Divergence) {
        let (mut first, mut last) = (self.count().saturating_sub(copy.lost), self.count());
        if let Some(earlier) = &self.ambiguous {
            (first, last) = (first.min(*earlier.start()), last.max(*earlier.end()));
        }
        self.continue_from(copy.end.clone(), copy.seqno, first..=last);
    }

    fn continue_from(&mut self, end: Position, seqno: u64, ambiguous: RangeInclusive<u64>) {
        self.ambiguous = Some(ambiguous);
        self.position = Some(end);
        self.shown_loss = 0;
        self.limits_lost_until = self.limits_lost_until.max(Some(seqno));
    }
}

fn contains(chain: &ChainStatus, position: &Position) -> bool {
    chain.links.iter().any(|link| link.position == *position)
}

/// A copy that lacks signed disclosures.
#[derive(Debug, Clone)]
pub(super) struct Divergence {
    /// The ID of the lineage's first contract.
    pub(super) contract: String,
    pub(super) end: Position,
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
    fn decide(&mut self, before: &Self, chain: &ChainStatus, member: &str, now: i64) -> Option<(Verdict, Position)> {
        let asked = before.withdrawn_items();
        let is_outdated = !self.withdrawn_items().iter().all(|item| asked.contains(item));
        let lineage =
            self.lineages.get_mut(&chain.contract_id).filter(|lineage| lineage.role == Role::Countersigner)?;
        let own = lineage.entry_in(chain, member)?;
        if is_outdated || lineage.position != before.lineages.get(&chain.contract_id)?.position {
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
        lineage.contracts.extend(chain.contracts().cloned());
        let unsigned = || chain.unsigned_links(&own.member_id);
        unsigned().next()?;
        let latest = u64::try_from(now + MAX_CLOCK_LEAD).unwrap_or_default() * 1000;
        let has_expired = chain.valid_until.is_some_and(|end| end <= now);
        let verdict = if chain.lacks_withdrawal {
            Verdict::Withdrawn
        } else if has_expired && unsigned().any(|link| link.withdrawn_by.is_none()) {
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

#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    /// The file whose passphrase also protects the countersigning keys.
    pub(super) member_key: Option<PathBuf>,
}

impl StateFile {
    pub(crate) fn in_directory(profile: &Path) -> Self {
        Self { path: profile.join(STATE_FILE), member_key: None }
    }

    pub(crate) fn read(&self) -> Result<State> {
        let Some((mut state, is_copy)) = file_identity::read::<State>(&self.path)? else {
            return Ok(State::default());
        };
        state.file.take_if(|_| is_copy);
        for lineage in state.lineages.values_mut() {
            lineage.is_restored |= is_copy;
            if lineage.key_id.is_empty() {
                lineage.key_id = self.key("")?.public().id();
            }
        }
        Ok(state)
    }

    /// Gives the profile a role in a lineage, unless it has one. Returns its role and its key.
    pub(super) fn add_lineage(&self, first: &str, contracts: &[String], role: Role) -> Result<(Role, PublicKey)> {
        self.update(|state| {
            let key_id =
                state.lineages.get(first).map_or_else(|| self.generate_key(), |known| Ok(known.key_id.clone()))?;
            let key = self.key(&key_id)?.public().clone();
            let lineage = state.lineages.entry(first.to_owned()).or_default();
            if lineage.contracts.is_empty() {
                (lineage.key_id, lineage.role, lineage.has_ended) = (key_id, role, false);
            }
            lineage.contracts.extend(contracts.iter().cloned());
            Ok((lineage.role.clone(), key))
        })?
    }

    /// Keeps the key, because an earlier attempt may have nominated it.
    pub(super) fn forget_unused(&self, first: &str) -> Result<()> {
        self.change(first, |lineage| lineage.contracts.retain(|_| lineage.position.is_some()))
    }

    /// Makes a restored profile follow a copy that was read at `seqno`.
    pub(super) fn resume(&self, chain: &ChainStatus, seqno: u64) -> Result<()> {
        self.change(&chain.contract_id, |lineage| {
            if let Some(end) = chain.links.last().filter(|_| lineage.is_restored) {
                // The forgotten history can have any count.
                lineage.continue_from(end.position.clone(), seqno, 0..=u64::MAX);
                lineage.is_restored = false;
            }
        })
    }

    /// Durably stops signing in favour of the key `to`, if the profile follows `chain` or has already done so.
    pub(super) fn hand_over(&self, chain: &ChainStatus, member: &str, to: &PublicKey) -> Result<Option<Successor>> {
        let first = &chain.contract_id;
        let public_key = to.to_pem();
        let moved = Role::Moved(public_key.clone());
        let inheritance = self.update(|state| {
            let lineage = state.lineages.get_mut(first)?;
            if lineage.is_active() && lineage.follows(chain, member) {
                lineage.position.get_or_insert(chain.links.last()?.position.clone());
                lineage.contracts.extend(chain.contracts().cloned());
                lineage.role = moved.clone();
            }
            let lineage = Some(lineage.clone()).filter(|lineage| lineage.role == moved)?;
            Some((lineage.position.clone()?, json!([lineage, Vec::from_iter(state.in_force())]).to_string()))
        })?;
        let seal = |(position, plain): (Position, String)| {
            let state = hex::encode(hpke::seal(to, first.as_bytes(), plain.as_bytes())?);
            Ok(Successor { position, state, public_key })
        };
        inheritance.map(seal).transpose()
    }

    /// Adds to what a successor inherits.
    pub(super) fn add_exposures(&self, first: &str, exposures: BTreeSet<Condition>) -> Result<()> {
        self.change(first, |own| own.exposures.extend(exposures))
    }

    /// Applies a last link that the service has recorded. Returns whether the profile has now taken over, which it does once.
    pub(super) fn receive(&self, first: &str, successor: Option<&Successor>) -> Result<bool> {
        self.change(first, |own| match successor {
            Some(next) => own.has_ended |= own.role == Role::Moved(next.public_key.clone()),
            None => (own.role, own.has_ended) = (Role::Left, true),
        })?;
        let Some(next) = successor.filter(|_| self.path.exists()) else {
            return Ok(false);
        };
        self.update(|state| {
            let Some(own) = state.lineages.get_mut(first).filter(|lineage| lineage.role == Role::Successor) else {
                return Ok(false);
            };
            let key = self.key(&own.key_id)?;
            if key.public().to_pem() != next.public_key {
                return Ok(false);
            }
            let plain = hpke::open(&key, first.as_bytes(), &hex::decode(&next.state).unwrap_or_default())?;
            let (inherited, withdrawals): (Lineage, Vec<AccessWithdrawal>) =
                serde_json::from_slice(&plain).map_err(|why| ClientError::malformed("the last link", why))?;
            let key_id = own.key_id.clone();
            let is_restored = own.is_restored;
            *own = Lineage { key_id, is_restored, role: Role::Countersigner, has_ended: false, ..inherited };
            for withdrawal in &withdrawals {
                state.change_kept(withdrawal, |kept| (kept.decisions, kept.process) = (kept.decisions + 1, 0));
            }
            Ok(true)
        })?
    }

    /// Durably stops signing for a lineage that the profile has a role in.
    pub(super) fn leave(&self, first: &str) -> Result<()> {
        self.change(first, |lineage| lineage.role = Role::Left)
    }

    /// Signs a text with a lineage's key, if the profile has one.
    pub(super) fn sign_text(&self, first: &str, text: &str) -> Result<Option<Vec<u8>>> {
        let lineage = self.read()?.lineages.remove(first);
        lineage.map(|lineage| Ok(self.key(&lineage.key_id)?.sign(text.as_bytes())?)).transpose()
    }

    /// Follows the copies if the owner `accepts` and was shown their losses. Otherwise, records the losses as shown.
    pub(super) fn review(&self, copies: &[Divergence], accepts: bool) -> Result<bool> {
        self.update(|state| {
            let was_shown = |copy: &Divergence| {
                let lineage = state.lineages.get(&copy.contract);
                lineage.is_some_and(|lineage| lineage.is_active() && copy.lost <= lineage.shown_loss)
            };
            let follows = accepts && copies.iter().all(was_shown);
            for copy in copies {
                match state.lineages.get_mut(&copy.contract) {
                    Some(lineage) if follows => lineage.abandon_for(copy),
                    Some(lineage) => lineage.shown_loss = copy.lost,
                    None => {}
                }
            }
            follows
        })
    }

    /// Keeps a withdrawal, if the profile countersigns anything.
    pub(crate) fn withdraw(&self, withdrawal: &AccessWithdrawal) -> Result<()> {
        self.update_if_present(|state| {
            state.change_kept(withdrawal, |kept| {
                kept.decisions += 1;
                kept.process = std::process::id();
            });
        })
    }

    /// Takes back this process's decision to withdraw, which has turned out to be invalid.
    pub(crate) fn discard(&self, withdrawal: &AccessWithdrawal) -> Result<()> {
        self.update_if_present(|state| {
            state.change_kept(withdrawal, |kept| {
                if kept.process == std::process::id() {
                    kept.undone = kept.decisions.min(kept.undone + 1);
                }
            });
        })
    }

    /// Takes back the [`State::decisions`] that preceded a grant. Other copies still have the secret that a deposit has
    /// replaced, so a deposit counts only if the profile can follow its link in `chains`.
    pub(super) fn grant(
        &self,
        withdrawal: &AccessWithdrawal,
        decisions: u64,
        deposit: Option<(&Position, &[ChainStatus])>,
    ) -> Result<()> {
        self.update_if_present(|state| {
            if deposit.is_none_or(|(link, chains)| state.follow(link, chains)) {
                state.change_kept(withdrawal, |kept| kept.undone = kept.undone.max(decisions));
            }
        })
    }

    /// Decides on each chain. The new positions are durable before anything is signed.
    pub(super) fn sign<'a>(
        &self,
        before: &State,
        chains: &'a [ChainStatus],
        member: &str,
        now: i64,
    ) -> Result<Vec<(&'a ChainStatus, Verdict, Option<Checkpoint>)>> {
        let decided: Vec<_> = self.update(|state| {
            let decide = |chain| Some((chain, state.decide(before, chain, member, now)?));
            chains.iter().filter_map(decide).collect()
        })?;
        let mut signed = Vec::new();
        for (chain, (verdict, end)) in decided {
            let lineage = before.lineages.get(&chain.contract_id).filter(|_| verdict == Verdict::Signed);
            let key = lineage.map(|lineage| self.key(&lineage.key_id)).transpose()?;
            signed.push((chain, verdict, key.map(|key| Checkpoint::sign(&key, &chain.contract_id, end)).transpose()?));
        }
        Ok(signed)
    }

    fn change(&self, first: &str, change: impl FnOnce(&mut Lineage)) -> Result<()> {
        self.update_if_present(|state| state.lineages.get_mut(first).map_or((), change))
    }

    fn update_if_present(&self, change: impl FnOnce(&mut State)) -> Result<()> {
        if self.path.exists() { self.update(change) } else { Ok(()) }
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> Result<T> {
        let _lock = files::lock(&self.path.with_extension("lock"))?;
        let before = self.read()?;
        let mut state = before.clone();
        let outcome = change(&mut state);
        if state != before || state.file.is_none() {
            file_identity::write(&self.path, state)?;
        }
        Ok(outcome)
    }
}

#[cfg(test)]
mod tests;
