//! Records when each value of a secret was first stored, which determines who can decrypt it. A secret's own version
//! cannot show this, because it changes when the value is stored again and disappears with a deletion.
//!
//! Records start at format level 3. For an older secret, the state itself provides the record until the secret changes.

use std::collections::{BTreeMap, BTreeSet};

use handler::{Result, Table};
use kv::Tx;
use protocol::{
    SecretId, countersigning::KeyStatus, custody::has_level, locks::KEY_DIGEST_LINE, owner_access::data_keys,
    tables::CUSTODY,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{CLEAN_ROOM, grants::owner_of, table};
use crate::{
    records::keys_with_prefix,
    terms,
    withdrawals::{self, Grant},
};

/// Private table whose key is the JSON array `[owner, contract, secret ID, fingerprint]`.
const HISTORY: Table<Record> = Table::plain("secret_history");

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// The value's first transaction, unless that is the record's version.
    #[serde(skip_serializing_if = "Option::is_none")]
    seqno: Option<u64>,
    /// The safeguards that every request for the value has had.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    safeguards: BTreeSet<Safeguard>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Safeguard {
    Countersigned,
    Locked,
    /// The value is tied to a policy, and withheld from trusted hosts.
    Tied,
}

/// The fingerprint of a value that was deleted before format level 3.
const UNKNOWN_VALUE: &str = "";

/// Maps the fingerprint of each value of a secret to the sequence number at which the secret first had that value.
pub(crate) type Values = BTreeMap<String, u64>;

/// Records a secret's current value before the secret is replaced with the value `next`, or deleted.
pub(super) fn record_change(
    tx: &mut Tx,
    contract: &str,
    id: &str,
    next: Option<&str>,
    safeguards: &BTreeSet<Safeguard>,
) -> Result {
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
            HISTORY.put(tx, &key, &Record { seqno: Some(seqno), ..Record::default() });
        }
    }
    for fingerprint in next {
        let key = key(contract, id, &fingerprint);
        let record = match HISTORY.get(tx, &key)? {
            None => Record { seqno: None, safeguards: safeguards.clone() },
            Some(known) if known.safeguards.is_subset(safeguards) => continue,
            Some(known) => Record { seqno: recorded_seqno(tx, &key)?, safeguards: &known.safeguards & safeguards },
        };
        HISTORY.put(tx, &key, &record);
    }
    Ok(())
}

/// Describes every value that `owner` has stored under a contract, the contracts that it replaced and its replacements.
pub(crate) fn key_statuses(tx: &mut Tx, owner: &str, contract: &str) -> Result<Vec<KeyStatus>> {
    let latest = terms::latest(tx, contract)?;
    let lineage = terms::lineage(tx, &latest)?;
    let secrets = stored_by(tx, owner)?;
    // A value is no safer than in the weakest place where it was stored.
    let mut weakest: BTreeMap<&String, BTreeSet<Safeguard>> = BTreeMap::new();
    for ((contract, id), values) in &secrets {
        for fingerprint in values.keys() {
            let mut here = HISTORY.get_or_default(tx, &key(contract, id, fingerprint))?.safeguards;
            here.retain(|safeguard| *safeguard != Safeguard::Countersigned || lineage.contains(contract));
            weakest.entry(fingerprint).and_modify(|known| known.retain(|one| here.contains(one))).or_insert(here);
        }
    }
    let mut statuses = BTreeMap::new();
    for ((_, id), values) in secrets.iter().filter(|((contract, _), _)| lineage.contains(contract)) {
        let holder = super::locate(tx, &latest, id)?.map(|(holder, _)| holder);
        let current = holder.map(|holder| current_fingerprints(tx, &holder, id)).transpose()?.unwrap_or_default();
        for (fingerprint, &seqno) in values {
            let has = |safeguard| weakest.get(fingerprint).is_some_and(|known| known.contains(&safeguard));
            let (name, is_current) = (SecretId::parse(id).map_or("", |id| id.name), current.contains(fingerprint));
            let new = KeyStatus {
                name: name.to_owned(),
                seqno,
                is_current,
                is_countersigned: true,
                is_locked: true,
                is_tied: true,
            };
            let status = statuses.entry((name, is_current)).or_insert(new);
            status.seqno = status.seqno.min(seqno);
            status.is_countersigned &= has(Safeguard::Countersigned);
            status.is_locked &= has(Safeguard::Locked);
            status.is_tied &= has(Safeguard::Tied);
        }
    }
    Ok(statuses.into_values().collect())
}

/// Returns whether a secret has only ever had these values under a lock.
pub(crate) fn are_locked<'a>(
    tx: &mut Tx,
    (contract, id): (&str, &str),
    fingerprints: impl IntoIterator<Item = &'a String>,
) -> Result<bool> {
    for fingerprint in fingerprints {
        if !HISTORY.get_or_default(tx, &key(contract, id, fingerprint))?.safeguards.contains(&Safeguard::Locked) {
            return Ok(false);
        }
    }
    Ok(true)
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
    let outlined = value.lines().filter_map(|line| line.strip_prefix(KEY_DIGEST_LINE)).map(str::to_owned);
    let keys: BTreeSet<String> = data_keys(value).map(crypto::sha256_hex).chain(outlined).collect();
    if keys.is_empty() { [crypto::sha256_hex(value)].into() } else { keys }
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
    let earlier = HISTORY.get(tx, key)?.and_then(|record| record.seqno);
    Ok(earlier.or(HISTORY.written(tx, key).map(|written| written.seqno)))
}

fn key(contract: &str, id: &str, fingerprint: &str) -> String {
    json!([owner_of(id), contract, id, fingerprint]).to_string()
}
