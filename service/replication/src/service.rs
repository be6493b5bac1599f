//! The service that a state names, and its signature.

use crypto::Certificate;
use kv::{State, TxId, UNIT_KEY, WriteSet};
use ledger::{
    LedgerError,
    signature::{NodeSignature, cose_bytes, verify_cose},
    tables,
};
use serde::Deserialize;

use crate::{ReplicationError, Result};

/// The parts of [`tables::SERVICE_INFO`] that the commit path needs.
#[derive(Deserialize)]
pub(crate) struct ServiceInfo {
    cert: String,
    status: String,
    /// The first transaction of the service.
    current_service_create_txid: Option<String>,
}

impl ServiceInfo {
    /// Returns the service in a state, if there is one.
    pub(crate) fn of(state: &State) -> Result<Option<Self>, LedgerError> {
        state
            .get(tables::SERVICE_INFO, &UNIT_KEY)
            .map(|stored| Self::from_json(&stored.value))
            .transpose()
    }

    /// Returns the service that a transaction writes, if it does.
    pub(crate) fn in_writes(writes: &WriteSet) -> Result<Option<Self>, LedgerError> {
        let written = writes.get(tables::SERVICE_INFO, &UNIT_KEY).flatten();
        written.map(|json| Self::from_json(json)).transpose()
    }

    fn from_json(json: &[u8]) -> Result<Self, LedgerError> {
        serde_json::from_slice(json).map_err(|why| malformed(tables::SERVICE_INFO, why))
    }

    /// Returns the certificate of the service.
    pub(crate) fn certificate(&self) -> Result<Certificate, LedgerError> {
        Certificate::from_pem(&self.cert).map_err(|why| malformed(tables::SERVICE_INFO, why))
    }

    /// Returns whether the service is open.
    pub(crate) fn is_open(&self) -> bool {
        self.status == "Open"
    }

    fn is_recovering(&self) -> bool {
        ["Recovering", "WaitingForRecoveryShares"].contains(&self.status.as_str())
    }
}

/// Returns the first seqno of the recovery that is in progress in a state; `None` if there is none.
pub(crate) fn recovers_since(state: &State) -> Option<u64> {
    let written = state.get(tables::SERVICE_INFO, &UNIT_KEY)?.written.seqno;
    let service = ServiceInfo::of(state).ok()?.filter(ServiceInfo::is_recovering)?;
    let created = service
        .current_service_create_txid
        .and_then(|created| created.parse::<TxId>().ok());
    Some(created.map_or(written, |created| created.seqno))
}

/// Checks that a state, which ends with a signature, is that of the service with this certificate. An empty state belongs
/// to any service.
pub(crate) fn check_identity(state: &State, expected: &Certificate) -> Result {
    let last = state.tx_id();
    let failed = |why: LedgerError| ReplicationError::ledger("chunk files", last.seqno, why);
    let Some(found) = ServiceInfo::of(state).map_err(failed)? else {
        return Ok(());
    };
    let id = |certificate: &Certificate| {
        certificate
            .public_key()
            .map(|key| key.id())
            .map_err(|why| failed(why.into()))
    };
    let expected = id(expected)?;
    let found = id(&found.certificate().map_err(failed)?)?;
    if expected != found {
        return Err(ReplicationError::JoinsOtherService { expected, found });
    }
    check_signatures(state, last).map_err(failed)
}

/// Verifies the signatures in transaction `signed`, the last signature in a state: that of the service, and that of a
/// node whose certificate is in the state. The caller has compared the signed root.
pub(crate) fn check_signatures(state: &State, signed: TxId) -> Result<(), LedgerError> {
    let written = |table: &'static str| match state.get(table, &UNIT_KEY) {
        Some(stored) if stored.written == signed => Ok(&stored.value),
        _ => Err(malformed(
            table,
            format_args!("transaction {signed} is not a signature"),
        )),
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
    let service = ServiceInfo::of(state)?.ok_or_else(|| malformed(tables::SERVICE_INFO, "there is no service"))?;
    let cose = cose_bytes(written(tables::COSE_SIGNATURES)?)?;
    verify_cose(&cose, &service.certificate()?, &signature.root()?, signed)
}

/// Returns the id of the node that made the last signature in a state; `None` if there is none.
pub(crate) fn last_signer(state: &State) -> Option<String> {
    let stored = state.get(tables::SIGNATURES, &UNIT_KEY)?;
    // The ledger was verified, so this does not fail. An empty id is that of no node.
    Some(
        NodeSignature::from_json(&stored.value)
            .map(|signature| signature.node)
            .unwrap_or_default(),
    )
}

/// Returns whether a state has a record of a node, and does not trust it any more. Such a node gets no further ledger secret.
pub(crate) fn is_removed(state: &State, node_id: &str) -> bool {
    #[derive(Deserialize)]
    struct NodeRecord {
        status: String,
    }
    let record = state.get(tables::NODES_INFO, node_id.as_bytes());
    record.is_some_and(|record| {
        serde_json::from_slice::<NodeRecord>(&record.value).is_ok_and(|node| node.status != "Trusted")
    })
}

/// Returns the certificate of the node that made a signature.
pub(crate) fn node_certificate(state: &State, signature: &NodeSignature) -> Result<Certificate, LedgerError> {
    let stored = state.get(tables::NODES_ENDORSED_CERTIFICATES, signature.node.as_bytes());
    let missing = || malformed("node of the signature", "the ledger has no certificate for that node");
    Ok(Certificate::from_pem(&String::from_utf8_lossy(
        &stored.ok_or_else(missing)?.value,
    ))?)
}

fn malformed(field: &'static str, reason: impl std::fmt::Display) -> LedgerError {
    LedgerError::Malformed {
        field,
        reason: reason.to_string(),
    }
}
