//! Tests for concurrent result steps that start from the same state. The first to commit wins, and the other is rerun
//! on the resulting state.

use super::*;
use crate::{
    runtime_options::disable_contract,
    testing::{input, refused},
};

/// Runs a step in a separate transaction on the current state, as a concurrent request would.
fn concurrent(world: &World, step: impl FnOnce(&mut Tx)) -> Tx {
    let mut tx = Tx::new(world.tx.base().clone());
    step(&mut tx);
    tx
}

fn withdraw(tx: &mut Tx, id: &str) {
    let params = vec![("contractId", "c".to_owned()), ("option", "execution".to_owned())];
    disable_contract(tx, &member(id), &Input { params, ..input("", "", "", b"") }).unwrap();
}

/// Returns whether `second` conflicts with `first` and would therefore be rerun.
fn conflicts(first: Tx, second: Tx) -> bool {
    second.into_parts().0.check(commit(first).base()).is_err()
}

#[test]
fn concurrent_approval_and_rejection_conflict() {
    let mut world = World::new();
    world.announce();
    let share = world.share(|world| &world.hospital).0;
    let mut approval = world.decision(|world| &world.hospital, "approve");
    approval["share"] = share.into();
    let rejection = world.decision(|world| &world.owner, "reject");
    let [hospital, owner] = [&world.hospital, &world.owner].map(|person| member(&person.id));
    let approved = concurrent(&world, |tx| drop(run_on(tx, approve, &hospital, &approval).unwrap()));
    let rejected = concurrent(&world, |tx| drop(run_on(tx, reject, &owner, &rejection).unwrap()));
    assert!(conflicts(approved.clone(), rejected.clone()) && conflicts(rejected.clone(), approved));
    let again = run_on(&mut commit(rejected), approve, &hospital, &approval);
    assert_eq!(refused(again), (409, "ResultAlreadyDecided"));
}

#[test]
fn concurrent_withdrawal_blocks_approval_and_rejection() {
    let mut world = World::new();
    world.announce();
    let share = world.share(|world| &world.hospital).0;
    let mut approval = world.decision(|world| &world.hospital, "approve");
    approval["share"] = share.into();
    let rejection = world.decision(|world| &world.hospital, "reject");
    let caller = member(&world.hospital.id);
    let id = world.bank.id.clone();
    let withdrawn = concurrent(&world, |tx| withdraw(tx, &id));
    let decisions: [fn(&mut Tx, &Caller, &Value) -> HandlerResult; 2] = [
        |tx, caller, request| run_on(tx, approve, caller, request),
        |tx, caller, request| run_on(tx, reject, caller, request),
    ];
    for (decide, request) in decisions.into_iter().zip([&approval, &rejection]) {
        let decided = concurrent(&world, |tx| drop(decide(tx, &caller, request).unwrap()));
        assert!(conflicts(withdrawn.clone(), decided));
        let again = decide(&mut commit(withdrawn.clone()), &caller, request);
        assert_eq!(refused(again), (403, "ContractDisabled"));
    }
}

#[test]
fn approved_result_cannot_be_opened_after_withdrawal() {
    let mut world = World::new();
    world.announce();
    world.approve(|world| &world.hospital).unwrap();
    world.approve(|world| &world.owner).unwrap();
    let id = world.bank.id.clone();
    withdraw(&mut world.tx, &id);
    world.commit();
    assert_eq!(refused(world.open(&crate::testing::user("u1"), None)), (403, "ContractDisabled"));
}
