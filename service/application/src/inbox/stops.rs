//! Dates each withdrawal of consent and each deletion of a secret, so that the other parties' inboxes report it
//! whatever the clean rooms have done. This is only an index: the inbox checks that the stop is still in force.

use handler::{
    Table,
    paging::{ordered_ids, ordered_key},
};
use kv::{Index, Tx, Versioned};
use protocol::LEVEL_9;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{format_level::has_level, records::ACCEPTED_CONTRACTS, terms::WARNING_SECONDS};

/// The latest stop for each contract, and for each of its secrets.
const STOPS: Table<Stop> = Table::new("stops");

/// Orders the stops by time.
pub(crate) static INDEX: Index = Index { maps: STOPS.name, keys };

const BY_TIME: &[u8] = b"t";

#[derive(Serialize, Deserialize)]
pub(super) struct Stop {
    pub(super) contract: String,
    /// The ID of the deleted secret, or `None` for a withdrawal of consent.
    pub(super) secret: Option<String>,
    /// Unix time in seconds.
    time: u64,
}

/// Records a stop, from format level 9. `clock` is the node's clock, in milliseconds since the Unix epoch.
/// A secret can be stored under any ID (D26), but only an accepted contract has parties to tell.
pub(crate) fn record(tx: &mut Tx, contract: &str, secret: Option<&str>, clock: u64) {
    if has_level(tx, LEVEL_9) && tx.has(ACCEPTED_CONTRACTS, contract) {
        let stop = Stop { contract: contract.to_owned(), secret: secret.map(str::to_owned), time: clock / 1000 };
        STOPS.put(tx, &json!([contract, secret]).to_string(), &stop);
    }
}

/// Returns the latest stops, newest first.
pub(super) fn recent(tx: &mut Tx, clock: u64) -> Vec<Stop> {
    let from = (clock / 1000).saturating_sub(WARNING_SECONDS.unsigned_abs());
    let index = tx.index(STOPS.name, &INDEX);
    let keys = ordered_ids(&index, BY_TIME, from, u64::MAX).rev();
    keys.filter_map(|key| STOPS.get(tx, &key).ok()?).collect()
}

fn keys(id: &[u8], stored: &Versioned) -> Vec<Vec<u8>> {
    STOPS.parse(&stored.value).into_iter().map(|stop| ordered_key(BY_TIME, stop.time, id)).collect()
}
