//! Keeps a constitution from giving a bound service key, a certificate or a ledger secret to another program (D80).
//!
//! A node record is created only for evidence that matches the key's origin. Keys, ledger secrets and access to the other
//! nodes all follow these records, so a constitution can decide a node's status, but can neither add a record nor change
//! the keys in one.

use crypto::{Certificate, issue};
use kv::Tx;
use ledger::tables;
use protocol::{
    custody::{self, AttestedOrigin},
    tables::ORIGINS,
};
use sandbox::TableWrite;
use serde_json::{Map, Value};

use crate::{
    GovernanceError, Result, service,
    stored::{NODES, SERVICE},
};

/// The fields of a node's record that the members decide.
pub(crate) const DECIDED_NODE_FIELDS: [&str; 3] = ["status", "node_data", "ledger_secret_seqno"];
/// The fields of the service's record that the members decide. [`service::check`] keeps the certificate's key.
const DECIDED_SERVICE_FIELDS: [&str; 2] = ["cert", "service_data"];

/// Returns the ID of the key in a PEM service certificate.
pub(crate) fn key_id(certificate: &str) -> Result<String> {
    let key = Certificate::from_pem(certificate).and_then(|certificate| certificate.public_key());
    key.map(|key| key.id()).map_err(|why| SERVICE.invalid(why))
}

/// Returns the ID of the current service key.
pub fn current_key(tx: &mut Tx) -> Result<String> {
    key_id(&service::record(tx)?.cert)
}

/// Returns the origin of the current service key, if it has one.
pub fn origin(tx: &mut Tx) -> Result<Option<AttestedOrigin>> {
    if tx.is_empty(ORIGINS) {
        return Ok(None);
    }
    let key = current_key(tx)?;
    Ok(custody::origin_of(tx, &key)?)
}

/// Returns whether the current service key is bound to a program.
pub fn is_bound(tx: &mut Tx) -> Result<bool> {
    Ok(origin(tx)?.is_some_and(|attested| attested.origin.binding.is_some()))
}

/// Checks the writes of a constitution's `apply` before they are added to `tx`.
pub(crate) fn check_writes(tx: &mut Tx, writes: &[TableWrite]) -> Result {
    const HISTORY: &str = "rewrite the history of the service's identity";
    if !is_bound(tx)? {
        return Ok(());
    }
    for TableWrite { table, key, value } in writes {
        let (decided, refusal) = match table.as_str() {
            tables::NODES_INFO if value.is_some() => {
                (&DECIDED_NODE_FIELDS[..], "add a node or change its keys, addresses or evidence")
            }
            tables::SERVICE_INFO => (&DECIDED_SERVICE_FIELDS[..], HISTORY),
            tables::SERVICE_PREVIOUS_SERVICE_IDENTITY => return Err(GovernanceError::BoundKey(HISTORY)),
            _ => continue,
        };
        let before = tx.get(table, key).and_then(|record| without(&record, decided));
        if before.is_none() || before != value.as_ref().and_then(|record| without(record, decided)) {
            return Err(GovernanceError::BoundKey(refusal));
        }
    }
    Ok(())
}

/// Returns a record without the given fields, or `None` if it is not an unambiguous JSON object.
fn without(record: &[u8], fields: &[&str]) -> Option<Map<String, Value>> {
    let Value::Object(mut record) = handler::from_unique_json(record).ok()? else {
        return None;
    };
    record.retain(|name, _| !fields.contains(&name.as_str()));
    Some(record)
}

/// Checks that a constitution's signing request is for the key of a recorded node.
pub(crate) fn check_certificate_request(tx: &mut Tx, request: &str) -> Result {
    if !is_bound(tx)? || issue::requested_key(request).is_ok_and(|key| NODES.has(tx, &key.id())) {
        return Ok(());
    }
    Err(GovernanceError::BoundKey("certify a key that no attested node holds"))
}
