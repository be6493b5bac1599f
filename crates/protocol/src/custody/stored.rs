//! Reads and extends the custody chain in a transaction.

use std::collections::BTreeMap;

use kv::{Tx, TxId, UNIT_KEY};
use serde::{Deserialize, Serialize};

use super::{
    AttestedOrigin, CustodyChain, CustodyError, CustodyEvent, CustodyHead, CustodyPage, CustodyRecord, LEVEL,
    PageEntry, StoredRecord,
};
use crate::{
    countersigning::LAST_LINK_LEVEL,
    tables::{CUSTODY, CUSTODY_TIP, DEPARTURES, ORIGINS, format_level},
};

/// Maximum number of entries in a [`CustodyPage`].
const PAGE_ENTRIES: usize = 256;

/// The end of the chain. Only the transactions that extend the chain or make a rekey due write this record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CustodyTip {
    pub head: CustodyHead,
    /// The number of the latest epoch's entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// Whether the ledger secret must be replaced, although the transaction that made this necessary could not do so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rekey_due: bool,
}

impl CustodyTip {
    /// Returns whether the latest epoch describes the ledger secret in use. At format level 3, this is false only until
    /// the service opens, and for a moment while a rekey is due.
    pub fn is_settled(&self) -> bool {
        self.epoch.is_some() && !self.rekey_due
    }

    /// Writes the record.
    pub fn put(&self, tx: &mut Tx) {
        tx.put(CUSTODY_TIP, UNIT_KEY.to_vec(), serde_json::json!(self).to_string());
    }
}

/// Returns whether the service is at the format [level](LEVEL) of the custody chain.
pub fn has_level(tx: &mut Tx) -> bool {
    format_level(tx) >= Some(LEVEL)
}

/// Returns the end of the chain, which is the default value while the chain is empty.
///
/// # Errors
/// [`CustodyError::InvalidTip`]
pub fn tip(tx: &mut Tx) -> Result<CustodyTip, CustodyError> {
    match tx.get(CUSTODY_TIP, &UNIT_KEY) {
        Some(stored) => serde_json::from_slice(&stored).map_err(|_| CustodyError::InvalidTip),
        None => Ok(CustodyTip::default()),
    }
}

/// Returns the event of the entry `number`.
///
/// # Errors
/// [`CustodyError::InvalidEntry`]
pub fn entry(tx: &mut Tx, number: u64) -> Result<CustodyEvent, CustodyError> {
    let stored = tx.get(CUSTODY, number.to_string().as_bytes());
    let record = stored.and_then(|stored| serde_json::from_slice::<CustodyRecord>(&stored).ok());
    Ok(record.ok_or(CustodyError::InvalidEntry(number))?.event)
}

/// Returns whether the chain contains `head`, and has recorded nothing but elections since.
pub fn is_current_but_for_terms(tx: &mut Tx, mut head: CustodyHead) -> Result<bool, CustodyError> {
    let last = tip(tx)?.head;
    while head.length < last.length && entry(tx, head.length)? == CustodyEvent::Term {
        head = page_entry(tx, head.length)?.link(&head)?;
    }
    Ok(head == last)
}

/// Returns whether the chain contains `head`, and has recorded no constitution since.
pub fn has_same_constitution_since(tx: &mut Tx, mut head: CustodyHead) -> Result<bool, CustodyError> {
    let last = tip(tx)?.head;
    while head.length < last.length && !matches!(entry(tx, head.length)?, CustodyEvent::Constitution { .. }) {
        head = page_entry(tx, head.length)?.link(&head)?;
    }
    Ok(head == last)
}

/// Returns whether the service is strict (D63). Only a strict service has origins, and a handover records one.
pub fn is_strict(tx: &mut Tx) -> Result<bool, CustodyError> {
    if !tx.is_empty(ORIGINS) {
        return Ok(true);
    }
    // Reading the tip would make the transaction conflict with every new entry.
    Ok(tx.has(CUSTODY, b"0") && matches!(entry(tx, 0)?, CustodyEvent::Start { strict: true, .. }))
}

/// Returns the origin of the service key with the ID `key`, if it has one.
pub fn origin_of(tx: &mut Tx, key: &str) -> Result<Option<AttestedOrigin>, CustodyError> {
    let Some(number) = tx.get(ORIGINS, key.as_bytes()) else {
        return Ok(None);
    };
    let number = serde_json::from_slice(&number).map_err(|_| CustodyError::InvalidOriginIndex)?;
    match entry(tx, number)? {
        CustodyEvent::Origin(origin) => Ok(Some(*origin)),
        _ => Err(CustodyError::InvalidEntry(number)),
    }
}

/// Returns the date of the firmware baseline that is recorded with the origin of the service key with the ID `key`.
pub fn baseline_of(tx: &mut Tx, key: &str) -> Option<String> {
    let number = tx.get(ORIGINS, key.as_bytes())?;
    let stored = tx.get(CUSTODY, &number)?;
    Some(serde_json::from_slice::<StoredRecord>(&stored).ok()?.baseline?.date)
}

/// Returns the transaction in which a member was last removed or lost its vote, if that happened at format level 3.
pub fn departure(tx: &mut Tx, member: &str) -> Option<TxId> {
    tx.written(DEPARTURES, member.as_bytes())
}

/// Appends an entry.
///
/// # Errors
/// [`CustodyError::InvalidTip`]
pub fn append(tx: &mut Tx, record: &CustodyRecord) -> Result<(), CustodyError> {
    append_text(tx, record, serde_json::json!(record).to_string())
}

/// Appends an origin's entry.
///
/// # Errors
/// [`CustodyError::InvalidTip`]
pub fn append_origin(tx: &mut Tx, stored: &StoredRecord) -> Result<(), CustodyError> {
    append_text(tx, &stored.record, serde_json::json!(stored).to_string())
}

/// Records a new countersigner from format level 8, so that no copy without that countersigner can extend the chain that a
/// clean room has seen with the owner's key (D184). `nonce` must be random.
///
/// # Errors
/// [`CustodyError::InvalidTip`]
pub fn record_countersigner(tx: &mut Tx, nonce: &str) -> Result<(), CustodyError> {
    if format_level(tx) < Some(LAST_LINK_LEVEL) {
        return Ok(());
    }
    let text = serde_json::json!({"event": {"kind": "countersigner"}, "nonce": nonce}).to_string();
    append_text(tx, &CustodyRecord { event: CustodyEvent::Unknown, nonce: nonce.to_owned() }, text)
}

fn append_text(tx: &mut Tx, record: &CustodyRecord, text: String) -> Result<(), CustodyError> {
    let mut tip = tip(tx)?;
    let number = tip.head.length;
    tip.head = tip.head.extended(&crypto::sha256(text.as_bytes()));
    if matches!(record.event, CustodyEvent::Epoch(_)) {
        tip.epoch = Some(number);
        tip.rekey_due = false;
    }
    if let CustodyEvent::Origin(attested) = &record.event {
        tx.put(ORIGINS, attested.origin.service_key.clone(), number.to_string());
    }
    tx.put(CUSTODY, number.to_string(), text);
    tip.put(tx);
    Ok(())
}

/// Returns the page that starts at the entry `from`, without the members' confirmations. `tx` must not have extended the
/// chain.
pub fn page(tx: &mut Tx, from: u64) -> Result<CustodyPage, CustodyError> {
    let head = tip(tx)?.head;
    let entries = (from..head.length).take(PAGE_ENTRIES);
    let mut constitutions = Vec::new();
    for number in entries.clone() {
        constitutions.extend(matches!(entry(tx, number)?, CustodyEvent::Constitution { .. }).then_some(number));
    }
    Ok(CustodyPage {
        head,
        entries: entries.map(|number| page_entry(tx, number)).collect::<Result<_, _>>()?,
        constitutions,
        confirmations: BTreeMap::new(),
        threshold_follows: false,
        earlier_proposals: Vec::new(),
    })
}

fn page_entry(tx: &mut Tx, number: u64) -> Result<PageEntry, CustodyError> {
    let key = number.to_string();
    let record = tx.get(CUSTODY, key.as_bytes());
    let record = record.and_then(|record| String::from_utf8(record.to_vec()).ok());
    let written = tx.written(CUSTODY, key.as_bytes());
    let (record, written) = record.zip(written).ok_or(CustodyError::InvalidEntry(number))?;
    Ok(PageEntry { digest: crypto::sha256_hex(&record), seqno: written.seqno, record: Some(record) })
}

impl CustodyChain {
    /// Reads the whole chain from the state. `tx` must not have extended the chain.
    pub fn load(tx: &mut Tx) -> Result<Self, CustodyError> {
        let mut chain = Self::default();
        for number in 0..tip(tx)?.head.length {
            chain.push(&page_entry(tx, number)?)?;
        }
        Ok(chain)
    }
}
