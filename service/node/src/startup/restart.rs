//! Restarts a service from its ledger. The restart uses a new ledger secret and a new view, and is recorded in the
//! ledger.

use std::sync::Arc;

use base64::prelude::*;
use crypto::{AesKey, Certificate};
use governance::{
    ServiceContext, effects,
    genesis::ResumeMode,
    resume::{self, CARRIED_SECRET_FIELD, RESUMES},
    service,
};
use handler::Table;
use kv::{State, Tx, UNIT_KEY};
use ledger::{
    secrets::{HistoricalSecret, LedgerSecrets, PreviousSecret, Secret},
    tables,
};
use protocol::{api::ServiceStatus, handover, nodes::NodeRecord};
use replication::{CommittedState, PendingTransaction, RestartRecorder, TermOpener};
use sandbox::Effect;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{
    ReadLedger, StartedNode,
    files::{self, absolute},
    recorded_service::{check_identity, check_not_handed_over, is_recovering, mode},
    recover::IntactServiceState,
    write,
};
use crate::{
    NodeError, Result, clock,
    cluster::directory::{self, NODES},
    config::{Config, CoseSignatures},
    info::NodeInfo,
    keys::{certificates, keystore::Identity, ledger_secrets::StoredSecrets},
    startup::{
        node_record,
        plan::{Plan, PreparedStartup},
    },
};

/// Restarts a service from its stored keys. `claims` are the claims for the ledger's COSE signatures.
pub(super) async fn start(
    mut plan: Plan<'_>,
    intact: IntactServiceState,
    claims: CoseSignatures,
    lock: disk::Lock,
    build_digest: JoinHandle<String>,
) -> Result<StartedNode> {
    let IntactServiceState { keystore, identity, ledger } = intact;
    plan.attest_again(&identity).await?;
    let committed = ledger.committed();
    let build_digest = build_digest.await.unwrap_or_default();
    let secrets = secrets(&ledger.secrets(), committed.state.tx_id().seqno + 1)?;
    let prepared = prepare(&plan, claims, identity, &committed, &secrets, build_digest)?;
    files::write_outputs(plan.config, &prepared.identity)?;
    write(&plan, prepared, ReadLedger::Opened(Box::new(ledger)), secrets, keystore, lock).await
}

/// Prepares the restart of a service whose ledger ends with the state `before`. `claims` are the claims for the
/// ledger's COSE signatures, and `secrets` must include the new ledger secret.
fn prepare(
    plan: &Plan<'_>,
    claims: CoseSignatures,
    mut identity: Identity,
    before: &CommittedState,
    secrets: &LedgerSecrets,
    build_digest: String,
) -> Result<PreparedStartup> {
    let config = plan.config;
    let state = &before.state;
    let last = before.state.tx_id();
    if config.new_service {
        return Err(NodeError::NotNew { state: absolute(&config.state_directory) });
    }
    if is_recovering(state)? {
        return Err(NodeError::UnfinishedRecovery);
    }
    check_not_handed_over(state)?;
    let mode = check_mode(state)?;
    // Take the service certificate from the ledger. The members may have renewed it since the keys were stored, or the
    // host may have restored an older keystore.
    identity.service_certificate = check_identity(state, &identity, &config.state_directory)?;
    renew_certificate(&mut identity, config, state, &plan.names, plan.now)?;
    let node = plan.describe(&identity, mode, build_digest, last);
    if plan.guest.is_some() && directory::records(state).nth(1).is_some() {
        // Another primary sends its new secret only to the nodes whose records have an encryption key.
        node.encryption_key.pair()?;
    }
    let tx = transaction(before, config, &identity, &node, &plan.names, secrets)?;
    tracing::info!(node = node.node_id, after = %last, "resuming the service");
    Ok(PreparedStartup {
        identity,
        is_stored: false,
        node,
        claims,
        transaction: Box::new(|_| Ok(PendingTransaction::new(tx, [0; 32]))),
    })
}

/// Reads the service's resume mode, and checks that the mode allows a restart from stored keys.
fn check_mode(state: &State) -> Result<ResumeMode> {
    match mode(state)? {
        ResumeMode::Recovery => Err(NodeError::Resume),
        mode @ (ResumeMode::Auto | ResumeMode::Witnessed) => Ok(mode),
    }
}

/// Returns the ledger secrets to use from now on: the secrets already in use, plus a new secret starting at seqno
/// `next`. A secret that an interrupted start prepared for the same seqno is dropped, because nothing durable is
/// encrypted with it.
pub(crate) fn secrets(used: &LedgerSecrets, next: u64) -> Result<LedgerSecrets> {
    let kept = used.iter().filter(|secret| secret.version() < next);
    let kept = kept.map(|secret| (secret.version(), secret.key().clone()));
    Ok(LedgerSecrets::from_keys(kept.chain([(next, AesKey::generate()?)]))?)
}

/// Issues new node certificates at startup, unless the existing certificates are still usable. New certificates use the
/// same key, the current names and the configured validity period, capped at the maximum that the members allow.
fn renew_certificate(identity: &mut Identity, config: &Config, state: &State, names: &[String], now: i64) -> Result {
    let validity = certificates::validity(config, state, now)?;
    let issued = certificates::endorse(identity, &identity.service_certificate, config, names, validity)?;
    identity.node_certificate =
        certificates::reusable_node_certificate(state, identity, &issued, now).unwrap_or(issued);
    let self_signed = certificates::self_signed(identity, config, names, &identity.node_certificate)?;
    let period = |certificate: &Certificate| (certificate.not_before(), certificate.not_after());
    let is_same = period(&identity.self_signed) == period(&self_signed);
    if !is_same || !identity.self_signed.has_same_owner(&self_signed)? {
        identity.self_signed = self_signed;
    }
    Ok(())
}

/// Builds the first transaction after a restart, which is encrypted with the new ledger secret. The transaction
/// contains the restart record, the members who must confirm the restart, the chain of ledger secrets, new recovery
/// shares, and the node's current addresses and certificate.
pub(crate) fn transaction(
    before: &CommittedState,
    config: &Config,
    identity: &Identity,
    node: &NodeInfo,
    names: &[String],
    secrets: &LedgerSecrets,
) -> Result<Tx> {
    let mut tx = Tx::new(before.state.clone());
    let latest = secrets.latest().ok_or(NodeError::NoSecret)?;
    let has_others = directory::others(&before.state, &node.node_id).next().is_some();
    let carried = match has_others {
        true => resume::encrypt_carried_secret(&mut tx, previous_of(secrets, latest)?, latest.key())?,
        false => None,
    };
    put_record(&mut tx, before, node, latest.version(), carried)?;
    put_chain(&mut tx, before, secrets)?;
    let id = node.node_id.as_bytes().to_vec();
    let mut info = node_record::node(config, identity, node, names)?;
    if !keep_node_data(&before.state, &node.node_id, &mut info) {
        node_record::check_data(config, &info)?;
    }
    NODES.put(&mut tx, &id, &info);
    tx.put(tables::NODES_ENDORSED_CERTIFICATES, id, identity.node_certificate.to_pem());
    if has_others {
        governance::send_to_nodes(&mut tx, latest.key())?;
    }
    issue_shares(&mut tx, latest, identity)?;
    Ok(tx)
}

/// Issues the recovery shares of a secret that encrypts the transaction which introduces it.
fn issue_shares(tx: &mut Tx, latest: &Secret, identity: &Identity) -> Result {
    if service::status(tx)? == ServiceStatus::Open {
        let share_seed = crypto::random_bytes()?;
        // The context requires a `next_secret`, but the value is a placeholder because this transaction does not rekey
        // the ledger.
        let context = ServiceContext {
            ledger_secret: latest,
            next_secret: latest.key(),
            share_seed: &share_seed,
            identity_endorsement: &[],
            issuer: identity,
            now: clock::now(),
        };
        effects::apply(tx, Effect::RefreshRecoveryShares, &context)?;
    }
    Ok(())
}

/// Copies the node data from the ledger into `info`, because the configuration provides only the initial node data.
/// Returns whether the ledger had any.
fn keep_node_data(state: &State, node_id: &str, info: &mut Value) -> bool {
    let stored = directory::record(state, node_id);
    let noted = stored.as_ref().and_then(|stored| NodeRecord::new(stored).node_data);
    let (Some(members), Some(data)) = (info.as_object_mut(), noted) else {
        return false;
    };
    members.insert("node_data".into(), data.clone());
    true
}

/// Writes the record of this service restart, which the members must confirm in some resume modes. `version` is the
/// first seqno that the new ledger secret encrypts. `carried` is that secret encrypted with the previous secret, for
/// nodes that have no encryption key with which to receive it.
fn put_record(tx: &mut Tx, before: &CommittedState, node: &NodeInfo, version: u64, carried: Option<String>) -> Result {
    let counter = tx.entries(RESUMES).len() as u64 + 1;
    let nonce = crypto::random_bytes::<32>()?;
    let mut record = json!({
        "counter": counter,
        "ledgerSecretVersion": version,
        "nonce": hex::encode(nonce),
        "previousRoot": hex::encode(before.root),
        "previousTransactionId": before.state.tx_id().to_string(),
        "quote": BASE64_STANDARD.encode(&node.quote.raw),
        "quoteFormat": node.quote.format,
    });
    if let (Some(carried), Some(members)) = (carried, record.as_object_mut()) {
        members.insert(CARRIED_SECRET_FIELD.into(), carried.into());
    }
    Table::<Value>::plain(RESUMES).put(tx, &counter.to_string(), &record);
    governance::custody::record_restart(tx, &nonce)?;
    if resume::mode::needs_confirmation(tx)? {
        let awaited = resume::begin(tx, counter)?;
        tracing::info!(awaited, "key releases and changes are blocked until the members confirm this restart");
    }
    Ok(())
}

/// Returns the ledger secret that precedes `next`.
fn previous_of<'a>(secrets: &'a LedgerSecrets, next: &Secret) -> Result<&'a Secret> {
    secrets.for_seqno(next.version().saturating_sub(1)).ok_or(NodeError::NoSecret)
}

/// Builds a new primary's first transaction, which records a restart of all nodes, introduces a ledger secret, or both.
pub(crate) struct GroupRestart {
    identity: Arc<Identity>,
    node: NodeInfo,
    stored: Arc<StoredSecrets>,
}

impl GroupRestart {
    pub(crate) fn new(identity: &Arc<Identity>, node: &NodeInfo, stored: &Arc<StoredSecrets>) -> Arc<Self> {
        Arc::new(Self { identity: identity.clone(), node: node.clone(), stored: stored.clone() })
    }

    fn open_term(
        &self,
        before: &CommittedState,
        used: &LedgerSecrets,
        is_restart: bool,
    ) -> Result<(PendingTransaction, LedgerSecrets)> {
        let secrets = secrets(used, before.state.tx_id().seqno + 1)?;
        let latest = secrets.latest().ok_or(NodeError::NoSecret)?;
        let mut tx = Tx::new(before.state.clone());
        if is_restart {
            put_record(&mut tx, before, &self.node, latest.version(), None)?;
            tracing::info!(node = self.node.node_id, after = %before.state.tx_id(), "resuming the service");
        } else {
            governance::custody::record_term(&mut tx, &crypto::random_bytes()?)?;
        }
        put_chain(&mut tx, before, &secrets)?;
        governance::send_to_nodes(&mut tx, latest.key())?;
        issue_shares(&mut tx, latest, &self.identity)?;
        self.stored.store_for_term(&secrets)?;
        Ok((PendingTransaction::new(tx, [0; 32]), secrets))
    }

    fn transaction(&self, before: &CommittedState, secrets: &LedgerSecrets) -> Result<PendingTransaction> {
        let seqno = before.state.tx_id().seqno + 1;
        let current = replication::current_secret(&before.state, secrets)?;
        let next = self.stored.next(|| secrets.clone())?;
        let mut tx = Tx::new(before.state.clone());
        let carried = resume::encrypt_carried_secret(&mut tx, current, next.key())?;
        put_record(&mut tx, before, &self.node, seqno + 1, carried)?;
        let context = ServiceContext {
            ledger_secret: current,
            next_secret: next.key(),
            share_seed: &crypto::random_bytes()?,
            identity_endorsement: &[],
            issuer: &*self.identity,
            now: clock::now(),
        };
        governance::rekey_at_restart(&mut tx, &context)?;
        tracing::info!(node = self.node.node_id, after = %before.state.tx_id(), "resuming the service");
        Ok(PendingTransaction::new(tx, [0; 32]).with_next_secret(next))
    }
}

impl RestartRecorder for GroupRestart {
    fn record(&self, before: &CommittedState, secrets: &LedgerSecrets) -> Result<PendingTransaction, String> {
        self.transaction(before, secrets).map_err(|why| why.to_string())
    }
}

impl TermOpener for GroupRestart {
    fn open(
        &self,
        before: &CommittedState,
        secrets: &LedgerSecrets,
        is_restart: bool,
    ) -> Result<Option<(PendingTransaction, LedgerSecrets)>, String> {
        // Older nodes may be unable to receive the secret.
        if replication::format_level(&before.state) < handover::LEVEL || handover::has_handed_over(&before.state) {
            return Ok(None);
        }
        self.open_term(before, secrets, is_restart).map(Some).map_err(|why| why.to_string())
    }
}

/// Records the previous ledger secret, encrypted with the new secret. As in a CCF recovery, the record sets both
/// `previous_ledger_secret` and `next_version`.
fn put_chain(tx: &mut Tx, before: &CommittedState, secrets: &LedgerSecrets) -> Result {
    let table = tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET;
    let new = secrets.latest().ok_or(NodeError::NoSecret)?;
    let previous = secrets.iter().filter(|secret| secret.version() < new.version()).last();
    let previous = previous.ok_or(NodeError::NoSecret)?;
    let stored = before.state.get(table, &UNIT_KEY).map(|stored| stored.written.seqno);
    let iv = crypto::random_bytes()?;
    let sealed = PreviousSecret::seal((previous.version(), previous.key()), new.key(), iv, stored)?;
    let chain = HistoricalSecret { next_version: Some(new.version()), previous_ledger_secret: Some(sealed) };
    tx.put(table, UNIT_KEY.to_vec(), chain.to_json()?);
    Ok(())
}
