//! Restores the private tables of a recovered ledger.

use crypto::AesKey;
use kv::{State, TxId, WriteSet};
use ledger::{
    LedgerError,
    chunk::Positioned,
    entry,
    secrets::{HistoricalSecret, LedgerSecrets, Secret, decrypt_chain},
};

use crate::{
    ReplicationError, Result,
    history_queries::{HistoryReader, QueryError},
    loader::{PreparedEntry, scan},
    private_tables::{PrivateTables, join},
};

/// Decrypts the private tables. `latest` is the previous service's last ledger secret.
pub(crate) fn read(history: &HistoryReader, latest: AesKey, progress: &(dyn Fn(u64) + Sync)) -> Result<PrivateTables> {
    let nothing = || ReplicationError::Raft("no private tables are missing".into());
    let shared = history.shared();
    let reader = history.reader();
    let missing = shared.missing_private().ok_or_else(nothing)?;
    let last = missing.last.seqno;
    let failed = |why: LedgerError| ReplicationError::ledger("secret chain", last, why);
    let earlier = previous_secrets(latest, &missing.records).map_err(failed)?;
    check_latest(history, last, &earlier)?;
    let mut state = State::default();
    let each = |entry: PreparedEntry<Option<(TxId, WriteSet)>>| {
        if let Some((tx_id, writes)) = entry.content {
            state.apply_decoded(tx_id, writes);
        }
        if entry.chunk.end == Some(entry.seqno) {
            progress(entry.seqno);
        }
        Ok(())
    };
    scan(reader, &reader.complete_chunks(last), |found| private_writes(found, history, &earlier), each)?;
    let secrets = join(&earlier, &shared.secrets()).map_err(failed)?;
    Ok(PrivateTables { state, secrets })
}

/// Returns the ledger secrets of all previous services, decrypting the secret chain with `latest`.
fn previous_secrets(latest: AesKey, records: &[(u64, HistoricalSecret)]) -> Result<LedgerSecrets, LedgerError> {
    if records.is_empty() {
        return LedgerSecrets::from_keys([(1, latest)]);
    }
    decrypt_chain(latest, records)
}

/// Checks that the latest secret in `secrets` authenticates the previous service's last transaction.
fn check_latest(history: &HistoryReader, last: u64, secrets: &LedgerSecrets) -> Result {
    let location = history.locate(last).map_err(|why| ReplicationError::ledger("ledger", last, unreadable(&why)))?;
    let bytes = history.reader().open(location.chunk).and_then(|mut chunk| chunk.read(location.offset));
    let bytes = bytes.map_err(|why| ReplicationError::ledger("ledger", last, why))?;
    let version = secrets.latest().map_or(0, Secret::version);
    let unknown = |_| ReplicationError::ledger("ledger", last, LedgerError::UnknownSecret { version });
    let entry = entry::decode(&bytes).map_err(|why| ReplicationError::ledger("ledger", last, why))?;
    entry.private_writes(secrets).map(drop).map_err(unknown)
}

fn unreadable(why: &QueryError) -> LedgerError {
    LedgerError::Malformed { field: "history index", reason: why.to_string() }
}

/// Verifies an entry against its leaf in the signed Merkle tree, and returns its private writes, if any.
fn private_writes(
    found: &Positioned,
    history: &HistoryReader,
    secrets: &LedgerSecrets,
) -> Result<Option<(TxId, WriteSet)>, LedgerError> {
    let seqno = found.seqno;
    let known = history.look_up(seqno, |entries| (entries.signature_covering(seqno), entries.locate(seqno)));
    let (signature, location) = known.map_err(|why| unreadable(&why))?.unwrap_or_default();
    if signature == Some(seqno) {
        // Signature transactions only write to public tables.
        return Ok(None);
    }
    let leaf = location.ok_or(LedgerError::NoLeaf { index: seqno, first: 0, size: seqno })?.leaf;
    let entry = entry::decode(&found.bytes)?;
    let got = entry.leaf();
    if got != leaf {
        return Err(LedgerError::Changed { seqno, expected: hex::encode(leaf), got: hex::encode(got) });
    }
    if entry.private.is_empty() {
        return Ok(None);
    }
    Ok(Some((entry.tx_id, entry.private_writes(secrets)?)))
}
