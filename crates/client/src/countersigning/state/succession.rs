//! Passes a lineage's state and keys from a countersigner to its successor (D176).

use crypto::{PublicKey, hpke};
use protocol::countersigning::{ChainStatus, MAX_SUCCESSOR_BYTES, Successor};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    Lineage, Role, StateFile,
    keyring::{Keyring, Sealed},
};
use crate::{
    AccessWithdrawal, ClientError, Result,
    pin::{PIN_FILE, Pin, PinFile},
};

/// A successor's public keys for one lineage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SuccessorKeys {
    pub(crate) countersigning: PublicKey,
    /// The one-time key to which its inheritance is encrypted.
    pub(crate) transfer: PublicKey,
}

/// What a successor takes over, besides the withdrawals.
#[derive(Serialize, Deserialize)]
struct Inheritance {
    #[serde(flatten)]
    lineage: Lineage,
    /// Votes add no link to the chain, so only a receipt reveals a copy that lacks them.
    #[serde(default)]
    pins: Vec<Pin>,
    #[serde(default)]
    keyring: Keyring,
}

impl StateFile {
    /// Makes the profile a lineage's successor, and returns its keys, or `None` if it has had another role.
    pub(crate) fn offer(&self, first: &str, contracts: &[String]) -> Result<Option<SuccessorKeys>> {
        let (Role::Successor, countersigning) = self.add_lineage(first, contracts, Role::Successor)? else {
            return Ok(None);
        };
        let key = self.key(&countersigning.id())?;
        let transfer = self.update(|_| {
            self.change_keyring(first, |keyring| {
                let sealed = keyring.transfer_key.take().map_or_else(|| Sealed::generate_key(&countersigning), Ok)?;
                Ok(keyring.transfer_key.insert(sealed).open_key(&key)?.public().clone())
            })
        })??;
        Ok(Some(SuccessorKeys { countersigning, transfer }))
    }

    /// Durably stops signing in favour of `to`, if the profile follows `chain` or has already done so. The successor
    /// inherits the profile's pinned receipts and its keyring, but not its countersigning key.
    pub(crate) fn hand_over(&self, chain: &ChainStatus, member: &str, to: &SuccessorKeys) -> Result<Option<Successor>> {
        let first = &chain.contract_id;
        let pins = self.pin_file().all()?;
        let public_key = to.countersigning.to_pem();
        let moved = Role::Moved(public_key.clone());
        self.update(|state| {
            let Some(mut lineage) = state.lineages.get(first).cloned() else {
                return Ok(None);
            };
            if let Some(end) = chain.links.last().filter(|_| lineage.is_active() && lineage.follows(chain, member)) {
                lineage.position.get_or_insert(end.position.clone());
                lineage.learn_contracts(chain);
                lineage.role = moved.clone();
            }
            let Some(position) = lineage.position.clone().filter(|_| lineage.role == moved) else {
                return Ok(None);
            };
            let keyring = self.keyrings()?.remove(first).unwrap_or_default();
            let keyring = keyring.resealed(&*self.key(&lineage.key_id)?, &to.transfer)?;
            let inheritance = Inheritance { lineage: lineage.clone(), pins, keyring };
            let plain = json!([inheritance, Vec::from_iter(state.in_force())]).to_string();
            let sealed = hex::encode(hpke::seal(&to.transfer, first.as_bytes(), plain.as_bytes())?);
            if sealed.len() + public_key.len() > MAX_SUCCESSOR_BYTES {
                return Err(ClientError::malformed("the last link", "it has too many secrets and withdrawals"));
            }
            state.lineages.insert(first.clone(), lineage);
            Ok(Some(Successor { position, state: sealed, public_key }))
        })?
    }

    /// Applies a last link that the service has recorded. Returns whether the profile has now taken over, which it does once.
    pub(crate) fn receive(&self, first: &str, successor: Option<&Successor>) -> Result<bool> {
        if !self.path.exists() {
            return Ok(false);
        }
        let has_taken_over = self.update(|state| {
            let Some(own) = state.lineages.get_mut(first) else {
                return Ok(false);
            };
            match successor {
                Some(next) => own.has_ended |= own.role == Role::Moved(next.public_key.clone()),
                None => (own.role, own.has_ended) = (Role::Left, true),
            }
            if own.has_ended {
                self.destroy_keyring(first)?;
            }
            let Some(next) = successor.filter(|_| own.role == Role::Successor) else {
                return Ok(false);
            };
            let key = self.key(&own.key_id)?;
            if key.public().to_pem() != next.public_key {
                return Ok(false);
            }
            if next.replaces_lost_profile() {
                self.change_keyring(first, |keyring| {
                    keyring.start_without_predecessor();
                    Ok(())
                })?;
                (own.role, own.is_restored) = (Role::Countersigner, true);
                return Ok(true);
            }
            let sealed_transfer = self.keyrings()?.remove(first).and_then(|keyring| keyring.transfer_key);
            let transfer = sealed_transfer.as_ref().map(|sealed| sealed.open_key(&key)).transpose()?;
            // A move that version 0.4 has stored is encrypted to the countersigning key.
            let transfer = transfer.as_ref().unwrap_or(&key);
            let plain = hpke::open(transfer, first.as_bytes(), &hex::decode(&next.state).unwrap_or_default())?;
            let (Inheritance { lineage, pins, keyring }, withdrawals): (Inheritance, Vec<AccessWithdrawal>) =
                serde_json::from_slice(&plain).map_err(|why| ClientError::malformed("the last link", why))?;
            self.pin_file().inherit(&pins)?;
            self.change_keyring(first, |own| {
                *own = keyring.resealed(transfer, key.public())?;
                own.transfer_key = sealed_transfer;
                Ok(())
            })?;
            let (key_id, is_restored) = (own.key_id.clone(), own.is_restored);
            *own = Lineage { key_id, is_restored, role: Role::Countersigner, has_ended: false, ..lineage };
            for withdrawal in &withdrawals {
                state.change_kept(withdrawal, |kept| (kept.decisions, kept.process) = (kept.decisions + 1, 0));
            }
            Ok::<_, ClientError>(true)
        })??;
        // Only now can no interruption make the profile need its one-time key again.
        self.update(|state| match state.lineages.get(first) {
            Some(own) if own.role != Role::Successor => {
                self.change_keyring(first, |keyring| Ok(keyring.transfer_key.take())).map(drop)
            }
            _ => Ok(()),
        })??;
        Ok(has_taken_over)
    }

    /// Durably stops signing for a lineage that the profile has a role in, and destroys its lock keys.
    pub(crate) fn leave(&self, first: &str) -> Result<()> {
        self.change(first, |lineage| lineage.role = Role::Left)?;
        if self.path.exists() { self.update(|_| self.destroy_keyring(first))? } else { Ok(()) }
    }

    fn pin_file(&self) -> PinFile {
        PinFile::new(self.path.with_file_name(PIN_FILE))
    }
}
