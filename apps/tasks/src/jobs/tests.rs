use std::collections::BTreeMap;

use client::{Member, Names, ResultTerms, UserDocument};
use protocol::{
    imported_tables::DescribedInput,
    jobs::{GrantedInput, MAX_SCRIPT_BYTES, OutputStore, PrivateOutput, ScriptKind},
};
use serde_json::{Value, json};

use super::{inputs::Grants, placement::Admission, warnings::Surroundings, *};
use crate::{
    agreement::purpose::Purpose,
    parameters::{Parameter, ParameterText, guess_value, parse_parameters, split_assignment},
    policies::lint::HOST_DATA,
};

fn members() -> Vec<Member> {
    let member = |(id, name)| {
        let data = json!({ "identifier": name });
        json!({"memberId": id, "memberData": data, "recoveryRole": "Participant", "status": "Active"})
    };
    let members = [("a1", "ada"), ("b2", "birch"), ("c3", "twin"), ("d4", "twin")].map(member);
    serde_json::from_value(json!(members)).unwrap()
}

fn granted() -> Vec<GrantedInput> {
    let version = "ab".repeat(32);
    serde_json::from_value(json!([
        {"owner": "a1", "data": "patients", "format": "csv", "version": version, "store": "https://a.example/out"},
        {"owner": "a1", "data": "old", "format": ""},
        {"owner": "b2", "data": "Patients", "format": "parquet", "version": version},
        {"owner": "b2", "data": "2025-model", "format": "json", "version": version},
        {"owner": "c3", "data": "visits", "format": "csv", "version": version},
    ]))
    .unwrap()
}

fn result_terms(recipients: &[&str], first: &[&str]) -> ResultTerms {
    let recipients = Vec::from_iter(recipients.iter().map(|id| json!({"id": id, "idType": "member"})));
    let terms = json!({"reviewers": ["a1", "b2"], "needs": 2, "recipients": recipients, "firstReviewers": first});
    serde_json::from_value(terms).unwrap()
}

fn input_names(texts: &[&str]) -> Vec<InputName> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

fn reading(inputs: &[&str]) -> JobOptions {
    JobOptions { inputs: input_names(inputs), ..JobOptions::default() }
}

fn build(options: &JobOptions) -> client::Result<NewJob> {
    let grants = Grants { contract: "study", members: &members(), granted: &granted() };
    let script = Script::from_file("My model.v2.py", b"print(1)\n".to_vec()).unwrap();
    let lock = Lock::named(if options.engine.is_spark() { "spark" } else { "standard" }).unwrap();
    NewJob::build(script, options, &grants, result_terms(&["b2"], &[]), lock.environment().clone(), BTreeMap::new())
        .map_err(|why| why.cause)
}

fn definition() -> JobDefinition {
    let ranges = ["depth=1..10", "day=2025-01-01..2025-12-31", "mode=fast"].map(str::to_owned);
    let options = JobOptions { parameters: parse_parameters(&ranges).unwrap(), ..reading(&["ada/patients"]) };
    build(&options).unwrap().definition
}

fn document(id: &str, approver: &str, data: &Value) -> UserDocument {
    serde_json::from_value(json!({
        "id": id, "state": "Accepted", "contractId": "study", "data": data,
        "approvers": [{"approverId": approver, "approverIdType": "member"}],
        "finalVotes": [{"approverId": approver, "ballot": "accepted"}],
    }))
    .unwrap()
}

fn approval(definition: &JobDefinition) -> ApprovalFacts {
    approval_under(admitting(json!({HOST_DATA: ["ef".repeat(32)]})), definition)
}

fn admitting(policy: Value) -> Admission {
    Admission { policy: serde_json::from_value(policy).unwrap(), ..Admission::default() }
}

fn project(environment: &str, files: &[(&str, &str)]) -> JobDefinition {
    let mut project = definition();
    project.job.environment = Some(Lock::named(environment).unwrap().environment().clone());
    project.job.main = Some("train.py".into());
    project.job.files = files.iter().map(|&(path, text)| (path.into(), text.into())).collect();
    project
}

fn approval_under(admission: Admission, definition: &JobDefinition) -> ApprovalFacts {
    let surroundings =
        Surroundings { me: None, granted: Some(granted()), has_same_result_terms: true, admission: Some(admission) };
    ApprovalFacts::new(definition, &surroundings, &Names::new(&members()))
}

fn specific_warnings(approval: &ApprovalFacts) -> Vec<WarningKind> {
    let kinds = approval.warnings.iter().map(|warning| warning.kind);
    kinds.filter(|kind| !kind.is_general()).collect()
}

#[test]
fn script_is_the_same_however_an_editor_saves_it() {
    let utf16 = "\u{feff}a = 1\r\nb\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    for bytes in [b"\xef\xbb\xbfa = 1\r\nb\r\n".to_vec(), utf16.collect()] {
        let script = Script::from_file("Report.SQL", bytes).unwrap();
        assert_eq!((script.kind, script.text.as_str()), (ScriptKind::Sql, "a = 1\nb\n"));
    }
    let refused = |name: &str, bytes: &[u8]| Script::from_file(name, bytes.to_vec()).unwrap_err();
    assert!(refused("a.py", &vec![b'#'; MAX_SCRIPT_BYTES + 1]).contains("65537 bytes"));
    assert!(refused("a.py", b"print('\x1b[2J')").contains("U+001B"));
    assert!(refused("a.ipynb", b"{}").contains("not a Jupyter notebook"));
    assert!(refused("a.r", b"1").contains(".py or .sql"));
}

#[test]
fn ranges_are_parsed_or_refused() {
    for text in ["-5..10", "2025-01-01..2025-12-31", "a,b..c", "7"] {
        assert_eq!(Parameter::parse(text).unwrap().to_text(), text);
    }
    assert_eq!(Parameter::parse("1, 2,1").unwrap().to_string(), r#"one of "1", "2""#);
    for text in ["10..1", "0.1..0.5", "1..", "2025-02-30..2025-03-01", "0..9007199254740992", "", "a,,b"] {
        assert!(Parameter::parse(text).is_err(), "{text}");
    }
    assert!(parse_parameters(&["a=1..2".into(), "a=3..4".into()]).is_err());
    assert_eq!(json!(["-3", "007", "1.5"].map(guess_value)), json!([-3, "007", "1.5"]));
}

#[test]
fn values_must_be_in_the_approved_ranges() {
    let definition = definition();
    let values = |texts: &[&str]| {
        let pairs = Vec::from_iter(texts.iter().map(|text| split_assignment(text).unwrap()));
        definition.values_from_text(&pairs)
    };
    let expected = json!({"day": "2025-12-31", "depth": 10, "mode": "fast"});
    assert_eq!(json!(values(&["depth=10", "day=2025-12-31"]).unwrap()), expected);
    for (texts, expected) in [
        (["depth=11", "day=2025-12-31"], "from 1 to 10, but is 11"),
        (["depth=1", "day=2025-02-30"], "day must be a date"),
        (["depth=1", "mode=fast"], "day is missing"),
        (["depth=1", "depth=2"], "more than once"),
        (["depth=1", "width=2"], "day, depth, mode"),
    ] {
        assert!(values(&texts).unwrap_err().contains(expected), "{texts:?}");
    }
}

#[test]
fn inputs_get_identifiers_and_pinned_versions() {
    let options = JobOptions {
        code_inputs: input_names(&["birch/2025-model"]),
        later_versions: input_names(&["b2/Patients"]),
        store: "ada/patients".parse().unwrap(),
        ..reading(&["ada/patients", "birch/Patients"])
    };
    let new = build(&options).unwrap();
    let job = &new.definition.job;
    assert_eq!((new.name.as_str(), job.runs), ("My-model-v2", 1));
    let inputs = job.inputs.iter();
    let inputs = Vec::from_iter(inputs.map(|(name, input)| (name.as_str(), input.is_code, input.later_versions)));
    let expected = [("_2025_model", true, false), ("ada_patients", false, false), ("birch_patients", false, true)];
    assert_eq!(inputs, expected);
    assert!(matches!(&job.store, OutputStore::Owner { input, .. } if input == "ada_patients"));
    let kinds = specific_warnings(&approval(&new.definition));
    assert_eq!(kinds, [WarningKind::UnreadCode, WarningKind::LaterVersions]);
    assert!(identifiers(&input_names(&["ada/a-b", "ada/a_b"])).is_err());
    let files = ["d.1/a.b.CSV.gz", "a.2025.csv", "a.gz", "d.1/a", ".csv"];
    assert_eq!(files.map(format_of), ["csv.gz", "csv", "gz", "", ""]);
}

#[test]
fn unusable_input_or_store_is_refused_with_the_fix() {
    let stored_at = |store: &str| JobOptions { store: store.parse().unwrap(), ..reading(&["birch/Patients"]) };
    for (options, code, expected) in [
        (reading(&["ada/claims"]), "UnknownInput", "ada/old, ada/patients, birch"),
        (reading(&["cedar/stocks"]), "UnknownInput", "must come from the contract's parties"),
        (reading(&["twin/visits"]), "UnknownInput", "c3/visits"),
        (reading(&["ada/old"]), "InputNotVersioned", "grant the data again"),
        (reading(&["c3/visits"]), "InvalidJob", "does not review"),
        (reading(&[]), "InvalidJob", "1 to 16 inputs"),
        (stored_at("ada/patients"), "InvalidJob", "not one of them"),
        (stored_at("birch/Patients"), "InvalidJob", "does not allow"),
    ] {
        let error = build(&options).unwrap_err();
        assert_eq!(error.code(), Some(code));
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn inputs_are_inferred_only_if_they_are_unambiguous() {
    let infer = |purpose, text: &str, options: JobOptions| {
        let mut granted = granted();
        granted[4].format = "table.parquet".into();
        let described = granted.into_iter().map(|input| DescribedInput::new(input, None));
        let granted = ContractInputs::new("study", purpose, members(), described.collect());
        match options.with_inferred_inputs(&Script::new(ScriptKind::Sql, text).unwrap(), &granted) {
            Ok((options, _)) => Vec::from_iter(options.inputs.iter().map(ToString::to_string)).join(" "),
            Err(why) => why.to_string(),
        }
    };
    let jobs = Some(Purpose::Jobs);
    let none = JobOptions::default;
    let later = JobOptions { later_versions: input_names(&["ada/patients"]), ..none() };
    assert_eq!(infer(jobs, "FROM visits, patients", later), "c3/visits");
    assert_eq!(infer(jobs, "FROM visits", reading(&["ada/old"])), "ada/old");
    assert_eq!(infer(jobs, "FROM ada_patients, birch_patients", none()), "ada/patients birch/Patients");
    assert!(infer(jobs, "FROM patients", none()).contains("ada/patients and birch/Patients"));
    assert!(infer(jobs, "FROM visit", none()).contains("c3/visits"));
    assert_eq!(infer(None, "FROM visits", none()), "c3/visits");
    assert_eq!(infer(None, "FROM visits, patients", none()), "");
}

#[test]
fn d228_new_job_withholds_messages_unless_its_owners_sign_for_them() {
    let mut stored = definition();
    stored.job.errors = None;
    assert!(!json!(approval(&stored)).to_string().contains("failed run"));
    for (error_details, field, shown) in [(false, "summary", "not its message"), (true, "details", "whole message")] {
        let new = build(&JobOptions { error_details, ..reading(&["ada/patients"]) }).unwrap().definition;
        assert_eq!(new.to_document()["analysis"]["job"]["errors"], field);
        assert!(json!(approval(&new)).to_string().contains(shown));
        assert_eq!(specific_warnings(&approval(&new)).contains(&WarningKind::ErrorDetails), error_details);
    }
    let mut imported = stored.clone();
    imported.job.inputs.get_mut("patients").unwrap().format = "table.parquet".into();
    let (_, added) = changed_facts(&stored, &imported, &Names::new(&members()));
    assert!(added[0].text.contains("(imported table)") && added[1].text.contains("unless the runner"));
}

#[test]
fn d227_stored_job_that_names_a_raw_file_as_a_view_says_so() {
    let mut stored = definition();
    stored.job.kind = ScriptKind::Sql;
    stored.script = "SELECT count(*) FROM patients".into();
    let version = JobVersion::parse(document("study.train.job-1", "a1", &stored.to_document())).unwrap();
    let note = version.outdated_note(&granted(), &Names::new(&members())).unwrap();
    assert!(note.contains("as a table") && note.contains("'inputs/patients.csv'"), "{note}");
}

#[test]
fn obstacle_to_a_run_names_the_owner() {
    let names = Names::new(&members());
    let mut version = JobVersion::parse(document("study.train.job-1", "a1", &definition().to_document())).unwrap();
    let secret = |is_paused| vec![("a1_patients".to_owned(), is_paused)];
    let usual = || RunConditions { granted: Some(granted()), secrets: secret(false), ..RunConditions::default() };
    let said = |conditions: RunConditions, version: &JobVersion| {
        conditions.obstacle(version, &names).map(|obstacle| obstacle.describe(&names)).unwrap_or_default()
    };
    assert_eq!(usual().obstacle(&version, &names), None);
    assert_eq!(RunConditions { granted: None, ..usual() }.obstacle(&version, &names), None);
    let mut refreshed = granted();
    refreshed[0].version = Some("cd".repeat(32));
    for (conditions, expected) in [
        (RunConditions { granted: Some(refreshed), ..usual() }, "ada/patients is no longer granted"),
        (RunConditions { secrets: Vec::new(), ..usual() }, "ada has removed patients"),
        (RunConditions { secrets: secret(true), ..usual() }, "ada has paused patients"),
        (RunConditions { granted: Some(Vec::new()), ..usual() }, "does not release ada/patients"),
        (RunConditions { withdrawn_by: vec!["b2".into()], ..usual() }, "birch withdrew consent"),
    ] {
        let text = said(conditions, &version);
        assert!(text.contains(expected), "{text}");
    }
    version.definition.askers = Some(vec!["b2".into()]);
    assert_eq!(said(usual(), &version), "Only birch can run this job.");
    assert_eq!(said(RunConditions { me: Some("b2".into()), ..usual() }, &version), "");
    version.has_ended = true;
    assert!(
        said(RunConditions { secrets: Vec::new(), ..usual() }, &version).contains("ended, because ada has removed")
    );
}

#[test]
fn document_is_a_job_only_with_the_id_data_and_approvers_of_one() {
    let data = definition().to_document();
    let version = JobVersion::parse(document("study.train.job-2", "a1", &data)).unwrap();
    assert_eq!((version.name.as_str(), version.number), ("train", 2));
    assert_eq!(version.definition, definition());
    assert!(version.is_signed_by("a1") && !version.is_signed_by("b2"));
    let mut with_unknown_field = data.clone();
    with_unknown_field["analysis"]["network"] = true.into();
    let query = json!({"analysis": {"language": "people_1", "text": "people in patients"}});
    for (id, approver, data) in [
        ("other.train.job-2", "a1", &data),
        ("study.train.job-2", "b2", &data),
        ("study.train.job-2", "a1", &with_unknown_field),
        ("study.train.job-2", "a1", &query),
    ] {
        assert_eq!(JobVersion::parse(document(id, approver, data)), None);
    }
}

#[test]
fn approval_warns_about_disguised_code_and_replaced_inputs() {
    let plain = approval(&definition());
    assert_eq!((specific_warnings(&plain), plain.warnings.len()), (vec![], 5));

    let mut job = definition();
    job.script = "# -*- coding: utf-7 -*-\r\nx = 'é\u{202e}'\nab\u{ad}c\u{a0}= 1\n".into();
    job.job.inputs.get_mut("patients").unwrap().version = "cd".repeat(32);
    let shown = approval(&job);
    let expected = [
        WarningKind::HiddenCharacters,
        WarningKind::NonAsciiCharacters,
        WarningKind::SourceEncoding,
        WarningKind::InputReplaced,
    ];
    assert_eq!(specific_warnings(&shown), expected);
    let places = Vec::from_iter(shown.hidden_characters.iter().map(|found| (found.line, found.column)));
    assert_eq!(places, [(2, 7), (3, 3), (3, 5)]);
    assert!(visible_script(&job.script).ends_with("-\nx = 'é\\u{202e}'\nab\\u{ad}c\\u{a0}= 1\n"));

    job = definition();
    job.script = "# coding=UTF-8\nx = 'א' * 100\n".into();
    assert_eq!(specific_warnings(&approval(&job)), [WarningKind::HiddenCharacters, WarningKind::NonAsciiCharacters]);

    job.script = "# \u{e9}\u{e8}\nshown = rows\nsh\u{43e}wn = 'redacted'\n".into();
    let shown = approval(&job);
    assert_eq!(specific_warnings(&shown), [WarningKind::NonAsciiCharacters]);
    assert!(shown.warnings[0].text.ends_with("these lines: 1, 3."));
}

#[test]
fn d202_only_the_author_can_request_runs_by_default() {
    let mut job = definition().job;
    let askers = |named: &[&str], job: &protocol::jobs::Job| {
        let options = JobOptions { askers: named.iter().map(|&who| who.into()).collect(), ..JobOptions::default() };
        options.askers(Some("a1"), job, &members())
    };
    assert_eq!(askers(&[], &job).unwrap().unwrap(), ["a1"]);
    assert_eq!(askers(&["birch", "c3", "b2"], &job).unwrap().unwrap(), ["b2", "c3"]);
    assert_eq!(askers(&["nobody"], &job).unwrap_err().code(), Some("InvalidJob"));
    let output = PrivateOutput { recipient: "b2".into(), key: String::new(), size_kib: 1 };
    job.private_outputs.insert("model.json".into(), output);
    assert_eq!(askers(&[], &job).unwrap().unwrap(), ["a1", "b2"]);
}

#[test]
fn approval_says_who_reads_first_and_what_changed() {
    let names = Names::new(&members());
    let old = definition();
    let mut as_sql = old.clone();
    as_sql.job.kind = ScriptKind::Sql;
    let (_, added) = changed_facts(&old, &as_sql, &names);
    assert_eq!(Vec::from_iter(added.iter().map(|fact| fact.kind)), [FactKind::Language]);
    for (terms, expected) in [
        (result_terms(&["a1"], &[]), "birch can read each output first"),
        (result_terms(&["a1", "b2"], &["a1", "b2"]), "The requester of a run reads its output last"),
        (result_terms(&["a1", "b2"], &[]), "No output can be released"),
    ] {
        let mut new = old.clone();
        new.job.results = terms;
        let (removed, added) = changed_facts(&old, &new, &names);
        let added = BTreeMap::from_iter(added.iter().map(|fact| (fact.label, fact.text.as_str())));
        assert!(added["Reading order"].starts_with(expected), "{added:?}");
        assert!(added["Reading order"].contains("cannot undo"));
        let removed = Vec::from_iter(removed.iter().map(|fact| fact.kind));
        assert_eq!(removed, [FactKind::Recipients, FactKind::ReadingOrder]);
    }
}

#[test]
fn run_stage_follows_the_question_and_then_the_review() {
    let version = JobVersion::parse(document("study.train.job-1", "a1", &definition().to_document())).unwrap();
    let terms = json!({"reviewers": ["a1", "b2"], "needs": 2, "recipients": []});
    let terms = serde_json::from_value(terms).unwrap();
    for (asked, reviewed, stage, awaited) in [
        ("Asked", None, RunStage::Waiting, ""),
        ("Begun", None, RunStage::Running, ""),
        ("Failed", None, RunStage::NotStarted, ""),
        ("Cancelled", None, RunStage::Cancelled, ""),
        ("Expired", None, RunStage::Expired, ""),
        ("Answered", Some("Pending"), RunStage::InReview, "b2"),
        ("Answered", Some("Approved"), RunStage::Released, ""),
        ("Answered", Some("Rejected"), RunStage::Rejected, ""),
    ] {
        let question = json!({
            "id": "r", "state": asked, "by": "b2", "analysis": "study.train.job-1", "digest": "", "parameters": {},
            "time": "",
        });
        let result =
            reviewed.map(|state| json!({"id": "r", "state": state, "commitment": "", "needs": 2, "approvals": ["a1"]}));
        let result = result.map(|result| serde_json::from_value(result).unwrap());
        let run = Run::new(&version, serde_json::from_value(question).unwrap(), result, Some(&terms));
        assert_eq!((run.stage, run.awaited.concat().as_str()), (stage, awaited));
        let replaced = Run::new(&version, run.question, run.result, None);
        assert_eq!(replaced.stage, if stage == RunStage::InReview { RunStage::Expired } else { stage });
        assert!(replaced.awaited.is_empty());
    }
}

#[test]
fn language_must_match_the_fields_of_the_job() {
    let mut unlocked = definition();
    unlocked.job.environment = None;
    for (definition, other) in [(unlocked, "job_2"), (project("ml", &[]), "job_1")] {
        let mut data = definition.to_document();
        assert_eq!(JobDefinition::from_document(&data), Some(definition));
        data["analysis"]["language"] = other.into();
        assert_eq!(JobDefinition::from_document(&data), None);
    }
}

#[test]
fn every_file_has_its_own_diff_and_warnings() {
    let old = project("standard", &[("a.py", "1\n"), ("b.py", "2\n"), ("script.py", "")]);
    let new = project("ml", &[("a.py", "1\u{202e}\n"), ("b.py", "2\n"), ("c.py", "")]);
    let changes =
        |old, new| json!(Vec::from_iter(changed_files(old, new).iter().map(|file| (&file.path, file.change))));
    assert_eq!(changes(&old, &new), json!([["a.py", "changed"], ["c.py", "added"], ["script.py", "removed"]]));
    assert!(changed_files(&old, &new)[0].diff.contains("+1\\u{202e}"));
    let single = definition();
    assert_eq!(changes(&single, &new), json!([["a.py", "added"], ["b.py", "added"], ["c.py", "added"]]));
    assert_eq!(changes(&old, &single)[0], json!(["script.py", "changed"]));
    let shown = approval(&new);
    assert_eq!(specific_warnings(&shown), [WarningKind::HiddenCharacters]);
    assert_eq!(shown.warnings[0].file.as_deref(), Some("a.py"));
    let (_, added) = changed_facts(&old, &new, &Names::new(&members()));
    let packages = &added.iter().find(|fact| fact.kind == FactKind::Packages).unwrap().text;
    assert!(packages.contains("xgboost") && !packages.contains("pandas"));
}

#[test]
fn approval_warns_about_private_outputs_and_custom_environments() {
    use WarningKind::{CustomEnvironment, PrivateOutputWithCode, UnreadCode};
    let mut new = project("ml", &[]);
    let output = PrivateOutput { recipient: "b2".into(), key: "age1".into(), size_kib: 9 };
    new.job.private_outputs.insert("model.json".into(), output);
    assert_eq!(specific_warnings(&approval(&new)), [WarningKind::PrivateOutput]);
    new.job.inputs.get_mut("patients").unwrap().is_code = true;
    new.job.environment.as_mut().unwrap().packages.remove("pandas");
    let expected = [CustomEnvironment, UnreadCode, WarningKind::PrivateOutput, PrivateOutputWithCode];
    assert_eq!(specific_warnings(&approval(&new)), expected);
}

#[test]
fn approval_of_a_spark_job_states_its_runners_and_its_leak() {
    use WarningKind::{SparkSqlCode, SparkTraffic};
    let engine = Engine::Spark { workers: 8 };
    let options = JobOptions { engine, limits: engine.default_limits(), ..reading(&["ada/patients"]) };
    let old = build(&options).unwrap().definition;
    assert_eq!(old.to_document()["analysis"]["language"], "job_3");
    let shown = approval(&old);
    assert_eq!(specific_warnings(&shown), [SparkTraffic]);
    let text = json!(shown).to_string();
    assert!(text.contains("on 9 runners") && text.contains("On each runner"));
    assert!(!text.contains("without network access"));

    let mut new = old.clone();
    new.job.kind = ScriptKind::SparkSql;
    new.job.workers = Some(1);
    assert_eq!(specific_warnings(&approval(&new)), [SparkTraffic, SparkSqlCode]);
    let (_, added) = changed_facts(&old, &new, &Names::new(&members()));
    assert_eq!(Vec::from_iter(added.iter().map(|fact| fact.label)), ["Language", "Engine"]);
}

#[test]
fn approval_says_where_the_job_runs_and_who_can_read_its_inputs() {
    use WarningKind::{TrustedHost, UnknownRunner, UnprotectedRunner};
    let measurement = "ef".repeat(32);
    let attested = || admitting(json!({HOST_DATA: [measurement]}));
    let host = json!({"trusted-host-operator": [format!("{measurement} zebra")]});
    let secrets = || vec!["a1_patients".to_owned()];
    let next = serde_json::from_value(json!({"from": "2099-01-01T00:00:00Z", "policy": host})).unwrap();
    let sample = json!({HOST_DATA: client::protection::ALLOW_ALL_HOST_DATA});
    let debuggable = json!({HOST_DATA: [measurement], "x-ms-sevsnpvm-is-debuggable": [false, true]});
    let allowed = Admission { on_trusted_hosts: secrets(), ..admitting(host.clone()) };
    let delegated = Admission { delegated: secrets(), ..attested() };
    let simulated = Admission { accepts_simulated: true, ..attested() };
    for (admission, warning, expected) in [
        (attested(), None, measurement.as_str()),
        (Admission::default(), Some(UnknownRunner), "admits no clean room"),
        (admitting(host), Some(TrustedHost), "zebra"),
        (allowed, Some(TrustedHost), "can read ada/patients."),
        (Admission { next, ..attested() }, Some(TrustedHost), "2099"),
        (admitting(sample), Some(UnprotectedRunner), "sample evidence"),
        (admitting(json!({"sample-svn": ["1"]})), Some(UnprotectedRunner), "forged"),
        (admitting(debuggable), Some(UnprotectedRunner), "debug mode"),
        (delegated, Some(UnprotectedRunner), "the key of ada/patients"),
        (simulated, Some(UnprotectedRunner), "simulated"),
    ] {
        let shown = approval_under(admission, &definition());
        assert_eq!(specific_warnings(&shown), warning.as_slice(), "{expected}");
        assert!(json!(shown).to_string().contains(expected), "{shown:?}");
    }
}

#[test]
fn statement_of_a_released_version_still_verifies() {
    let file = include_bytes!("../../tests/data/job-statement-afc90b5/statement.json");
    let service = include_str!("../../tests/data/job-statement-afc90b5/service_cert.pem");
    let verified = super::statement::verify(file, &crypto::Certificate::from_pem(service).unwrap()).unwrap();
    let shown = serde_json::json!(verified);
    assert_eq!(shown["output"]["name"], "names.txt");
    assert_eq!(shown["outcome"], "succeeded");
}
