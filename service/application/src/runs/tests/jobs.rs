//! Tests for jobs, from the draft and its signed approvals to the opened output.

mod cancellation;
mod groups;
mod leased_runs;
mod projects;
mod rejections;
mod removed_inputs;

use protocol::{
    DocumentBallot,
    owner_access::{INPUT_LINE, OUTPUTS_FIELD, STORE_LINE},
    tables::{ACCEPTED_ROLLBACKS, FORMAT},
};

use super::*;
use crate::{
    charges::run_query,
    documents::put_user_document,
    records::{ACCEPTED_CONTRACTS, CONTRACTS, MEMBERS_INFO},
    terms::{CONFIRMATIONS, RECOVERIES},
    testing::stored_record,
    user_proposals::{self, PROPOSALS_INFO, put_proposal, reconsider, submit_ballot},
};

const JOB: &str = "c.train.job-1";
const RUNNER: &str = "0123456789abcdef0123456789abcdef";
const STORE: &str = "https://store.example/outputs";
const DISABLED: (u16, &str) = (403, "UserDocumentRuntimeOptionDisabled");
const REPLACED: (u16, &str) = (403, "InputReplaced");
const LIMIT_REACHED: (u16, &str) = (403, "RunLimitReached");

/// A party that owns no input and receives the results.
const ANALYST: &str = "active";

fn approver(id: &str) -> Value {
    json!({"approverId": id, "approverIdType": "member"})
}

fn merged(mut first: Value, second: &Value) -> Value {
    first.as_object_mut().unwrap().extend(second.as_object().unwrap().clone());
    first
}

fn output() -> Value {
    content(r#"{"manifest": "{\"salt\":\"00\"}", "archive": {}}"#)
}

impl World {
    /// Sets up a contract in which Ada has granted `patients`, Birch has granted `claims`, and both review results.
    fn for_jobs() -> Self {
        let mut world = Self::new();
        world.tx.put(FORMAT, kv::UNIT_KEY.to_vec(), "2");
        let results = world.result_terms();
        world.change_record(CONTRACT_TERMS, "c", |record| {
            record["terms"]["results"] = results;
            record["terms"]["parties"].as_array_mut().unwrap().push(ANALYST.into());
        });
        let [ada, birch] = world.owners();
        world.grant(&format!("{ada}_patients"), "a", "csv");
        world.grant(&format!("{birch}_claims"), "b", "csv");
        world
    }

    /// Sets up a job that both owners have signed. `change` edits its `job` field first.
    fn with_job(change: impl FnOnce(&mut Value)) -> Self {
        let mut world = Self::for_jobs();
        let mut draft = world.job_draft();
        change(&mut draft["data"]["analysis"]["job"]);
        world.propose(&draft);
        world.vote(|world| &world.ada, true).unwrap();
        assert_eq!(world.vote(|world| &world.birch, true).unwrap(), "Accepted");
        world
    }

    pub(super) fn switch_to_level(&mut self, level: u64) {
        self.tx.put(FORMAT, kv::UNIT_KEY.to_vec(), level.to_string());
        self.tx = commit(self.tx.clone());
    }

    /// Sets up the waiting run `r` at format level 5.
    fn with_run() -> Self {
        let mut world = Self::with_job(|_| ());
        world.switch_to_level(5);
        world.request_run("r").unwrap();
        world
    }

    /// Returns the run `r` as members see it.
    fn shown_run(&mut self) -> Value {
        let request = Input { now: self.now, ..input("contractId", "c", "ids=r", b"") };
        body(&list_runs(&mut self.tx, &member(ANALYST), &request).unwrap())["value"][0].take()
    }

    /// Claims the run `r`, and returns what the runner signs in its later requests.
    fn claim_as(&mut self, runner: &str) -> Result<Value> {
        let claimed = self.send(claim, "r", &json!({"runner": runner}))?;
        Ok(json!({"runner": runner, "attempt": claimed["attempt"]}))
    }

    fn owners(&self) -> [String; 2] {
        [self.ada.id.clone(), self.birch.id.clone()]
    }

    fn result_terms(&self) -> Value {
        json!({"reviewers": self.owners(), "needs": 2, "recipients": [{"id": ANALYST, "idType": "member"}]})
    }

    fn record(&mut self, table: &str, key: &str) -> Value {
        stored_record(&mut self.tx, table, key.as_bytes()).unwrap().unwrap()
    }

    fn change_record(&mut self, table: &str, key: &str, change: impl FnOnce(&mut Value)) {
        let mut record = self.record(table, key);
        change(&mut record);
        self.tx.put(table, key.to_owned(), record.to_string());
        self.tx = commit(self.tx.clone());
    }

    /// Stores a grant for the file whose version repeats `digit`.
    fn grant(&mut self, secret: &str, digit: &str, format: &str) {
        let file = json!({"root": digit.repeat(64), "length": 7, "format": format, "digests": "AA"});
        let store = json!({ OUTPUTS_FIELD: STORE });
        let grant = format!("AGE-SECRET-KEY-1TEST\n{INPUT_LINE}{file}\n{STORE_LINE}{store}\n");
        self.tx.put("secrets-c", secret.to_owned(), json!({"value": grant}).to_string());
        self.tx = commit(self.tx.clone());
    }

    fn job_draft(&self) -> Value {
        let [ada, birch] = self.owners();
        let job = json!({
            "kind": "python",
            "inputs": {
                "patients": {"owner": ada, "data": "patients", "format": "csv", "version": "a".repeat(64)},
                "claims": {"owner": birch, "data": "claims", "format": "csv", "version": "b".repeat(64)},
            },
            "limits": protocol::jobs::JobLimits::default(),
            "runs": 2,
            "results": self.result_terms(),
            "store": {"kind": "owner", "input": "claims", "location": STORE},
        });
        let analysis = json!({"language": "job_1", "text": "print(visits)", "job": job});
        json!({"contractId": "c", "data": {"analysis": analysis}, "approvers": [approver(&ada), approver(&birch)]})
    }

    /// Writes a draft without committing it.
    fn write_draft(&self, caller: &Caller, id: &str, draft: &Value) -> Result<Tx> {
        let mut tx = self.tx.clone();
        let request = input("documentId", id, "", draft.to_string().as_bytes());
        put_user_document(&mut tx, caller, (&request).into())?;
        Ok(tx)
    }

    /// Proposes the stored draft of the job as the proposal `p`.
    fn propose_stored(&mut self, approvers: &Value) -> Result {
        let mut document = self.record(USER_DOCUMENT.drafts.name, JOB);
        document["version"] = records::version(&mut self.tx, &USER_DOCUMENT.drafts, JOB).into();
        let args = json!({"documentId": JOB, "document": document});
        let action = json!({"name": "set_user_document", "approvers": approvers, "args": args});
        let request = input("proposalId", "p", "", action.to_string().as_bytes());
        put_proposal(&mut self.tx, &member(ANALYST), (&request).into())?;
        self.tx = commit(self.tx.clone());
        Ok(())
    }

    fn propose(&mut self, draft: &Value) {
        self.tx = commit(self.write_draft(&member(ANALYST), JOB, draft).unwrap());
        self.propose_stored(&draft["approvers"]).unwrap();
    }

    /// Signs `payload`, and returns the signer with the message in base64.
    fn sign(&self, person: fn(&Self) -> &TestMember, kind: &str, payload: &Value) -> (Caller, String) {
        let TestMember { id, key } = person(self);
        let message = cose::sign_governance(key, id, kind, 1_796_000_000, None, payload.to_string().as_bytes());
        (member(id), STANDARD.encode(message.unwrap()))
    }

    fn job_digest(&mut self) -> String {
        queries::digest_of(&self.record(USER_DOCUMENT.drafts.name, JOB)["data"])
    }

    /// Approves the proposal `p`, and returns its new state.
    fn vote(&mut self, person: fn(&Self) -> &TestMember, is_signed: bool) -> Result<Value> {
        let unsigned = if is_signed { json!({}) } else { json!({"request": null}) };
        self.cast(person, &json!({"ballot": "accepted"}), &unsigned)
    }

    /// Signs `choice` for the proposal `p`, and submits it together with the fields `unsigned`.
    fn cast(&mut self, person: fn(&Self) -> &TestMember, choice: &Value, unsigned: &Value) -> Result<Value> {
        let payload = json!({"contractId": "c", "documentId": JOB, "proposalId": "p", "digest": self.job_digest()});
        let (caller, signed) = self.sign(person, DocumentBallot::MESSAGE_TYPE, &merged(payload, choice));
        let ballot = merged(merged(json!({"request": signed}), choice), unsigned);
        let request = input("proposalId", "p", "", ballot.to_string().as_bytes());
        let status = submit_ballot(&mut self.tx, &caller, (&request).into())?;
        self.tx = commit(self.tx.clone());
        Ok(body(&status)["state"].clone())
    }

    fn request_run(&mut self, id: &str) -> Result<Value> {
        let digest = self.job_digest();
        let payload = json!({"contractId": "c", "questionId": id, "analysis": JOB, "digest": digest, "parameters": {}});
        let (caller, signed) = self.sign(|world| &world.birch, MESSAGE_TYPE, &payload);
        let output = self.call(ask, &caller, id, &json!({"request": signed}))?;
        Ok(body(output.output()))
    }

    fn complete_run(&mut self, id: &str) {
        self.request_run(id).unwrap();
        self.begin(id).unwrap();
        self.send(answer, id, &output()).unwrap();
    }

    /// Returns the IDs of the questions that a clean room receives for the query `query`.
    fn offered(&mut self, query: &str) -> Vec<Value> {
        let request = input("contractId", "c", query, container().request().to_string().as_bytes());
        let listed = run_attested_at(self.now, &mut self.tx, |tx, context| {
            list_open(tx, &Caller::anonymous(), (&request).into(), context)
        });
        let listed = body(listed.unwrap().output());
        listed["value"].as_array().unwrap().iter().map(|question| question["id"].clone()).collect()
    }

    /// Moves Ada's place in the contract to the member `successor`, as `extend_contract` does.
    fn succeed_ada(&mut self) {
        let ada = self.ada.id.clone();
        let successor = add_member(&mut self.tx, "successor").id;
        self.change_record(CONTRACT_TERMS, "c", |record| {
            *record = serde_json::from_str(&record.to_string().replace(&ada, &successor)).unwrap();
            record["formerParties"] = json!({ ada: successor });
        });
    }
}

#[test]
fn d203_contract_with_a_budget_refuses_jobs() {
    const REFUSED: (u16, &str) = (403, "JobsNotAllowed");
    let mut world = World::for_jobs();
    world.switch_to_level(protocol::LEVEL_9);
    assert_eq!(refused(world.write_draft(&member(ANALYST), JOB, &world.job_draft()).map(drop)), REFUSED);

    // A job that was approved earlier, and its waiting run, stop too.
    let mut world = World::with_run();
    world.switch_to_level(protocol::LEVEL_9);
    assert_eq!(refused(world.request_run("s")), REFUSED);
    assert_eq!(refused(world.begin("r")), REFUSED);
    world.change_record(CONTRACT_TERMS, "c", |record| record["terms"]["budgets"] = json!([]));
    world.begin("r").unwrap();
}

#[test]
fn invalid_job_is_refused_before_anybody_is_asked() {
    let world = World::for_jobs();
    let [ada, birch] = world.owners();
    let invalid = "InvalidAnalysis";
    let job = "/data/analysis/job";
    let claims = "/data/analysis/job/inputs/claims";
    let terms = "/data/analysis/job/results";
    let namesake = json!({"approverId": birch, "approverIdType": "user"});
    for (parent, field, value, code) in [
        ("/data/analysis", "text", json!("x".repeat((64 << 10) + 1)), invalid),
        ("/data/analysis", "language", json!("sql"), invalid),
        ("/data/analysis", "job", Value::Null, invalid),
        ("/data/analysis", "amounts", json!({"privacy": 1}), invalid),
        (job, "limits", json!([600, 2048, 64, 512, 128]), invalid),
        (job, "kind", json!({"python": null}), invalid),
        (terms, "needs", json!(1), invalid),
        (terms, "recipients", json!([{"id": ada, "idType": "member"}]), "JobTermsChanged"),
        (terms, "firstReviewers", json!([ada]), "JobTermsChanged"),
        (claims, "data", json!("visits"), "InputNotGranted"),
        (claims, "version", json!("c".repeat(64)), "InputReplaced"),
        (claims, "format", json!("tsv"), "InputReplaced"),
        ("/data/analysis/job/store", "location", json!("https://other.example/outputs"), "InputReplaced"),
        ("", "approvers", json!([approver(&ada)]), "ApproversMismatch"),
        ("", "approvers", json!([approver(&ada), namesake]), "ApproversMismatch"),
        ("", "approvers", json!([approver(&ada), approver(&birch), approver(ANALYST)]), "ApproversMismatch"),
        ("", "data", json!("not a job"), "DocumentIdReserved"),
    ] {
        let mut draft = world.job_draft();
        draft.pointer_mut(parent).unwrap()[field] = value;
        let why = world.write_draft(&member(ANALYST), JOB, &draft).err();
        assert_eq!(why.map(|why| why.code), Some(code), "{parent}/{field}");
    }
    let mut draft = world.job_draft();
    draft.pointer_mut(claims).unwrap()["laterVersions"] = false.into();
    draft.pointer_mut(terms).unwrap()["reviewers"] = json!([birch, ada]);
    assert!(world.write_draft(&member(ANALYST), JOB, &draft).is_ok());
}

#[test]
fn only_parties_can_write_jobs_for_a_live_contract() {
    let mut world = World::for_jobs();
    let draft = world.job_draft();
    let refusal = |world: &World, caller: &Caller, id: &str, draft: &Value| {
        world.write_draft(caller, id, draft).err().map(|why| why.code)
    };
    let analyst = member(ANALYST);
    let outsider = member(&add_member(&mut world.tx, "outsider").id);
    world.tx.put(CONTRACTS, "azure", "{}");
    let foreign = json!({"contractId": "azure", "data": "text"});
    assert_eq!(refusal(&world, &outsider, JOB, &draft), Some("NotParty"));
    assert_eq!(refusal(&world, &user(ANALYST), JOB, &draft), Some("NotParty"));
    assert_eq!(refusal(&world, &outsider, JOB, &foreign), Some("DocumentIdReserved"));
    assert_eq!(refusal(&world, &outsider, "azure.train.job-1", &foreign), None);
    for id in ["c.train", "azure.train.job-1"] {
        assert_eq!(refusal(&world, &analyst, id, &draft), Some("InvalidAnalysis"), "{id}");
    }
    world.succeed_ada();
    assert_eq!(refusal(&world, &analyst, JOB, &draft), Some("InvalidAnalysis"));
    world.change_record(CONTRACT_TERMS, "c", |record| record["replacedBy"] = "next".into());
    assert_eq!(refusal(&world, &analyst, JOB, &draft), Some("ContractEnded"));
    world.tx.remove(ACCEPTED_CONTRACTS, "c");
    assert_eq!(refusal(&world, &analyst, JOB, &draft), Some("ContractNotAccepted"));
    world.tx.put(FORMAT, kv::UNIT_KEY.to_vec(), "1");
    assert_eq!(refusal(&world, &analyst, JOB, &draft), Some("UpgradeIncomplete"));
}

#[test]
fn proposal_repeats_the_checks_of_a_job_draft() {
    let mut world = World::for_jobs();
    let mut draft = world.job_draft();
    let approvers = draft["approvers"].take();
    world.tx = commit(world.write_draft(&member(ANALYST), JOB, &draft).unwrap());
    assert_eq!(refused(world.propose_stored(&json!([approver(ANALYST)]))), (400, "ApproversMismatch"));
    world.grant(&format!("{}_patients", world.ada.id), "c", "csv");
    assert_eq!(refused(world.propose_stored(&approvers)), REPLACED);
}

#[test]
fn d59_job_needs_a_signed_approval_from_every_owner() {
    let mut world = World::for_jobs();
    world.propose(&world.job_draft());
    assert_eq!(refused(world.vote(|world| &world.ada, false)), (400, "BallotNotSigned"));
    let mut forged = world.record(PROPOSALS_INFO, "p");
    forged["ballots"] = json!([{"approverId": world.ada.id, "approverIdType": "member", "ballot": "accepted"}]);
    let found = user_proposals::audit::ballot_inconsistency(&mut world.tx, "p", &forged);
    assert_eq!(found.unwrap().unwrap(), "an unsigned approval of a job");

    assert_eq!(world.vote(|world| &world.birch, true).unwrap(), "Open");
    assert_eq!(refused(world.request_run("r")), (403, "UserDocumentNotAccepted"));
    world.succeed_ada();
    assert_eq!(refused(world.vote(|world| &world.ada, true)), (403, "NotParty"));
    world.tx.remove(MEMBERS_INFO, world.ada.id.clone());
    reconsider(&mut world.tx).unwrap();
    assert_eq!(world.record(PROPOSALS_INFO, "p")["state"], "Withdrawn");
    assert!(!world.tx.has(USER_DOCUMENT.accepted.name, JOB.as_bytes()));
}

#[test]
fn run_does_not_trust_a_job_that_was_stored_without_checks() {
    let mut world = World::with_job(|_| ());
    let birch = world.birch.id.clone();
    world.request_run("waiting").unwrap();
    let genuine = world.record(USER_DOCUMENT.accepted.name, JOB);
    for (pointer, value, code) in [
        ("/signedBy", json!([birch]), "OwnerNotAsked"),
        ("/finalVotes/0/ballot", json!("rejected"), "OwnerNotAsked"),
        ("/data/analysis/text", json!("print(visits) "), "QuestionInvalid"),
        ("/data/analysis/job/results/needs", json!(1), "NotAnAnalysis"),
        ("/data/analysis/job", Value::Null, "NotAnAnalysis"),
    ] {
        world.change_record(USER_DOCUMENT.accepted.name, JOB, |record| {
            *record = genuine.clone();
            *record.pointer_mut(pointer).unwrap() = value;
        });
        assert_eq!(refused(world.request_run("new")).1, code, "{pointer}");
        assert_eq!(refused(world.begin("waiting")).1, code, "{pointer}");
    }
}

#[test]
fn runs_are_counted_once_and_stop_at_the_approved_number() {
    let mut world = World::with_job(|_| ());
    world.request_run("failed").unwrap();
    world.request_run("first").unwrap();
    assert_eq!(refused(world.request_run("second")), LIMIT_REACHED);
    world.send(fail, "failed", &json!({"code": "InputReplaced"})).unwrap();
    let run = world.begin("first").unwrap();
    assert_eq!(run["analysis"], world.job_draft()["data"]["analysis"]);
    assert_eq!(world.begin("first").unwrap()["repeated"], true);
    world.request_run("second").unwrap();
    let waiting = RunRecord::require(&mut world.tx, "c", "second").unwrap();
    world.begin("second").unwrap();
    assert_eq!(world.begin("second").unwrap()["repeated"], true);
    assert_eq!(refused(world.request_run("third")), LIMIT_REACHED);

    // A clock that is set back can revive a request that had expired.
    waiting.write(&mut world.tx, "c", "revived");
    assert_eq!(refused(world.begin("revived")), LIMIT_REACHED);
    let mut charge = world.record(CHARGES, "c");
    charge["question"] = "revived".into();
    let forged = json!(waiting.to_begun(waiting.time)).to_string();
    let step = audit::RunStep {
        contract: "c",
        id: "revived",
        written: Some(forged.as_bytes()),
        charge: Some(&charge),
        has_result: false,
        has_lease: false,
    };
    let found = audit::inconsistency(&mut world.tx, step).unwrap().unwrap();
    assert!(found.contains("approved number of runs (2)"), "{found}");
}

#[test]
fn audit_reports_run_that_is_hidden_from_the_count() {
    let mut world = World::with_job(|_| ());
    let before = world.tx.clone();
    world.request_run("r").unwrap();
    let record = RunRecord::require(&mut world.tx, "c", "r").unwrap();
    world.tx = before;
    record.write(&mut world.tx, "c", "r");
    let found = world.audit_tampered("r", |record| record["job"] = false.into());
    assert_eq!(found.unwrap(), "the record differs from the signed query");
}

#[test]
fn job_runs_only_on_request_and_waits_seven_days_for_a_runner() {
    let mut world = World::with_job(|job| job["runs"] = 1000.into());
    let mut request = input("contractId", "c", "", container().signed_request("{}").to_string().as_bytes());
    request.params.push(("documentId", JOB.to_owned()));
    let unasked =
        run_attested_at(NOW, &mut world.tx, |tx, context| run_query(tx, &Caller::anonymous(), &request, context));
    assert_eq!(refused(unasked), (403, "QuestionNeeded"));

    world.request_run("r").unwrap();
    assert!(world.offered("").is_empty() && world.offered("languages=people_1").is_empty());
    world.now += 7 * 24 * HOUR - 1000;
    assert_eq!(world.offered("languages=job_1"), ["r"]);
    assert_eq!(world.states(), ["Asked"]);
    world.now += 1000;
    assert!(world.offered("languages=job_1").is_empty());
    assert_eq!(refused(world.begin("r")), (409, "QuestionExpired"));

    world.now = NOW;
    let waiting = RunRecord::require(&mut world.tx, "c", "r").unwrap();
    for copy in 1..MAX_OPEN {
        waiting.write(&mut world.tx, "c", &format!("r{copy}"));
    }
    world.change_record(USER_DOCUMENT.accepted.name, "counts", |record| {
        record["approvers"].as_array_mut().unwrap().push(approver(ANALYST));
        let vote = json!({"approverId": ANALYST, "ballot": "accepted"});
        record["finalVotes"].as_array_mut().unwrap().push(vote);
    });
    assert_eq!(refused(world.request_run("more")), (403, "QuestionLimitReached"));
    world.ask("query", 60).unwrap();
}

#[test]
fn replaced_input_stops_runs_that_have_not_started() {
    let mut world = World::with_job(|job| {
        job["runs"] = 9.into();
        job["inputs"]["claims"]["laterVersions"] = true.into();
    });
    let [ada, birch] = world.owners();
    let patients = format!("{ada}_patients");
    let claims = format!("{birch}_claims");
    world.grant(&claims, "c", "csv");
    world.request_run("waiting").unwrap();
    world.request_run("begun").unwrap();
    world.begin("begun").unwrap();
    world.grant(&patients, "d", "csv");
    assert_eq!(refused(world.request_run("new")), REPLACED);
    assert_eq!(refused(world.begin("waiting")), REPLACED);
    assert_eq!(world.begin("begun").unwrap()["repeated"], true);

    world.grant(&patients, "a", "csv");
    world.grant(&claims, "c", "parquet");
    assert_eq!(refused(world.begin("waiting")), REPLACED);
    world.grant(&claims, "c", "csv");
    world.change_record("secrets-c", &claims, |record| {
        record["value"] = record["value"].as_str().unwrap().replace("store.", "other.").into();
    });
    assert_eq!(refused(world.begin("waiting")), REPLACED);
    world.grant(&claims, "c", "csv");
    world.begin("waiting").unwrap();
}

#[test]
fn job_follows_a_party_to_its_new_id_but_not_an_extension_of_the_terms() {
    let mut world = World::with_job(|job| job["inputs"]["patients"]["laterVersions"] = true.into());
    let [ada, birch] = world.owners();
    world.succeed_ada();
    world.request_run("r").unwrap();
    world.grant(&format!("{ada}_patients"), "c", "csv");
    assert_eq!(refused(world.begin("r")), REPLACED, "granted with the former key");
    world.change_record(CONTRACT_TERMS, "c", |record| {
        record["terms"]["results"]["firstReviewers"] = json!([birch]);
    });
    assert_eq!(refused(world.begin("r")), (403, "JobTermsChanged"));
}

#[test]
fn withdrawal_from_a_job_or_an_input_blocks_every_step() {
    let mut world = World::with_job(|job| job["runs"] = 9.into());
    let [ada, birch] = world.owners();
    // The script mentions `visits`, which is not an input. The input `claims` is described as the table `invoices`.
    world.add_table("visits", &birch);
    world.set_granted(&birch, "c.visits", false);
    world.add_table("invoices", &birch);
    world.change_record(USER_DOCUMENT.accepted.name, "c.invoices", |record| {
        record["data"]["table"]["data"] = "birch/claims".into();
    });
    // Only the input's owner can describe the input.
    world.add_table("claims", ANALYST);
    world.set_granted(ANALYST, "c.claims", false);
    world.complete_run("pending");
    world.complete_run("approved");
    for _ in 0..2 {
        let approval = world.decision("approved", "approve");
        world.as_reviewer(results::approve, "approved", &approval).unwrap();
        std::mem::swap(&mut world.ada, &mut world.birch);
    }
    let approval = world.decision("pending", "approve");
    world.request_run("waiting").unwrap();
    world.request_run("begun").unwrap();
    world.begin("begun").unwrap();

    let consenting = world.tx.clone();
    for (item, expected) in [(JOB, DISABLED), ("c.invoices", DISABLED), ("claims", (403, "TableKeyDeleted"))] {
        world.set_granted(&birch, item, false);
        for refusal in [
            refused(world.request_run("new")),
            refused(world.begin("waiting")),
            refused(world.begin("begun")),
            refused(world.send(answer, "begun", &output())),
            refused(world.as_reviewer(results::review, "pending", &json!({}))),
            refused(world.as_reviewer(results::approve, "pending", &approval)),
            refused(world.get_content(&ada, "pending")),
            refused(world.open_as_recipient("approved")),
        ] {
            assert_eq!(refusal, expected, "{item}");
        }
        world.tx = consenting.clone();
    }
    world.open_as_recipient("approved").unwrap();
    world.tx.put(ACCEPTED_ROLLBACKS, birch.clone(), "{}");
    assert_eq!(refused(world.get_content(&ada, "pending")).1, "RecoveryNotConfirmed");
    world.tx.remove(MEMBERS_INFO, birch);
    assert_eq!(refused(world.get_content(&ada, "pending")), (403, "PartyMissing"));
}

#[test]
fn d172_new_file_after_a_removal_serves_only_new_runs() {
    let mut world = World::with_job(|job| {
        job["runs"] = 4.into();
        job["inputs"]["claims"]["laterVersions"] = true.into();
    });
    world.switch_to_level(protocol::results::REMOVAL_LEVEL);
    let [ada, birch] = world.owners();
    let claims = format!("{birch}_claims");
    world.complete_run("ended");
    world.request_run("r").unwrap();
    world.begin("r").unwrap();
    world.request_run("waiting").unwrap();
    world.grant(&claims, "c", "csv");
    assert!(world.get_content(&ada, "ended").is_ok(), "a refresh closes nothing");

    world.set_granted(&birch, "claims", false);
    world.grant(&claims, "d", "csv");
    assert_eq!(refused(world.get_content(&ada, "ended")), consent::DELETED);
    assert_eq!(refused(world.send(answer, "r", &output())), consent::DELETED);
    let shown = world.shown_run();
    assert_eq!((&shown["state"], shown.get("blocked")), (&json!("Expired"), None));
    assert!(shown["closed"]["message"].as_str().unwrap().contains("owner of claims"), "{shown}");
    assert_eq!(world.offered("languages=job_1"), ["waiting"]);
    // The runner may have opened the removed file before the host delayed its request.
    assert_eq!(refused(world.begin("waiting")), REPLACED);
    world.send(fail, "waiting", &json!({"code": "InputReplaced"})).unwrap();
    for id in ["third", "fourth"] {
        world.complete_run(id);
        world.get_content(&ada, id).unwrap();
    }
}

#[test]
fn trusted_host_runs_a_job_only_if_every_input_allows_it() {
    let mut world = World::with_job(|_| ());
    let [ada, birch] = world.owners();
    let host = world.admit_trusted_host();
    world.request_run("q").unwrap();
    for secret in [format!("{ada}_patients"), format!("{birch}_claims")] {
        assert_eq!(refused(world.send_from(&host, begin, &json!({}))), (403, "TrustedHostNotAllowed"));
        world.change_record("secrets-c", &secret, |record| record["allowTrustedHost"] = true.into());
    }
    world.send_from(&host, begin, &json!({})).unwrap();
    world.send_from(&host, answer, &output()).unwrap();
}

#[test]
fn description_of_a_job_output_covers_its_manifest() {
    let mut world = World::with_job(|_| ());
    world.request_run("r").unwrap();
    world.begin("r").unwrap();
    for text in ["{}", r#"{"manifest": {}}"#, r#"["text"]"#, r#"{"manifest": "a", "manifest": "b"}"#] {
        assert_eq!(refused(world.send(answer, "r", &content(text))), (400, "InvalidInput"), "{text}");
    }
    world.send(answer, "r", &output()).unwrap();
    let result = world.as_reviewer(results::get_result, "r", &json!({})).unwrap();
    let description: Value = serde_json::from_str(result["description"].as_str().unwrap()).unwrap();
    assert_eq!(description["manifest"], hex::encode(crypto::sha256(br#"{"salt":"00"}"#)));

    let forged = json!({"name": "n", "digest": "ab".repeat(32), "size": 5, "summary": "", "manifest": "ab".repeat(32)});
    assert_eq!(refused(world.send(announce, "other", &forged)), (400, "InvalidInput"));
}

#[test]
fn recovery_pauses_earlier_jobs_until_every_party_confirms() {
    let mut world = World::with_job(|_| ());
    let accepted = world.tx.base().tx_id().seqno;
    world.change_record(CONTRACT_TERMS, "c", |record| {
        record["terms"].as_object_mut().unwrap().shift_remove("budgets");
    });
    let recover_at = |world: &mut World, seqno: u64| {
        let recovery = json!({"createTransactionId": format!("4.{seqno}")}).to_string();
        world.tx.put(RECOVERIES, "1", recovery.clone());
        world.tx = commit(world.tx.clone());
        recovery
    };
    recover_at(&mut world, accepted - 1);
    world.request_run("first").unwrap();
    let recovery = recover_at(&mut world, accepted + 1);
    let [ada, birch] = world.owners();
    for party in [ada, birch, ANALYST.to_owned()] {
        assert_eq!(refused(world.begin("first")), (503, "RecoveryNotConfirmed"));
        world.tx.put(CONFIRMATIONS, party, recovery.clone());
        world.tx = commit(world.tx.clone());
    }
    world.begin("first").unwrap();
}
