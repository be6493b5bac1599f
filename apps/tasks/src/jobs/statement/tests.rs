//! Tests with statements that are built from real keys, without a service.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{
    Certificate, Curve, SigningKey, cose, hmac_sha256,
    issue::{Validity, node_certificate, service_certificate},
    sha256, sha256_parts,
};
use serde_json::{Value, json};

use super::*;

const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 1 };

struct Signer {
    key: SigningKey,
    certificate: Certificate,
}

impl Signer {
    fn new() -> Self {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let certificate = service_certificate(&key, "Famous Hospital", VALIDITY).unwrap();
        Self { key, certificate }
    }

    fn id(&self) -> String {
        self.certificate.id()
    }

    fn sign(&self, message_type: &str, payload: &Value) -> Value {
        let payload = payload.to_string();
        let message = cose::sign_governance(&self.key, &self.id(), message_type, 1, None, payload.as_bytes());
        json!({"certificate": self.certificate.to_pem(), "message": STANDARD.encode(message.unwrap())})
    }

    /// Returns a certificate that this signer issues for the key of `subject`.
    fn endorse(&self, subject: &Self) -> Certificate {
        let key = subject.certificate.public_key().unwrap();
        node_certificate(&key, "Famous Hospital", &[], VALIDITY, &self.key, &self.certificate).unwrap()
    }
}

struct Consortium {
    service: Signer,
    node: Signer,
    ada: Signer,
    birch: Signer,
    /// The fields that make the job a project.
    project: serde_json::Map<String, Value>,
}

/// What the runner and the service recorded about a run.
#[derive(Clone)]
struct Run {
    contract: &'static str,
    id: &'static str,
    parameters: Value,
    /// The versions of the pinned input and of the input that allows later versions.
    versions: [String; 2],
    outcome: &'static str,
    file_name: &'static str,
    runner: Value,
    operator: Option<&'static str>,
    state: &'static str,
}

impl Default for Run {
    fn default() -> Self {
        let claims = json!({"x-ms-sevsnpvm-hostdata": "ab".repeat(32)});
        Self {
            contract: "study",
            id: "train-1",
            parameters: json!({"year": 2025}),
            versions: ["11".repeat(32), "22".repeat(32)],
            outcome: "succeeded",
            file_name: "model.json",
            runner: json!({"platform": "snp-caci", "claims": claims, "fresh": true, "simulated": false}),
            operator: None,
            state: "Approved",
        }
    }
}

fn digest(text: &str) -> String {
    hex::encode(sha256(text.as_bytes()))
}

impl Consortium {
    fn new() -> Self {
        Self {
            service: Signer::new(),
            node: Signer::new(),
            ada: Signer::new(),
            birch: Signer::new(),
            project: serde_json::Map::new(),
        }
    }

    fn with_receipt(&self, record: &str, transaction: &str) -> Value {
        let evidence = format!("ce:{transaction}:00");
        let leaf = sha256_parts(&[&[7; 32], &sha256(evidence.as_bytes()), &sha256(record.as_bytes())]);
        let root = sha256_parts(&[&[9; 32], &leaf]);
        let receipt = json!({
            "cert": self.service.endorse(&self.node).to_pem(),
            "leaf_components": {
                "claims_digest": digest(record), "commit_evidence": evidence, "write_set_digest": "07".repeat(32),
            },
            "node_id": self.node.certificate.public_key().unwrap().id(),
            "proof": [{"left": "09".repeat(32)}],
            "signature": STANDARD.encode(self.node.key.sign_digest_der(&root).unwrap()),
        });
        json!({"record": record, "receipt": receipt})
    }

    fn document(&self) -> String {
        let ada = self.ada.id();
        let birch = self.birch.id();
        let mut job = json!({
            "kind": "python",
            "inputs": {
                "patients": {"owner": ada, "data": "patients", "format": "csv", "version": "11".repeat(32)},
                "claims": {
                    "owner": birch, "data": "claims", "format": "csv", "version": "22".repeat(32),
                    "laterVersions": true,
                },
            },
            "limits": protocol::jobs::JobLimits::default(),
            "runs": 2,
            "results": {"reviewers": [ada, birch], "needs": 2, "recipients": [{"id": ada, "idType": "member"}]},
            "store": {"kind": "service"},
        });
        job.as_object_mut().unwrap().extend(self.project.clone());
        let language = serde_json::from_value::<protocol::jobs::Job>(job.clone()).unwrap().language();
        json!({"analysis": {"language": language, "text": "print(1)\n", "job": job}}).to_string()
    }

    fn ballot(&self, contract: &str, ballot: &str) -> Value {
        json!({
            "contractId": contract, "documentId": format!("{contract}.train.job-1"), "proposalId": "p",
            "digest": digest(&self.document()), "ballot": ballot,
        })
    }

    fn statement(&self, run: &Run) -> Value {
        let document = self.document();
        let file = FileRecord { name: run.file_name.into(), size: 4, sha256: digest("0.93"), salt: digest(run.id) };
        let manifest = json!({
            "salt": "33".repeat(32), "job": digest(&document), "outcome": run.outcome,
            "inputs": {"patients": run.versions[0], "claims": run.versions[1]}, "files": ["44".repeat(32), file.leaf()],
        });
        let manifest = manifest.to_string();
        let question = json!({
            "state": "Answered", "by": self.birch.id(), "analysis": format!("{}.train.job-1", run.contract),
            "digest": digest(&document), "parameters": run.parameters, "request": run.id,
            "room": {"time": "2027-01-01T00:00:00Z"},
        });
        let question = question.to_string();
        let description = json!({
            "contractId": run.contract, "resultId": run.id, "manifest": digest(&manifest),
            "question": digest(&question), "runner": run.runner, "trustedHost": run.operator,
        });
        let description = description.to_string();
        let commitment = hex::encode(hmac_sha256(&[0x5a; 32], description.as_bytes()));
        let step = json!({
            "resultId": run.id, "step": "approved", "state": run.state, "commitment": commitment,
            "time": "2027-01-02T00:00:00Z",
        });
        let ballot = self.ballot(run.contract, "accepted");
        let decision =
            json!({"contractId": run.contract, "resultId": run.id, "commitment": commitment, "decision": "approve"});
        let members = [&self.ada, &self.birch];
        json!({
            "format": "cgs-job-statement-1",
            "document": document,
            "ballots": members.map(|member| member.sign("document_ballot", &ballot)),
            "question": self.with_receipt(&question, "2.40"),
            "approval": self.with_receipt(&step.to_string(), "2.50"),
            "decisions": members.map(|member| member.sign("result_decision", &decision)),
            "description": description,
            "salt": "5a".repeat(32),
            "manifest": manifest,
            "file": file,
        })
    }

    fn verify(&self, statement: &Value) -> Result<VerifiedStatement, StatementError> {
        verify(statement.to_string().as_bytes(), &self.service.certificate)
    }

    fn verify_run(&self, change: impl FnOnce(&mut Run)) -> Result<VerifiedStatement, StatementError> {
        let mut run = Run::default();
        change(&mut run);
        self.verify(&self.statement(&run))
    }

    #[track_caller]
    fn assert_mismatch(&self, statement: &Value, expected: &str) {
        match self.verify(statement) {
            Err(StatementError::Mismatch(why)) => assert!(why.contains(expected), "{why}"),
            other => panic!("expected {expected:?}, but got {other:?}"),
        }
    }
}

fn text_of(verified: &VerifiedStatement) -> String {
    let facts = verified.facts().into_iter();
    facts.map(|(label, text)| format!("{label}: {text}\n")).collect()
}

/// Returns copies of `value` that each differ in one leaf, including the leaves of the JSON texts within it.
fn variants(value: &Value) -> Vec<Value> {
    let with = |pointer: String, child: &Value| {
        let replace = |variant| {
            let mut copy = value.clone();
            *copy.pointer_mut(&pointer).unwrap() = variant;
            copy
        };
        variants(child).into_iter().map(replace).collect::<Vec<_>>()
    };
    match value {
        Value::Object(fields) => fields.iter().flat_map(|(name, child)| with(format!("/{name}"), child)).collect(),
        Value::Array(items) => (items.iter().zip(0..)).flat_map(|(child, at)| with(format!("/{at}"), child)).collect(),
        Value::String(text) if text.starts_with('{') => {
            let inner = variants(&serde_json::from_str(text).unwrap());
            inner.iter().map(|variant| variant.to_string().into()).collect()
        }
        Value::String(text) => {
            let change_at = |at: usize| {
                let mut changed = text.clone();
                changed.replace_range(at..=at, if text.as_bytes()[at] == b'0' { "1" } else { "0" });
                Value::from(changed)
            };
            let places = [0, text.len() / 2, text.len() - 1];
            let others = [format!("{text} "), text.to_uppercase(), String::new()].map(Value::from);
            places.map(change_at).into_iter().chain(others).collect()
        }
        Value::Number(number) => vec![(number.as_u64().unwrap() + 1).into()],
        Value::Bool(flag) => vec![(!flag).into()],
        Value::Null => vec!["Famous Hospital".into()],
    }
}

#[test]
fn genuine_statement_verifies_and_shows_no_unproven_name() {
    let consortium = Consortium::new();
    let statement = consortium.statement(&Run::default());
    assert!(is_statement(statement.to_string().as_bytes()));
    assert!(!is_statement(statement["approval"]["receipt"].to_string().as_bytes()));
    let verified = consortium.verify(&statement).unwrap();
    let shown = json!(verified);
    for (pointer, expected) in [
        ("/contractId", json!("study")),
        ("/runId", json!("train-1")),
        ("/job/scriptSha256", json!(digest("print(1)\n"))),
        ("/parameters", json!({"year": 2025})),
        ("/inputs/patients/owner", json!(consortium.ada.id())),
        ("/inputs/patients/version", json!("11".repeat(32))),
        ("/outcome", json!("succeeded")),
        ("/output", json!({"name": "model.json", "size": 4, "sha256": digest("0.93")})),
        ("/runner/assurance", json!("attested")),
        ("/requestedBy", json!(consortium.birch.id())),
        ("/answerTransactionId", json!("2.40")),
        ("/releaseTransactionId", json!("2.50")),
    ] {
        assert_eq!(shown.pointer(pointer), Some(&expected), "{pointer}");
    }
    let members = verified.approvals.iter().chain(&verified.reviews);
    assert_eq!(members.filter(|member| member.signed).count(), 4);
    assert!(!format!("{shown}{}", text_of(&verified)).contains("Famous"));
}

#[test]
fn every_changed_leaf_is_detected_or_has_no_effect() {
    let consortium = Consortium::new();
    let statement = consortium.statement(&Run::default());
    let genuine = consortium.verify(&statement).unwrap();
    let variants = variants(&statement);
    let mut detected = 0;
    for variant in &variants {
        match consortium.verify(variant) {
            Ok(verified) => assert_eq!(verified, genuine, "{variant:#}"),
            Err(_) => detected += 1,
        }
    }
    assert!(detected > 300, "{detected} of {}", variants.len());
}

#[test]
fn parts_of_another_run_do_not_fit() {
    let consortium = Consortium::new();
    let statement = consortium.statement(&Run::default());
    let of_other = |change: fn(&mut Run)| {
        let mut run = Run::default();
        change(&mut run);
        consortium.statement(&run)
    };
    let other_run = of_other(|run| run.id = "train-2");
    let other_contract = of_other(|run| run.contract = "other");
    // After a recovery that loses a run, the same ID can be used again with other parameters.
    let before_rollback = of_other(|run| run.parameters = json!({"year": 1999}));
    for (other, parts) in [
        (&other_run, &["question", "approval", "decisions", "description", "manifest", "file"][..]),
        (&other_contract, &["ballots", "question", "approval", "decisions", "description"]),
        (&before_rollback, &["question", "approval", "decisions", "description"]),
    ] {
        // Try every combination of parts, except none and all of them.
        for chosen in 1..(1_usize << parts.len()) - 1 {
            let mut spliced = statement.clone();
            for (_, part) in parts.iter().enumerate().filter(|(at, _)| chosen >> at & 1 == 1) {
                spliced[part] = other[part].clone();
            }
            let outcome = consortium.verify(&spliced);
            assert!(matches!(outcome, Err(StatementError::Mismatch(_))), "{parts:?} {chosen:b}");
        }
    }
}

#[test]
fn records_must_be_the_answer_and_the_last_approval() {
    let consortium = Consortium::new();
    let pending = Run { state: "Pending", ..Run::default() };
    consortium.assert_mismatch(&consortium.statement(&pending), "not the step that released");
    let mut statement = consortium.statement(&Run::default());
    let asked = statement["question"]["record"].as_str().unwrap().replace("Answered", "Asked");
    statement["question"] = consortium.with_receipt(&asked, "2.30");
    consortium.assert_mismatch(&statement, "not the record in which this result was submitted");
}

#[test]
fn input_versions_are_compared_with_the_pins() {
    let consortium = Consortium::new();
    let replaced = consortium.verify_run(|run| run.versions[0] = "99".repeat(32));
    assert!(matches!(replaced, Err(StatementError::Mismatch(_))), "{replaced:?}");
    let later = consortium.verify_run(|run| run.versions[1] = "99".repeat(32)).unwrap();
    assert_eq!(later.inputs["claims"].version, "99".repeat(32));
    assert!(!later.inputs["claims"].is_approved_version && later.inputs["patients"].is_approved_version);
}

#[test]
fn only_approvals_by_the_listed_members_count() {
    let consortium = Consortium::new();
    let genuine = consortium.statement(&Run::default());
    let ballot = consortium.ballot("study", "accepted");
    let rejection = consortium.ballot("study", "rejected");
    for (replacement, expected) in [
        (Signer::new().sign("document_ballot", &ballot), "does not list"),
        (consortium.ada.sign("document_ballot", &rejection), "is a rejection"),
        (consortium.ada.sign("result_question", &ballot), "another type"),
        (genuine["ballots"][1].clone(), "second one"),
    ] {
        let mut statement = genuine.clone();
        statement["ballots"][0] = replacement;
        consortium.assert_mismatch(&statement, expected);
    }
}

#[test]
fn member_with_a_new_certificate_is_shown_without_a_signature() {
    let consortium = Consortium::new();
    let mut statement = consortium.statement(&Run::default());
    statement["ballots"][0]["certificate"] = consortium.birch.endorse(&consortium.ada).to_pem().into();
    let mut file = StatementFile::parse(statement.to_string().as_bytes()).unwrap();
    chain::remove_unverifiable_signatures(&mut file, &consortium.service.certificate).unwrap();
    let verified = verify(file.to_text().unwrap().as_bytes(), &consortium.service.certificate).unwrap();
    let unsigned = verified.approvals.iter().chain(&verified.reviews).filter(|member| !member.signed);
    assert_eq!(Vec::from_iter(unsigned.map(|member| member.member_id.clone())), [consortium.ada.id()]);
}

#[test]
fn duplicate_and_unknown_fields_are_rejected() {
    let consortium = Consortium::new();
    let statement = consortium.statement(&Run::default());
    let twice = statement.to_string().replace("\"size\":4", "\"size\":400,\"size\":4");
    let outcome = verify(twice.as_bytes(), &consortium.service.certificate);
    assert!(matches!(&outcome, Err(StatementError::Mismatch(why)) if why.contains("duplicate")));
    for pointer in ["", "/ballots/0", "/approval", "/approval/receipt"] {
        let mut extended = statement.clone();
        extended.pointer_mut(pointer).unwrap()["approvedBy"] = "Famous Hospital".into();
        consortium.assert_mismatch(&extended, "not part of its format");
    }
}

#[test]
fn file_name_cannot_be_read_as_a_size() {
    let consortium = Consortium::new();
    let mut statement = consortium.statement(&Run { file_name: "7 score", ..Run::default() });
    statement["file"]["sha256"] = format!("{} 4", digest("0.93")).into();
    statement["file"]["size"] = 7.into();
    statement["file"]["name"] = "score".into();
    consortium.assert_mismatch(&statement, "did not produce");
}

#[test]
fn later_service_certificate_needs_the_endorsement() {
    let consortium = Consortium::new();
    let recovered = Signer::new();
    let mut statement = consortium.statement(&Run::default());
    let outcome = verify(statement.to_string().as_bytes(), &recovered.certificate);
    assert!(matches!(outcome, Err(StatementError::Receipt(_))), "{outcome:?}");
    for part in ["question", "approval"] {
        statement[part]["receipt"]["service_endorsements"] = json!([recovered.endorse(&consortium.service).to_pem()]);
    }
    let verified = verify(statement.to_string().as_bytes(), &recovered.certificate).unwrap();
    assert_eq!(verified, consortium.verify(&statement).unwrap());
}

#[test]
fn runner_is_attested_only_if_its_evidence_identifies_software() {
    let consortium = Consortium::new();
    let runner_after = |change: fn(&mut Run)| consortium.verify_run(change).unwrap().runner;
    let changes: [fn(&mut Run); 5] = [
        |run| run.runner["claims"]["dbgstat"] = "enabled".into(),
        |run| run.runner["simulated"] = true.into(),
        |run| run.runner["platform"] = "sample".into(),
        |run| run.runner["claims"] = json!({}),
        |run| run.runner["claims"]["x-ms-sevsnpvm-hostdata"] = client::protection::ALLOW_ALL_HOST_DATA[1].into(),
    ];
    assert_eq!(changes.map(|change| runner_after(change).assurance), [Assurance::None; 5]);
    let hosted = runner_after(|run| run.operator = Some("Ada's IT"));
    assert_eq!(hosted.assurance, Assurance::TrustedHost);
    assert!(hosted.explanation[0].contains("Ada's IT"));
    let recorded = runner_after(|run| run.runner["fresh"] = false.into());
    assert!(recorded.explanation.concat().contains("no nonce"));
}

#[test]
fn failure_is_shown_and_chosen_text_is_escaped() {
    let verified = Consortium::new().verify_run(|run| {
        run.outcome = "time_limit";
        run.file_name = "a\u{1b}[2J\noutcome: succeeded\u{202e}";
        run.parameters = json!({"year\noutcome: succeeded": "\u{9b}2J"});
        run.operator = Some("\u{1b}]0;x\u{7}");
    });
    let text = text_of(&verified.unwrap());
    assert!(text.contains("\noutcome: time_limit. The script DID NOT SUCCEED"), "{text}");
    assert!(!text.contains("\noutcome: succeeded"), "{text}");
    assert!(text.chars().all(|c| c == '\n' || (' '..='~').contains(&c)), "{text}");
}

#[test]
fn simulated_processor_is_reported() {
    let consortium = Consortium::new();
    for simulated in [true, false] {
        let verified = consortium.verify_run(|run| run.runner["simulated"] = simulated.into()).unwrap();
        assert_eq!(json!(verified)["runner"]["simulated"], simulated);
        assert_eq!(text_of(&verified).contains("SIMULATED processor"), simulated);
    }
}

#[test]
fn statement_of_a_spark_job_needs_the_whole_group() {
    let whole: fn(&mut Run) = |run| run.runner["group"] = json!({"members": 3, "roster": "ab"});
    let partial: fn(&mut Run) = |run| run.runner["group"] = json!({"members": 2, "roster": "ab"});
    let mut consortium = Consortium::new();
    assert!(consortium.verify_run(whole).is_err());
    let environment = json!({"digest": "ee".repeat(32), "packages": {"pyspark": "4"}});
    let job = json!({"kind": "pyspark", "workers": 2, "environment": environment, "errors": "summary"});
    consortium.project = job.as_object().unwrap().clone();
    let verified = consortium.verify_run(whole).unwrap();
    assert_eq!(json!(verified.runner)["group"], json!({"members": 3, "roster": "ab"}));
    assert!(text_of(&verified).contains("3 runners"));
    assert!(consortium.verify_run(partial).is_err());
    assert!(consortium.verify_run(|_| {}).is_err());
}

#[test]
fn statement_covers_a_project_and_marks_its_private_output() {
    let mut consortium = Consortium::new();
    let project = json!({
        "environment": {"digest": "ee".repeat(32), "packages": {"xgboost": "3.0.5"}},
        "main": "train.py", "files": {"lib/features.py": "AGE = 18\n"},
        "privateOutputs": {"model.json": {"recipient": consortium.ada.id(), "key": "age1", "sizeKiB": 1}},
    });
    consortium.project = project.as_object().unwrap().clone();
    let statement = consortium.statement(&Run::default());
    let verified = consortium.verify(&statement).unwrap();
    for field in ["environment", "main", "files"] {
        assert_eq!(json!(verified.job)[field], project[field]);
    }
    assert_eq!(verified.output.recipient, Some(consortium.ada.id()));
    let text = text_of(&verified);
    for part in ["train.py", &digest("AGE = 18\n"), &"ee".repeat(32), "xgboost 3.0.5", "DID NOT READ"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    for (old, new) in [("AGE = 18", "AGE = 19"), ("3.0.5", "3.0.6")] {
        let changed = serde_json::from_str(&statement.to_string().replace(old, new)).unwrap();
        consortium.assert_mismatch(&changed, "not the job that was run");
    }
    // The last leaf belongs to the private output, so no reviewer has seen a file with that leaf.
    let disguised = consortium.statement(&Run { file_name: "metrics.json", ..Run::default() });
    consortium.assert_mismatch(&disguised, "did not produce");
}

#[test]
fn verifier_compares_every_file_of_a_project_or_notebook() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let write = |name: &str, text: &str| std::fs::write(root.join(name), text).unwrap();
    let cell = json!({"cell_type": "code", "source": ["print(1)"], "metadata": {}, "outputs": []});
    write("My study.ipynb", &json!({"nbformat": 4, "metadata": {}, "cells": [cell]}).to_string());
    write("sample.csv", "not part of the job");
    let notebook = root.join("My study.ipynb");
    let mut job = Consortium::new().verify_run(|_| ()).unwrap().job;
    job.script = crate::jobs::Script::read(&notebook).unwrap().text;
    assert_eq!([job.compare(&notebook), job.compare(root)], [Ok(notebook.clone()), Ok(notebook.clone())]);

    job.main = Some("My-study.py".into());
    job.files.insert("join.sql".into(), "SELECT 1\n".into());
    let difference = |path| job.compare(path).unwrap_err();
    assert!(difference(root).contains("is missing"));
    write("join.sql", "SELECT 2\n");
    assert!(difference(root).contains("\"join.sql\" differs"));
    write("join.sql", "SELECT 1\r\n");
    assert_eq!(job.compare(root), Ok(notebook.clone()));
    assert!(difference(&notebook).contains("compare the project's directory"));
    write("extra.py", "");
    assert!(difference(root).contains("not part of the job"));
}
