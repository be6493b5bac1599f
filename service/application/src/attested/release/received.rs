//! Records which data a contract's clean rooms have received. The service cannot tell what a member's own workload has
//! read, so a removal closes every result that follows a release of the removed key (D213).

use handler::{ApiError, Result, Table};
use kv::Tx;
use protocol::{LEVEL_9, SecretId, codes};
use serde::{Deserialize, Serialize};

use crate::{
    format_level::{has_level, precedes_level_9},
    records::ACCEPTED_CONTRACTS,
    result_record,
    run_record::is_asked,
    secrets,
    terms::{self, EffectiveTerms},
};

/// Maximum number of clean rooms that are remembered for each data key, newest first.
const MAX_ROOMS: usize = 64;

/// Stands for the clean rooms that received a key before format level 9.
const UNKNOWN_ROOM: &str = "";

/// The latest removal of a data key from format level 9. The record's version is the removal's transaction.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DataRemoval {
    /// Whether any clean room can have received the key.
    pub(crate) was_released: bool,
    rooms: Vec<String>,
}

impl DataRemoval {
    /// Returns the private table of a contract's removals, by secret ID.
    pub(crate) fn table(contract: &str) -> Table<Self, String> {
        Table::new(format!("data-removals-{contract}"))
    }

    pub(crate) fn record(tx: &mut Tx, contract: &str, secret: &str) -> Result {
        let first = terms::first_version(tx, contract)?;
        let rooms = receivers(&first).get_or_default(tx, secret)?;
        let was_released =
            !rooms.is_empty() || (has_unrecorded_releases(tx, &first) && is_possible_input(tx, contract, secret)?);
        Self::table(contract).put(tx, secret, &Self { was_released, rooms });
        Ok(())
    }
}

/// Records that the clean room `room` receives the data key `secret`.
pub(super) fn record_release(tx: &mut Tx, contract: &str, secret: &str, room: &str) -> Result {
    let table = receivers(&terms::first_version(tx, contract)?);
    let mut rooms = table.get_or_default(tx, secret)?;
    if !rooms.iter().any(|known| known == room) {
        rooms.insert(0, room.to_owned());
        rooms.truncate(MAX_ROOMS);
        table.put(tx, secret, &rooms);
    }
    Ok(())
}

/// Records the keys that were released before the clean room `room` announced the result `id`, unless it is an answer.
///
/// # Errors
/// 403 `TableKeyDeleted` if the clean room has received a key that was removed afterwards.
pub(super) fn record_result(tx: &mut Tx, contract: &str, id: &str, room: &str) -> Result {
    if is_asked(tx, contract, id) {
        return Ok(());
    }
    for (secret, removal) in DataRemoval::table(contract).all::<Vec<_>>(tx)? {
        if removal.rooms.iter().any(|known| known == room) {
            let message = format!(
                "This clean room has received the data '{secret}', which its owner has since removed. Only a new \
                 clean room, with fresh evidence, can submit results."
            );
            return Err(ApiError::forbidden(codes::TABLE_KEY_DELETED, message));
        }
    }
    // A repeated announcement must not make a closed result newer than the removal.
    if result_record::table(contract).written(tx, id).is_none() {
        let first = terms::first_version(tx, contract)?;
        let released = (!has_unrecorded_releases(tx, &first)).then(|| tx.text_keys(&receivers(&first).name));
        sources(contract).put(tx, id, &released);
    }
    Ok(())
}

/// Returns whether a key was released before the result `id` was announced, and removed afterwards.
pub(crate) fn follows_removed_key(tx: &mut Tx, contract: &str, id: &str) -> Result<bool> {
    let announced = sources(contract).written(tx, id);
    let released = sources(contract).get(tx, id)?.flatten();
    let removals = DataRemoval::table(contract);
    let keys = match released {
        Some(keys) => keys,
        None => {
            let all = removals.all::<Vec<_>>(tx)?.into_iter();
            all.filter_map(|(secret, removal)| removal.was_released.then_some(secret)).collect()
        }
    };
    Ok(keys.iter().any(|secret| announced < removals.written(tx, secret)))
}

/// Returns whether a key belongs to a party, or is older than the format level. Any member can store another key, and
/// must not close the parties' results by deleting it.
fn is_possible_input(tx: &mut Tx, contract: &str, secret: &str) -> Result<bool> {
    let owner = SecretId::parse(secret).map_or("", |id| id.owner);
    if !EffectiveTerms::read(tx, contract).is_ok_and(|in_force| in_force.terms.has_party(owner) == Some(false)) {
        return Ok(true);
    }
    Ok(DataRemoval::table(contract).get(tx, secret)?.is_some_and(|earlier| earlier.was_released)
        || is_older_than_level(tx, contract, secret)?)
}

/// Records that a key which is about to be refreshed can have been released before the format level.
pub(crate) fn record_refresh(tx: &mut Tx, contract: &str, secret: &str) -> Result {
    if has_level(tx, LEVEL_9) && is_older_than_level(tx, contract, secret)? {
        record_release(tx, contract, secret, UNKNOWN_ROOM)?;
    }
    Ok(())
}

fn is_older_than_level(tx: &mut Tx, contract: &str, secret: &str) -> Result<bool> {
    // The transaction may already have removed the key.
    let mut before = Tx::new(tx.base().clone());
    let lineage = terms::lineage(tx, contract)?;
    let oldest = lineage.iter().filter_map(|version| secrets::table(version).written(&mut before, secret)).min();
    Ok(oldest.is_some() && precedes_level_9(&mut before, oldest))
}

/// Returns whether the contract's first version is older than the format level, below which nothing was recorded.
fn has_unrecorded_releases(tx: &mut Tx, first: &str) -> bool {
    let accepted = tx.written(ACCEPTED_CONTRACTS, first);
    precedes_level_9(tx, accepted)
}

/// Returns the private table of the clean rooms that have received each key, under any version of a contract.
fn receivers(first: &str) -> Table<Vec<String>, String> {
    Table::new(format!("receivers-{first}"))
}

/// Returns the private table of the keys that were released before each result. Without a list, that can be any key.
fn sources(contract: &str) -> Table<Option<Vec<String>>, String> {
    Table::new(format!("sources-{contract}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{refused, world};

    #[test]
    fn d213_only_the_newest_clean_rooms_of_a_key_are_remembered() {
        let mut tx = world();
        for room in (0..=MAX_ROOMS).chain([MAX_ROOMS]) {
            record_release(&mut tx, "c", "ada_rows", &room.to_string()).unwrap();
        }
        DataRemoval::record(&mut tx, "c", "ada_rows").unwrap();
        record_result(&mut tx, "c", "r", "0").unwrap();
        assert_eq!(refused(record_result(&mut tx, "c", "r", "1")), (403, "TableKeyDeleted"));
    }
}
