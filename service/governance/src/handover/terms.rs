//! The effects of the terms on which the members have approved a successor (D150).

use kv::{Tx, UNIT_KEY};
use ledger::tables::{NODES_SNP_HOST_DATA, NODES_SNP_MEASUREMENTS};
use protocol::{
    custody::{Origin, Program},
    tables::{HANDOVER_NODES, RETIRED_ANCHORS, RETIREMENT_DUE},
};

use crate::{Result, binding, key_approvals::Approval, stored::Table};

/// Records a request to retire the anchors. It reports a vulnerability in the running program, so it outlives the
/// approval, the member and any recovery (D151).
pub(super) fn request_retirement(tx: &mut Tx, approval: &Approval) {
    if approval.terms.as_ref().is_some_and(|terms| terms.retire_anchors) && !is_retirement_due(tx) {
        Table::sorted(RETIREMENT_DUE).put_single(tx, &true);
    }
}

pub(super) fn is_retirement_due(tx: &mut Tx) -> bool {
    tx.has(RETIREMENT_DUE, &UNIT_KEY)
}

/// Adds the terms' writes to the final transaction. One member can retire the anchors, but a node needs every approval.
pub(super) fn apply(tx: &mut Tx, successor: &Origin, approvals: &[Approval]) -> Result {
    if is_retirement_due(tx) {
        let key = binding::current_key(tx)?;
        tx.put(RETIRED_ANCHORS, key, "true");
        tx.remove(RETIREMENT_DUE, UNIT_KEY.to_vec());
    }
    let Some(first) = approvals.iter().find_map(|approval| approval.terms.as_ref()) else {
        return Ok(());
    };
    tx.clear(HANDOVER_NODES);
    for node in &first.nodes {
        if approvals.iter().all(|approval| approval.terms.as_ref().is_some_and(|terms| terms.nodes.contains(node))) {
            tx.put(HANDOVER_NODES, node.clone(), successor.service_key.clone());
        }
    }
    let current = binding::origin(tx)?.and_then(|attested| attested.origin.binding);
    if let Some((old, new)) = current.as_ref().zip(successor.binding.as_ref()) {
        replace_program(tx, &old.program, &new.program);
    }
    Ok(())
}

/// Updates the join policy. Every voter has signed the new program, and the new key admits no other.
fn replace_program(tx: &mut Tx, old: &Program, new: &Program) {
    for (table, old, new, value) in [
        (NODES_SNP_MEASUREMENTS, old.measurement(), new.measurement(), r#""AllowedToJoin""#),
        (NODES_SNP_HOST_DATA, Some(old.host_data()), Some(new.host_data()), r#""""#),
    ] {
        if let Some(old) = old.filter(|old| Some(*old) != new && tx.has(table, old)) {
            tx.remove(table, old.to_owned());
        }
        if let Some(new) = new.filter(|new| !tx.has(table, new)) {
            tx.put(table, new.to_owned(), value);
        }
    }
}

/// Returns the ID of the service key that `node` can receive without a vote, if the members have approved one.
pub fn approved_key_of(tx: &mut Tx, node: &str) -> Option<String> {
    tx.text(HANDOVER_NODES, node)
}
