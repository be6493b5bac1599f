//! Tests of rekeying with the keystore and ledger on one simulated disk, which can fail or be rolled back at any point.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use crypto::{
    Curve, SigningKey,
    issue::{self, Validity},
};
use disk::{Disk, SimDisk};
use kv::{State, Tx, TxId, UNIT_KEY};
use ledger::{
    secrets::{HistoricalSecret, PreviousSecret},
    tables,
};
use replication::{Options, PendingTransaction, ReplicationError, Signer, SubmitError};

use super::*;
use crate::{
    NodeError,
    keys::keystore::StoredLedgerSecrets,
    startup::{restart, tests::one_in},
};

const STATE: &str = "/node/ledger.state";

const FILE: &str = "/node/ledger.state/ledger_secrets.sealed";

const TABLE: &str = tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET;

fn explain(keystore: &Keystore, why: ReplicationError) -> NodeError {
    keystore.mismatch(&why).map_or_else(|| why.into(), NodeError::from)
}

/// The keys that stay the same across simulated restarts.
struct Keys {
    service: Vec<u8>,
    node: Vec<u8>,
    certificate: String,
}

impl Keys {
    fn new() -> Self {
        let validity = Validity { from: 1_700_000_000, days: 1 };
        let service = SigningKey::generate(Curve::P384).unwrap();
        let node = SigningKey::generate(Curve::P384).unwrap();
        let ca = issue::service_certificate(&service, "CCF Service", validity).unwrap();
        let certificate = issue::node_certificate(node.public(), "CCF Node", &[], validity, &service, &ca).unwrap();
        let der = |key: &SigningKey| key.to_pkcs8_der().unwrap().to_vec();
        Self { service: der(&service), node: der(&node), certificate: certificate.to_pem() }
    }

    fn signer(&self) -> Signer {
        let key = |der: &[u8]| SigningKey::from_pkcs8_der(der).unwrap();
        Signer {
            service_key: key(&self.service),
            node_key: key(&self.node),
            node_certificate: self.certificate.clone().into(),
            issuer: "i".into(),
            subject: "s".into(),
            now: || 1_700_000_000,
        }
    }

    fn node_id(&self) -> String {
        SigningKey::from_pkcs8_der(&self.node).unwrap().public().id()
    }

    /// Runs the startup steps that involve the ledger and its secrets, in the same order as a real node.
    async fn start(&self, disk: &SimDisk) -> Result<LedgerSecretStore, NodeError> {
        let keystore = keystore(disk)?;
        let StoredLedgerSecrets { secrets: kept, next } = keystore.ledger_secrets()?;
        let opened = replication::open(options(disk), &kept, next.as_slice()).map_err(|why| explain(&keystore, why))?;
        let last = opened.last().seqno;
        let secrets = restart::secrets(&opened.secrets(), last + 1)?;
        let waiting = AesKey::generate()?;
        keystore.store_ledger_secrets(&secrets, &waiting)?;
        let fresh = secrets.latest().unwrap().key().clone();
        let mut tx = Tx::new(opened.state().clone());
        match secrets.for_seqno(last) {
            None => tx.put(tables::NODES_ENDORSED_CERTIFICATES, self.node_id(), self.certificate.clone()),
            Some(previous) => put_record(&mut tx, previous, &fresh, Some(last + 1)),
        }
        let replica = opened.start(secrets, self.signer()).await?;
        replica.submit(PendingTransaction::new(tx, [0; 32])).await?;
        let stored = StoredSecrets::new(Arc::new(keystore), (*replica.secrets()).clone(), waiting);
        Ok(LedgerSecretStore::new(replica, stored))
    }
}

fn keystore(disk: &SimDisk) -> Result<Keystore, KeystoreError> {
    Keystore::open(Arc::new(disk.clone()), STATE.into())
}

fn options(disk: &SimDisk) -> Options {
    Options {
        disk: Arc::new(disk.clone()),
        ledger_directory: PathBuf::from("/node/ledger"),
        state_directory: STATE.into(),
        mac_key: [9; 32],
        chunk_size: 8 * 1024,
        segment_bytes: 8 * 1024,
        background: replication::Background::Thread,
        snapshots: None,
    }
}

fn new_disk() -> SimDisk {
    let disk = SimDisk::new();
    for (path, parent) in [("/node", "/"), (STATE, "/node")] {
        disk.create_dir(Path::new(path)).unwrap();
        disk.sync_dir(Path::new(parent), "test").unwrap();
    }
    disk
}

fn put_record(tx: &mut Tx, previous: &Secret, next: &AesKey, next_version: Option<u64>) {
    let iv = crypto::random_bytes().unwrap();
    let sealed = PreviousSecret::seal((previous.version(), previous.key()), next, iv, None).unwrap();
    // Read the secret chain, as real rekey decisions do, so that concurrent rekeys conflict.
    tx.written(TABLE, &UNIT_KEY);
    let record = HistoricalSecret { next_version, previous_ledger_secret: Some(sealed) };
    tx.put(TABLE, UNIT_KEY.to_vec(), record.to_json().unwrap());
}

fn rekey_transaction(around: &DecisionSecrets, base: State) -> PendingTransaction {
    let mut tx = Tx::new(base);
    put_record(&mut tx, &around.current, around.next.key(), None);
    PendingTransaction::new(tx, [0; 32]).with_next_secret(around.next.clone())
}

impl LedgerSecretStore {
    fn state(&self) -> State {
        self.replica.state()
    }

    /// Commits a rekey and returns its transaction ID and the new secret, or `None` if the disk has failed.
    async fn rekey(&self) -> Option<(TxId, AesKey)> {
        let base = self.state();
        let around = self.for_decision(&base).ok()?;
        let at = self.replica.submit(rekey_transaction(&around, base)).await.ok()?;
        Some((at, around.next.key().clone()))
    }

    async fn write(&self, key: &str) -> Result<TxId, SubmitError> {
        let mut tx = Tx::new(self.state());
        tx.put("test.private", key.to_owned(), "value");
        self.replica.submit(PendingTransaction::new(tx, [0; 32])).await
    }

    /// Stops the replica as if the process had been killed.
    async fn end(self) {
        let _ = self.replica.stop().await;
    }
}

/// The rekeys and writes that were acknowledged before the disk failed.
#[derive(Default)]
struct AcknowledgedWrites {
    rekeys: Vec<(TxId, AesKey)>,
    writes: Vec<(String, TxId)>,
}

async fn work(keys: &Keys, disk: &SimDisk, life: u64, answered: &mut AcknowledgedWrites) {
    let Ok(secrets) = keys.start(disk).await else { return };
    for number in 0..4 {
        let Some(rekeyed) = secrets.rekey().await else { break };
        answered.rekeys.push(rekeyed);
        let key = format!("{life}-{number}");
        let Ok(at) = secrets.write(&key).await else { break };
        answered.writes.push((key, at));
    }
    secrets.end().await;
}

/// Runs one service through several power losses. The error describes any acknowledged write that was lost.
async fn run_with_power_losses(seed: u64, ignored: Option<&'static str>) -> Result<AcknowledgedWrites, String> {
    let mut disk = new_disk();
    let keys = Keys::new();
    let mut answered = AcknowledgedWrites::default();
    for life in 0..4 {
        if let Some(what) = ignored {
            disk.ignore_syncs(what);
        }
        disk.fail_after(5 + (seed * 7919 + life * 104_729) % 120);
        work(&keys, &disk, life, &mut answered).await;
        let killed = (seed + life) % 3 == 1;
        disk = if killed { disk.restart() } else { disk.crash(seed * 31 + life) };
        check(&disk, &answered).map_err(|why| format!("seed {seed}, life {life}: {why}"))?;
    }
    Ok(answered)
}

fn check(disk: &SimDisk, answered: &AcknowledgedWrites) -> Result<(), String> {
    let keystore = keystore(disk).map_err(|why| why.to_string())?;
    let kept = keystore.ledger_secrets().map_err(|why| why.to_string())?;
    let opened = replication::open(options(disk), &kept.secrets, kept.next.as_slice());
    let opened = opened.map_err(|why| explain(&keystore, why).to_string())?;
    let secrets = opened.secrets();
    for (at, secret) in &answered.rekeys {
        if secrets.of_version(at.seqno + 1).is_none_or(|found| found.key() != secret) {
            return Err(format!("the secret behind {at} is lost"));
        }
    }
    for (key, at) in &answered.writes {
        if opened.state().get("test.private", key.as_bytes()).is_none_or(|found| found.written != *at) {
            return Err(format!("{key} at {at} is lost"));
        }
    }
    Ok(())
}

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

#[test]
fn acknowledged_rekeys_survive_power_loss() {
    let seeds: Vec<u64> = (0..60).step_by(one_in(4)).collect();
    let all = run(async {
        let mut all = AcknowledgedWrites::default();
        for &seed in &seeds {
            let answered = run_with_power_losses(seed, None).await.unwrap();
            all.rekeys.extend(answered.rekeys);
            all.writes.extend(answered.writes);
        }
        all
    });
    let enough = all.rekeys.len() > 3 * seeds.len() && all.writes.len() > 3 * seeds.len();
    assert!(enough, "{} rekeys, {} writes: the disks fail too early", all.rekeys.len(), all.writes.len());
}

/// If a secret were used before it is durable, it could be lost along with every transaction after the rekey.
#[test]
fn prepared_secret_is_synced_before_use() {
    for what in ["content of a replaced file", "name of a replaced file"] {
        let is_about_it = |why: String| why.contains("ledger_secrets.sealed");
        let noticed = (0..300).any(|seed| run(run_with_power_losses(seed, Some(what))).is_err_and(is_about_it));
        assert!(noticed, "nothing notices when this sync is left out: {what}");
    }
}

#[tokio::test]
async fn rekey_attempts_share_one_prepared_secret() {
    let disk = new_disk();
    let keys = Keys::new();
    let secrets = keys.start(&disk).await.unwrap();
    let before = disk.read(Path::new(FILE)).unwrap();
    let base = secrets.state();
    let first = secrets.for_decision(&base).unwrap();
    for _ in 0..100 {
        assert!(secrets.for_decision(&base).unwrap().next.key() == first.next.key());
    }
    assert_eq!(disk.read(Path::new(FILE)).unwrap(), before, "attempts write nothing");

    // Simulate a cancelled request by submitting the rekey without waiting for its outcome.
    drop(
        tokio::time::timeout(
            std::time::Duration::ZERO,
            secrets.replica.submit(rekey_transaction(&first, base.clone())),
        )
        .await,
    );
    secrets.write("k").await.unwrap();
    let seen = secrets.for_decision(&base).unwrap();
    let later = secrets.for_decision(&secrets.state()).unwrap();
    let placed = secrets.replica.secrets().contains(first.next.key());
    assert_eq!(placed, later.next.key() != first.next.key());
    assert!(seen.current.version() == 1, "what is decided on an older state is about the secret of then");
    // This rekey is based on the older state, so it can commit only if the first rekey did not.
    let outcome = secrets.replica.submit(rekey_transaction(&seen, base)).await;
    assert!(outcome.is_ok() != placed, "{outcome:?}");
    secrets.rekey().await.unwrap();
    secrets.end().await;
    let kept = keystore(&disk).unwrap().ledger_secrets().unwrap();
    assert!(kept.secrets.contains(first.next.key()) && kept.next.is_some());
}

/// The host has seen the shares of a transaction that was ordered, even if a change of primary then discarded it.
#[tokio::test]
async fn d64_ordered_secret_is_never_used_for_another_rekey() {
    let disk = new_disk();
    let secrets = Keys::new().start(&disk).await.unwrap();
    let base = secrets.state();
    let discarded = secrets.for_decision(&base).unwrap();
    discarded.next.spend();
    let outcome = secrets.replica.submit(rekey_transaction(&discarded, base.clone())).await;
    assert!(matches!(outcome, Err(SubmitError::InvalidRekey)), "{outcome:?}");

    let fresh = secrets.for_decision(&base).unwrap();
    assert!(fresh.next.key() != discarded.next.key() && !fresh.next.is_spent());
    secrets.replica.submit(rekey_transaction(&fresh, base)).await.unwrap();
    assert!(fresh.next.is_spent(), "ordering a transaction spends its secret");
    secrets.end().await;
}

/// If the disk is full when the next secret must be stored, no decision is made and nothing is lost.
#[tokio::test]
async fn secret_that_cannot_be_stored_is_not_used() {
    let disk = new_disk();
    let keys = Keys::new();
    let secrets = keys.start(&disk).await.unwrap();
    let (_, used) = secrets.rekey().await.unwrap();
    let base = secrets.state();
    disk.fail_after(0);
    assert!(secrets.for_decision(&base).is_err());
    secrets.end().await;
    let disk = disk.crash(3);
    let secrets = keys.start(&disk).await.unwrap();
    assert!(secrets.replica.secrets().contains(&used));
    secrets.end().await;
}

/// Simulates a host that replaces the ledger secrets file with a copy from a different point in time.
#[tokio::test]
async fn outdated_or_foreign_secrets_file_is_rejected_by_name() {
    let mut disk = new_disk();
    let keys = Keys::new();
    let mut files = Vec::new();
    for _ in 0..2 {
        let secrets = keys.start(&disk).await.unwrap();
        secrets.rekey().await.unwrap();
        files.push(disk.read(Path::new(FILE)).unwrap());
        secrets.rekey().await.unwrap();
        secrets.write("k").await.unwrap();
        files.push(disk.read(Path::new(FILE)).unwrap());
        secrets.end().await;
        disk = disk.restart();
    }
    let good = files.pop().unwrap();
    for (number, old) in files.into_iter().enumerate() {
        disk::write_atomically(&disk, Path::new(FILE), &old).unwrap();
        let why = keys.start(&disk).await.map(|_| ()).unwrap_err().to_string();
        let named = why.starts_with(FILE) && why.contains("does not match the ledger") && why.contains("seqno");
        assert!(named, "file {number}: {why}");
    }
    disk::write_atomically(&disk, Path::new(FILE), &good).unwrap();
    // Try another service's secrets, sealed with the same sealing key.
    let elsewhere = new_disk();
    let key = disk.read(Path::new("/node/ledger.state/sealing.key")).unwrap();
    disk::write_atomically(&elsewhere, Path::new("/node/ledger.state/sealing.key"), &key).unwrap();
    let other = Keys::new().start(&elsewhere).await.unwrap();
    other.rekey().await.unwrap();
    other.end().await;
    let foreign = elsewhere.read(Path::new(FILE)).unwrap();
    disk::write_atomically(&disk, Path::new(FILE), &foreign).unwrap();
    let why = keys.start(&disk).await.map(|_| ()).unwrap_err().to_string();
    assert!(why.contains("seqno 1:") && why.contains("ledger secrets"), "{why}");
    disk::write_atomically(&disk, Path::new(FILE), &good).unwrap();
    keys.start(&disk).await.unwrap().end().await;
}

#[test]
fn encryption_key_survives_restart() {
    let directory = tempfile::tempdir().unwrap();
    let keystore = || Arc::new(Keystore::open(Arc::new(disk::RealDisk), directory.path().to_owned()).unwrap());
    let before = EncryptionKey::default();
    before.persist_in(keystore()).unwrap();
    assert!(before.existing_pair().is_none());
    let public = before.pair().unwrap().public.clone();
    let after = EncryptionKey::default();
    after.persist_in(keystore()).unwrap();
    assert_eq!(after.existing_pair().unwrap().public, public);
}
