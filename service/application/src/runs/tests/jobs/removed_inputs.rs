//! Tests that removing an input ends a job's approval (D212).

use protocol::LEVEL_9;

use super::*;
use crate::secrets::pause_secret;

fn with_later_versions(job: &mut Value) {
    job["inputs"]["claims"]["laterVersions"] = true.into();
}

impl World {
    /// Removes Birch's input at the format level `level`, and provides the same file again at level 9.
    fn remove_and_provide(&mut self, level: u64) {
        let birch = self.birch.id.clone();
        self.switch_to_level(level);
        self.set_granted(&birch, "claims", false);
        self.switch_to_level(LEVEL_9);
        self.grant(&format!("{birch}_claims"), "b", "csv");
    }

    fn approval(&mut self) -> Result {
        ApprovedQuery::read(&mut self.tx, "c", JOB).map(drop)
    }
}

#[test]
fn d212_removal_ends_the_approval_of_a_job() {
    let mut world = World::with_job(with_later_versions);
    world.request_run("r").unwrap();
    world.switch_to_level(LEVEL_9);
    world.grant(&format!("{}_claims", world.birch.id), "c", "csv");
    world.approval().unwrap();

    let mut request = Input { now: world.now, ..input("contractId", "c", "", b"") };
    request.params.push(("secretName", "claims".to_owned()));
    let listed = body(&pause_secret(&mut world.tx.clone(), &member(&world.birch.id), &request).unwrap());
    let expected = [("run", "r"), ("job", JOB)].map(|(kind, id)| json!({"kind": kind, "contractId": "c", "id": id}));
    assert_eq!(listed["value"], json!(expected));

    world.remove_and_provide(LEVEL_9);
    assert_eq!(refused(world.request_run("later")), REPLACED);
    assert_eq!(refused(world.begin("r")), REPLACED);
    world.set_granted(&world.birch.id.clone(), JOB, true);
    assert_eq!(refused(world.approval()), REPLACED, "consent is no new approval");
}

#[test]
fn d212_signature_from_before_a_removal_approves_nothing_afterwards() {
    let mut world = World::for_jobs();
    world.propose(&world.job_draft());
    world.vote(|world| &world.birch, true).unwrap();
    world.remove_and_provide(LEVEL_9);
    assert_eq!(world.vote(|world| &world.ada, true).unwrap(), "Accepted");
    assert_eq!(refused(world.approval()), REPLACED);
}

#[test]
fn d212_later_job_and_removal_before_the_upgrade_are_unaffected() {
    let mut world = World::with_job(with_later_versions);
    world.remove_and_provide(LEVEL_9 - 1);
    world.approval().unwrap();

    let mut world = World::for_jobs();
    world.remove_and_provide(LEVEL_9);
    world.switch_to_level(LEVEL_9 - 1);
    world.propose(&world.job_draft());
    world.vote(|world| &world.ada, true).unwrap();
    world.vote(|world| &world.birch, true).unwrap();
    world.switch_to_level(LEVEL_9);
    world.approval().unwrap();
}
