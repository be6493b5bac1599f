//! Rebuilds the state from ledger entries.

use std::sync::Arc;

use crypto::{AesKey, Digest};
use kv::{State, TxId, UNIT_KEY, WriteSet};
use ledger::{
    LedgerError, entry,
    merkle::Tree,
    secrets::{HistoricalSecret, LedgerSecrets, Secret},
    signature::NodeSignature,
    tables,
};

use crate::{
    CommittedState, ReplicationError, Result, SecretOpener,
    history_index::{self, HistoryIndex, SigningTime},
    service,
};

/// Rebuilds the state and the history index entry by entry. It performs every check that does not rely on the host,
/// verifying the entry order, the encryption, and that each signature covers the Merkle root of all preceding entries.
#[derive(Clone, Default)]
pub(crate) struct Replay {
    pub(crate) state: State,
    pub(crate) history: HistoryIndex,
    keys: EntryKeys,
    /// The signature from the last signature transaction.
    signature: Option<NodeSignature>,
    /// The ledger secret chain records and their seqnos, collected when the ledger is read without its secrets.
    pub(crate) secret_records: Vec<(u64, HistoricalSecret)>,
}

impl Replay {
    /// Creates a replay positioned before the first entry. `secrets` are the ledger secrets in use. `candidates` are
    /// secrets prepared for a rekey that may not have been committed.
    pub(crate) fn new(secrets: &LedgerSecrets, candidates: &[AesKey]) -> Self {
        let keys = EntryKeys { secrets: secrets.clone(), candidates: candidates.to_vec(), opener: None };
        Self { keys, ..Self::default() }
    }

    /// Makes the replay use `opener` to obtain the secrets of later rekeys.
    pub(crate) fn with_opener(mut self, opener: Option<Arc<dyn SecretOpener>>) -> Self {
        self.keys.opener = opener;
        self
    }

    /// Creates a replay positioned after a snapshot. `state` is the snapshot's content, which must end with a signature
    /// transaction. `tree` covers all transactions up to and including that signature. `views` uses the format of
    /// [`HistoryIndex::view_history`].
    ///
    /// Only the Merkle root is compared here. [`Self::check_last_signature`] later verifies the ledger's last
    /// signature, which also covers the snapshot's signature.
    pub(crate) fn from_snapshot(
        state: State,
        secrets: &LedgerSecrets,
        candidates: &[AesKey],
        views: Vec<TxId>,
        tree: Tree,
    ) -> Result<Self, LedgerError> {
        let stored = state.get(tables::SIGNATURES, &UNIT_KEY).map_or(&[][..], |stored| &stored.value);
        let signature = NodeSignature::from_json(stored)?;
        let seqno = state.tx_id().seqno;
        for (field, got) in [("seqno of the signature", signature.seqno), ("number of leaves", tree.size() - 1)] {
            if got != seqno {
                return Err(LedgerError::Differs { field, expected: seqno.to_string(), got: got.to_string() });
            }
        }
        check_root(&tree.root_at(seqno)?, &signature)?;
        Ok(Self {
            state,
            history: HistoryIndex::after_snapshot(views, tree),
            signature: Some(signature),
            ..Self::new(secrets, candidates)
        })
    }

    /// Returns the ledger secrets in use.
    pub(crate) fn secrets(&self) -> LedgerSecrets {
        self.keys.secrets.up_to(self.last().seqno)
    }

    /// Returns all known ledger secrets, including those that apply to later transactions.
    pub(crate) fn all_secrets(&self) -> LedgerSecrets {
        self.keys.secrets.clone()
    }

    /// Returns whether `key` was already known to a previous process, as a ledger secret or a rekey candidate.
    pub(crate) fn has_key(&self, key: &AesKey) -> bool {
        self.keys.secrets.contains(key) || self.keys.candidates.contains(key)
    }

    /// Returns the last transaction replayed so far.
    pub(crate) fn last(&self) -> TxId {
        self.state.tx_id()
    }

    /// Returns the state replayed so far, with its Merkle root.
    pub(crate) fn committed(&self) -> CommittedState {
        CommittedState { state: self.state.clone(), root: self.history.tree().root() }
    }

    /// Replays the next entry, which starts at byte `offset` in its chunk, and returns the entry's flags. `file` is
    /// only used in error messages.
    pub(crate) fn entry(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<u8> {
        let seqno = self.last().seqno + 1;
        self.take(seqno, offset, bytes).map_err(|why| ReplicationError::ledger(file, seqno, why))
    }

    fn take(&mut self, seqno: u64, offset: u64, bytes: &[u8]) -> Result<u8, LedgerError> {
        let entry = self.keys.read(self.last(), self.history.tree(), bytes)?;
        Ok(self.append(seqno, offset, entry))
    }

    /// Replays the next entry without its private writes, and returns its flags.
    pub(crate) fn public_entry(&mut self, offset: u64, entry: DecodedEntry) -> Result<u8, LedgerError> {
        entry.check(self.last(), self.history.tree())?;
        let seqno = entry.tx_id.seqno;
        let record = HistoricalSecret::in_writes(&entry.writes)?;
        self.secret_records.extend(record.map(|record| (seqno, record)));
        Ok(self.append(seqno, offset, entry))
    }

    fn append(&mut self, seqno: u64, offset: u64, entry: DecodedEntry) -> u8 {
        let DecodedEntry { tx_id, writes, leaf, flags, signature } = entry;
        self.history.append(tx_id.view, offset, leaf);
        for (map, key) in history_index::watched_keys(&writes) {
            self.history.record_write(map, key, seqno);
        }
        let time = writes.get(tables::COSE_SIGNATURES, &UNIT_KEY).flatten().map(|json| SigningTime::read(Some(json)));
        self.state.apply_decoded(tx_id, writes);
        if signature.is_some() {
            self.history.mark_signature(time.unwrap_or_default());
            self.signature = signature;
        }
        flags
    }

    /// Verifies the last signature against the signing node's certificate in the ledger. Verifying only the last
    /// signature is enough, because it covers all preceding entries.
    pub(crate) fn check_last_signature(&self, file: &str) -> Result {
        let signed = self.history.last_signature();
        let last = self.last().seqno;
        if signed != last {
            let why = LedgerError::Differs {
                field: "last entry",
                expected: "a signature".to_owned(),
                got: "another transaction".to_owned(),
            };
            return Err(ReplicationError::ledger(file, last, why));
        }
        let Some(signature) = &self.signature else {
            return Ok(());
        };
        let failed = |why: LedgerError| ReplicationError::ledger(file, signature.seqno, why);
        let certificate = service::node_certificate(&self.state, signature).map_err(failed)?;
        let key = certificate.public_key().map_err(|why| failed(why.into()))?;
        signature.verify(&key).map_err(failed)
    }
}

/// Keys for decrypting ledger entries.
#[derive(Clone, Default)]
pub(crate) struct EntryKeys {
    /// Known ledger secrets, including secrets introduced by the entries read so far.
    pub(crate) secrets: LedgerSecrets,
    /// Keys that were prepared for a rekey that may not have been committed.
    pub(crate) candidates: Vec<AesKey>,
    /// Obtains the secrets of rekeys performed by other nodes.
    pub(crate) opener: Option<Arc<dyn SecretOpener>>,
}

pub(crate) struct DecodedEntry {
    pub(crate) tx_id: TxId,
    pub(crate) writes: WriteSet,
    pub(crate) leaf: Digest,
    pub(crate) flags: u8,
    /// The signature, if this is a signature transaction.
    pub(crate) signature: Option<NodeSignature>,
}

impl DecodedEntry {
    /// Decodes an entry without its private writes. This needs neither secrets nor preceding entries, so it can run in
    /// parallel. Call [`DecodedEntry::check`] afterwards, in ledger order.
    pub(crate) fn public(bytes: &[u8]) -> Result<Self, LedgerError> {
        let decoded = entry::decode(bytes)?;
        let tx_id = decoded.tx_id;
        let leaf = decoded.leaf();
        let flags = decoded.header.flags;
        let has_private = !decoded.private.is_empty();
        let entry = Self::new(tx_id, decoded.public, leaf, flags)?;
        if has_private && entry.signature.is_some() {
            return Err(unsigned_write("a private table"));
        }
        Ok(entry)
    }

    fn new(tx_id: TxId, writes: WriteSet, leaf: Digest, flags: u8) -> Result<Self, LedgerError> {
        let signature = writes.get(tables::SIGNATURES, &UNIT_KEY).flatten();
        let signature = signature.map(|json| NodeSignature::from_json(json)).transpose()?;
        if signature.is_some()
            && let Some((table, _)) = writes.maps().find(|(table, _)| !SIGNATURE_TABLES.contains(table))
        {
            return Err(unsigned_write(table));
        }
        Ok(Self { tx_id, writes, leaf, flags, signature })
    }

    /// Checks that the entry directly follows `last`. A signature entry must also sign the root of `tree`, which covers
    /// all transactions up to `last`.
    pub(crate) fn check(&self, last: TxId, tree: &Tree) -> Result<(), LedgerError> {
        check_order(last, self.tx_id)?;
        self.signature.as_ref().map_or(Ok(()), |signature| check_root(&tree.root(), signature))
    }
}

/// The only tables that a signature transaction writes. A signature does not cover its own transaction, so anyone could
/// add other writes to the last one.
const SIGNATURE_TABLES: [&str; 3] = [tables::SIGNATURES, tables::COSE_SIGNATURES, tables::TREE];

fn unsigned_write(table: &str) -> LedgerError {
    LedgerError::Differs {
        field: "writes of a signature transaction",
        expected: "only the signatures".into(),
        got: table.escape_debug().to_string(),
    }
}

fn check_order(last: TxId, next: TxId) -> Result<(), LedgerError> {
    let seqno = last.seqno + 1;
    if next.seqno == seqno && next.view >= last.view {
        return Ok(());
    }
    Err(LedgerError::Differs {
        field: "transaction ID",
        expected: format!("{}.{seqno} or a later view", last.view),
        got: next.to_string(),
    })
}

impl EntryKeys {
    /// Decodes and verifies the entry that follows `last`. A signature entry must sign the root of `tree`, which covers
    /// all transactions up to `last`.
    pub(crate) fn read(&mut self, last: TxId, tree: &Tree, bytes: &[u8]) -> Result<DecodedEntry, LedgerError> {
        let decoded = entry::decode(bytes)?;
        check_order(last, decoded.tx_id)?;
        let writes = self.open(&decoded)?;
        let entry = DecodedEntry::new(decoded.tx_id, writes, decoded.leaf(), decoded.header.flags)?;
        entry.check(last, tree)?;
        Ok(entry)
    }

    /// Decrypts an entry, and adds any ledger secret that it introduces to the known secrets.
    ///
    /// The first entry after a restart is encrypted with the new secret that it introduces, and carries that secret for
    /// the other nodes. A rekey's secret applies from the next entry onwards, and is accepted only after the rekey
    /// record has been authenticated.
    fn open(&mut self, entry: &entry::Entry<'_>) -> Result<WriteSet, LedgerError> {
        let record = HistoricalSecret::in_writes(&entry.public)?;
        let (rekey, other): (Option<_>, Option<_>) = match record {
            Some(record) if record.is_rekey() => (Some(record), None),
            other => (None, other),
        };
        if let Some(record) = other {
            let version = record.introduces(entry.tx_id.seqno);
            let is_of_another_node = record.previous_ledger_secret.is_some() && version == entry.tx_id.seqno;
            if is_of_another_node && let Some(secret) = self.receive(version, &record, &entry.public)? {
                self.secrets.push(version, secret)?;
            }
            self.secrets.apply_record(entry.tx_id.seqno, &record, &[])?;
        }
        let writes = self.decrypt(entry)?;
        if let Some(record) = rekey {
            let received = self.receive(record.introduces(entry.tx_id.seqno), &record, &writes)?;
            let candidates = if received.is_some() { received.as_slice() } else { &self.candidates };
            self.secrets.apply_record(entry.tx_id.seqno, &record, candidates)?;
        }
        Ok(writes)
    }

    /// Decrypts an entry with the secret for its seqno. A node in a multi-node group may have stored the secret of a
    /// rekey that was never committed. An entry that decrypts only with the previous secret proves this, and the
    /// uncommitted secret is then dropped.
    fn decrypt(&mut self, entry: &entry::Entry<'_>) -> Result<WriteSet, LedgerError> {
        let why = match entry.open(&self.secrets) {
            Err(why) if self.opener.is_some() => why,
            result => return result,
        };
        let mut secrets = self.secrets.clone();
        while let Some(wrong) = secrets.for_seqno(entry.tx_id.seqno).map(Secret::version).filter(|version| *version > 1)
        {
            let kept = secrets.iter().filter(|secret| secret.version() != wrong);
            secrets = LedgerSecrets::from_keys(kept.map(|secret| (secret.version(), secret.key().clone())))?;
            if let Ok(writes) = entry.open(&secrets) {
                self.secrets = secrets;
                return Ok(writes);
            }
        }
        Err(why)
    }

    /// Obtains the secret that applies from `version` onwards from the `writes` that introduce it. Returns `None` if
    /// the secret is already known or the writes contain no copy for this node.
    fn receive(
        &mut self,
        version: u64,
        record: &HistoricalSecret,
        writes: &WriteSet,
    ) -> Result<Option<AesKey>, LedgerError> {
        let (Some(opener), Some(previous)) = (&self.opener, &record.previous_ledger_secret) else {
            return Ok(None);
        };
        if self.secrets.of_version(version).is_some_and(|known| previous.open(known.key()).is_ok()) {
            return Ok(None);
        }
        let received = opener.open(version, writes)?;
        if received.is_some() {
            // Any later secret belongs to a transaction that this node ordered, but that was never committed.
            self.secrets = self.secrets.up_to(previous.version);
        }
        Ok(received)
    }
}

/// Field name reported in errors when a signature covers the wrong Merkle root.
pub(crate) const SIGNATURE_ROOT_FIELD: &str = "root of the signature";

/// Checks that a signature covers the expected Merkle root.
pub(crate) fn check_root(expected: &Digest, signature: &NodeSignature) -> Result<(), LedgerError> {
    let got = signature.root()?;
    if *expected == got {
        return Ok(());
    }
    Err(LedgerError::Differs { field: SIGNATURE_ROOT_FIELD, expected: hex::encode(expected), got: hex::encode(got) })
}
