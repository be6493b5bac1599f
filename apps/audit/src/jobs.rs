//! Describes jobs: what their owners signed, and how many of the approved runs were used.

use std::collections::{BTreeMap, BTreeSet};

use application::QUESTIONS;
use itertools::Itertools;
use kv::State;
use protocol::{
    JsonFields as _, Principal, PrincipalKind,
    imported_tables::is_imported,
    jobs::{ErrorOutput, Job, JobInput, OutputStore},
};
use serde::Deserialize as _;
use serde_json::Value;

use crate::{
    formatting::{quoted, quoted_up_to, readable, short_id},
    narrative::Members,
    records::{ANALYSES, AuditScope, digest, json, stored_json, text, utf8},
    report::{Detail, JobSummary, Kind},
    timeline::Description,
};

/// Maximum size in bytes of a store's address in the report.
const MAX_LOCATION_BYTES: usize = 300;

/// Maximum size in bytes of a file's path in the report. Every valid path fits.
const MAX_PATH_BYTES: usize = 520;

/// Returns whether the accepted document `id` is a job.
pub(crate) fn is_job(state: &State, id: &str) -> bool {
    job_in(&stored_json(state, ANALYSES, id)).is_some()
}

/// Describes the acceptance of the user document `id`, if it is a job. The caller has verified its signatures.
pub(crate) fn describe_acceptance(id: &str, record: &Value, members: &Members) -> Option<Description> {
    let job = job_in(record)?;
    let title = format!("Job {} under contract {} was approved.", quoted(id), quoted(text(record, "contractId")));
    let mut description = Description::new(Kind::DocumentVote, title);
    description.fact("Signed by", signers(record, members).join(", "));
    for (name, input) in &job.inputs {
        description.fact("Input", describe_input(name, input, members));
    }
    let names = |ids: &[String]| ids.iter().map(|id| members.display_name(id)).collect::<Vec<_>>();
    let recipient = |recipient: &Principal| match recipient.kind {
        PrincipalKind::Member => members.display_name(&recipient.id),
        PrincipalKind::User => format!("the user {}", quoted(&recipient.id)),
    };
    let recipients = job.results.recipients.iter().map(recipient).join(", ");
    let store = match &job.store {
        OutputStore::Service {} => "the service".to_owned(),
        OutputStore::Host {} => "the clean room's host".to_owned(),
        OutputStore::Owner { location, .. } => quoted_up_to(location, MAX_LOCATION_BYTES),
    };
    description.fact("Approved runs", job.runs.to_string());
    if let Some(output) = tasks::jobs::error_output(&job) {
        let shown = match output {
            ErrorOutput::Summary if job.errors.is_none() => {
                "the error's class, file and line, or its whole message on a runner of cgs 0.2.0 or earlier"
            }
            ErrorOutput::Summary => "the error's class, file and line",
            ErrorOutput::Details => "the error's whole message, which can quote rows",
        };
        description.fact("A failed run shows", shown);
    }
    description.fact("Reviewers", names(&job.results.reviewers).join(", "));
    description.fact("Recipients", recipients);
    description.fact("Store for the encrypted output", store);
    description.fact("SHA-256 of the approved job", digest(record.get("data")?));
    if let Some(workers) = job.workers {
        description.fact("Spark workers", workers.to_string());
    }
    let label = format!("{} script", job.kind.title());
    description.details = vec![Detail::new(&label, readable(record.pointer("/data/analysis/text")?))];
    describe_project(&mut description, &job, members);
    Some(description)
}

/// Adds a job's environment, private outputs and other files.
fn describe_project(description: &mut Description, job: &Job, members: &Members) {
    if let Some(main) = &job.main {
        description.fact("Main script", quoted(main));
    }
    for (path, source) in &job.files {
        let label = format!("File {}", quoted_up_to(path, MAX_PATH_BYTES));
        description.details.push(Detail::new(&label, readable(&source.as_str().into())));
    }
    if let Some(environment) = &job.environment {
        description.fact("SHA-256 of the environment's lock file", environment.digest.as_str());
        let mut pins = environment.packages.iter().map(|(name, version)| format!("{name}=={version}"));
        let pins = pins.join("\n");
        description.details.push(Detail::new("Libraries", readable(&pins.into())));
    }
    for (name, output) in &job.private_outputs {
        let recipient = members.display_name(&output.recipient);
        description.fact(
            "Private output",
            format!("{}, up to {} KiB, which only {recipient} can read", quoted(name), output.size_kib),
        );
    }
}

/// Returns the accepted jobs and their runs as of the end of the ledger.
pub(crate) fn summarise(state: &State, scope: AuditScope<'_>, members: &Members) -> Vec<JobSummary> {
    let mut jobs = BTreeMap::new();
    for (id, stored) in state.iter(ANALYSES) {
        let record = json(&stored.value);
        let contract = text(&record, "contractId");
        let Some(job) = job_in(&record).filter(|_| scope.has(contract)) else {
            continue;
        };
        let inputs = job.inputs.iter();
        let summary = JobSummary {
            contract: contract.to_owned(),
            id: utf8(id),
            transaction: stored.written.to_string(),
            signed_by: signers(&record, members),
            inputs: inputs.map(|(name, input)| describe_input(name, input, members)).collect(),
            approved_runs: job.runs,
            started_runs: 0,
            answered_runs: 0,
        };
        jobs.insert(utf8(id), summary);
    }
    let contracts: BTreeSet<String> = jobs.values().map(|job| job.contract.clone()).collect();
    for contract in contracts {
        for (_, stored) in state.iter(&format!("{QUESTIONS}{contract}")) {
            let question = json(&stored.value);
            if let Some(job) = jobs.get_mut(text(&question, "analysis")) {
                job.started_runs += u64::from(question.get("begun").is_some());
                job.answered_runs += u64::from(text(&question, "state") == "Answered");
            }
        }
    }
    jobs.into_values().collect()
}

pub(crate) fn job_in(accepted: &Value) -> Option<Job> {
    let job = Job::deserialize(accepted.pointer("/data/analysis/job")?).ok()?;
    // The service marks the projects that were proposed once it supported their language. No other project can run.
    (job.environment.is_none() || accepted.get("isProject").is_some()).then_some(job)
}

/// Returns the display names of the members that signed an accepted user document.
pub(crate) fn signers(accepted: &Value, members: &Members) -> Vec<String> {
    let signers = accepted.list("signedBy").iter().filter_map(Value::as_str);
    signers.map(|member| members.display_name(member)).collect()
}

fn describe_input(name: &str, input: &JobInput, members: &Members) -> String {
    let later = if input.later_versions { " or later" } else { "" };
    let kind = match (input.is_code, is_imported(&input.format)) {
        (true, _) => "code or model",
        (false, true) => "imported table",
        (false, false) => "data",
    };
    format!(
        "{}: the {kind} {} from {}, version {}{later}",
        quoted(name),
        quoted(&input.data),
        members.display_name(&input.owner),
        short_id(&input.version)
    )
}

#[cfg(test)]
mod tests {
    use kv::WriteSet;
    use protocol::jobs::JobLimits;
    use serde_json::json;

    use super::*;
    use crate::{
        PageOptions, page,
        testing::{MockConstitution, TestConsortium},
    };

    const ID: &str = "c.train.job-1";

    fn accepted(owner: &str) -> Value {
        let input = json!({"owner": owner, "data": "<b>", "format": "", "version": "a".repeat(64), "isCode": true});
        let results = json!({"reviewers": [owner], "needs": 1, "recipients": [{"id": "u1", "idType": "user"}]});
        let job = json!({
            "kind": "sql", "inputs": {"model": input}, "limits": JobLimits::default(), "runs": 3, "results": results,
            "store": {"kind": "host"},
        });
        json!({
            "contractId": "c", "data": {"analysis": {"language": "job_1", "text": "select 1\nfrom model", "job": job}},
            "approvers": [{"approverId": owner, "approverIdType": "member"}],
            "finalVotes": [{"approverId": owner, "ballot": "accepted"}],
        })
    }

    #[test]
    fn timeline_shows_the_script_and_what_it_reads() {
        let description = describe_acceptance(ID, &accepted("ada0"), &Members::default()).unwrap();
        let fact = |name: &str| &description.facts.iter().find(|fact| fact.name == name).unwrap().value;
        assert_eq!(fact("Input"), "“model”: the code or model “<b>” from ada0, version aaaaaaaaaaaa");
        assert_eq!(fact("Recipients"), "the user “u1”");
        assert_eq!(description.details[0].text.trim_end(), "select 1\nfrom model");
        assert!(describe_acceptance("notes", &json!({"data": "text"}), &Members::default()).is_none());
    }

    #[test]
    fn timeline_shows_what_the_owners_signed_about_errors() {
        let mut record = accepted("ada0");
        let shown = |record: &Value| {
            let facts = describe_acceptance(ID, record, &Members::default()).unwrap().facts;
            let fact = facts.into_iter().find(|fact| fact.name == "A failed run shows");
            fact.map(|fact| fact.value).unwrap_or_default()
        };
        assert_eq!(shown(&record), "");
        record["data"]["analysis"]["job"]["inputs"]["model"]["format"] = "table.parquet".into();
        assert!(shown(&record).contains("class"));
        record["data"]["analysis"]["job"]["errors"] = "details".into();
        assert!(shown(&record).contains("can quote rows"));
    }

    #[test]
    fn timeline_shows_files_libraries_and_private_outputs() {
        let mut record = accepted("ada0");
        let job = &mut record["data"]["analysis"]["job"];
        job["environment"] = json!({"digest": "e".repeat(64), "packages": {"duckdb": "1.4"}});
        job["files"] = json!({"lib/views.sql": "select 2"});
        job["privateOutputs"] = json!({"rows.csv": {"recipient": "ada0", "key": "age1", "sizeKiB": 8}});
        assert!(describe_acceptance(ID, &record, &Members::default()).is_none());
        record["isProject"] = true.into();
        let description = describe_acceptance(ID, &record, &Members::default()).unwrap();
        let details = Vec::from_iter(description.details.iter().skip(1).map(|detail| detail.text.trim_end()));
        assert_eq!(details, ["select 2", "duckdb==1.4"]);
        assert_eq!(description.facts.last().unwrap().value, "“rows.csv”, up to 8 KiB, which only ada0 can read");
    }

    #[test]
    fn report_counts_runs_and_flags_an_unsigned_job() {
        let mut world = TestConsortium::active();
        let mut forged = WriteSet::default();
        forged.put(ANALYSES, ID, accepted(&world.member_id()).to_string());
        world.write_application(&forged);
        let mut runs = WriteSet::default();
        for (id, question) in [
            ("a", json!({"state": "Asked", "analysis": ID})),
            ("b", json!({"state": "Begun", "analysis": ID, "begun": ""})),
            ("c", json!({"state": "Answered", "analysis": ID, "begun": ""})),
            ("d", json!({"state": "Answered", "analysis": "counts", "begun": ""})),
        ] {
            runs.put(&format!("{QUESTIONS}c"), id, question.to_string());
        }
        world.write_application(&runs);

        let report = world.audit(&MockConstitution::default());
        assert_eq!(report.contradictions[0].found, "a job that not all of its approvers have signed");
        assert_eq!(report.jobs[0].describe(), "\"c.train.job-1\" (runs approved: 3, started: 2, answered: 1)");
        let html = page(&report, "", &PageOptions::default()).unwrap();
        assert!(html.contains("<h2>Jobs</h2>") && html.contains("the code or model") && !html.contains("<b>"));
    }
}
