//! Tests for jobs on Spark, and for the groups of runners that execute them.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use attestation::{Bound, Proven, report_data_of};
use kv::WriteSet;
use protocol::jobs::JobLimits;

use super::*;
use crate::{
    ResolvedDependency, VerifiedEvidence,
    attested::release::inconsistency as release_inconsistency,
    groups::{groups_table, seats_table},
    oidc::access_grant,
    records::{BUDGETS, RELEASES},
    secrets::get_secret,
    testing::{CleanRoom, bound_to, machine, trusted_host},
};

const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";
const LOST: (u16, &str) = (409, "LeaseLost");
const MISMATCH: (u16, &str) = (403, "GroupMismatch");
const INCOMPLETE: (u16, &str) = (409, "GroupIncomplete");
const SECOND: u64 = 1000;

static PROVEN: LazyLock<Proven> = LazyLock::new(|| bound_to([0; 32]));

/// A runner with its own ID, evidence and attested key.
struct Runner {
    number: usize,
    room: CleanRoom,
    /// The outcome of verifying the evidence, or `None` to verify the clean room's actual evidence.
    proven: Option<Proven>,
    nonce: Option<[u8; 32]>,
    time_as_primary: Duration,
}

fn runner(number: usize) -> Runner {
    // Evidence binds a key's exact text, so the service sees a new key, and the tests need not generate one.
    let mut room = container();
    room.public.push_str(&"\n".repeat(number));
    let mut proven = PROVEN.clone();
    proven.identity = crypto::sha256(room.public.as_bytes());
    Runner { number, room, proven: Some(proven), nonce: Some([1; 32]), time_as_primary: Duration::MAX }
}

impl Runner {
    fn data(&self, attempt: u64) -> Value {
        let id = format!("{:032x}", self.number);
        let address = format!("127.0.0.1:{}", 7000 + self.number);
        json!({"runner": id, "attempt": attempt, "address": address, "certificate": STANDARD.encode(id.repeat(12))})
    }

    fn attest(&self, context: &mut AttestedContext) {
        context.set_time_as_primary(self.time_as_primary);
        let Some(mut proven) = self.proven.clone() else { return };
        proven.bound = Bound::ReportData(hex::encode(report_data_of(self.room.public.as_bytes(), self.nonce.as_ref())));
        context.supply(ResolvedDependency::Evidence(Ok(VerifiedEvidence {
            outcome: Ok(Arc::new(proven)),
            nonce: self.nonce,
        })));
    }
}

impl World {
    fn spark_draft(&self, workers: usize) -> Value {
        let environment = json!({"digest": "e".repeat(64), "packages": {"pyspark": "4.0.0"}});
        let job =
            json!({"kind": "pyspark", "workers": workers, "limits": JobLimits::spark(), "environment": environment});
        let mut draft = self.project_draft(&job);
        draft["data"]["analysis"]["language"] = "job_3".into();
        draft["data"]["analysis"]["job"]["runs"] = 3.into();
        draft
    }

    fn set_term(&mut self, name: &str, value: Value) {
        self.change_record(CONTRACT_TERMS, "c", |record| record["terms"][name] = value);
    }

    /// Sets up the waiting runs `r` and `s` of a job that needs `size` runners.
    fn with_spark_runs(size: usize) -> Self {
        let mut world = Self::for_jobs();
        world.switch_to_level(6);
        world.set_term("spark", true.into());
        world.set_term("limits", json!([{"kind": "secret", "most": 100}]));
        world.propose(&world.spark_draft(size - 1));
        let (ballot, shown) = (json!({"ballot": "accepted"}), json!({"jobLanguages": ["job_3"]}));
        world.cast(|world| &world.ada, &ballot, &shown).unwrap();
        world.cast(|world| &world.birch, &ballot, &shown).unwrap();
        world.request_run("r").unwrap();
        world.request_run("s").unwrap();
        world
    }

    fn admit_other_software(&mut self, number: usize) -> Runner {
        self.change_record("public:ccf.gov.policies.cleanroom-c", HOST_DATA, |allowed| {
            allowed.as_array_mut().unwrap().push("ab".repeat(32).into());
        });
        let mut other = runner(number);
        let claims = &mut other.proven.as_mut().unwrap().claims;
        claims.insert(HOST_DATA.into(), "ab".repeat(32).into());
        other
    }

    /// Sends a runner's request about a run or secret, and audits the transaction.
    fn submit<T>(
        &mut self,
        runner: &Runner,
        (id, data): (&str, &Value),
        handler: impl Fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult<T>,
    ) -> Result<AttestedOutput> {
        let query = format!("languages=job_3&runner={:032x}", runner.number);
        let signed = runner.room.signed_request(&data.to_string()).to_string();
        let mut request = input("contractId", "c", &query, signed.as_bytes());
        request.params.extend(["questionId", "secretName"].map(|name| (name, id.to_owned())));
        self.tx = commit(self.tx.clone());
        let output = run_attested_at(self.now, &mut self.tx, |tx, context| {
            runner.attest(context);
            handler(tx, &Caller::anonymous(), &request, context)
        })?;
        assert_eq!(self.audit_tampered(id, |_| ()), None);
        assert_eq!(self.audit_lease(id, |_| ()), None);
        self.last = self.tx.clone();
        assert_eq!(self.audit_group(self.last.writes()), None);
        self.tx = commit(self.tx.clone());
        Ok(output)
    }

    fn audit_group(&self, writes: &WriteSet) -> Option<String> {
        audit::group_inconsistency(&mut Tx::new(self.last.base().clone()), "c", writes)
    }

    fn send_as<B, T>(&mut self, handler: Handler<B, T>, runner: &Runner, id: &str, data: &Value) -> Result<Value> {
        let output =
            self.submit(runner, (id, data), |tx, caller, input, context| handler(tx, caller, input.into(), context))?;
        Ok(body(output.output()))
    }

    /// Sends a request about the first attempt at the run `r`.
    fn step<B, T>(&mut self, handler: Handler<B, T>, runner: &Runner) -> Result<Value> {
        self.send_as(handler, runner, "r", &merged(output(), &runner.data(1)))
    }

    /// Has the first runner claim a run and all runners join, and returns what the leader signs.
    fn form(&mut self, id: &str, members: &[usize]) -> Result<Value> {
        let leader = runner(members[0]);
        let attempt = self.send_as(claim, &leader, id, &leader.data(0))?["attempt"].as_u64().unwrap();
        for member in members.iter().copied().map(runner) {
            self.send_as(join, &member, id, &member.data(attempt))?;
        }
        Ok(leader.data(attempt))
    }

    fn listed_for(&mut self, runner: &Runner) -> Value {
        let listed = self.step(list_open, runner).unwrap();
        let runs = listed["value"].as_array().unwrap().iter();
        runs.map(|run| json!([run["id"], run["forming"]])).collect()
    }

    /// Releases one of Ada's grants, and returns whether that was counted. Runner 2 also asks for access to her storage.
    fn is_counted(&mut self, number: usize, name: &str) -> bool {
        let id = format!("{}_{name}", self.ada.id);
        let handler = if number == 2 { access_grant } else { get_secret };
        self.submit(&runner(number), (&id, &json!({})), handler).unwrap();
        assert!(self.last.writes().map(RELEASES).is_some());
        self.last.writes().map(BUDGETS).is_some()
    }

    fn described_runner(&mut self) -> Value {
        let result = self.as_reviewer(results::get_result, "r", &json!({})).unwrap();
        serde_json::from_str::<Value>(result["description"].as_str().unwrap()).unwrap()["runner"].take()
    }
}

#[test]
fn d67_spark_job_needs_the_term_from_its_draft_to_its_answer() {
    let not_allowed = (403, "SparkNotAllowed");
    let mut world = World::for_jobs();
    for (level, refusal) in [(5, "UpgradeIncomplete"), (6, not_allowed.1)] {
        world.switch_to_level(level);
        assert_eq!(world.draft_refusal(&world.spark_draft(1)), Some(refusal));
    }
    let mut disguised = world.spark_draft(1);
    disguised["data"]["analysis"]["language"] = "job_2".into();
    for draft in [disguised, world.project_draft(&json!({"workers": null}))] {
        assert_eq!(world.draft_refusal(&draft), Some("InvalidAnalysis"));
    }

    let mut world = World::with_spark_runs(2);
    assert!(world.offered("").is_empty() && world.offered("languages=job_1,job_2").is_empty());
    world.form("r", &[0, 1]).unwrap();
    world.step(begin, &runner(0)).unwrap();
    world.set_term("spark", false.into());
    assert_eq!(refused(world.request_run("t")), not_allowed);
    assert_eq!(refused(world.form("s", &[2])), not_allowed);
    assert_eq!(refused(world.step(join, &runner(1))), not_allowed);
    assert_eq!(refused(world.step(renew, &runner(0))), not_allowed);
    assert_eq!(refused(world.step(answer, &runner(0))), not_allowed);
    assert_eq!(world.shown_run()["blocked"]["code"], not_allowed.1);
}

#[test]
fn d67_client_that_shows_no_spark_warning_can_only_reject() {
    let mut world = World::for_jobs();
    world.switch_to_level(6);
    world.set_term("spark", true.into());
    world.propose(&world.spark_draft(1));
    let older = json!({"checksOutputKey": true});
    for fields in [&older, &json!({"jobLanguages": ["job_2"]}), &json!({"jobLanguages": true})] {
        let vote = world.cast(|world| &world.ada, &json!({"ballot": "accepted"}), fields);
        assert_eq!(refused(vote), (400, "SparkWarningNotShown"));
    }
    world.cast(|world| &world.ada, &json!({"ballot": "rejected"}), &older).unwrap();
}

#[test]
fn d67_spark_job_that_an_older_version_stored_never_runs() {
    let mut world = World::with_spark_runs(2);
    world.change_record(USER_DOCUMENT.accepted.name, JOB, |job| {
        job.as_object_mut().unwrap().shift_remove(crate::jobs::PROJECT_MARK);
    });
    assert_eq!(refused(world.request_run("t")), (403, "NotAnAnalysis"));
}

#[test]
fn d106_full_group_runs_and_its_result_describes_the_weakest_member() {
    let mut world = World::with_spark_runs(3);
    let members = [runner(0), runner(1), Runner { nonce: None, ..runner(2) }];
    let [leader, worker, last] = &members;
    assert_eq!(refused(world.begin("r")), INCOMPLETE);
    world.form("r", &[0, 1]).unwrap();
    assert_eq!(refused(world.step(begin, leader)), INCOMPLETE);
    assert_eq!(world.shown_run()["group"], json!({"joined": 2, "size": 3}));
    assert_eq!(world.listed_for(worker), json!([]));
    assert_eq!(world.listed_for(last), json!([["r", 1]]));
    world.step(join, last).unwrap();
    assert_eq!(world.listed_for(&runner(3)), json!([["s", null]]));

    let mut digest = [0; 32];
    let mut roster = Vec::new();
    for data in members.iter().map(|member| member.data(1)) {
        let [address, certificate] = ["address", "certificate"].map(|name| data[name].as_str().unwrap());
        digest = crypto::sha256(&[&digest, format!("{address}\n{certificate}").as_bytes()].concat());
        roster.push(json!({"address": address, "certificate": certificate}));
    }
    let digest = hex::encode(digest);
    assert_eq!(world.step(join, leader).unwrap()["roster"], json!(roster));
    world.step(begin, leader).unwrap();
    let expected = json!({"member": 1, "size": 3, "joined": 3, "leader": roster[0], "begun": true, "digest": digest});
    assert_eq!(world.step(join, worker).unwrap(), expected);
    assert!(world.last.is_read_only());
    let [ada, _] = world.owners();
    world.set_granted(&ada, JOB, false);
    assert_eq!(refused(world.step(join, worker)), DISABLED);
    world.set_granted(&ada, JOB, true);
    world.step(answer, leader).unwrap();
    let described = world.described_runner();
    assert_eq!(described["group"], json!({"members": 3, "roster": digest}));
    assert_eq!(described["fresh"], false);

    world.form("s", &[0]).unwrap();
    for table in [groups_table("c"), seats_table("c")] {
        assert!(world.tx.entries(&table).iter().all(|(key, _)| key.starts_with(b"s")));
    }
}

#[test]
fn d106_runners_with_other_software_form_their_own_group_at_the_same_time() {
    let mut world = World::with_spark_runs(2);
    let [leader, worker] = [2, 3].map(|number| world.admit_other_software(number));
    world.form("r", &[0]).unwrap();
    assert_eq!(world.listed_for(&leader), json!([["s", null]]));
    world.send_as(claim, &leader, "s", &leader.data(0)).unwrap();
    world.send_as(join, &leader, "s", &leader.data(1)).unwrap();
    assert_eq!(world.listed_for(&runner(1)), json!([["r", 1]]));
    assert_eq!(world.listed_for(&worker), json!([["s", 1]]));
    world.send_as(join, &worker, "s", &worker.data(1)).unwrap();
    world.send_as(begin, &leader, "s", &leader.data(1)).unwrap();
}

#[test]
fn d106_group_refuses_other_software_other_platforms_surplus_members_and_old_attempts() {
    let mut world = World::with_spark_runs(2);
    let other = world.admit_other_software(1);
    let [ada, birch] = world.owners();
    for secret in [format!("{ada}_patients"), format!("{birch}_claims")] {
        world.change_record("secrets-c", &secret, |record| record["allowTrustedHost"] = true.into());
    }
    let [host, vm] = [trusted_host(&mut world.tx), machine()].map(|room| Runner { room, proven: None, ..runner(1) });
    world.step(claim, &runner(0)).unwrap();
    assert_eq!(refused(world.step(join, &runner(1))), LOST);
    world.step(join, &runner(0)).unwrap();
    for stranger in [other, host, vm] {
        assert_ne!(world.listed_for(&stranger)[0][0], "r");
        assert_eq!(refused(world.step(join, &stranger)), MISMATCH);
        assert_eq!(refused(world.step(begin, &Runner { number: 0, ..stranger })), MISMATCH);
    }
    for wrong in [
        json!({"address": "runner.example:7000"}),
        json!({"address": "0.0.0.0:7000"}),
        json!({"certificate": STANDARD.encode([0; 1025])}),
        json!({"certificate": runner(0).data(1)["certificate"]}),
        json!({"runner": runner(0).data(1)["runner"]}),
    ] {
        let data = merged(runner(1).data(1), &wrong);
        assert_eq!(refused(world.send_as(join, &runner(1), "r", &data)), (400, "InvalidInput"), "{wrong}");
    }
    world.step(join, &runner(1)).unwrap();
    assert_eq!(refused(world.step(join, &runner(2))), (409, "GroupFull"));
    let next = world.claim_as(&"0".repeat(32)).unwrap();
    assert_eq!(refused(world.send(begin, "r", &next)), INCOMPLETE);
    assert_eq!(refused(world.step(join, &runner(1))), LOST);
    world.form("r", &[0]).unwrap();
    assert_eq!(refused(world.step(join, &runner(2))), LOST);
}

#[test]
fn d106_worker_cannot_act_as_the_leader_even_with_its_id() {
    let mut world = World::with_spark_runs(2);
    world.form("r", &[0, 1]).unwrap();
    world.step(begin, &runner(0)).unwrap();
    for worker in [runner(1), Runner { number: 0, ..runner(1) }] {
        assert_eq!(refused(world.step(renew, &worker)), LOST);
        assert_eq!(refused(world.step(release, &worker)), LOST);
        assert_eq!(refused(world.step(begin, &worker)), LOST);
        assert_eq!(refused(world.step(answer, &worker)), LOST);
    }
    let restarted_sidecar = Runner { number: 0, ..runner(2) };
    world.step(answer, &restarted_sidecar).unwrap();
}

#[test]
fn d106_dead_leader_blocks_neither_other_groups_nor_its_workers() {
    let mut world = World::with_spark_runs(3);
    world.form("r", &[0, 1]).unwrap();
    world.now += 59 * SECOND;
    assert_eq!(refused(world.form("s", &[2])), (409, "GroupForming"));
    world.now += SECOND;
    for number in 0..3 {
        assert_eq!(refused(world.step(join, &runner(number))), LOST);
    }
    world.step(release, &runner(0)).unwrap();
    world.request_run("later").unwrap();
    assert_eq!(world.listed_for(&runner(2)), json!([["s", null], ["later", null], ["r", null]]));
    world.form("s", &[2]).unwrap();

    for (has_begun, seconds) in [(false, 90), (true, 690)] {
        let mut world = World::with_spark_runs(2);
        world.form("r", &[0, 1]).unwrap();
        if has_begun {
            world.step(begin, &runner(0)).unwrap();
        }
        world.now += (seconds - 1) * SECOND;
        world.step(join, &runner(1)).unwrap();
        world.now += SECOND;
        assert_eq!(refused(world.step(join, &runner(1))), LOST);
        let at_new_primary = Runner { time_as_primary: Duration::ZERO, ..runner(1) };
        world.step(join, &at_new_primary).unwrap();
    }
}

#[test]
fn d106_answer_without_execution_needs_no_group() {
    let mut world = World::with_spark_runs(2);
    for _ in 0..5 {
        let attempt = world.form("r", &[0, 1]).unwrap();
        world.send_as(begin, &runner(0), "r", &attempt).unwrap();
    }
    let last = merged(output(), &runner(0).data(6));
    assert_eq!(refused(world.form("r", &[0])), (409, "AttemptLimitReached"));
    assert_eq!(refused(world.send(begin, "r", &last)), (409, "AttemptLimitReached"));
    world.send(answer, "r", &last).unwrap();
    assert_eq!(world.described_runner().get("group"), None);
}

#[test]
fn d106_three_keys_are_recorded_and_counted_once_for_each_attempt_and_input() {
    let mut world = World::with_spark_runs(3);
    let [ada, _] = world.owners();
    world.grant(&format!("{ada}_other"), "c", "csv");
    let counted = |world: &mut World, members: [usize; 3]| members.map(|number| world.is_counted(number, "patients"));
    world.form("r", &[0, 1, 2]).unwrap();
    assert_eq!(counted(&mut world, [0, 1, 2]), [true, false, false]);
    assert!(world.is_counted(3, "patients"), "no seat");
    assert!(world.is_counted(0, "other") && world.is_counted(1, "other"), "no input");
    world.step(begin, &runner(0)).unwrap();
    world.now += 23 * HOUR;
    world.step(renew, &runner(0)).unwrap();
    assert_eq!(counted(&mut world, [0, 1, 2]), [false; 3]);
    world.grant(&format!("{ada}_patients"), "a", "csv");
    assert_eq!(counted(&mut world, [2, 1, 0]), [true, false, false], "a new grant");
    world.step(release, &runner(0)).unwrap();
    assert_eq!(counted(&mut world, [0, 1, 2]), [true; 3], "no attempt");

    world.form("r", &[2, 0, 1]).unwrap();
    assert_eq!(counted(&mut world, [2, 0, 1]), [false; 3], "the same runners");
    world.form("r", &[2, 3, 4]).unwrap();
    assert_eq!(counted(&mut world, [2, 3, 4]), [false, true, false], "new runners");
    assert!(world.is_counted(0, "patients"), "a previous member");
    world.form("s", &[2, 3, 4]).unwrap();
    assert_eq!(counted(&mut world, [2, 3, 4]), [true, false, false], "two runs that share sidecars");
}

#[test]
fn d106_last_allowed_release_serves_the_whole_group() {
    let mut world = World::with_spark_runs(2);
    world.set_term("limits", json!([{"kind": "secret", "most": 1}]));
    world.form("r", &[0, 1]).unwrap();
    assert!(world.is_counted(0, "patients") && !world.is_counted(1, "patients"));
    let claims = format!("{}_claims", world.birch.id);
    assert_eq!(refused(world.submit(&runner(0), (&claims, &json!({})), get_secret)), (403, "LimitReached"));
}

#[test]
fn d106_audit_reports_forged_seats_starts_and_releases() {
    let mut world = World::with_spark_runs(2);
    world.form("r", &[0, 1]).unwrap();
    let [groups, seats] = [groups_table("c"), seats_table("c")];
    for (table, key, field, value) in [
        (&groups, "r", "/size", json!(3)),
        (&groups, "r", "/attempt", json!(2)),
        (&groups, "r", "/inputs/0", json!("other")),
        (&seats, "r/seat/1", "/assurance/software", json!("ab")),
        (&seats, "r/seat/1", "/assurance/fresh", json!(false)),
        (&seats, "r/seat/1", "/endpoint/address", json!("127.0.0.1:1")),
        (&seats, "r/seat/1", "/room/policyVersion", json!("9.9")),
        (&seats, "r/seat/0", "/key", json!("ab")),
    ] {
        let mut record = world.record(table, key);
        *record.pointer_mut(field).unwrap() = value;
        let mut writes = world.last.writes().clone();
        writes.put(table, key, record.to_string());
        assert!(world.audit_group(&writes).is_some(), "{field}");
    }
    let incomplete = world.last.base().clone();
    world.step(begin, &runner(0)).unwrap();
    let lease = world.tx.get(&format!("{LEASES}c"), b"r");
    let found = audit::lease_inconsistency(&mut Tx::new(incomplete), ("c", "r"), lease.as_deref(), true);
    assert!(found.unwrap().contains("1 have joined"));

    assert!(world.is_counted(0, "patients") && !world.is_counted(1, "patients"));
    for (field, value) in [
        ("/group/key", json!("ab")),
        ("/group/grant", json!("ab")),
        ("/group/attempt", json!(2)),
        ("/item", json!(format!("{}_claims", world.birch.id))),
        ("/item", json!(format!("{}_other", world.ada.id))),
    ] {
        let mut record = world.record(RELEASES, "c");
        *record.pointer_mut(field).unwrap() = value;
        let found = release_inconsistency(&mut Tx::new(world.last.base().clone()), "c", &record);
        assert!(found.unwrap().is_some(), "{field}");
    }
}

#[test]
fn d106_group_of_100_costs_at_most_twelve_times_a_group_of_10() {
    let [small, large] = [10, 100].map(|size| {
        let mut world = World::with_spark_runs(size);
        world.step(claim, &runner(0)).unwrap();
        let (mut reads, mut written, mut sent) = (0, 0, 0);
        // Each runner joins, and then asks again for the full group.
        for number in (0..size).chain(0..size) {
            sent += world.step(join, &runner(number)).unwrap().to_string().len();
            reads += world.last.entries_read();
            for (key, value) in world.last.writes().maps().flat_map(|(_, writes)| writes) {
                written += key.len() + value.as_deref().unwrap_or_default().len();
            }
        }
        assert_eq!(world.tx.len("routine_evidence-c"), size);
        [reads, written, sent]
    });
    assert!(small.iter().zip(large).all(|(small, large)| large <= 12 * small), "{small:?} {large:?}");
}

#[test]
fn lease_requests_store_no_evidence_beside_key_releases() {
    let mut world = World::with_spark_runs(2);
    let with_new_evidence = |number: u8| {
        let mut leader = runner(0);
        leader.proven.as_mut().unwrap().identity = [number; 32];
        leader
    };
    world.step(claim, &with_new_evidence(1)).unwrap();
    world.now += 31 * SECOND;
    world.step(renew, &with_new_evidence(2)).unwrap();
    assert!(!world.last.is_read_only());
    world.step(release, &with_new_evidence(3)).unwrap();
    assert_eq!((world.tx.len("evidence-c"), world.tx.len("routine_evidence-c")), (0, 2));
}

#[test]
fn longest_wait_counts_unattended_runs_from_public_tables() {
    let wait_after = |world: &World, milliseconds: u64| {
        let mut tx = commit(world.tx.clone());
        let wait = longest_wait(&mut tx, world.now + milliseconds);
        let (reads, _) = tx.into_parts();
        assert!(reads.map_names().into_iter().all(kv::is_public));
        wait
    };
    let mut world = World::with_spark_runs(2);
    assert_eq!(wait_after(&world, HOUR), 3600);
    assert_eq!(wait_after(&world, 8 * 24 * HOUR), 0, "the runs have expired");
    for (id, members) in [("r", [0, 1]), ("s", [2, 3])] {
        let data = world.form(id, &members).unwrap();
        world.send_as(begin, &runner(members[0]), id, &data).unwrap();
    }
    assert_eq!(wait_after(&world, 10 * SECOND), 0, "the runs are executing");
    assert_eq!(wait_after(&world, HOUR), 3600, "the leases have expired");
}
