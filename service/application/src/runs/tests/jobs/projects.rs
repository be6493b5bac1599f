//! Tests for jobs with an environment, several files and private outputs.

use protocol::jobs::MAX_PROJECT_BYTES;

use super::*;
use crate::{contracts::put_contract, records::CONSTITUTION};

const TERMS_CHANGED: (u16, &str) = (403, "JobTermsChanged");

impl World {
    /// Returns the draft of a project whose job has the additional `fields`.
    pub(super) fn project_draft(&self, fields: &Value) -> Value {
        let mut draft = self.job_draft();
        let analysis = &mut draft["data"]["analysis"];
        analysis["language"] = "job_2".into();
        analysis["job"]["environment"] = json!({"digest": "e".repeat(64), "packages": {"numpy": "2.3"}});
        analysis["job"] = merged(analysis["job"].take(), fields);
        draft
    }

    pub(super) fn draft_refusal(&self, draft: &Value) -> Option<&'static str> {
        self.write_draft(&member(ANALYST), JOB, draft).err().map(|why| why.code)
    }

    pub(super) fn approve_as_owners(&mut self) {
        self.vote(|world| &world.ada, true).unwrap();
        assert_eq!(self.vote(|world| &world.birch, true).unwrap(), "Accepted");
    }
}

#[test]
fn project_of_the_largest_size_reaches_only_runners_that_ask_for_it() {
    let mut world = World::for_jobs();
    let size = MAX_PROJECT_BYTES - "print(visits)".len();
    let [draft, too_large] = [size, size + 1]
        .map(|size| world.project_draft(&json!({"main": "train.py", "files": {"lib.py": "#".repeat(size)}})));
    world.switch_to_level(4);
    assert_eq!(world.draft_refusal(&draft), Some("UpgradeIncomplete"));
    world.switch_to_level(5);
    assert_eq!(world.draft_refusal(&too_large), Some("InvalidAnalysis"));
    world.propose(&draft);
    assert_eq!(refused(world.vote(|world| &world.ada, false)), (400, "BallotNotSigned"));
    world.approve_as_owners();
    world.request_run("r").unwrap();
    assert!(world.offered("").is_empty() && world.offered("languages=job_1").is_empty());
    assert_eq!(world.offered("languages=job_2"), ["r"]);
    assert_eq!(world.begin("r").unwrap()["analysis"], draft["data"]["analysis"]);
}

#[test]
fn language_must_match_the_job() {
    let mut world = World::for_jobs();
    world.switch_to_level(5);
    let no_environment = json!({"environment": null});
    for (fields, change) in [
        (&json!({}), json!({"language": "job_1"})),
        (&json!({}), json!({"job": null})),
        (&no_environment, json!({})),
        (&no_environment, json!({"language": "job_1"})),
    ] {
        let mut draft = world.project_draft(fields);
        draft["data"]["analysis"] = merged(draft["data"]["analysis"].take(), &change);
        assert_eq!(world.draft_refusal(&draft), Some("InvalidAnalysis"), "{fields} {change}");
    }
}

#[test]
fn project_that_an_older_version_stored_never_runs() {
    let mut world = World::for_jobs();
    world.switch_to_level(5);
    world.propose(&world.project_draft(&json!({})));
    world.change_record(PROPOSALS_INFO, "p", |info| {
        info.as_object_mut().unwrap().shift_remove(crate::jobs::PROJECT_MARK);
    });
    world.approve_as_owners();
    assert_eq!(refused(world.request_run("r")), (403, "NotAnAnalysis"));
}

#[test]
fn d66_private_output_needs_the_term_a_checked_key_and_the_reading_order() {
    let mut world = World::for_jobs();
    world.switch_to_level(5);
    let [ada, _] = world.owners();
    let results = merged(world.result_terms(), &json!({"recipients": [{"id": ada, "idType": "member"}]}));
    let agree = |world: &mut World, name: &str, value: Value| {
        world.change_record(CONTRACT_TERMS, "c", |record| record["terms"][name] = value);
    };
    agree(&mut world, "results", results.clone());
    let model = json!({"recipient": ada, "key": format!("age1{}", "q".repeat(58)), "sizeKiB": 8});
    let draft = world.project_draft(&json!({"results": results, "privateOutputs": {"model.json": model}}));
    assert_eq!(world.draft_refusal(&draft), Some("PrivateOutputsNotAllowed"));
    agree(&mut world, "privateOutputs", true.into());
    world.propose(&draft);
    let unchecked = (400, "OutputKeyNotChecked");
    assert_eq!(refused(world.vote(|world| &world.ada, true)), unchecked);
    assert_eq!(refused(world.vote(|world| &world.birch, true)), unchecked);
    let ballot = json!({"ballot": "accepted"});
    let checked = json!({"checksOutputKey": true});
    world.cast(|world| &world.ada, &ballot, &checked).unwrap();
    world.cast(|world| &world.birch, &ballot, &checked).unwrap();
    world.request_run("r").unwrap();
    let attempt = world.claim_as(RUNNER).unwrap();
    world.send(begin, "r", &attempt).unwrap();
    let started = world.tx.clone();

    agree(&mut world, "results", merged(results, &json!({"firstReviewers": [ada]})));
    assert_eq!(refused(world.send(renew, "r", &attempt)), TERMS_CHANGED);
    assert_eq!(refused(world.send(answer, "r", &merged(output(), &attempt))), TERMS_CHANGED);
    assert_eq!(world.shown_run()["blocked"]["code"], TERMS_CHANGED.1);
    world.tx = started;
    world.succeed_ada();
    assert_eq!(refused(world.send(begin, "r", &attempt)), TERMS_CHANGED);
    agree(&mut world, "privateOutputs", false.into());
    assert_eq!(refused(world.request_run("next")), (403, "PrivateOutputsNotAllowed"));
}

#[test]
fn unpacked_input_needs_format_level_6() {
    let mut world = World::for_jobs();
    let mut draft = world.job_draft();
    draft["data"]["analysis"]["job"]["inputs"]["claims"]["unpack"] = false.into();
    for (level, refusal) in [(5, Some("UpgradeIncomplete")), (6, None)] {
        world.switch_to_level(level);
        assert_eq!(world.draft_refusal(&draft), refusal);
    }
}

#[test]
fn error_output_needs_format_level_7() {
    let mut world = World::for_jobs();
    let mut draft = world.job_draft();
    draft["data"]["analysis"]["job"]["errors"] = "summary".into();
    for (level, refusal) in [(6, Some("UpgradeIncomplete")), (7, None)] {
        world.switch_to_level(level);
        assert_eq!(world.draft_refusal(&draft), refusal);
    }
}

#[test]
fn term_for_private_outputs_needs_current_nodes_and_rules() {
    check_term_needs_nodes_and_rules("privateOutputs", 5);
}

#[test]
fn d67_term_for_spark_needs_current_nodes_and_rules() {
    check_term_needs_nodes_and_rules("spark", 6);
}

fn check_term_needs_nodes_and_rules(term: &str, least: u64) {
    let mut world = World::for_jobs();
    let [ada, birch] = world.owners();
    let results = json!({"reviewers": [ada], "needs": 1, "recipients": [{"id": birch, "idType": "member"}]});
    let draft = json!({"data": "text", "terms": {"parties": [ada, birch], "results": results, term: true}});
    let request = input("contractId", "new", "", draft.to_string().as_bytes());
    for (level, rules, refusal) in
        [(least - 1, term, Some("UpgradeIncomplete")), (least, "", Some("TermsNotSupported")), (least, term, None)]
    {
        world.switch_to_level(level);
        world.tx.put(CONSTITUTION, kv::UNIT_KEY.to_vec(), format!("features {rules}"));
        let written = put_contract(&mut world.tx, &member(&ada), (&request).into());
        assert_eq!(written.err().map(|why| why.code), refusal);
    }
}
