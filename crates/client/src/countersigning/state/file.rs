//! Changes a countersigner's state durably, under a lock.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use connection::files;
use crypto::PublicKey;
use protocol::{
    countersigning::{ChainStatus, Checkpoint, Position},
    locks::KeyedCheckpoint,
};

use super::{Divergence, Lineage, Role, State, Verdict};
use crate::{AccessWithdrawal, Result, countersigning::Approvals, custody::Exposure, file_identity};

const STATE_FILE: &str = "countersigning.json";

#[derive(Debug)]
pub(crate) struct StateFile {
    pub(super) path: PathBuf,
    /// The file whose passphrase also protects the countersigning keys.
    pub(crate) member_key: Option<PathBuf>,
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
    pub(crate) fn add_lineage(&self, first: &str, contracts: &[String], role: Role) -> Result<(Role, PublicKey)> {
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
    pub(crate) fn forget_unused(&self, first: &str) -> Result<()> {
        self.change(first, |lineage| lineage.contracts.retain(|_| lineage.position.is_some()))
    }

    /// Makes a restored profile follow a copy that was read at `seqno`.
    pub(crate) fn resume(&self, chain: &ChainStatus, seqno: u64) -> Result<()> {
        self.change(&chain.contract_id, |lineage| {
            if let Some(end) = chain.links.last().filter(|_| lineage.is_restored) {
                // The forgotten history can have any count.
                lineage.continue_from(
                    (end.position.clone(), &chain.contracts().cloned().collect()),
                    seqno,
                    0..=u64::MAX,
                );
                lineage.is_restored = false;
            }
        })
    }

    /// Adds to what a successor inherits.
    pub(crate) fn add_exposures(&self, first: &str, exposures: BTreeSet<Exposure>) -> Result<()> {
        self.change(first, |own| own.exposures.extend(exposures))
    }

    /// Signs a text with a lineage's key, if the profile has one.
    pub(crate) fn sign_text(&self, first: &str, text: &str) -> Result<Option<Vec<u8>>> {
        let lineage = self.read()?.lineages.remove(first);
        lineage.map(|lineage| Ok(self.key(&lineage.key_id)?.sign(text.as_bytes())?)).transpose()
    }

    /// Follows the copies if the owner `accepts` and was shown their losses. Otherwise, records the losses as shown.
    pub(crate) fn review(&self, copies: &[Divergence], accepts: bool) -> Result<bool> {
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

    /// Keeps a withdrawal, if the profile countersigns anything, and destroys the lock keys of a secret that it deletes.
    pub(crate) fn withdraw(&self, withdrawal: &AccessWithdrawal) -> Result<()> {
        let kept = self.update_if_present(|state| {
            state.change_kept(withdrawal, |kept| {
                kept.decisions += 1;
                kept.process = std::process::id();
            });
        });
        kept.and(self.destroy_locks(withdrawal))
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
    pub(crate) fn grant(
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

    /// Decides on each chain. The new positions are durable before anything is signed or unlocked.
    pub(crate) fn sign<'a>(
        &self,
        before: &State,
        chains: &'a [ChainStatus],
        (member, approvals): (&str, &Approvals),
        now: i64,
    ) -> Result<Vec<(&'a ChainStatus, Verdict, Option<KeyedCheckpoint>)>> {
        self.update(|state| {
            let mut decided = Vec::new();
            for chain in chains {
                let first = &chain.contract_id;
                let approval = approvals.get(first).copied();
                let Some((verdict, end)) = state.decide(before, chain, member, now, approval != Some(None)) else {
                    continue;
                };
                let Some(lineage) = state.lineages.get(first).filter(|_| verdict == Verdict::Signed) else {
                    decided.push((chain, verdict, None));
                    continue;
                };
                let key = self.key(&lineage.key_id)?;
                // This checkpoint may only confirm a withdrawal or the last one before the contract's end.
                let is_closed = state.has_withdrawn_consent(first) || chain.valid_until.is_some_and(|end| end <= now);
                let unlock = self.change_keyring(first, |keyring| {
                    if let Some(current) = chain.locks.as_ref().and_then(|locks| locks.current.as_ref()) {
                        keyring.keep_only(current);
                    }
                    // A profile that has lost its keyring reports every key as missing.
                    let custody =
                        if keyring.approved.is_some() { approval.flatten() } else { Some(Default::default()) };
                    let custody = custody.filter(|_| chain.locks.is_some() && !is_closed);
                    custody.map(|custody| keyring.unlock(&key, chain, custody)).transpose()
                })?;
                let has_values = unlock.as_ref().is_some_and(|unlock| !unlock.results.is_empty());
                if has_values || chain.unsigned_links(member).next().is_some() {
                    let checkpoint = Checkpoint::sign(&key, first, end)?;
                    decided.push((chain, verdict, Some(KeyedCheckpoint { checkpoint, unlock })));
                }
            }
            Ok(decided)
        })?
    }

    pub(super) fn change(&self, first: &str, change: impl FnOnce(&mut Lineage)) -> Result<()> {
        self.update_if_present(|state| state.lineages.get_mut(first).map_or((), change))
    }

    fn update_if_present(&self, change: impl FnOnce(&mut State)) -> Result<()> {
        if self.path.exists() { self.update(change) } else { Ok(()) }
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> Result<T> {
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
