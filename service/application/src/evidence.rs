//! Storage of clean room evidence, that is, the hardware-signed attestation reports. The public key release and charge
//! records contain only a digest of the evidence.
//!
//! A contract's parties can read the evidence and pass it to an auditor, but it is never public. A key release requires
//! no proof of possession, so anyone with the evidence could replay the clean room's requests and exhaust its limits.
//! Evidence also identifies machines and their firmware.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crypto::{Digest, sha256};
use handler::{ApiError, Caller, Input, List, Output, Result, Table, to_js_text};
use kv::{Tx, lossy};
use protocol::{api::CleanRoomEvidence, codes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{
    attested::Caches,
    authorisation::authorise,
    records,
    terms::{self, effective_parties},
};

/// The evidence field that holds the hardware-signed report. The report differs for each clean room, whereas the
/// certificates in the other fields are often identical.
const REPORT_FIELD: &str = "evidence";

/// Minimum size, in bytes, at which a part of the evidence is deduplicated across a contract's evidence records.
const MIN_PART_BYTES: usize = 1024;

/// Maximum number of deduplicated parts per contract. Further parts are stored inline in each record.
const MAX_PARTS: usize = 256;

/// Maximum number of evidence records in each of a contract's queues. When this limit or the size limit is exceeded, the
/// oldest records are evicted, so a party that needs all evidence must export it regularly.
const MAX_STORED_RECORDS: usize = 1000;
const MAX_STORED_BYTES: usize = 4 << 20;

/// With nonces, every request has new evidence. Requests that clean rooms keep repeating therefore have a queue of their
/// own, in which they cannot evict the evidence of key releases.
#[derive(Debug, Clone, Copy)]
pub(crate) enum EvidenceQueue {
    /// Key releases, charges, and the start and end of a query or run.
    Releases,
    /// Consent checks, and requests to claim, join or give back a run.
    Routine,
}

/// An evidence digest, as it appears in key release and charge records.
#[derive(Debug, Serialize, JsonSchema)]
pub struct EvidenceDigest {
    digest: String,
}

/// Stored evidence. Parts shared with other records are in a separate table, and are referenced by digest.
#[derive(Debug, Serialize, Deserialize)]
struct EvidenceRecord {
    kind: String,
    attestation: Value,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    parts: BTreeMap<String, String>,
}

/// An entry in the queue that tracks the insertion order and size of evidence records for eviction.
#[derive(Debug, Serialize, Deserialize)]
struct EvictionEntry {
    digest: String,
    bytes: usize,
}

/// Spares each new clean room from reading the whole eviction queue.
#[derive(Debug, Default, Serialize, Deserialize)]
struct QueueSummary {
    /// The key of the next entry.
    next: u64,
    /// The size of all records in the queue, in bytes.
    total: usize,
}

/// Stores the evidence of a clean room that receives something under a contract, unless it is already stored. `digest`
/// is the evidence digest in the public record.
pub(crate) fn keep(tx: &mut Tx, contract: &str, queue: EvidenceQueue, digest: &Digest, caches: &Caches) -> Result {
    let table = queue.table(contract);
    if tx.has(&EvidenceQueue::Releases.table(contract), digest) || tx.has(&table, digest) {
        return Ok(());
    }
    // The evidence document is missing from this node's cache if another node verified it. In that case it is stored
    // during a later request or session that this node verifies.
    let Some(evidence) = caches.documents.get(digest) else {
        return Ok(());
    };
    let CleanRoomEvidence { kind, mut attestation } = Arc::unwrap_or_clone(evidence);
    let parts = attestation.as_object_mut().map(|members| store_parts(tx, contract, members)).unwrap_or_default();
    let record = to_js_text(&json!(EvidenceRecord { kind, attestation, parts }));
    enqueue_and_evict(tx, contract, queue, digest, record.len())?;
    tx.put(&table, digest.to_vec(), record);
    Ok(())
}

/// Moves large evidence fields to the table of shared parts, and returns their digests keyed by field name.
fn store_parts(tx: &mut Tx, contract: &str, members: &mut Map<String, Value>) -> BTreeMap<String, String> {
    let table = parts_table(contract);
    let mut known = tx.len(&table);
    let mut parts = BTreeMap::new();
    let shared = members.iter().filter(|(name, _)| *name != REPORT_FIELD);
    let texts: Vec<(String, String)> = shared.map(|(name, part)| (name.clone(), to_js_text(part))).collect();
    for (name, text) in texts.into_iter().filter(|(_, text)| text.len() >= MIN_PART_BYTES) {
        let digest = sha256(text.as_bytes());
        if !tx.has(&table, &digest) {
            if known == MAX_PARTS {
                continue;
            }
            known += 1;
            tx.put(&table, digest.to_vec(), text);
        }
        members.remove(&name);
        parts.insert(name, hex::encode(digest));
    }
    parts
}

/// Appends a record to the eviction queue, and evicts the oldest records while the limits are exceeded.
fn enqueue_and_evict(tx: &mut Tx, contract: &str, queue: EvidenceQueue, digest: &Digest, bytes: usize) -> Result {
    let order = queue.order_table(contract);
    let QueueSummary { next, total } = QueueSummary::read(tx, contract, queue)?;
    let mut total = total.saturating_add(bytes);
    while (tx.len(&order.name) >= MAX_STORED_RECORDS || total > MAX_STORED_BYTES)
        && let Some(key) = tx.keys_after(&order.name, None, 1).pop()
    {
        let place = order.parse(&tx.get(&order.name, &key).unwrap_or_default())?;
        total = total.saturating_sub(place.bytes);
        let evicted = hex::decode(&place.digest).map_err(|why| order.invalid(why))?;
        tx.remove(&queue.table(contract), evicted);
        order.remove(tx, &key);
    }
    let digest = hex::encode(digest);
    order.put(tx, &next.to_be_bytes(), &EvictionEntry { digest, bytes });
    queue.summary_table().put(tx, contract, &QueueSummary { next: next + 1, total });
    Ok(())
}

impl QueueSummary {
    fn read(tx: &mut Tx, contract: &str, queue: EvidenceQueue) -> Result<Self> {
        let order = queue.order_table(contract);
        if let Some(stored) = queue.summary_table().get(tx, contract)? {
            // An older node appends to the queue without updating the summary.
            let last = stored.next.saturating_sub(1).to_be_bytes();
            if tx.keys_after(&order.name, Some(&last), 1).is_empty() {
                return Ok(stored);
            }
        }
        let mut summary = Self::default();
        for (key, place) in tx.entries(&order.name) {
            let key = key.as_ref().try_into().map_err(|why| order.invalid(why))?;
            summary.next = u64::from_be_bytes(key) + 1;
            summary.total = summary.total.saturating_add(order.parse(&place)?.bytes);
        }
        Ok(summary)
    }
}

/// `GET /app/contracts/{contractId}/evidence`: lists the digests of the stored evidence. Only the contract's parties
/// can call it.
///
/// # Errors
/// Any error from [`authorise`]; 403 `NotParty`.
pub fn list_evidence(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<EvidenceDigest>>> {
    let contract = input.param("contractId");
    require_party(tx, caller, contract)?;
    let stored = EvidenceQueue::ALL.into_iter().flat_map(|queue| tx.entries(&queue.table(contract)));
    let digests: BTreeSet<String> = stored.map(|(key, _)| hex::encode(key)).collect();
    Output::from_body(&List { value: digests.into_iter().map(|digest| EvidenceDigest { digest }).collect() })
}

/// `GET /app/contracts/{contractId}/evidence/{digest}`: returns a clean room's evidence. Only the contract's parties
/// can call it.
///
/// # Errors
/// Any error from [`authorise`]; 403 `NotParty`; 404 `EvidenceNotFound`; 500 if a record is invalid.
pub fn get_evidence(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<CleanRoomEvidence>> {
    let contract = input.param("contractId");
    require_party(tx, caller, contract)?;
    let digest = input.param("digest");
    let key = hex::decode(digest).unwrap_or_default();
    let tables = EvidenceQueue::ALL.map(|queue| queue.table(contract));
    let Some((table, record)) = tables.iter().find_map(|table| Some((table, tx.get(table, &key)?))) else {
        let message = format!("Contract '{contract}' has no evidence with digest '{}'.", lossy(digest.as_bytes()));
        return Err(ApiError::not_found(codes::EVIDENCE_NOT_FOUND, message));
    };
    let invalid = |why: serde_json::Error| records::invalid_record(table, why);
    let record: EvidenceRecord = serde_json::from_slice(&record).map_err(invalid)?;
    let EvidenceRecord { kind, mut attestation, parts } = record;
    for (name, digest) in parts {
        let part = tx.get(&parts_table(contract), &hex::decode(digest).unwrap_or_default());
        let part = serde_json::from_slice(&part.unwrap_or_default()).map_err(invalid)?;
        if let Some(members) = attestation.as_object_mut() {
            members.insert(name, part);
        }
    }
    Output::from_body(&CleanRoomEvidence { kind, attestation })
}

fn require_party(tx: &mut Tx, caller: &Caller, contract: &str) -> Result {
    authorise(tx, caller)?;
    let terms = terms::read_terms(tx, contract)?;
    if effective_parties(tx, &terms)?.contains(&caller.id) {
        return Ok(());
    }
    Err(terms::not_party(&caller.id, contract, "read clean room evidence"))
}

impl EvidenceQueue {
    const ALL: [Self; 2] = [Self::Releases, Self::Routine];

    fn prefix(self) -> &'static str {
        match self {
            Self::Releases => "evidence",
            Self::Routine => "routine_evidence",
        }
    }

    fn table(self, contract: &str) -> String {
        format!("{}-{contract}", self.prefix())
    }

    fn order_table(self, contract: &str) -> Table<EvictionEntry, String> {
        Table::new(format!("{}_order-{contract}", self.prefix()))
    }

    /// Returns the private table that maps a contract ID to its [`QueueSummary`].
    fn summary_table(self) -> Table<QueueSummary, String> {
        Table::new(format!("{}_queues", self.prefix()))
    }
}

fn parts_table(contract: &str) -> String {
    format!("evidence_parts-{contract}")
}

#[cfg(test)]
mod tests;
