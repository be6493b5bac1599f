//! Evidence of clean rooms: what the processor has signed. The public records of releases and charges have only its digest.
//!
//! The parties of a contract read it, and can hand it to an auditor. It is never public: a release asks for no proof of possession, so
//! anybody with the evidence could repeat requests of the clean room and use up limits; and it names machines and their firmware.

use std::{collections::BTreeMap, sync::Arc};

use crypto::{Digest, sha256};
use handler::{ApiError, Caller, Input, List, Output, Result, to_js_text};
use kv::Tx;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

pub use crate::attested::raw_evidence::Evidence;
use crate::{
    attested::Caches,
    authorisation::authorise,
    records::{self, lossy},
    terms::{self, deciders},
};

/// Member of evidence that has what the processor has signed. It differs for each clean room; certificates are often the same.
const SIGNED: &str = "evidence";

/// Shortest part that is kept once for all evidence of a contract.
const MIN_PART_BYTES: usize = 1024;

/// Parts that are kept once. Of more, each record has its own.
const MAX_PARTS: usize = 256;

/// Most records of a contract, and their size. The earliest are removed first; a party that exports them regularly has all.
const MAX_KEPT: usize = 1000;
const MAX_KEPT_BYTES: usize = 4 << 20;

/// An evidence digest, as it appears in key release and charge records.
#[derive(Debug, Serialize, JsonSchema)]
pub struct EvidenceDigest {
    digest: String,
}

/// A stored record. Parts that others have as well are in a table of their own, by their digests.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    kind: String,
    attestation: Value,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    parts: BTreeMap<String, String>,
}

/// The order in which records were added.
#[derive(Debug, Serialize, Deserialize)]
struct Place {
    digest: String,
    bytes: usize,
}

/// Keeps the evidence of a clean room that gets something of a contract, unless it is known. `digest` is that of the public record.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn keep(tx: &mut Tx, contract: &str, digest: &Digest, caches: &Caches) -> Result {
    let table = table(contract);
    if tx.has(&table, digest) {
        return Ok(());
    }
    // Another node may have verified it. Then its next request, or that of the next session, is here.
    let Some(evidence) = caches.documents.get(digest) else {
        return Ok(());
    };
    let Evidence { kind, mut attestation } = Arc::unwrap_or_clone(evidence);
    let parts = attestation
        .as_object_mut()
        .map(|members| store_parts(tx, contract, members))
        .unwrap_or_default();
    let record = to_js_text(&json!(Record {
        kind,
        attestation,
        parts
    }));
    note(tx, contract, digest, record.len())?;
    tx.put(&table, digest.to_vec(), record);
    Ok(())
}

/// Moves long parts to their table, and returns their digests by the names of the members.
fn store_parts(tx: &mut Tx, contract: &str, members: &mut Map<String, Value>) -> BTreeMap<String, String> {
    let table = parts_table(contract);
    let mut known = tx.entries(&table).len();
    let mut parts = BTreeMap::new();
    let shared = members.iter().filter(|(name, _)| *name != SIGNED);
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

/// Adds a record to the order, and removes the earliest ones if there are too many.
fn note(tx: &mut Tx, contract: &str, digest: &Digest, bytes: usize) -> Result {
    let order = order_table(contract);
    let mut places = Vec::new();
    for (key, place) in tx.entries(&order) {
        let place: Place = serde_json::from_slice(&place).map_err(|why| records::invalid_record(&order, why))?;
        places.push((key, place));
    }
    places.sort_by(|(one, _), (other, _)| one.cmp(other));
    let last = places.last().and_then(|(key, _)| key.as_ref().try_into().ok());
    let next = last.map_or(0, |key| u64::from_be_bytes(key) + 1);
    let mut count = places.len() + 1;
    let mut total = places
        .iter()
        .fold(bytes, |sum, (_, place)| sum.saturating_add(place.bytes));
    for (key, place) in places {
        if count <= MAX_KEPT && total <= MAX_KEPT_BYTES {
            break;
        }
        count -= 1;
        total = total.saturating_sub(place.bytes);
        tx.remove(&table(contract), hex::decode(&place.digest).unwrap_or_default());
        tx.remove(&order, key);
    }
    let digest = hex::encode(digest);
    tx.put(
        &order,
        next.to_be_bytes().to_vec(),
        to_js_text(&json!(Place { digest, bytes })),
    );
    Ok(())
}

/// `GET /app/contracts/{contractId}/evidence`: the digests of the evidence that is kept, for the parties of the contract.
///
/// # Errors
/// As [`authorise`]; 403 `NotParty`.
pub fn list_evidence(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<EvidenceDigest>>> {
    let contract = input.param("contractId");
    require_party(tx, caller, contract)?;
    let digests = tx.entries(&table(contract));
    let digest = |digest: &[u8]| EvidenceDigest {
        digest: hex::encode(digest),
    };
    Output::of(&List {
        value: digests.iter().map(|(key, _)| digest(key)).collect(),
    })
}

/// `GET /app/contracts/{contractId}/evidence/{digest}`: evidence of a clean room, for the parties of the contract.
///
/// # Errors
/// As [`authorise`]; 403 `NotParty`; 404 `EvidenceNotFound`; 500 if a record is invalid.
pub fn get_evidence(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<Evidence>> {
    let contract = input.param("contractId");
    require_party(tx, caller, contract)?;
    let digest = input.param("digest");
    let key = hex::decode(digest).unwrap_or_default();
    let Some(record) = tx.get(&table(contract), &key) else {
        let message = format!(
            "Contract '{contract}' has no evidence with digest '{}'.",
            lossy(digest.as_bytes())
        );
        return Err(ApiError::not_found("EvidenceNotFound", message));
    };
    let invalid = |why: serde_json::Error| records::invalid_record(&table(contract), why);
    let record: Record = serde_json::from_slice(&record).map_err(invalid)?;
    let Record {
        kind,
        mut attestation,
        parts,
    } = record;
    for (name, digest) in parts {
        let part = tx.get(&parts_table(contract), &hex::decode(digest).unwrap_or_default());
        let part = serde_json::from_slice(&part.unwrap_or_default()).map_err(invalid)?;
        if let Some(members) = attestation.as_object_mut() {
            members.insert(name, part);
        }
    }
    Output::of(&Evidence { kind, attestation })
}

fn require_party(tx: &mut Tx, caller: &Caller, contract: &str) -> Result {
    authorise(tx, caller)?;
    let terms = terms::of_contract(tx, contract)?;
    if deciders(tx, &terms)?.contains(&caller.id) {
        return Ok(());
    }
    Err(terms::not_party(&caller.id, contract, "read clean room evidence"))
}

fn table(contract: &str) -> String {
    format!("evidence-{contract}")
}

fn parts_table(contract: &str) -> String {
    format!("evidence_parts-{contract}")
}

fn order_table(contract: &str) -> String {
    format!("evidence_order-{contract}")
}

#[cfg(test)]
mod tests;
