//! Linearizability checker for the history of client operations.
//!
//! Each key is an independent register, so a history is linearizable if each key's history is. The search uses Wing and
//! Gong's algorithm with Lowe's optimisation, which visits each combination of completed operations and register value
//! only once. The checker is independent of the ledger.

use std::collections::{BTreeMap, HashSet};

/// A register value. All written values are distinct.
pub(crate) type Value = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Read(Option<Value>),
    Write(Value),
    /// A compare-and-swap, with the expected value and the new value.
    Swap(Option<Value>, Value),
}

/// An operation with the distinct logical timestamps of its invocation and response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Operation {
    pub(crate) key: u8,
    pub(crate) action: Action,
    pub(crate) called: u64,
    /// Time of the response. If there was no response, the operation may take effect at any later time, or never.
    pub(crate) answered: Option<u64>,
}

/// Checks that the history is linearizable. The error identifies the offending key.
pub(crate) fn check(history: &[Operation]) -> Result<(), String> {
    let mut keys: BTreeMap<u8, Vec<Operation>> = BTreeMap::new();
    for operation in history {
        keys.entry(operation.key).or_default().push(*operation);
    }
    for (key, operations) in keys {
        let operations = relevant_operations(operations);
        if !is_linearizable(&operations) {
            return Err(format!("the history is not linearizable for key {key}: {operations:?}"));
        }
    }
    Ok(())
}

/// Removes operations that received no response and whose value was never read, because they cannot affect the result.
fn relevant_operations(mut operations: Vec<Operation>) -> Vec<Operation> {
    let seen: HashSet<Value> = operations.iter().filter_map(|operation| required_value(operation.action)).collect();
    operations.retain(|operation| {
        operation.answered.is_some() || written_value(operation.action).is_some_and(|v| seen.contains(&v))
    });
    operations.sort_by_key(|operation| operation.called);
    operations
}

/// Returns the register value that an action requires, if any.
fn required_value(action: Action) -> Option<Value> {
    match action {
        Action::Read(value) | Action::Swap(value, _) => value,
        Action::Write(_) => None,
    }
}

/// Returns the value that an action writes, if any.
fn written_value(action: Action) -> Option<Value> {
    match action {
        Action::Read(_) => None,
        Action::Write(value) | Action::Swap(_, value) => Some(value),
    }
}

/// Applies an action to a register. Returns `None` if the action is impossible with the register's current `value`.
fn apply(action: Action, value: Option<Value>) -> Option<Option<Value>> {
    match action {
        Action::Read(found) => (found == value).then_some(value),
        Action::Write(new) => Some(Some(new)),
        Action::Swap(old, new) => (old == value).then_some(Some(new)),
    }
}

/// Bit set of the operations that have been linearized.
type OperationSet = [u64; 4];

fn has(done: &OperationSet, index: usize) -> bool {
    done[index / 64] >> (index % 64) & 1 == 1
}

/// Searches for a linearization. `operations` must be sorted by invocation time.
fn is_linearizable(operations: &[Operation]) -> bool {
    assert!(operations.len() <= 256, "too many operations for the checker: {}", operations.len());
    let mut visited = HashSet::new();
    let mut waiting = vec![(OperationSet::default(), None)];
    while let Some((done, value)) = waiting.pop() {
        let open = || operations.iter().enumerate().filter(|(index, _)| !has(&done, *index));
        // An operation cannot be ordered before another operation that completed before it was invoked.
        let Some(limit) = open().filter_map(|(_, operation)| operation.answered).min() else {
            return true;
        };
        for (index, operation) in open().take_while(|(_, operation)| operation.called < limit) {
            let Some(value) = apply(operation.action, value) else {
                continue;
            };
            let mut done = done;
            done[index / 64] |= 1 << (index % 64);
            if visited.insert((done, value)) {
                waiting.push((done, value));
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(operations: &[(Action, u64, u64)]) -> Vec<Operation> {
        let operation = |(action, called, answered): &(Action, u64, u64)| Operation {
            key: 0,
            action: *action,
            called: *called,
            answered: (*answered > 0).then_some(*answered),
        };
        operations.iter().map(operation).collect()
    }

    fn is_good(operations: &[(Action, u64, u64)]) -> bool {
        check(&history(operations)).is_ok()
    }

    use Action::{Read, Swap, Write};

    #[test]
    fn overlapping_operations_take_effect_in_any_order() {
        assert!(is_good(&[(Write(1), 1, 4), (Read(None), 2, 3), (Read(Some(1)), 5, 6)]));
        assert!(is_good(&[(Write(1), 1, 4), (Read(Some(1)), 2, 3)]));
        assert!(is_good(&[(Write(1), 1, 6), (Write(2), 2, 5), (Read(Some(2)), 3, 4), (Read(Some(1)), 7, 8)]));
    }

    #[test]
    fn stale_reads_and_lost_writes_are_detected() {
        assert!(!is_good(&[(Write(1), 1, 2), (Read(None), 3, 4)]), "a lost write");
        assert!(!is_good(&[(Write(1), 1, 2), (Write(2), 3, 4), (Read(Some(1)), 5, 6)]), "a stale read");
        assert!(
            !is_good(&[(Write(1), 1, 6), (Read(Some(1)), 2, 3), (Read(None), 4, 5)]),
            "a value that comes and goes"
        );
        assert!(!is_good(&[(Read(Some(7)), 1, 2)]), "a value that was never written");
    }

    #[test]
    fn only_one_swap_of_same_value_succeeds() {
        let swaps = [(Swap(None, 1), 1, 10), (Swap(Some(1), 2), 2, 9), (Swap(Some(1), 3), 3, 8)];
        assert!(is_good(&swaps[..2]) && !is_good(&swaps));
    }

    #[test]
    fn unanswered_operations_take_effect_late_or_never() {
        assert!(is_good(&[(Write(1), 1, 0), (Read(None), 2, 3), (Read(Some(1)), 4, 5)]));
        assert!(is_good(&[(Write(1), 1, 0), (Read(None), 2, 3)]));
        assert!(!is_good(&[(Write(1), 1, 0), (Read(Some(1)), 2, 3), (Read(None), 4, 5)]));
        assert!(!is_good(&[(Write(2), 3, 0), (Read(Some(2)), 1, 2)]), "seen before it was asked for");
    }

    #[test]
    fn long_history_is_checked_quickly() {
        let mut operations = Vec::new();
        for number in 0..80 {
            let at = number * 10 + 1;
            // Each round has an acknowledged write, a write without a response, and a read that overlaps both.
            operations.extend([
                (Write(number), at, at + 3),
                (Write(1000 + number), at + 1, 0),
                (Read(Some(number)), at + 2, at + 4),
            ]);
        }
        assert!(is_good(&operations));
        operations.push((Read(Some(3)), 1000, 1001));
        assert!(!is_good(&operations));
    }
}
