//! Models a service's persistent keys and what its clients have observed, and checks a disk against both.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use disk::SimDisk;
use kv::{State, TxId};
use ledger::receipt::{self, Receipt};
use replication::{OpenedLedger, Replica};

use crate::{
    common::{Keys, has, verify},
    process::has_failed,
    seeds::text,
};

pub(crate) const DIRECTORY: &str = "/node";
pub(crate) const LEDGER: &str = "/node/ledger";
pub(crate) const STATE: &str = "/node/ledger.state";
pub(crate) const MAC_KEY: [u8; 32] = [9; 32];

/// A test service and what its clients have observed.
pub(crate) struct Service {
    pub(crate) keys: Keys,
    pub(crate) chunk_size: u64,
    /// Keys of all submitted writes, whether acknowledged or not. Each value is derived from its key.
    pub(crate) submitted: BTreeSet<String>,
    /// Acknowledged writes.
    pub(crate) writes: BTreeMap<String, TxId>,
    /// Acknowledged rekeys.
    pub(crate) rekeys: Vec<TxId>,
    /// Receipts held by clients.
    pub(crate) receipts: Vec<(TxId, Receipt)>,
    /// Last transaction seen by a reader.
    pub(crate) seen: TxId,
    /// The view of the last process that became leader.
    pub(crate) view: u64,
    pub(crate) processes: u64,
}

pub(crate) fn value(key: &str) -> Vec<u8> {
    let digest = crypto::sha256(key.as_bytes());
    let length = 30 + usize::from(digest[0]);
    let mut value = digest.repeat(9);
    value.truncate(length);
    value
}

impl Service {
    /// Creates a service that has not written its genesis transaction yet.
    pub(crate) fn new(keys: &Keys, chunk_size: u64) -> Self {
        Self {
            keys: keys.copy(),
            chunk_size,
            submitted: BTreeSet::new(),
            writes: BTreeMap::new(),
            rekeys: Vec::new(),
            receipts: Vec::new(),
            seen: TxId::default(),
            view: 0,
            processes: 0,
        }
    }

    /// Copies the service so that the copy can continue differently.
    pub(crate) fn copy(&self) -> Self {
        Self {
            keys: self.keys.copy(),
            submitted: self.submitted.clone(),
            writes: self.writes.clone(),
            rekeys: self.rekeys.clone(),
            receipts: self.receipts.clone(),
            ..*self
        }
    }

    pub(crate) fn acknowledged_count(&self) -> usize {
        self.writes.len() + self.rekeys.len()
    }

    /// Checks that `disk` contains every acknowledged write, and no write that was never submitted.
    pub(crate) fn check(&self, disk: &SimDisk) -> Result<TxId, String> {
        let opened = self.keys.open(Arc::new(disk.clone()), DIRECTORY, self.chunk_size);
        let opened = opened.map_err(|why| format!("the start is refused: {why}"))?;
        self.check_acknowledged(&opened)?;
        self.check_origin(opened.state())?;
        Ok(opened.last())
    }

    fn check_acknowledged(&self, opened: &OpenedLedger) -> Result<(), String> {
        let state = opened.state();
        let last = opened.last();
        if let Some((key, tx_id)) = self.writes.iter().find(|(key, tx_id)| !has(state, key, &value(key), **tx_id)) {
            return Err(format!("{key} was answered with {tx_id} and is lost; the ledger ends at {last}"));
        }
        let secrets = opened.secrets();
        if let Some(lost) = self.rekeys.iter().find(|at| secrets.of_version(at.seqno + 1).is_none()) {
            return Err(format!("the ledger secret after {lost} is lost"));
        }
        if last.seqno < self.seen.seqno {
            return Err(format!("readers saw {}; the ledger ends at {last}", self.seen));
        }
        Ok(())
    }

    fn check_origin(&self, state: &State) -> Result<(), String> {
        for map in ["public:test.values", "test.secrets"] {
            for (key, found) in state.iter(map) {
                let key = String::from_utf8_lossy(key).into_owned();
                if !self.submitted.contains(&key) || *found.value != *value(&key) {
                    return Err(format!("{map} has {key} with a value that was never submitted"));
                }
            }
        }
        Ok(())
    }

    /// Checks that previously issued receipts are still valid, and that the replica issues identical receipts again.
    pub(crate) fn check_receipts(&self, replica: &Replica, disk: &SimDisk) -> Result<(), String> {
        for (tx_id, given) in &self.receipts {
            let verified = receipt::verify(given, self.keys.service_certificate()).map_err(text)?;
            if verified.tx_id != Some(*tx_id) {
                return Err(format!("the receipt of {tx_id} is one of {:?}", verified.tx_id));
            }
            match replica.receipt(*tx_id) {
                Ok(again) if again == *given => {}
                Ok(_) => return Err(format!("{tx_id} has another receipt now")),
                Err(_) if has_failed(disk) => {}
                Err(why) => return Err(format!("there is no receipt of {tx_id}: {why}")),
            }
        }
        Ok(())
    }

    /// Verifies the chunk files against the service certificate, up to the last transaction.
    pub(crate) fn verify(&self, disk: &SimDisk) -> Result<(), String> {
        let verified = verify(disk, LEDGER, self.keys.service_certificate(), &self.keys.secrets)?;
        if verified < self.seen.seqno {
            return Err(format!("the ledger is signed up to {verified}, readers saw {}", self.seen));
        }
        Ok(())
    }
}
