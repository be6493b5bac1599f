//! Tests for runners that share a contract's runs.

use std::time::Duration;

use super::*;
use crate::uptime::Uptime;

const OTHER: &str = "ffffffffffffffffffffffffffffffff";
const CLAIMED: (u16, &str) = (409, "QuestionClaimed");
const LOST: (u16, &str) = (409, "LeaseLost");
const SECOND: u64 = 1000;

impl World {
    /// Returns whether the run is offered to the first runner, to the other runner and to a runner without leases.
    fn offers(&mut self) -> [bool; 3] {
        [format!("&runner={RUNNER}"), format!("&runner={OTHER}"), String::new()]
            .map(|runner| !self.offered(&format!("languages=job_1{runner}")).is_empty())
    }
}

/// Handles a claim on a node that has been the primary since its machine booted, `SECONDS` ago.
fn claim_after<const SECONDS: u8>(
    tx: &mut Tx,
    caller: &Caller,
    request: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult<RunAttempt> {
    let placeholder = AttestedContext::new(0, [0; 32], context.caches().clone());
    let uptime = Uptime { start: "ab".into(), seconds: SECONDS.into() };
    *context = std::mem::replace(context, placeholder).with_uptime(uptime);
    context.set_time_as_primary(Duration::from_secs(SECONDS.into()));
    claim(tx, caller, request, context)
}

#[test]
fn dead_holder_is_replaced_and_its_answer_is_refused() {
    let mut world = World::with_run();
    let first = world.claim_as(RUNNER).unwrap();
    assert_eq!(world.offers(), [true, false, false]);
    assert_eq!(refused(world.begin("r")), CLAIMED);
    assert_eq!(refused(world.send(fail, "r", &json!({"code": "DataMissing"}))), CLAIMED);
    assert_eq!(refused(world.send(begin, "r", &json!({"runner": OTHER, "attempt": 1}))), LOST);
    for _ in 0..2 {
        world.send(begin, "r", &first).unwrap();
    }
    world.now += 89 * SECOND;
    assert_eq!(refused(world.claim_as(OTHER)), CLAIMED);
    assert_eq!(world.shown_run().get("blocked"), None);
    world.now += SECOND;
    assert_eq!(world.offers(), [true, true, false]);
    assert_eq!(world.shown_run()["blocked"]["code"], "LeaseExpired");

    let second = world.claim_as(OTHER).unwrap();
    assert_eq!(refused(world.send(renew, "r", &first)), LOST);
    assert_eq!(refused(world.send(release, "r", &first)), LOST);
    assert_eq!(refused(world.send(answer, "r", &merged(output(), &first))), LOST);
    assert_eq!(refused(world.send(answer, "r", &output())), CLAIMED);
    world.send(begin, "r", &second).unwrap();
    assert_eq!(world.send(renew, "r", &second).unwrap(), json!({"attempt": 2, "started": 1}));
    world.send(answer, "r", &merged(output(), &second)).unwrap();
    assert_eq!(world.shown_run()["executions"], 2);
    assert_eq!(RunIndex::read(&mut world.tx, "c").started_runs(JOB), 1);
}

#[test]
fn renewals_are_recorded_sparingly_and_revive_an_expired_lease() {
    let mut world = World::with_run();
    let attempt = world.claim_as(RUNNER).unwrap();
    for (seconds, is_recorded) in [(29, false), (1, true), (500, true)] {
        world.now += seconds * SECOND;
        world.send(renew, "r", &attempt).unwrap();
        assert_eq!(world.last.is_read_only(), !is_recorded, "{seconds}");
    }
    assert_eq!(refused(world.claim_as(OTHER)), CLAIMED);
    world.claim_as(RUNNER).unwrap();
    assert_eq!(refused(world.send(begin, "r", &attempt)), LOST);
}

#[test]
fn lease_survives_a_change_of_primary_and_a_jump_of_the_clock() {
    let mut world = World::with_run();
    let [first, other] = [RUNNER, OTHER].map(|runner| json!({"runner": runner}));
    world.claim_as(RUNNER).unwrap();
    world.now += HOUR;
    assert_eq!(refused(world.send(claim_after::<89>, "r", &other)), CLAIMED);
    world.send(claim_after::<90>, "r", &other).unwrap();
    world.now += HOUR;
    assert_eq!(refused(world.send(claim_after::<179>, "r", &first)), CLAIMED);
    world.send(claim_after::<180>, "r", &first).unwrap();
}

#[test]
fn release_frees_the_run_and_shows_its_code_until_the_next_start() {
    let mut world = World::with_run();
    let attempt = world.claim_as(RUNNER).unwrap();
    for wrong in [json!({"code": "no space"}), json!({"runner": "ab"}), json!({"attempt": null})] {
        assert_eq!(refused(world.send(release, "r", &merged(attempt.clone(), &wrong))), (400, "InvalidInput"));
    }
    for _ in 0..2 {
        world.send(release, "r", &merged(json!({"code": "SpaceMissing"}), &attempt)).unwrap();
    }
    assert_eq!(refused(world.send(begin, "r", &attempt)), LOST);
    assert_eq!(world.offers(), [true; 3]);
    let next = world.claim_as(OTHER).unwrap();
    assert_eq!(world.shown_run()["releaseCode"], "SpaceMissing");
    world.send(begin, "r", &next).unwrap();
    assert_eq!(world.shown_run().get("releaseCode"), None);
}

#[test]
fn withdrawal_stops_renewals_and_is_shown_to_members() {
    for (item, refusal) in [(JOB, DISABLED), ("claims", (403, "TableKeyDeleted"))] {
        let mut world = World::with_run();
        let attempt = world.claim_as(RUNNER).unwrap();
        world.set_granted(&world.owners()[1], item, false);
        assert_eq!(refused(world.send(renew, "r", &attempt)), refusal);
        assert_eq!(refused(world.claim_as(RUNNER)), refusal);
        assert_eq!(world.shown_run()["blocked"]["code"], refusal.1);
    }
}

#[test]
fn executions_are_limited_even_if_withdrawals_end_them() {
    for (withdraws, most) in [(false, 5), (true, 10)] {
        let mut world = World::with_run();
        let [ada, _] = world.owners();
        for _ in 0..most {
            let attempt = world.claim_as(RUNNER).unwrap();
            world.send(begin, "r", &attempt).unwrap();
            world.set_granted(&ada, JOB, !withdraws);
            world.send(release, "r", &attempt).unwrap();
            world.set_granted(&ada, JOB, true);
        }
        assert_eq!(refused(world.begin("r")), CLAIMED);
        let last = world.claim_as(OTHER).unwrap();
        assert_eq!(refused(world.send(begin, "r", &last)), (409, "AttemptLimitReached"));
        world.send(answer, "r", &merged(output(), &last)).unwrap();
    }
}

#[test]
fn runner_without_leases_keeps_its_run_for_the_time_limit() {
    let mut world = World::with_run();
    let expired = world.claim_as(RUNNER).unwrap();
    world.now += 90 * SECOND;
    world.begin("r").unwrap();
    assert_eq!(refused(world.send(begin, "r", &expired)), LOST);
    world.now += 1199 * SECOND;
    assert_eq!(world.offers(), [true; 3]);
    assert_eq!(world.begin("r").unwrap()["repeated"], true);
    assert_eq!(refused(world.claim_as(RUNNER)), CLAIMED);
    let started = world.tx.clone();
    world.send(answer, "r", &output()).unwrap();

    world.tx = started;
    world.now += SECOND;
    world.claim_as(OTHER).unwrap();
    assert_eq!(world.shown_run()["executions"], 1);
    assert_eq!(refused(world.send(answer, "r", &output())), CLAIMED);
}

#[test]
fn leases_need_a_job_and_format_level_5() {
    let mut world = World::new();
    world.switch_to_level(5);
    world.ask("q", 60).unwrap();
    assert_eq!(refused(world.send(claim, "q", &json!({"runner": RUNNER}))), (400, "InvalidInput"));
    world.switch_to_level(4);
    assert_eq!(refused(world.claim_as(RUNNER)), (400, "UpgradeIncomplete"));
}

#[test]
fn audit_reports_forged_leases() {
    let mut world = World::with_run();
    let attempt = world.claim_as(RUNNER).unwrap();
    world.send(begin, "r", &attempt).unwrap();
    world.claim_as(RUNNER).unwrap();
    world.tx = world.last.clone();
    for (field, value) in [
        ("/holder", json!("other")),
        ("/attempt", json!(1)),
        ("/executions", json!(0)),
        ("/excused", json!(1)),
        ("/step", json!("renewed")),
        ("/room/policyVersion", json!("9.9")),
    ] {
        let found = world.audit_lease("r", |lease| *lease.pointer_mut(field).unwrap() = value.clone());
        assert!(found.is_some(), "{field}");
    }
}
