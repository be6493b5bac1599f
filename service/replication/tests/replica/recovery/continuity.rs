//! Checks receipts that clients pinned from the previous service against a recovered ledger.

use ledger::{
    continuity::{Continuity, ContinuityError},
    receipt::Receipt,
};
use protocol::api::TransactionStatus;
use replication::{QueryError, Replica};

use crate::{
    common::{Keys, write},
    recovery::world::{CHUNK, DIRECTORY, World},
};

async fn recovered(world: &World) -> (Keys, Replica) {
    let mut next = world.keys.successor();
    let previous = world.keys.service_certificate();
    let recovering = next.recover(world.disk(), DIRECTORY, CHUNK, Some(previous)).await.unwrap();
    (next, recovering.replica)
}

/// A continuity proof shows that the recovered ledger extends the history in a pinned receipt. It needs no ledger
/// secret, so members can check their pinned receipts before submitting a recovery share.
#[tokio::test]
async fn recovered_ledger_proves_continuity_for_pinned_receipts() {
    let mut world = World::new().await;
    let pins: Vec<(_, Receipt)> =
        world.writes.iter().map(|(_, id)| (*id, world.replica.receipt(*id).unwrap())).collect();
    world.stop().await;
    let (next, replica) = recovered(&world).await;
    let service = next.service_certificate();
    for (id, pin) in &pins {
        assert!(replica.receipt(*id).is_err(), "receipts need the ledger secret");
        let json = serde_json::to_string(&replica.continuity(*id).unwrap()).unwrap();
        assert!(json.contains("\"nodeId\""), "{json:.100}");
        let proof: Continuity = serde_json::from_str(&json).unwrap();
        proof.verify(pin, service).unwrap();
        let unproven = proof.verify(pin, world.keys.service_certificate());
        assert!(matches!(unproven, Err(ContinuityError::Unproven(_))), "{unproven:?}");
    }
    let first = &pins[0];
    let last = pins.last().unwrap();
    let other = replica.continuity(last.0).unwrap().verify(&first.1, service);
    assert!(other.unwrap_err().to_string().contains("does not cover"));
    let mut changed = replica.continuity(first.0).unwrap();
    changed.proof.pop();
    assert!(matches!(changed.verify(&first.1, service), Err(ContinuityError::Unproven(_))));

    // Also check continuity for the ledger's latest transaction. Its signature is a special case, because no later
    // signature covers it.
    let mut tx = kv::Tx::new(replica.committed().state.clone());
    tx.put("public:test", "k", "v");
    let at = replica.submit(replication::PendingTransaction::new(tx, [0; 32])).await.unwrap();
    replica.continuity(at).unwrap().verify(&replica.receipt(at).unwrap(), service).unwrap();
    replica.stop().await.unwrap();
}

/// Two clones of a node continue in the same view. One clone's ledger is recovered, and a client of the other clone
/// detects the fork.
#[tokio::test]
async fn recovered_fork_is_detected_by_pinned_receipt() {
    let mut world = World::new().await;
    world.stop().await;
    let fork = world.disk_copy();
    let mut fork_keys = world.keys.copy();
    let theirs = fork_keys.start(fork, DIRECTORY, CHUNK).await.unwrap();
    let ours = world.keys.start(world.disk(), DIRECTORY, CHUNK).await.unwrap();
    let pinned = theirs.submit(write(theirs.committed().state.clone(), "a", b"theirs")).await.unwrap();
    let same = ours.submit(write(ours.committed().state.clone(), "a", b"ours")).await.unwrap();
    assert_eq!(pinned, same);
    let later = theirs.submit(write(theirs.committed().state.clone(), "b", b"theirs")).await.unwrap();
    let pin = theirs.receipt(pinned).unwrap();
    let later_pin = later;
    theirs.stop().await.unwrap();
    ours.stop().await.unwrap();
    let (next, replica) = recovered(&world).await;
    let forked = replica.continuity(pinned).unwrap().verify(&pin, next.service_certificate());
    assert!(matches!(forked, Err(ContinuityError::Forked { .. })), "{forked:?}");
    // A different transaction has taken the pinned transaction's seqno.
    let lost = replica.continuity(later_pin).unwrap_err();
    assert!(matches!(lost, QueryError::NotCommitted(TransactionStatus::Invalid)), "{lost}");
    replica.stop().await.unwrap();
}
