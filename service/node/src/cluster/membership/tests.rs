use kv::{Tx, TxId};
use serde_json::json;

use super::*;

#[test]
fn node_statuses_are_read_from_ledger() {
    let mut tx = Tx::new(State::default());
    let records = [
        ("a", json!({ "status": "Trusted" })),
        ("b", json!({ "status": "Pending" })),
        ("c", json!({ "status": "Retired" })),
        ("d", json!({ "status": "Retired", "retired_committed": true })),
        ("e", json!({ "status": "Lost" })),
        ("f", json!([])),
    ];
    records.iter().for_each(|(id, record)| tx.put(ledger::tables::NODES_INFO, *id, record.to_string()));
    let mut state = State::default();
    state.apply(TxId::new(2, 1), tx.writes());
    let expected =
        [("a", NodeStatus::Trusted), ("b", NodeStatus::Pending), ("c", NodeStatus::Retired), ("d", NodeStatus::Left)];
    assert_eq!(node_statuses(&state), expected.map(|(id, standing)| (id.to_owned(), standing)).into());
}
