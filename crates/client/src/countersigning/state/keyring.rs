//! A lineage's lock keys and its key for results, each encrypted to the countersigning key (D243).
//!
//! A key can therefore be destroyed without the passphrase. The keyrings have their own file, because an agent of version 0.4
//! rewrites the state without the fields that it does not know.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use connection::files;
use crypto::{Curve, PublicKey, SigningKey, Zeroizing, hpke};
use protocol::{
    countersigning::ChainStatus,
    custody::CustodyHead,
    locks::{DepositLock, LockKey, LockedResult, Unlock, result_context},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Lineage, StateFile};
use crate::{AccessWithdrawal, ClientError, Result};

const KEYRING_FILE: &str = "countersigning-locks.json";

const SEALING_CONTEXT: &[u8] = b"cgs keyring";

/// A secret in base64, encrypted with HPKE.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Sealed(String);

impl Sealed {
    fn new(to: &PublicKey, secret: &[u8]) -> Result<Self> {
        Ok(Self(STANDARD.encode(hpke::seal(to, SEALING_CONTEXT, secret)?)))
    }

    pub(super) fn generate_key(to: &PublicKey) -> Result<Self> {
        Self::new(to, &SigningKey::generate(Curve::P384)?.to_pkcs8_der()?)
    }

    fn open(&self, key: &SigningKey) -> Result<Zeroizing<Vec<u8>>> {
        Ok(hpke::open(key, SEALING_CONTEXT, &STANDARD.decode(&self.0).unwrap_or_default())?)
    }

    pub(super) fn open_key(&self, key: &SigningKey) -> Result<SigningKey> {
        Ok(SigningKey::from_pkcs8_der(&self.open(key)?)?)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Keyring {
    /// The custody chain that the owner has approved, or `None` before its first lock.
    pub(crate) approved: Option<CustodyHead>,
    /// The latest chain that has been found to need no further approval.
    pub(crate) checked: CustodyHead,
    result_key: Option<Sealed>,
    /// The key for results of a lost profile's successor, until a lock is stored. That lock has a new key, because only this
    /// change adds the custody entry which keeps clean rooms from copies in which the lost profile still countersigns.
    interim_key: Option<Sealed>,
    /// Oldest first.
    locks: Vec<Lock>,
    /// A successor's one-time key. Its inheritance stays in the ledger, so this is deleted once that has been opened.
    pub(super) transfer_key: Option<Sealed>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Lock {
    /// The secret's name.
    name: String,
    id: String,
    key: Sealed,
    /// Whether the profile has countersigned a history in which this was the secret's lock.
    is_stored: bool,
}

impl Lock {
    fn open(&self, key: &SigningKey) -> Result<LockKey> {
        Ok(LockKey::from_slice(&self.key.open(key)?)?)
    }
}

impl Keyring {
    /// Returns the names of the locked secrets.
    pub(crate) fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.locks.iter().map(|lock| lock.name.clone()).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Returns a copy whose keys are encrypted to `to`.
    pub(super) fn resealed(&self, from: &SigningKey, to: &PublicKey) -> Result<Self> {
        let mut copy = Self { transfer_key: None, ..self.clone() };
        let locks = copy.locks.iter_mut().map(|lock| &mut lock.key);
        for sealed in locks.chain(&mut copy.result_key).chain(&mut copy.interim_key) {
            *sealed = Sealed::new(to, &sealed.open(from)?)?;
        }
        Ok(copy)
    }

    /// Makes the one-time key of a lost profile's successor its key for results. The owner has approved no chain yet.
    pub(super) fn start_without_predecessor(&mut self) {
        let transfer_key = self.transfer_key.clone();
        *self = Self {
            approved: Some(CustodyHead::default()),
            interim_key: transfer_key.clone(),
            transfer_key,
            ..Self::default()
        };
    }

    /// Locks a value. A repeated deposit keeps its lock, so that the service recognises it.
    fn lock(&mut self, key: &SigningKey, (id, name): (&str, &str), value: &str) -> Result<DepositLock> {
        let mut lock_key = LockKey::generate()?;
        for earlier in self.locks.iter().filter(|lock| lock.name == name) {
            let candidate = earlier.open(key)?;
            if candidate.lock(id, value)?.id == earlier.id {
                lock_key = candidate;
            }
        }
        let value = lock_key.lock(id, value)?;
        self.locks.retain(|lock| lock.id != value.id);
        let sealed = Sealed::new(key.public(), lock_key.as_bytes())?;
        self.locks.push(Lock { name: name.to_owned(), id: value.id.clone(), key: sealed, is_stored: false });
        let result_key = self.result_key.take().map_or_else(|| Sealed::generate_key(key.public()), Ok)?;
        let result_key = self.result_key.insert(result_key).open_key(key)?.public().to_pem();
        Ok(DepositLock { value, result_key })
    }

    /// Destroys the locks that a countersigned history has replaced or deleted. A lock that is newer than its secret's
    /// `current` one stays, because its deposit may be under way.
    pub(super) fn keep_only(&mut self, current: &[String]) {
        let mut kept: Vec<Lock> = Vec::new();
        for lock in self.locks.drain(..) {
            if current.contains(&lock.id) {
                kept.retain(|earlier| earlier.name != lock.name || earlier.is_stored);
                kept.push(Lock { is_stored: true, ..lock });
                self.interim_key = None;
            } else if !lock.is_stored {
                kept.push(lock);
            }
        }
        self.locks = kept;
    }

    /// Returns the keys for the tickets and results that `chain` lists.
    pub(super) fn unlock(&self, key: &SigningKey, chain: &ChainStatus, custody: CustodyHead) -> Result<Unlock> {
        let mut unlock = Unlock { custody, tickets: Vec::new(), results: Vec::new() };
        let Some(listed) = &chain.locks else {
            return Ok(unlock);
        };
        for ticket in &listed.tickets {
            let lock = self.locks.iter().find(|lock| lock.id == ticket.lock);
            unlock.tickets.push((ticket.ticket.clone(), lock.map(|lock| lock.open(key)).transpose()?));
        }
        let result_keys = self.result_key.iter().chain(&self.interim_key).filter(|_| !listed.results.is_empty());
        let result_keys = result_keys.map(|sealed| sealed.open_key(key)).collect::<Result<Vec<_>>>()?;
        for LockedResult { result, link, sealed } in &listed.results {
            // The links before the profile's checkpoint are no longer listed.
            let is_earlier = chain.links.first().is_some_and(|first| link.count < first.position.count);
            let context = result_context(&chain.contract_id, link);
            let sealed = hex::decode(sealed).unwrap_or_default();
            let value = result_keys.iter().find_map(|result_key| hpke::open(result_key, &context, &sealed).ok());
            if let Some(value) = value.and_then(|value| LockKey::from_slice(&value).ok())
                && (is_earlier || super::contains(chain, link))
            {
                unlock.results.push((result.clone(), value));
            }
        }
        Ok(unlock)
    }
}

impl StateFile {
    /// Returns the keyrings by the ID of each lineage's first contract.
    pub(crate) fn keyrings(&self) -> Result<BTreeMap<String, Keyring>> {
        Ok(files::read_optional_json(&self.path.with_file_name(KEYRING_FILE), "a list of locks")?.unwrap_or_default())
    }

    /// Returns the names of the secrets for which a contract's lineage has lock keys.
    pub(crate) fn locked_secrets(&self, contract: &str) -> Result<Vec<String>> {
        let mut keyrings = self.keyrings()?;
        if keyrings.is_empty() {
            return Ok(Vec::new());
        }
        let keyring = self.read()?.first_contract(contract).and_then(|first| keyrings.remove(first));
        Ok(keyring.unwrap_or_default().names())
    }

    /// Changes a lineage's keyring. Call this within [`Self::update`], which holds the lock.
    pub(super) fn change_keyring<T>(&self, first: &str, change: impl FnOnce(&mut Keyring) -> Result<T>) -> Result<T> {
        let before = self.keyrings()?;
        let mut all = before.clone();
        let outcome = change(all.entry(first.to_owned()).or_default())?;
        all.retain(|_, keyring| *keyring != Keyring::default());
        if all != before {
            files::replace(&self.path.with_file_name(KEYRING_FILE), json!(all).to_string().as_bytes())?;
        }
        Ok(outcome)
    }

    /// Durably stores a lock key for the secret with this ID and name, and returns the locked value. The gate has checked
    /// `custody`, which the first lock approves.
    pub(crate) fn lock(
        &self,
        first: &str,
        secret: (&str, &str),
        value: &str,
        custody: CustodyHead,
    ) -> Result<DepositLock> {
        self.update(|state| {
            let Lineage { key_id, position, .. } = state.lineages.get(first).ok_or(ClientError::NoIdentity)?;
            let key = self.key(key_id)?;
            self.change_keyring(first, |keyring| {
                if keyring.approved.is_none() || position.is_none() {
                    (keyring.approved, keyring.checked) = (Some(custody), custody);
                }
                keyring.lock(&key, secret, value)
            })
        })?
    }

    /// Records that the owner has approved a custody chain, or with `is_approval` false, that it need not.
    pub(crate) fn note_custody(&self, first: &str, custody: CustodyHead, is_approval: bool) -> Result<()> {
        self.update(|_| {
            self.change_keyring(first, |keyring| {
                if let Some(approved) = &mut keyring.approved {
                    *approved = if is_approval { custody } else { *approved };
                    keyring.checked = custody;
                }
                Ok(())
            })
        })?
    }

    /// Destroys the lock keys of a secret that `withdrawal` deletes.
    pub(crate) fn destroy_locks(&self, withdrawal: &AccessWithdrawal) -> Result<()> {
        let Some((contract, name)) = withdrawal.deleted_secret() else {
            return Ok(());
        };
        let Some(first) = self.read()?.first_contract(contract).cloned() else {
            return Ok(());
        };
        self.update(|_| {
            self.change_keyring(&first, |keyring| {
                keyring.locks.retain(|lock| lock.name != name);
                Ok(())
            })
        })?
    }

    /// Destroys all keys of a lineage. Call this within [`Self::update`].
    pub(super) fn destroy_keyring(&self, first: &str) -> Result<()> {
        self.change_keyring(first, |keyring| {
            *keyring = Keyring::default();
            Ok(())
        })
    }
}
