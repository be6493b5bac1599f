//! The format level, which versions everything that nodes exchange and store: messages, entries, chunk files and
//! snapshots.
//!
//! During an upgrade, nodes running two cgs versions work together. A version that introduces a new format supports one
//! more level and advertises this in each node's record, but keeps to the level currently in use. The leader raises the
//! level once all trusted nodes support the next level. A node that does not support the level in use cannot read the
//! ledger beyond that point, and stops.

use kv::{State, Tx, UNIT_KEY};
use ledger::tables;
use protocol::nodes::NodeRecord;
pub use protocol::tables::FORMAT;
use serde_json::Value;

use crate::{
    ReplicationError, Result,
    failpoints::{self, Failpoint},
};

/// The highest format level that this cgs version supports.
///
/// | Level | Formats |
/// |---|---|
/// | 1 | Version 1 of batches, messages and the Raft log; ledger and snapshots as in CCF |
/// | 2 to 9 | The same formats, with the additional records and rules below |
///
/// At level 2, token subjects that start with `urn:cgs:` are reserved for owner tokens and trusted hosts. Budgets can
/// have a unit, analyses can use `title`, `tables` and the language `people_2`, ballots on user documents can be
/// signed, and an analysis can be a job.
///
/// At level 3, nodes keep the [custody chain](protocol::custody), rekey whenever the share holders change, withhold the
/// data of members that have left, and enforce signed consent and the conditions of deposits.
///
/// At level 4, nodes keep a bound key within its program, and stop after a [handover](protocol::handover).
///
/// At level 5, a [job](protocol::jobs) can be a project and can be rejected with a reason, and its runs can be leased and
/// cancelled. Analyses can use the language `people_3`.
///
/// At level 6, a job can run on Spark, in a group of runners that share their key releases. A job's input can
/// have the field `unpack`.
///
/// At level 7, a job can have the field `errors`, and the [content of results](protocol::results) leaves the state.
/// The rules for [continuity](protocol::continuity) apply.
///
/// At level 8, nodes record the removal of a data key, which closes the results that were computed with the key.
/// Rate limits have an overall allowance, and postdated requests are voided.
/// A request whose retry must be recognised is stored in any of 16 slots, instead of one.
/// A proposal fails if the [policy that it requires](protocol::consent::has_policy_changed) has changed.
/// A countersigner can move or leave, and each new countersigner extends the custody chain.
///
/// At level 9, the requester of a result reads it last, and a contract with a budget refuses jobs.
/// Limits count the releases under replaced contracts. An owner can pause a secret, and the key of a table that is paused
/// or not carried over is withheld. A removal ends the approval of jobs, and closes custom results.
/// A grant's exclusions are stored apart from it, because an older node would release them with the grant.
/// Analyses in `people_1` and `people_2` are refused, and a budget can move from epsilon to rho with its spending.
/// A stored service's resume mode changes from `auto` to `witnessed`, and undoing a withdrawal needs a precondition.
/// A result's rejection can have a message for the requester. Rejections and withdrawals are dated for the inbox.
pub const FORMAT_LEVEL: u64 = protocol::LEVEL_9;

/// Returns the format level in use. An unreadable level counts as newer than any version supports, so the node stops
/// instead of dropping the rules of later levels.
pub fn format_level(state: &State) -> u64 {
    state
        .get(FORMAT, &UNIT_KEY)
        .map_or_else(first, |stored| String::from_utf8_lossy(&stored.value).parse().unwrap_or(u64::MAX))
}

/// Raises the format level to the highest level that all trusted nodes support, including this node. Returns whether
/// the level changed.
///
/// If another node becomes trusted concurrently, `tx` fails with a conflict.
pub fn raise_format(tx: &mut Tx) -> bool {
    let used = format_level(tx.base());
    let records = tx.entries(tables::NODES_INFO).into_iter();
    // If a node's record cannot be parsed, its format level is unknown, so assume the lowest.
    let levels = records.map(|(_, json)| level_limit(&json).unwrap_or_else(first));
    let next = levels.fold(supported_level(), u64::min);
    if next > used {
        tx.put(FORMAT, UNIT_KEY.to_vec(), next.to_string());
    }
    next > used
}

/// Returns the highest format level that a node's record allows, or `None` if the record is corrupt. Only trusted nodes
/// limit the level.
fn level_limit(record: &[u8]) -> Option<u64> {
    let record: Value = serde_json::from_slice(record).ok()?;
    let node = NodeRecord::new(&record);
    let level = node.supported_level()?;
    if node.is_untrusted() {
        return Some(u64::MAX);
    }
    node.is_trusted().then_some(level)
}

/// Checks that this cgs version supports the format level of the entries that follow `state`.
pub(crate) fn check_format(state: &State) -> Result {
    let level = format_level(state);
    let supported = supported_level();
    if level <= supported { Ok(()) } else { Err(ReplicationError::NewerFormat { level, supported }) }
}

fn first() -> u64 {
    1
}

fn supported_level() -> u64 {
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
    fn format_level_rises_once_all_trusted_nodes_support_it() {
        let next = r#"{"status":"Trusted","format_level":10}"#;
        let old = r#"{"status":"Trusted"}"#;
        let retired = r#"{"status":"Retired"}"#;
        let mut tx = Tx::new(state(&[("a", next)]));
        assert!(raise_format(&mut tx));
        assert_eq!(tx.get(FORMAT, &UNIT_KEY).unwrap(), "9", "this release supports no more");
        failpoints::enable(Failpoint::NextRelease);
        for (other, rises) in [(old, false), ("{", false), (retired, true), (next, true)] {
            let mut tx = Tx::new(state(&[("a", next), ("b", other)]));
            assert_eq!(raise_format(&mut tx), rises, "{other}");
            assert_eq!(tx.get(FORMAT, &UNIT_KEY).is_some(), rises);
        }
        failpoints::enable(None);
    }

    #[test]
    fn d78_unreadable_level_is_neither_supported_nor_overwritten() {
        let mut state = State::default();
        assert!(check_format(&state).is_ok());
        let mut tx = Tx::new(state.clone());
        tx.put(FORMAT, UNIT_KEY.to_vec(), "3.1");
        state.apply(TxId::new(2, 1), tx.writes());
        assert!(matches!(check_format(&state), Err(ReplicationError::NewerFormat { .. })));
        assert!(!raise_format(&mut Tx::new(state)));
    }
}
