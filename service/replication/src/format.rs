//! The level of the formats that nodes exchange and store: messages, entries, chunk files and snapshots.
//!
//! During an upgrade, nodes of two releases work together. A release with a new format supports one level more, says so
//! in the record of each of its nodes, and keeps to the level in use. The leader raises that level once all trusted nodes
//! support the next one. A release that does not support the level in use cannot read the ledger from there on, and stops.

use kv::{State, Tx, UNIT_KEY};
use ledger::tables;
use serde::Deserialize;

use crate::{
    ReplicationError, Result,
    failpoints::{self, Failpoint},
};

/// The highest level that this release supports.
///
/// | Level | Formats |
/// |---|---|
/// | 1 | batches, messages and raft log of version 1; ledger and snapshots as in CCF |
pub const FORMAT_LEVEL: u64 = 1;

/// The table with the level in use, a decimal number. It is absent for level 1.
pub const FORMAT: &str = "public:cgs.format";

/// The parts of a record in [`tables::NODES_INFO`] that matter here.
#[derive(Deserialize)]
struct NodeRecord {
    status: String,
    /// Highest level that the node supports.
    #[serde(default = "first")]
    format_level: u64,
}

/// Returns the level in use.
#[must_use]
pub fn format_level(state: &State) -> u64 {
    let stored = state
        .get(FORMAT, &UNIT_KEY)
        .and_then(|stored| std::str::from_utf8(&stored.value).ok()?.parse().ok());
    stored.unwrap_or_else(first)
}

/// Raises the level in use to the highest one that all trusted nodes support, this one included. Returns whether the
/// transaction changes it.
///
/// A node that is trusted at the same time conflicts with the transaction.
pub fn raise_format(tx: &mut Tx) -> bool {
    let used = format_level(tx.base());
    let records = tx.entries(tables::NODES_INFO).into_iter();
    // The level of a node with an unreadable record is unknown.
    let levels = records.map(|(_, json)| match serde_json::from_slice::<NodeRecord>(&json) {
        Ok(node) if node.status == "Trusted" => node.format_level,
        Ok(_) => u64::MAX,
        Err(_) => first(),
    });
    let next = levels.fold(supported(), u64::min);
    if next > used {
        tx.put(FORMAT, UNIT_KEY.to_vec(), next.to_string());
    }
    next > used
}

/// Checks that this release can read what follows a state.
pub(crate) fn check_format(state: &State) -> Result {
    let level = format_level(state);
    let supported = supported();
    if level <= supported {
        Ok(())
    } else {
        Err(ReplicationError::NewerFormat { level, supported })
    }
}

fn first() -> u64 {
    1
}

fn supported() -> u64 {
    FORMAT_LEVEL + u64::from(failpoints::active(Failpoint::NextRelease))
}

#[cfg(test)]
mod tests {
    use kv::TxId;

    use super::*;

    fn state(nodes: &[(&str, &str)]) -> State {
        let mut tx = Tx::new(State::default());
        for (id, json) in nodes {
            tx.put(tables::NODES_INFO, (*id).to_owned(), (*json).to_owned());
        }
        let mut state = State::default();
        state.apply(TxId::new(2, 1), tx.writes());
        state
    }

    #[test]
    fn the_level_rises_once_all_trusted_nodes_support_it() {
        let next = r#"{"status":"Trusted","format_level":2}"#;
        let old = r#"{"status":"Trusted"}"#;
        let retired = r#"{"status":"Retired"}"#;
        assert!(
            !raise_format(&mut Tx::new(state(&[("a", next)]))),
            "this release does not support it"
        );
        failpoints::enable(Failpoint::NextRelease);
        for (other, rises) in [(old, false), ("{", false), (retired, true), (next, true)] {
            let mut tx = Tx::new(state(&[("a", next), ("b", other)]));
            assert_eq!(raise_format(&mut tx), rises, "{other}");
            assert_eq!(tx.get(FORMAT, &UNIT_KEY).is_some(), rises);
        }
        failpoints::enable(None);
    }
}
