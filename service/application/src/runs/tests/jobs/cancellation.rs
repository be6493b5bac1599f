//! Tests for cancelling a run.

use protocol::RunCancellation;

use super::*;

const CANCELLED: (u16, &str) = (409, "QuestionCancelled");
const NOT_ALLOWED: (u16, &str) = (403, "CancellationNotAllowed");

impl World {
    /// Cancels the run `r` with a message that is signed for the run `signed_id`.
    fn cancel_as(&mut self, person: fn(&Self) -> &TestMember, signed_id: &str) -> Result {
        let payload = json!({"contractId": "c", "questionId": signed_id});
        let (caller, signed) = self.sign(person, RunCancellation::MESSAGE_TYPE, &payload);
        self.call(cancel, &caller, "r", &json!({"request": signed})).map(drop)
    }
}

#[test]
fn cancellation_is_final_and_a_started_run_still_counts() {
    let mut world = World::with_run();
    let [ada, birch] = world.owners();
    let attempt = world.claim_as(RUNNER).unwrap();
    world.send(begin, "r", &attempt).unwrap();
    world.set_granted(&birch, JOB, false);
    world.cancel_as(|world| &world.ada, "r").unwrap();
    world.cancel_as(|world| &world.birch, "r").unwrap();
    assert_eq!(world.shown_run()["cancelledBy"], ada);
    assert_eq!(refused(world.send(renew, "r", &attempt)), CANCELLED);
    world.send(release, "r", &attempt).unwrap();
    world.set_granted(&birch, JOB, true);
    assert_eq!(refused(world.send(begin, "r", &attempt)), CANCELLED);
    assert_eq!(refused(world.send(answer, "r", &merged(output(), &attempt))), CANCELLED);
    world.request_run("second").unwrap();
    assert_eq!(refused(world.request_run("third")), LIMIT_REACHED);
}

#[test]
fn asker_without_an_input_can_cancel_and_gets_a_waiting_run_back() {
    let mut world = World::for_jobs();
    world.switch_to_level(5);
    let mut draft = world.job_draft();
    draft["approvers"].as_array_mut().unwrap().pop();
    let job = &mut draft["data"]["analysis"]["job"];
    job["inputs"].as_object_mut().unwrap().shift_remove("claims");
    job["store"] = json!({"kind": "service"});
    job["runs"] = 1.into();
    world.propose(&draft);
    world.vote(|world| &world.ada, true).unwrap();
    world.request_run("r").unwrap();
    world.cancel_as(|world| &world.birch, "r").unwrap();
    world.request_run("next").unwrap();
    assert_eq!(world.offered("languages=job_1"), ["next"]);
}

#[test]
fn cancellation_needs_the_signature_of_a_current_owner_or_asker() {
    let mut world = World::with_run();
    assert_eq!(refused(world.cancel_as(|world| &world.ada, "other")), (400, "InvalidInput"));
    let unsigned = json!({"request": "AA=="});
    assert_eq!(refused(world.call(cancel, &member(ANALYST), "r", &unsigned)), NOT_ALLOWED);
    world.succeed_ada();
    assert_eq!(refused(world.cancel_as(|world| &world.ada, "r")), NOT_ALLOWED);
    world.send(fail, "r", &json!({"code": "DataMissing"})).unwrap();
    assert_eq!(refused(world.cancel_as(|world| &world.birch, "r")), (409, "QuestionFailed"));
    world.switch_to_level(4);
    assert_eq!(refused(world.cancel_as(|world| &world.birch, "r")), (400, "UpgradeIncomplete"));
}

#[test]
fn audit_reports_forged_cancellations() {
    let mut world = World::with_run();
    world.begin("r").unwrap();
    world.cancel_as(|world| &world.ada, "r").unwrap();
    world.tx = world.last.clone();
    for (field, value) in
        [("/cancelled/by", json!(world.birch.id)), ("/cancelled", Value::Null), ("/begun", Value::Null)]
    {
        let found = world.audit_tampered("r", |run| *run.pointer_mut(field).unwrap() = value.clone());
        assert!(found.is_some(), "{field}");
    }
}
