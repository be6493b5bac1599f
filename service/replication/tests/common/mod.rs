//! A minimal test service that runs on any disk. It supports genesis, public and private writes, rekeys, and restarts
//! under new ledger secrets.

#![allow(dead_code, reason = "each test uses its part")]

pub(crate) mod recovery;

use std::{
    io::Cursor,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use crypto::{
    AesKey, Certificate, Curve, SigningKey,
    issue::{self, Validity},
};
use disk::Disk;
use kv::{State, Tx, TxId, UNIT_KEY};
use ledger::{
    chunk::{ChunkName, ChunkReader, Selection, sequence},
    secrets::{HistoricalSecret, LedgerSecrets, PreviousSecret, Secret},
    tables,
};
use replication::{
    Background, HistoryRange, OpenedLedger, Options, PendingTransaction, QueryError, Replica, ReplicationError,
    ScanOrder, Signer, SnapshotOptions, SubmitError,
    failpoints::{self, Failpoint},
    open,
};

/// A test service's persistent keys. A real node seals and syncs ledger secrets before using them.
pub(crate) struct Keys {
    service_key: Vec<u8>,
    node_key: Vec<u8>,
    node_certificate: String,
    service_certificate: Certificate,
    pub(crate) secrets: LedgerSecrets,
    /// The secret prepared for the next rekey.
    pub(crate) prepared_secret: Option<AesKey>,
    /// Size of each Raft log segment.
    pub(crate) segment_bytes: u64,
    /// Minimum number of transactions between snapshots. `None` disables snapshots.
    pub(crate) snapshots: Option<u64>,
    /// Maximum number of snapshots to retain. `None` retains all snapshots.
    pub(crate) max_snapshots: Option<NonZeroUsize>,
    /// Whether snapshots end with a COSE receipt.
    pub(crate) cose_receipts: bool,
    /// Whether index files and snapshots are written on background threads or inline.
    pub(crate) background: Background,
    /// Secret to use at the next startup instead of a random secret, to simulate cloned memory.
    pub(crate) next_secret: Option<AesKey>,
}

impl Keys {
    pub(crate) fn new() -> Self {
        let validity = Validity { from: 1_700_000_000, days: 1000 };
        // P-256 is several times faster than the curve that a real service uses, and signing dominates the run time.
        let service = SigningKey::generate(Curve::P256).unwrap();
        let node = SigningKey::generate(Curve::P256).unwrap();
        let certificate = issue::service_certificate(&service, "CCF Service", validity).unwrap();
        let endorsed = issue::node_certificate(node.public(), "CCF Node", &[], validity, &service, &certificate);
        Self {
            service_key: service.to_pkcs8_der().unwrap().to_vec(),
            node_key: node.to_pkcs8_der().unwrap().to_vec(),
            node_certificate: endorsed.unwrap().to_pem(),
            service_certificate: certificate,
            secrets: LedgerSecrets::new(),
            prepared_secret: None,
            segment_bytes: 8 * 1024,
            snapshots: None,
            max_snapshots: None,
            cose_receipts: false,
            background: Background::Inline,
            next_secret: None,
        }
    }

    /// Returns the keys that a copy of the disk would contain.
    pub(crate) fn copy(&self) -> Self {
        Self {
            service_key: self.service_key.clone(),
            node_key: self.node_key.clone(),
            node_certificate: self.node_certificate.clone(),
            service_certificate: self.service_certificate.clone(),
            secrets: self.secrets.clone(),
            prepared_secret: self.prepared_secret.clone(),
            segment_bytes: self.segment_bytes,
            snapshots: self.snapshots,
            max_snapshots: self.max_snapshots,
            cose_receipts: self.cose_receipts,
            background: self.background,
            next_secret: self.next_secret.clone(),
        }
    }

    pub(crate) fn signer(&self) -> Signer {
        Signer {
            service_key: SigningKey::from_pkcs8_der(&self.service_key).unwrap(),
            node_key: SigningKey::from_pkcs8_der(&self.node_key).unwrap(),
            node_certificate: self.node_certificate.clone().into(),
            issuer: "service.example.com".into(),
            subject: "ledger.signature".into(),
            now: || 1_700_000_000,
        }
    }

    pub(crate) fn service_certificate(&self) -> &Certificate {
        &self.service_certificate
    }

    fn node_id(&self) -> String {
        SigningKey::from_pkcs8_der(&self.node_key).unwrap().public().id()
    }

    pub(crate) fn open(
        &self,
        disk: Arc<dyn Disk>,
        directory: &str,
        chunk_size: u64,
    ) -> Result<OpenedLedger, ReplicationError> {
        open(self.options(disk, directory, chunk_size), &self.secrets, self.prepared_secret.as_slice())
    }

    /// Returns the ledger options for a node with these keys.
    pub(crate) fn options(&self, disk: Arc<dyn Disk>, directory: &str, chunk_size: u64) -> Options {
        Options {
            disk,
            ledger_directory: PathBuf::from(directory).join("ledger"),
            state_directory: PathBuf::from(directory).join("ledger.state"),
            mac_key: [9; 32],
            chunk_size,
            segment_bytes: self.segment_bytes,
            background: self.background,
            snapshots: self.snapshots.map(|tx_count| SnapshotOptions {
                directory: PathBuf::from(directory).join("snapshots"),
                read_only_directory: None,
                tx_count,
                max_files: self.max_snapshots,
                cose_receipts: self.cose_receipts,
                service_certificate: self.service_certificate.clone(),
            }),
        }
    }

    /// Opens the ledger and continues it under a new ledger secret, which the first transaction introduces.
    pub(crate) async fn start(
        &mut self,
        disk: Arc<dyn Disk>,
        directory: &str,
        chunk_size: u64,
    ) -> Result<Replica, ReplicationError> {
        let opened = self.open(disk, directory, chunk_size)?;
        let next = opened.last().seqno + 1;
        self.secrets = opened.secrets();
        let is_new = next == 1;
        let is_fresh = is_new || !failpoints::active(Failpoint::LedgerSecretReused);
        if is_fresh {
            let fresh = self.next_secret.take().unwrap_or_else(|| AesKey::generate().unwrap());
            self.secrets.push(next, fresh).unwrap();
        }
        self.prepared_secret = Some(AesKey::generate().unwrap());
        let replica = opened.start(self.secrets.clone(), self.signer()).await?;
        let mut tx = Tx::new(replica.committed().state.clone());
        if is_new {
            self.write_genesis(&mut tx);
        } else if is_fresh {
            tx.put("public:test.resumes", next.to_le_bytes().to_vec(), "resumed");
            let fresh = self.secrets.latest().unwrap();
            put_record(&mut tx, self.secrets.for_seqno(next - 1).unwrap(), fresh.key(), Some(next));
        }
        match replica.submit(PendingTransaction::new(tx, [0; 32])).await {
            Ok(_) => Ok(replica),
            Err(SubmitError::Stopping) => Err(ReplicationError::Raft(replica.stopped().await.unwrap_err())),
            Err(why) => Err(ReplicationError::Raft(why.to_string())),
        }
    }

    /// Writes the minimal genesis that ledger verification requires.
    pub(crate) fn write_genesis(&self, tx: &mut Tx) {
        let service = serde_json::json!({ "cert": self.service_certificate.to_pem(), "status": "Opening" });
        tx.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), service.to_string());
        tx.put(tables::NODES_INFO, self.node_id(), r#"{"status":"Trusted"}"#);
        tx.put(tables::NODES_ENDORSED_CERTIFICATES, self.node_id(), self.node_certificate.clone());
    }

    /// Returns a rekey transaction based on the committed state. The new secret is stored first.
    pub(crate) fn rekey(&mut self, replica: &Replica) -> PendingTransaction {
        let known = replica.secrets();
        if self.prepared_secret.as_ref().is_none_or(|prepared_secret| known.contains(prepared_secret)) {
            self.secrets = (*known).clone();
            self.prepared_secret = Some(AesKey::generate().unwrap());
        }
        let mut tx = Tx::new(replica.committed().state.clone());
        let next = self.prepared_secret.clone().unwrap();
        let current = known.for_seqno(tx.base().tx_id().seqno + 1).unwrap();
        put_record(&mut tx, current, &next, None);
        PendingTransaction::new(tx, [0; 32]).with_next_secret(next)
    }
}

/// Writes the secret chain record that links one ledger secret to the next.
pub(crate) fn put_record(tx: &mut Tx, previous: &Secret, next: &AesKey, next_version: Option<u64>) {
    let table = tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET;
    let stored = tx.written(table, &UNIT_KEY).map(|written| written.seqno);
    let iv = crypto::random_bytes().unwrap();
    let sealed = PreviousSecret::seal((previous.version(), previous.key()), next, iv, stored).unwrap();
    let record = HistoricalSecret { next_version, previous_ledger_secret: Some(sealed) };
    tx.put(table, UNIT_KEY.to_vec(), record.to_json().unwrap());
}

/// Returns a transaction that writes `value` under `key` in both a public and a private map.
pub(crate) fn write(state: State, key: &str, value: &[u8]) -> PendingTransaction {
    let mut tx = Tx::new(state);
    tx.put("public:test.values", key.to_owned(), value.to_vec());
    tx.put("test.secrets", key.to_owned(), value.to_vec());
    PendingTransaction::new(tx, crypto::sha256(value))
}

/// Returns whether `state` contains the values that a [`write`] transaction committed as `tx_id`.
pub(crate) fn has(state: &State, key: &str, value: &[u8], tx_id: TxId) -> bool {
    let found = |map| state.get(map, key.as_bytes()).is_some_and(|v| v.value == value && v.written == tx_id);
    found("public:test.values") && found("test.secrets")
}

/// Verifies the chunk files in `directory` against the service certificate, and returns the last signed seqno.
pub(crate) fn verify(
    disk: &dyn Disk,
    directory: &str,
    service: &Certificate,
    secrets: &LedgerSecrets,
) -> Result<u64, String> {
    let names = disk.list(Path::new(directory)).map_err(|why| why.to_string())?;
    let names = sequence(names.iter().map(String::as_str), Selection::default()).map_err(|why| why.to_string())?;
    let open = |name: ChunkName| {
        ChunkReader::open(name, Cursor::new(disk.read(&Path::new(directory).join(name.to_string()))?))
    };
    let options = ledger::verify::Options {
        service: Some(service),
        secrets: Some(secrets),
        ..ledger::verify::Options::default()
    };
    let report =
        ledger::verify::verify_chunks(&names, open, Vec::new(), options, &mut |_| {}).map_err(|why| why.to_string())?;
    Ok(report.verified.map_or(0, |verified| verified.seqno))
}

/// Returns all committed writes to a watched key, oldest first.
pub(crate) fn all_writes(replica: &Replica, map: &str, key: &[u8]) -> Result<Vec<(u64, Option<Bytes>)>, QueryError> {
    let range = HistoryRange { from: 1, to: u64::MAX, limit: 100_000, order: ScanOrder::OldestFirst };
    let page = replica.writes_to(map, key, &range)?;
    assert_eq!(page.next, None);
    Ok(page.writes.into_iter().map(|write| (write.tx_id.seqno, write.value)).collect())
}
