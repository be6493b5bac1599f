//! A profile's countersigning key, and the file that decides what the key signs.
//!
//! The positions are kept apart from the pinned receipt, which any command advances and `--accept-rollback` discards.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use crypto::{Curve, PublicKey, SigningKey, Zeroizing};
use protocol::{
    consent::ConsentItem,
    countersigning::{ChainStatus, Checkpoint, Position, WithdrawnItem},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{AccessWithdrawal, Result, files};

const STATE_FILE: &str = "countersigning.json";
const KEY_FILE: &str = "countersigning_privk.pem";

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
        "not countersigned, because the service is a copy or was rolled back, or this profile was restored from a \
         backup. The service may have lost up to {lost} of the key releases, charges and results that you \
         countersigned, and withdrawals from your other machines. If you accept that, run `cgs review \
         --accept-rollback`"
    )]
    Diverged {
        /// The greatest number of key releases, charges and results that it can have lost.
        lost: u64,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    /// By the ID of each lineage's first contract.
    lineages: BTreeMap<String, Lineage>,
    /// Everything that was withdrawn in this profile, until it is granted here again. No response can remove an entry,
    /// because the host chooses which copy responds.
    withdrawals: Vec<KeptWithdrawal>,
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

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Lineage {
    contracts: BTreeSet<String>,
    /// The last position that the profile has decided to sign.
    position: Option<Position>,
    /// The number of lost disclosures that the owner was shown, until a copy that has lost nothing responds.
    #[serde(default)]
    shown_loss: u64,
    /// After accepted losses, the counts that both an abandoned history and a later one may have.
    #[serde(default)]
    ambiguous: Option<RangeInclusive<u64>>,
}

impl Lineage {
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
        self.ambiguous = Some(first..=last);
        self.position = Some(copy.end.clone());
        self.shown_loss = 0;
    }
}

/// A copy that lacks signed disclosures.
#[derive(Debug, Clone)]
pub(super) struct Divergence {
    /// The ID of the lineage's first contract.
    pub(super) contract: String,
    pub(super) end: Position,
    pub(super) lost: u64,
}

impl State {
    pub(crate) fn contracts(&self) -> impl Iterator<Item = &String> {
        self.lineages.values().flat_map(|lineage| &lineage.contracts)
    }

    pub(crate) fn enforces(&self, withdrawal: &AccessWithdrawal) -> bool {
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
        let has = |chain: &ChainStatus, position: &Position| chain.links.iter().any(|link| link.position == *position);
        let Some(chain) = chains.iter().find(|chain| has(chain, link)) else {
            return false;
        };
        let Some(lineage) = self.lineages.get_mut(&chain.contract_id) else {
            return false;
        };
        match &lineage.position {
            Some(pinned) if !has(chain, pinned) => return false,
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
        let in_force = self.withdrawals.iter().filter(|kept| kept.decisions > kept.undone);
        in_force.map(|kept| item(&kept.withdrawal)).collect()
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
    fn decide(&mut self, before: &Self, chain: &ChainStatus, key: &PublicKey, now: i64) -> Option<(Verdict, Position)> {
        let key = key.id();
        let own = chain.countersigners.iter().find(|own| own.key_id == key)?;
        let asked = before.withdrawn_items();
        let is_outdated = !self.withdrawn_items().iter().all(|item| asked.contains(item));
        let lineage = self.lineages.get_mut(&chain.contract_id)?;
        if is_outdated || lineage.position != before.lineages.get(&chain.contract_id)?.position {
            return None;
        }
        let end = chain.links.last()?.position.clone();
        if let Some(pinned) = &lineage.position
            && !chain.links.iter().any(|link| link.position == *pinned)
        {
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
pub(crate) struct StateFile(PathBuf);

impl StateFile {
    pub(crate) fn in_directory(profile: &Path) -> Self {
        Self(profile.join(STATE_FILE))
    }

    pub(crate) fn read(&self) -> Result<State> {
        Ok(files::read_optional_json(&self.0, "the state of a countersigner")?.unwrap_or_default())
    }

    /// Records that the profile countersigns a lineage, and returns its key, which is generated if there is none.
    pub(super) fn add_lineage(&self, first: &str, contracts: &[String]) -> Result<PublicKey> {
        self.update(|state| {
            if state.lineages.is_empty() && !self.key_path().exists() {
                files::replace(&self.key_path(), SigningKey::generate(Curve::P384)?.to_pem()?.as_bytes())?;
            }
            let key = self.key()?.public().clone();
            let lineage = state.lineages.entry(first.to_owned()).or_default();
            lineage.contracts.extend(contracts.iter().cloned());
            Ok(key)
        })?
    }

    pub(super) fn forget_unused(&self, first: &str) -> Result<()> {
        self.update(|state| state.lineages.retain(|id, lineage| id != first || lineage.position.is_some()))
    }

    /// Follows the copies if the owner `accepts` and was shown their losses. Otherwise, records the losses as shown.
    pub(super) fn review(&self, copies: &[Divergence], accepts: bool) -> Result<bool> {
        self.update(|state| {
            let was_shown = |copy: &Divergence| {
                let lineage = state.lineages.get(&copy.contract);
                lineage.is_some_and(|lineage| copy.lost <= lineage.shown_loss)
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
        now: i64,
    ) -> Result<Vec<(&'a ChainStatus, Verdict, Option<Checkpoint>)>> {
        let key = self.key()?;
        let decided: Vec<_> = self.update(|state| {
            let decide = |chain| Some((chain, state.decide(before, chain, key.public(), now)?));
            chains.iter().filter_map(decide).collect()
        })?;
        let mut signed = Vec::new();
        for (chain, (verdict, end)) in decided {
            let checkpoint = (verdict == Verdict::Signed).then(|| Checkpoint::sign(&key, &chain.contract_id, end));
            signed.push((chain, verdict, checkpoint.transpose()?));
        }
        Ok(signed)
    }

    fn key(&self) -> Result<SigningKey> {
        Ok(SigningKey::from_pem(&Zeroizing::new(files::read_text(&self.key_path())?))?)
    }

    fn key_path(&self) -> PathBuf {
        self.0.with_file_name(KEY_FILE)
    }

    fn update_if_present(&self, change: impl FnOnce(&mut State)) -> Result<()> {
        if self.0.exists() { self.update(change) } else { Ok(()) }
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> Result<T> {
        let _lock = files::lock(&self.0.with_extension("lock"))?;
        let before = self.read()?;
        let mut state = before.clone();
        let outcome = change(&mut state);
        if state != before {
            files::replace(&self.0, json!(state).to_string().as_bytes())?;
        }
        Ok(outcome)
    }
}

#[cfg(test)]
mod tests;
