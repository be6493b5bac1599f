//! Reads the service identity from the state, and verifies the service's ledger signatures.

use crypto::Certificate;
use kv::{State, TxId, UNIT_KEY, WriteSet};
use ledger::{
    LedgerError,
    signature::{NodeSignature, cose_bytes, verify_cose},
    tables,
};
use protocol::nodes::NodeRecord;
use serde::Deserialize;
use serde_json::Value;

use crate::{ReplicationError, Result};

/// The fields of [`tables::SERVICE_INFO`] that the commit path needs.
#[derive(Deserialize)]
pub(crate) struct ServiceInfo {
    cert: String,
    status: String,
    /// ID of the service's first transaction.
    current_service_create_txid: Option<String>,
}

impl ServiceInfo {
    /// Reads the service record from `state`, if it exists.
    pub(crate) fn from_state(state: &State) -> Result<Option<Self>, LedgerError> {
        state.get(tables::SERVICE_INFO, &UNIT_KEY).map(|stored| Self::from_json(&stored.value)).transpose()
    }

    /// Returns the service record in a transaction's writes, if there is one.
    pub(crate) fn in_writes(writes: &WriteSet) -> Result<Option<Self>, LedgerError> {
        let written = writes.get(tables::SERVICE_INFO, &UNIT_KEY).flatten();
        written.map(|json| Self::from_json(json)).transpose()
    }

    fn from_json(json: &[u8]) -> Result<Self, LedgerError> {
        serde_json::from_slice(json).map_err(|why| malformed(tables::SERVICE_INFO, why))
    }

    pub(crate) fn certificate(&self) -> Result<Certificate, LedgerError> {
        Certificate::from_pem(&self.cert).map_err(|why| malformed(tables::SERVICE_INFO, why))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.status == "Open"
    }

    fn is_recovering(&self) -> bool {
        ["Recovering", "WaitingForRecoveryShares"].contains(&self.status.as_str())
    }
}

/// Returns the first seqno of the disaster recovery that is in progress in `state`, if any.
pub(crate) fn recovery_start_seqno(state: &State) -> Result<Option<u64>, LedgerError> {
    let Some(stored) = state.get(tables::SERVICE_INFO, &UNIT_KEY) else {
        return Ok(None);
    };
    let service = ServiceInfo::from_json(&stored.value)?;
    if !service.is_recovering() {
        return Ok(None);
    }
    let created = service.current_service_create_txid.and_then(|created| created.parse::<TxId>().ok());
    Ok(Some(created.unwrap_or(stored.written).seqno))
}

/// Checks that `state`, which must end with a signature, belongs to the service with the `expected` certificate. An
/// empty state is accepted for any service.
pub(crate) fn check_identity(state: &State, expected: &Certificate) -> Result {
    let last = state.tx_id();
    let failed = |why: LedgerError| ReplicationError::ledger("chunk files", last.seqno, why);
    let Some(found) = ServiceInfo::from_state(state).map_err(failed)? else {
        return Ok(());
    };
    let id = |certificate: &Certificate| certificate.public_key().map(|key| key.id()).map_err(|why| failed(why.into()));
    let expected = id(expected)?;
    let found = id(&found.certificate().map_err(failed)?)?;
    if expected != found {
        return Err(ReplicationError::JoinsOtherService { expected, found });
    }
    check_signatures(state, last).map_err(failed)
}

/// Like [`check_identity`], but accepts no transactions without a service record.
pub(crate) fn check_signed_by(state: &State, expected: &Certificate) -> Result {
    let last = state.tx_id().seqno;
    if last > 0 && state.get(tables::SERVICE_INFO, &UNIT_KEY).is_none() {
        let why = malformed(tables::SERVICE_INFO, "there is no service");
        return Err(ReplicationError::ledger("chunk files", last, why));
    }
    check_identity(state, expected)
}

/// Verifies the service signature and the node signature in transaction `signed`, which must be the last signature
/// transaction in `state`. The node's certificate must be in `state`. The caller must already have checked the signed
/// Merkle root.
pub(crate) fn check_signatures(state: &State, signed: TxId) -> Result<(), LedgerError> {
    let written = |table: &'static str| match state.get(table, &UNIT_KEY) {
        Some(stored) if stored.written == signed => Ok(&stored.value),
        _ => Err(malformed(table, format_args!("transaction {signed} is not a signature"))),
    };
    let signature = NodeSignature::from_json(written(tables::SIGNATURES)?)?;
    if signature.tx_id() != signed {
        return Err(LedgerError::Differs {
            field: "transaction of the signature",
            expected: signed.to_string(),
            got: signature.tx_id().to_string(),
        });
    }
    signature.verify(&node_certificate(state, &signature)?.public_key()?)?;
    let service =
        ServiceInfo::from_state(state)?.ok_or_else(|| malformed(tables::SERVICE_INFO, "there is no service"))?;
    let cose = cose_bytes(written(tables::COSE_SIGNATURES)?)?;
    verify_cose(&cose, &service.certificate()?, &signature.root()?, signed)
}

/// Returns the ID of the node that produced the last signature in `state`, or `None` if there is no signature.
pub(crate) fn last_signer(state: &State) -> Option<String> {
    let stored = state.get(tables::SIGNATURES, &UNIT_KEY)?;
    // Parsing cannot fail, because the ledger has been verified. The empty fallback ID matches no node.
    Some(NodeSignature::from_json(&stored.value).map(|signature| signature.node).unwrap_or_default())
}

/// Returns whether `state` has a record for the node but no longer trusts it. Such a node receives no further ledger
/// secrets.
pub(crate) fn is_removed(state: &State, node_id: &str) -> bool {
    let record = state.get(tables::NODES_INFO, node_id.as_bytes());
    record.is_some_and(|record| {
        serde_json::from_slice::<Value>(&record.value).is_ok_and(|node| NodeRecord::new(&node).is_untrusted())
    })
}

/// Looks up the certificate of the node that produced `signature`.
pub(crate) fn node_certificate(state: &State, signature: &NodeSignature) -> Result<Certificate, LedgerError> {
    let stored = state.get(tables::NODES_ENDORSED_CERTIFICATES, signature.node.as_bytes());
    let missing = || malformed("node of the signature", "the ledger has no certificate for that node");
    Ok(Certificate::from_pem(&String::from_utf8_lossy(&stored.ok_or_else(missing)?.value))?)
}

fn malformed(field: &'static str, reason: impl std::fmt::Display) -> LedgerError {
    LedgerError::Malformed { field, reason: reason.to_string() }
}
