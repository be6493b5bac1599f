//! Changes a countersigner's state durably, under a lock.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use connection::files;
use crypto::{PublicKey, hpke};
use protocol::countersigning::{ChainStatus, Checkpoint, Position, Successor};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Divergence, Lineage, Role, State, Verdict};
use crate::{
    AccessWithdrawal, ClientError, Result,
    custody::Condition,
    file_identity,
    pin::{PIN_FILE, Pin, PinFile},
};

const STATE_FILE: &str = "countersigning.json";

/// What a successor takes over, besides the withdrawals.
#[derive(Serialize, Deserialize)]
struct Inheritance {
    #[serde(flatten)]
    lineage: Lineage,
    /// Votes add no link to the chain, so only a receipt reveals a copy that lacks them.
    #[serde(default)]
    pins: Vec<Pin>,
}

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

    /// Durably stops signing in favour of the key `to`, if the profile follows `chain` or has already done so. The
    /// successor inherits the profile's pinned receipts.
    pub(crate) fn hand_over(&self, chain: &ChainStatus, member: &str, to: &PublicKey) -> Result<Option<Successor>> {
        let first = &chain.contract_id;
        let pins = self.pin_file().all()?;
        let public_key = to.to_pem();
        let moved = Role::Moved(public_key.clone());
        let inheritance = self.update(|state| {
            let lineage = state.lineages.get_mut(first)?;
            if lineage.is_active() && lineage.follows(chain, member) {
                lineage.position.get_or_insert(chain.links.last()?.position.clone());
                lineage.learn_contracts(chain);
                lineage.role = moved.clone();
            }
            let lineage = Some(lineage.clone()).filter(|lineage| lineage.role == moved)?;

            let position = lineage.position.clone()?;
            Some((position, json!([Inheritance { lineage, pins }, Vec::from_iter(state.in_force())]).to_string()))
        })?;
        let seal = |(position, plain): (Position, String)| {
            let state = hex::encode(hpke::seal(to, first.as_bytes(), plain.as_bytes())?);
            Ok(Successor { position, state, public_key })
        };
        inheritance.map(seal).transpose()
    }

    /// Adds to what a successor inherits.
    pub(crate) fn add_exposures(&self, first: &str, exposures: BTreeSet<Condition>) -> Result<()> {
        self.change(first, |own| own.exposures.extend(exposures))
    }

    /// Applies a last link that the service has recorded. Returns whether the profile has now taken over, which it does once.
    pub(crate) fn receive(&self, first: &str, successor: Option<&Successor>) -> Result<bool> {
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
            let (Inheritance { lineage: inherited, pins }, withdrawals): (Inheritance, Vec<AccessWithdrawal>) =
                serde_json::from_slice(&plain).map_err(|why| ClientError::malformed("the last link", why))?;
            self.pin_file().inherit(&pins)?;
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
    pub(crate) fn leave(&self, first: &str) -> Result<()> {
        self.change(first, |lineage| lineage.role = Role::Left)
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

    /// Decides on each chain. The new positions are durable before anything is signed.
    pub(crate) fn sign<'a>(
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

    fn pin_file(&self) -> PinFile {
        PinFile::new(self.path.with_file_name(PIN_FILE))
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
