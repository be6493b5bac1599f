//! Where the service keeps the encrypted content of results.
//!
//! From format level 7, the content is in the ledger only. The transaction that stores it writes the content to a
//! slot, which the next result overwrites, and writes a marker for the result. The state records which transaction
//! wrote each key, so the marker locates the content.

use bytes::Bytes;
use handler::{Output, Result};
use kv::{State, Tx, UNIT_KEY, lossy};
use protocol::results::LEDGER_LEVEL;

use crate::{
    format_level::has_level,
    history::{HistoryError, LedgerHistory},
    records,
};

/// The private table whose only value is the content that was stored last.
const SLOT: &str = "last-result-content";
/// Prefix of each contract's private table of markers, by result ID.
const MARKERS: &str = "result-locations-";
/// Prefix of each contract's private table of contents by result ID, which is used below format level 7.
const IN_MEMORY: &str = "result-contents-";

/// Stores a result's encrypted content. A transaction can store only one.
pub(super) fn put(tx: &mut Tx, contract: &str, id: &str, content: Bytes) {
    if !has_level(tx, LEDGER_LEVEL) {
        tx.put(&in_memory(contract), id.to_owned(), content);
        return;
    }
    tx.remove_existing(&in_memory(contract), id);
    tx.put(SLOT, UNIT_KEY.to_vec(), content);
    tx.put(&markers(contract), id.to_owned(), UNIT_KEY.to_vec());
}

pub(super) fn has(tx: &mut Tx, contract: &str, id: &str) -> bool {
    tx.has(&markers(contract), id) || tx.has(&in_memory(contract), id)
}

/// Reads a result's encrypted content.
///
/// # Errors
/// A ledger error; 500 if the service does not [have](has) the content.
pub(super) fn get(tx: &mut Tx, ledger: &dyn LedgerHistory, contract: &str, id: &str) -> Result<Bytes, HistoryError> {
    let markers = markers(contract);
    let content = match tx.written(&markers, id) {
        None => tx.get(&in_memory(contract), id),
        Some(stored) if tx.written(SLOT, &UNIT_KEY) == Some(stored) => tx.get(SLOT, &UNIT_KEY),
        Some(stored) => {
            let writes = ledger.private_writes(stored.seqno)?;
            let marker = writes.get(&markers, id.as_bytes()).flatten();
            marker.and(writes.get(SLOT, &UNIT_KEY).flatten()).cloned()
        }
    };
    Ok(content.ok_or_else(|| records::invalid_record(&markers, "the content is missing"))?)
}

/// Removes the content of a rejected result, whose key has been deleted.
pub(super) fn remove(tx: &mut Tx, contract: &str, id: &str) {
    tx.remove_existing(&markers(contract), id);
    tx.remove_existing(&in_memory(contract), id);
}

/// Returns whether [`move_content_to_ledger`] would move anything.
pub fn has_content_in_memory(state: State) -> bool {
    next_to_move(&mut Tx::new(state)).is_some()
}

/// Stores one content again that was stored below format level 7, so that it leaves the memory.
///
/// # Errors
/// Never fails. The return type is that of a handler.
pub fn move_content_to_ledger(tx: &mut Tx) -> Result<Output> {
    if let Some((contract, id)) = next_to_move(tx)
        && let Some(content) = tx.get(&in_memory(&contract), &id)
    {
        put(tx, &contract, &id, content);
    }
    Ok(Output::no_content())
}

/// Returns the contract and the ID of a result whose content is in memory, unless a node still needs it there.
fn next_to_move(tx: &mut Tx) -> Option<(String, String)> {
    if !has_level(tx, LEDGER_LEVEL) {
        return None;
    }
    let state = tx.base();
    let filled = state.map_names().filter(|table| !state.is_empty(table));
    let contract = filled.filter_map(|table| table.strip_prefix(IN_MEMORY)).min()?.to_owned();
    let id = tx.keys_after(&in_memory(&contract), None, 1).pop()?;
    Some((contract, lossy(&id)))
}

fn markers(contract: &str) -> String {
    format!("{MARKERS}{contract}")
}

fn in_memory(contract: &str) -> String {
    format!("{IN_MEMORY}{contract}")
}
