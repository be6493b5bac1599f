//! Records when each value of a secret was first stored, which determines who can decrypt it. A secret's own version
//! cannot show this, because it changes when the value is stored again and disappears with a deletion.
//!
//! Records start at format level 3. For an older secret, the state itself provides the record until the secret changes.

use std::collections::{BTreeMap, BTreeSet};

use handler::{Result, Table};
use kv::Tx;
use protocol::{SecretId, custody::has_level, tables::CUSTODY};
use serde_json::json;

use super::{
    CLEAN_ROOM,
    grants::{data_keys, owner_of},
    table,
};
use crate::{
    records::{JsonFields, keys_with_prefix},
    withdrawals::{self, Grant},
};

/// Private table whose key is the JSON array `[owner, contract, secret ID, fingerprint]`. The value is `{seqno}` for a
/// value that is older than its entry. Otherwise it is `{}`, and the entry's version is the value's first transaction.
const HISTORY: Table = Table::plain("secret_history");

/// The fingerprint of a value that was deleted before format level 3.
const UNKNOWN_VALUE: &str = "";

/// Maps the fingerprint of each value of a secret to the sequence number at which the secret first had that value.
pub(crate) type Values = BTreeMap<String, u64>;

/// Records a secret's current value before the secret is replaced with the value `next`, or deleted.
pub(super) fn record_change(tx: &mut Tx, contract: &str, id: &str, next: Option<&str>) -> Result {
    if !has_level(tx) {
        return Ok(());
    }
    let next = next.map(fingerprints).unwrap_or_default();
    // Clean rooms replace their secrets often, and nobody asks about their previous values.
    let keeps_previous = owner_of(id) != CLEAN_ROOM;
    for (fingerprint, seqno) in evident_values(tx, contract, id)? {
        let key = key(contract, id, &fingerprint);
        if !keeps_previous && !next.contains(&fingerprint) {
            HISTORY.remove(tx, &key);
        } else if !HISTORY.has(tx, &key) {
            HISTORY.put(tx, &key, &json!({ "seqno": seqno }));
        }
    }
    for fingerprint in next {
        let key = key(contract, id, &fingerprint);
        if !HISTORY.has(tx, &key) {
            HISTORY.put(tx, &key, &json!({}));
        }
    }
    Ok(())
}

/// Returns the sequence number at which a secret first had its current value, or `None` if `contract` does not hold the
/// secret.
pub(crate) fn first_stored(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<u64>> {
    let mut first = table(contract).written(tx, id).map(|written| written.seqno);
    for fingerprint in current_fingerprints(tx, contract, id)? {
        let recorded = recorded_seqno(tx, &key(contract, id, &fingerprint))?;
        first = first.into_iter().chain(recorded).min();
    }
    Ok(first)
}

/// Returns the known values of every secret that `owner` has stored, by contract and secret ID. A value that the owner
/// stored in several places has its earliest sequence number in all of them.
pub(crate) fn stored_by(tx: &mut Tx, owner: &str) -> Result<BTreeMap<(String, String), Values>> {
    let mut places = withdrawals::deleted_secrets(tx)?;
    places.retain(|(_, id)| owner_of(id) == owner);
    for contract in super::contracts(tx) {
        let ids = keys_with_prefix(tx, &table(&contract).name, &SecretId::prefix(owner));
        places.extend(ids.into_iter().map(|id| (contract.clone(), id)));
    }
    let mut secrets = BTreeMap::new();
    for (contract, id) in places {
        let values = evident_values(tx, &contract, &id)?;
        secrets.insert((contract, id), values);
    }
    for key in keys_with_prefix(tx, HISTORY.name, &format!("[{},", json!(owner))) {
        let [_, contract, id, fingerprint]: [String; 4] =
            serde_json::from_str(&key).map_err(|_| HISTORY.invalid("malformed key"))?;
        let seqno = recorded_seqno(tx, &key)?;
        let values = secrets.entry((contract, id)).or_default();
        values.extend(seqno.map(|seqno| (fingerprint, seqno)));
    }
    let mut earliest = Values::new();
    for (fingerprint, seqno) in secrets.values().flatten() {
        let first = earliest.entry(fingerprint.clone()).or_insert(*seqno);
        *first = (*first).min(*seqno);
    }
    for (fingerprint, seqno) in secrets.values_mut().flatten() {
        *seqno = earliest.get(fingerprint).copied().unwrap_or(*seqno);
    }
    Ok(secrets)
}

/// Returns the fingerprints of a secret's current value, which are empty if `contract` does not hold the secret.
pub(crate) fn current_fingerprints(tx: &mut Tx, contract: &str, id: &str) -> Result<BTreeSet<String>> {
    let table = table(contract);
    let Some(record) = table.get(tx, id)? else {
        return Ok(BTreeSet::new());
    };
    super::stored_value(&table.name, &record).map(fingerprints)
}

/// Returns the digest of each data key in a grant, or the digest of the whole value if it contains no data key. A grant
/// for a new version of a file usually repeats the key, and is then no safer than the first grant.
fn fingerprints(value: &str) -> BTreeSet<String> {
    let mut parts: Vec<&str> = data_keys(value).collect();
    if parts.is_empty() {
        parts.push(value);
    }
    let digest = |part: &str| crypto::sha256_hex(part);
    parts.into_iter().map(digest).collect()
}

/// Returns what the state shows without the history: the current value, and any deletion before format level 3.
fn evident_values(tx: &mut Tx, contract: &str, id: &str) -> Result<Values> {
    let mut values = Values::new();
    if let Some(written) = table(contract).written(tx, id) {
        let current = current_fingerprints(tx, contract, id)?;
        values.extend(current.into_iter().map(|fingerprint| (fingerprint, written.seqno)));
    }
    if let Some(deleted) = (Grant::Secret { contract, id }).last_withdrawal(tx)
        && tx.written(CUSTODY, b"0").is_none_or(|start| deleted.seqno < start.seqno)
    {
        values.insert(UNKNOWN_VALUE.to_owned(), 0);
    }
    Ok(values)
}

fn recorded_seqno(tx: &mut Tx, key: &str) -> Result<Option<u64>> {
    let earlier = HISTORY.get(tx, key)?.and_then(|record| record.number("seqno"));
    Ok(earlier.or(HISTORY.written(tx, key).map(|written| written.seqno)))
}

fn key(contract: &str, id: &str, fingerprint: &str) -> String {
    json!([owner_of(id), contract, id, fingerprint]).to_string()
}
