//! Ledger rekeying, as in CCF. After a rekey, the ledger is encrypted with a new secret, starting with the next
//! transaction.
//!
//! The rekey transaction is still encrypted with the old secret, and contains the old secret encrypted with the new
//! secret. Anyone who holds only the old secret, such as a removed member, therefore cannot read later transactions,
//! while a holder of the new secret can decrypt the whole ledger.

use base64::prelude::*;
use crypto::{AesKey, hmac_sha256};
use kv::{Tx, UNIT_KEY};
use ledger::{
    secrets::{HistoricalSecret, PreviousSecret},
    tables,
};
use protocol::{
    api::ServiceStatus,
    nodes::{NodeRecord, NodeStatus},
};
use serde_json::{Map, Value, json};

use crate::{
    GovernanceError, NodeEffect, Result, ServiceContext, nodes,
    recovery_shares::issue,
    secret_chain::{HISTORICAL, is_rekeyed, last_rekey},
    service,
    stored::Table,
};

/// Label used to derive the IV for encrypting the previous ledger secret.
const IV_LABEL: &[u8] = b"previous ledger secret";

/// Switches the ledger to the next secret. A second rekey in the same transaction has no effect.
///
/// The record omits the new secret's version, which then defaults to the seqno after the record's own. This
/// transaction's seqno therefore does not need to be known yet.
pub(crate) fn rekey(tx: &mut Tx, context: &ServiceContext<'_>) -> Result<Vec<NodeEffect>> {
    let status = service::status(tx)?;
    if status != ServiceStatus::Open {
        return Err(GovernanceError::Status {
            status: format!("{status:?}"),
            why: "the ledger can be rekeyed only while the service is open",
        });
    }
    if is_rekeyed(tx) {
        return Ok(Vec::new());
    }
    write_chain_record(tx, context)?;
    issue(tx, context)?;
    Ok(vec![NodeEffect::Rekey(context.next_secret.clone())])
}

/// Switches to the next ledger secret in the transaction that records a restart, regardless of the service status.
///
/// # Errors
/// Fails if a stored record is invalid or the recovery shares cannot be issued.
pub fn rekey_at_restart(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    write_chain_record(tx, context)?;
    if service::status(tx)? == ServiceStatus::Open {
        issue(tx, context)?;
    }
    Ok(())
}

fn write_chain_record(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    let previous = context.ledger_secret;
    let next = context.next_secret;
    let stored = last_rekey(tx);
    let sealed = PreviousSecret::seal((previous.version(), previous.key()), next, iv(context), stored)?;
    let record = HistoricalSecret { next_version: None, previous_ledger_secret: Some(sealed) };
    tx.put(HISTORICAL, UNIT_KEY.to_vec(), record.to_json()?);
    send_to_nodes(tx, next)
}

/// Derives the IV for encrypting the previous secret. Each execution attempt has a fresh seed, so a key is never used
/// twice with the same IV.
fn iv(context: &ServiceContext<'_>) -> [u8; 12] {
    let digest = hmac_sha256(context.share_seed, IV_LABEL);
    digest.first_chunk().copied().unwrap_or_default()
}

/// Stores the next ledger secret for each trusted node, encrypted with that node's key. Nodes without an encryption key
/// are skipped.
pub fn send_to_nodes(tx: &mut Tx, secret: &AesKey) -> Result {
    let mut sent = Map::new();
    for (id, info) in nodes::with_status(tx, NodeStatus::Trusted)? {
        let Some(key) = NodeRecord::new(&info).encryption_key.and_then(Value::as_str) else {
            continue;
        };
        let encrypted = crypto::wrap::rsa_oaep_encrypt(key, secret.as_bytes())
            .map_err(|why| GovernanceError::Shares(format!("encryption key of node n[{id}]: {why}")))?;
        sent.insert(id, json!([{ "encrypted_secret": BASE64_STANDARD.encode(encrypted), "version": null }]));
    }
    if !sent.is_empty() {
        Table::sorted(tables::ENCRYPTED_LEDGER_SECRETS).put_single(tx, &sent);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
