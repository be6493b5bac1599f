//! Generates the ledger directories that tests modify, so that those tests need no samples.

use std::{fs, path::Path};

use crypto::{Curve, sha256};
use disk::RealDisk;
use kv::{State, TxId, UNIT_KEY, WriteSet};
use ledger::{
    chunk::ChunkWriter,
    entry::decode,
    merkle::Tree,
    receipt::{Components, Receipt},
    secrets::LedgerSecrets,
    signature::NodeSignature,
    snapshot::{Contents, evidence, receipt_bytes},
    tables,
};
use tempfile::TempDir;
use test_support::ccf::{CcfLedger, CcfVersion};

/// A service with 74 transactions that was recovered at 29. It has a snapshot at 61, whose evidence starts the open
/// chunk `ledger_62`.
pub const RECOVERED: &str = "recovered";
/// A service with 46 transactions in two committed chunks, in which every second transaction is a signature.
/// Transaction 15 has claims, and transactions 17 and 19 write to the private table `records`.
pub const PLAIN: &str = "plain";

/// A service directory with `ledger`, `snapshots` and `service_cert.pem`.
pub struct GeneratedService {
    pub directory: TempDir,
    pub secrets: LedgerSecrets,
}

// Each test runs on its own thread, so the directories are removed when the test ends.
thread_local! {
    static RECOVERED_SERVICE: GeneratedService = recovered_service();
    static PLAIN_SERVICE: GeneratedService = plain_service();
}

/// Calls `read` with the generated service called `name`. Returns `None` for any other name.
pub fn with_service<T>(name: &str, read: impl FnOnce(&GeneratedService) -> T) -> Option<T> {
    match name {
        RECOVERED => Some(RECOVERED_SERVICE.with(read)),
        PLAIN => Some(PLAIN_SERVICE.with(read)),
        _ => None,
    }
}

fn plain_service() -> GeneratedService {
    let mut ledger = CcfLedger::create(CcfVersion::Six, Curve::P384);
    ledger.open();
    extend(&mut ledger, 14);
    let mut writes = WriteSet::default();
    writes.put("public:app", "claimed", "value");
    ledger.commit_claiming(&writes, sha256(b"claims"));
    ledger.sign();
    for _ in 0..2 {
        let mut writes = WriteSet::default();
        writes.put("records", "42", "hello");
        ledger.commit(&writes);
        ledger.sign();
    }
    extend(&mut ledger, 46);
    write_service(&ledger, &[14, 46])
}

fn recovered_service() -> GeneratedService {
    let mut ledger = CcfLedger::create(CcfVersion::Three, Curve::P384);
    ledger.open();
    for end in [15, 26, 28] {
        extend(&mut ledger, end);
    }
    ledger.recover(CcfVersion::Six, Curve::P384, false);
    ledger.open();
    for end in [46, 48, 61] {
        extend(&mut ledger, end);
    }
    let snapshot = take_snapshot(&mut ledger, &[TxId::new(2, 1), TxId::new(4, 29)]);
    for end in [72, 74] {
        extend(&mut ledger, end);
    }
    let service = write_service(&ledger, &[4, 15, 26, 28, 46, 48, 61]);
    let file = service.directory.path().join("snapshots/snapshot_61_62.committed");
    fs::write(file, snapshot).unwrap();
    service
}

/// Appends public and private writes and signatures, ending with a signature at seqno `end`.
fn extend(ledger: &mut CcfLedger, end: u64) {
    for seqno in ledger.next().seqno..=end {
        match (end - seqno) % 4 {
            1 => ledger.write("private", &format!("secret {seqno}")),
            3 => ledger.write("public:app", &format!("value {seqno}")),
            _ => ledger.sign(),
        }
    }
}

/// Returns a snapshot of the current state with its receipt, and appends the snapshot evidence and a signature.
fn take_snapshot(ledger: &mut CcfLedger, view_history: &[TxId]) -> Vec<u8> {
    let secrets = ledger.secrets();
    let mut state = State::default();
    let mut tree = Tree::new();
    for bytes in &ledger.entries {
        let entry = decode(bytes).unwrap();
        state.apply(entry.tx_id, &entry.open(&secrets).unwrap());
        tree.append(entry.leaf());
    }
    let seqno = state.tx_id().seqno;
    let contents = Contents { state: &state, leaf: *tree.leaf(seqno).unwrap(), view_history };
    let mut snapshot = Vec::new();
    let digest = contents.seal(&secrets).unwrap().write(&mut snapshot).unwrap();

    let tx_id = ledger.next();
    ledger.commit_claiming(&evidence(&digest, seqno), digest);
    let components = Components {
        write_set_digest: sha256(ledger.entries.last().unwrap()),
        commit_evidence: secrets.for_seqno(tx_id.seqno).unwrap().commit_evidence(tx_id),
        claims_digest: Some(digest),
    };
    tree.append(components.leaf());
    ledger.sign();
    let signed = decode(ledger.entries.last().unwrap()).unwrap();
    let signature = signed.public.get(tables::SIGNATURES, &UNIT_KEY).flatten().unwrap();
    let signature = NodeSignature::from_json(signature).unwrap();
    let receipt = Receipt::of_transaction(tx_id.seqno, &components, &tree, &signature, Vec::new()).unwrap();
    snapshot.extend(receipt_bytes(&receipt).unwrap());
    snapshot
}

fn write_service(ledger: &CcfLedger, chunk_ends: &[u64]) -> GeneratedService {
    let directory = tempfile::tempdir().unwrap();
    for name in ["ledger", "snapshots"] {
        fs::create_dir(directory.path().join(name)).unwrap();
    }
    fs::write(directory.path().join("service_cert.pem"), ledger.certificate.to_pem()).unwrap();
    write_chunks(&ledger.entries, chunk_ends, &directory.path().join("ledger"));
    GeneratedService { directory, secrets: ledger.secrets() }
}

/// Writes a committed chunk up to each seqno in `chunk_ends`, and any remaining entries to an open chunk.
fn write_chunks(entries: &[Vec<u8>], chunk_ends: &[u64], directory: &Path) {
    let mut open_chunk = None;
    for (seqno, bytes) in (1..).zip(entries) {
        let create = || ChunkWriter::create(&RealDisk, directory, seqno).unwrap();
        let mut writer = open_chunk.take().unwrap_or_else(create);
        writer.append(bytes).unwrap();
        if chunk_ends.contains(&seqno) {
            writer.complete(&RealDisk).unwrap();
        } else {
            open_chunk = Some(writer);
        }
    }
}
