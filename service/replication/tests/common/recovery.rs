//! The transactions that a node commits to open and recover a service, simplified to need no members or recovery
//! shares.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{AesKey, Certificate, PublicKey, cose::endorse_identity};
use disk::Disk;
use kv::{State, Tx, TxId, UNIT_KEY};
use ledger::{
    secrets::{HistoricalSecret, LedgerSecrets, Secret},
    signature::NodeSignature,
    tables,
};
use replication::{DiscardedTail, PendingTransaction, Replica, ReplicationError, SubmitError, recover};
use serde_json::{Value, json};

use super::{Keys, put_record};

fn value(state: &State, table: &str) -> Option<Value> {
    state.get(table, &UNIT_KEY).map(|stored| serde_json::from_slice(&stored.value).unwrap())
}

fn text(json: &Value, member: &str) -> String {
    json[member].as_str().unwrap().to_owned()
}

/// A recovered ledger whose new service has not yet restored the private tables.
pub(crate) struct RecoveryInProgress {
    pub(crate) replica: Replica,
    /// The previous service's last transaction.
    pub(crate) last: TxId,
    pub(crate) discarded: Option<DiscardedTail>,
}

impl Keys {
    /// Returns fresh keys for a successor service with the same storage settings.
    pub(crate) fn successor(&self) -> Self {
        let segment_bytes = self.segment_bytes;
        let snapshots = self.snapshots;
        let background = self.background;
        Self { segment_bytes, snapshots, background, ..Self::new() }
    }

    fn info(&self, status: &str, created: TxId) -> String {
        let certificate = self.service_certificate.to_pem();
        json!({"cert": certificate, "status": status, "current_service_create_txid": created.to_string()}).to_string()
    }

    /// Opens a new service, which endorses its own identity and starts the ledger secret chain.
    pub(crate) async fn open_service(&self, replica: &Replica) -> TxId {
        let mut tx = Tx::new(replica.committed().state.clone());
        let created = TxId::new(2, 1);
        tx.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), self.info("Open", created));
        if !tx.has(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY) {
            tx.put(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, UNIT_KEY.to_vec(), r#"{"next_version":1}"#);
        }
        let key = self.signer().service_key;
        let endorsement = endorse_identity(&key, key.public(), 1_700_000_000, &created.to_string(), None).unwrap();
        let link = json!({
            "endorsement": STANDARD.encode(endorsement),
            "endorsement_epoch_begin": created.to_string(),
            "endorsing_key": STANDARD.encode(key.public().spki_der()),
        });
        tx.put(tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, UNIT_KEY.to_vec(), link.to_string());
        replica.submit(PendingTransaction::new(tx, [0; 32]).with_chunk_after()).await.unwrap()
    }

    /// Recovers the ledger in `directory`, up to and including the new service's first transaction.
    pub(crate) async fn recover(
        &mut self,
        disk: Arc<dyn Disk>,
        directory: &str,
        chunk_size: u64,
        previous: Option<&Certificate>,
    ) -> Result<RecoveryInProgress, ReplicationError> {
        let recovered = recover(self.options(disk, directory, chunk_size), previous)?;
        let last = recovered.last();
        let last_view = recovered.last_view();
        let discarded = recovered.discarded().cloned();
        self.secrets = LedgerSecrets::from_keys([(last.seqno + 1, AesKey::generate().unwrap())]).unwrap();
        let replica = recovered.start(self.secrets.clone(), self.signer()).await?;
        assert_eq!(replica.view(), last_view + 2);
        let mut tx = Tx::new(replica.committed().state.clone());
        self.create(&mut tx, TxId::new(replica.view(), last.seqno + 1));
        match replica.submit(PendingTransaction::new(tx, [0; 32])).await {
            Ok(_) => Ok(RecoveryInProgress { replica, last, discarded }),
            Err(SubmitError::Stopping) => Err(ReplicationError::Raft(replica.stopped().await.unwrap_err())),
            Err(why) => Err(ReplicationError::Raft(why.to_string())),
        }
    }

    /// Writes a recovery's first transaction, which installs the new service identity and makes this node the only
    /// node.
    fn create(&self, tx: &mut Tx, created: TxId) {
        for (node, _) in tx.entries(tables::NODES_INFO) {
            tx.remove(tables::NODES_INFO, node.clone());
            tx.remove(tables::NODES_ENDORSED_CERTIFICATES, node);
        }
        let signed = tx.get(tables::SIGNATURES, &UNIT_KEY).unwrap();
        let root = NodeSignature::from_json(&signed).unwrap().root;
        tx.put(tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT, UNIT_KEY.to_vec(), format!("\"{root}\""));
        self.write_genesis(tx);
        tx.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), self.info("Recovering", created));
    }

    /// Restores the private tables using the previous service's latest ledger secret, and opens the new service.
    pub(crate) async fn complete(&mut self, replica: &Replica, latest: &AesKey) -> Result<TxId, String> {
        let private = replica.read_private(latest.clone(), &|_| {}).map_err(|why| why.to_string())?;
        self.secrets = private.secrets().clone();
        replica.adopt_private(private).await.map_err(|why| why.to_string())?;
        let state = replica.committed().state.clone();
        let created = text(&value(&state, tables::SERVICE_INFO).unwrap(), "current_service_create_txid");
        let created: TxId = created.parse().unwrap();
        let mut tx = Tx::new(state.clone());
        tx.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), self.info("Open", created));
        let previous = self.secrets.for_seqno(created.seqno - 1).unwrap();
        put_record(&mut tx, previous, self.secrets.latest().unwrap().key(), Some(created.seqno));
        self.endorse_previous_identity(&mut tx, &state, created);
        self.prepared_secret = Some(AesKey::generate().unwrap());
        let transaction = PendingTransaction::new(tx, [0; 32]).with_chunk_after().with_snapshot();
        replica.submit(transaction).await.map_err(|why| why.to_string())
    }

    /// Endorses the previous service identity, which is the identity that signed the last endorsement.
    fn endorse_previous_identity(&self, tx: &mut Tx, state: &State, created: TxId) {
        let table = tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT;
        let Some(link) = value(state, table) else { return };
        let earlier = PublicKey::from_spki_der(&STANDARD.decode(text(&link, "endorsing_key")).unwrap()).unwrap();
        let begin = match link.get("endorsement_epoch_end") {
            None => text(&link, "endorsement_epoch_begin"),
            Some(end) => {
                let end: TxId = end.as_str().unwrap().parse().unwrap();
                TxId::new(end.view + 2, end.seqno + 1).to_string()
            }
        };
        let end = TxId::new(created.view - 2, created.seqno - 1).to_string();
        let root = value(state, tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT).unwrap();
        let root = hex::decode(root.as_str().unwrap()).unwrap().try_into().unwrap();
        let key = self.signer().service_key;
        let endorsement = endorse_identity(&key, &earlier, 1_700_000_000, &begin, Some((&end, &root))).unwrap();
        let link = json!({
            "endorsement": STANDARD.encode(endorsement),
            "endorsement_epoch_begin": begin,
            "endorsement_epoch_end": end,
            "endorsing_key": STANDARD.encode(key.public().spki_der()),
            "previous_version": state.get(table, &UNIT_KEY).unwrap().written.seqno,
        });
        tx.put(table, UNIT_KEY.to_vec(), link.to_string());
    }
}

/// Returns the latest ledger secret, which is the secret that the recovery shares would reconstruct.
pub(crate) fn latest(secrets: &LedgerSecrets) -> AesKey {
    secrets.latest().map(Secret::key).unwrap().clone()
}

/// Returns the last record in the ledger secret chain.
pub(crate) fn last_record(state: &State) -> HistoricalSecret {
    let stored = state.get(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY).unwrap();
    HistoricalSecret::from_json(&stored.value).unwrap()
}
