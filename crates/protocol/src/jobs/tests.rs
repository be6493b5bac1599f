use serde_json::{Value, json};

use super::*;

fn job_json() -> Value {
    json!({
        "kind": "python",
        "inputs": {
            "patients": {"owner": "ada", "data": "patients", "format": "csv.gz", "version": "a".repeat(64)},
            "model": {"owner": "birch", "data": "my-model", "format": "", "version": "b".repeat(64), "isCode": true},
        },
        "limits": {"seconds": 600, "memoryMiB": 2048, "processes": 64, "scratchMiB": 512, "outputKiB": 352},
        "runs": 1,
        "results": {"reviewers": ["ada", "birch"], "needs": 2, "recipients": [{"id": "ada", "idType": "member"}]},
        "store": {"kind": "service"},
    })
}

fn check(job: Value) -> Result<(), String> {
    Job::deserialize(job).map_err(|why| why.to_string())?.check("pass")
}

#[test]
fn valid_job_serialises_to_the_same_json() {
    assert_eq!(check(job_json()), Ok(()));
    assert_eq!(json!(Job::deserialize(job_json()).unwrap()), job_json());
}

#[test]
fn check_identifies_the_invalid_field() {
    let input = job_json()["inputs"]["patients"].clone();
    let too_many: BTreeMap<_, _> = (0..=MAX_INPUTS).map(|at| (format!("t{at}"), &input)).collect();
    let unknown_store = json!({"kind": "owner", "input": "claims", "location": "https://store.example/out"});
    for (parent, field, value, message) in [
        ("", "inputs", json!({}), "1 to 16 inputs"),
        ("", "inputs", json!(too_many), "1 to 16 inputs"),
        ("/inputs", "Patients", input.clone(), "an input's name"),
        ("/inputs", "../x", input.clone(), "an input's name"),
        ("/inputs", "", input.clone(), "an input's name"),
        ("/inputs/patients", "owner", json!("ada_x"), "owner must be"),
        ("/inputs/patients", "owner", json!("cedar"), "does not review"),
        ("/inputs/patients", "format", json!("csv/../x"), "format must be"),
        ("/inputs/patients", "version", json!("A".repeat(64)), "version must be"),
        ("/inputs/model", "laterVersions", json!(true), "always pinned"),
        ("/inputs/patients", "unpack", json!(true), "only to a tar archive"),
        ("/limits", "seconds", json!(0), "the time limit"),
        ("/limits", "outputKiB", json!(353), "choose another store"),
        ("/results", "needs", json!(1), "after 1 of 2 approvals"),
        ("", "runs", json!(0), "runs must be from 1"),
        ("", "runs", json!(MAX_RUNS + 1), "runs must be from 1"),
        ("", "store", unknown_store, "one of the job's inputs"),
        ("/store", "location", json!("elsewhere"), "unknown field"),
        ("", "network", json!(true), "unknown field"),
    ] {
        let mut job = job_json();
        job.pointer_mut(parent).unwrap()[field] = value;
        let why = check(job).unwrap_err();
        assert!(why.contains(message), "{parent}/{field}: {why}");
    }
}

#[test]
fn script_must_be_short_and_free_of_hidden_line_breaks() {
    assert_eq!(check_script("if x:\r\n\tpass\n"), Ok(()));
    assert_eq!(check_script(&"x".repeat(MAX_SCRIPT_BYTES)), Ok(()));
    for (script, message) in [
        ("x".repeat(MAX_SCRIPT_BYTES + 1).as_str(), "65537 bytes"),
        (" \n", "empty"),
        ("pass\n# note\rleak()", "line 2 of the script contains the control character U+000D"),
        ("# \u{1b}[8m", "U+001B"),
        ("# \u{2028}", "U+2028"),
    ] {
        let why = check_script(script).unwrap_err();
        assert!(why.contains(message), "{why}");
    }
}

#[test]
fn each_job_version_has_exactly_one_document_id() {
    let id = document_id("study.2026", "train-a", 12);
    assert_eq!(parse_document_id("study.2026", &id), Some(("train-a", 12)));
    assert_eq!(parse_document_id("study", &id), None);
    assert_eq!(contract_of(&id), Some("study.2026"));
    for other in ["a.job-1", "c..job-1", "c.-a.job-1", "c.a.job-0", "c.a.job-01", "c.a.job-+1", "c.a.job-1001"] {
        assert_eq!(contract_of(other), None, "{other}");
    }
}

fn project_json() -> Value {
    let mut job = job_json();
    job["environment"] = json!({"digest": "e".repeat(64), "packages": {"torch": "2.9.0+cpu"}});
    job["main"] = json!("train.py");
    job["files"] = json!({"lib/__init__.py": "", "lib/model.py": "pass"});
    job
}

#[test]
fn environment_determines_the_language() {
    assert_eq!(check(project_json()), Ok(()));
    let project = Job::deserialize(project_json()).unwrap();
    assert_eq!(json!(project), project_json());
    assert_eq!(project.language(), "job_2");
    assert_eq!(Job::deserialize(job_json()).unwrap().language(), "job_1");
}

#[test]
fn check_identifies_the_invalid_part_of_a_project() {
    let too_many: BTreeMap<_, _> = (0..MAX_FILES).map(|at| (format!("f{at}.py"), "")).collect();
    for (parent, field, value, message) in [
        ("", "environment", Value::Null, "need an environment"),
        ("/environment", "digest", json!("ml"), "digest must be"),
        ("/environment/packages", "Torch", json!("1"), "normalised name"),
        ("", "main", Value::Null, "in main"),
        ("", "main", json!("lib/train.py"), "top directory"),
        ("", "main", json!("train.sql"), "such as train.py"),
        ("", "files", json!(too_many), "has 65 files"),
        ("/files", "a.py", json!("#".repeat(MAX_PROJECT_BYTES)), "the limits are"),
        ("/files", "train.py", json!(""), "unique name"),
        ("/files", "../a.py", json!(""), "the path '../a.py'"),
        ("/files", "\u{430}.py", json!(""), r"the path '\u{430}.py'"),
        ("/files", "outputs/a", json!(""), "reserved"),
        ("/files", "lib", json!(""), "both a file and a directory"),
        ("/files", "a.py", json!("\n# \rx = 1"), "line 2 of a.py"),
    ] {
        let mut job = project_json();
        job.pointer_mut(parent).unwrap()[field] = value;
        let why = check(job).unwrap_err();
        assert!(why.contains(message), "{field}: {why}");
    }
}

#[test]
fn spark_job_needs_workers_pyspark_and_enough_resources() {
    let mut spark = project_json();
    spark["kind"] = json!("pyspark");
    spark["workers"] = json!(MAX_WORKERS);
    spark["limits"] = json!(JobLimits::spark());
    spark["environment"]["packages"]["pyspark"] = json!("4.0.0");
    assert_eq!(check(spark.clone()), Ok(()));
    let job = Job::deserialize(&spark).unwrap();
    assert_eq!((job.language(), job.group_size()), ("job_3", Some(129)));
    assert_eq!(json!(job), spark);
    for (field, value, message) in [
        ("/kind", json!("python"), "workers needs Spark"),
        ("/kind", json!("spark-sql"), "such as train.sql"),
        ("/workers", Value::Null, "number of workers"),
        ("/workers", json!(0), "from 1 to 128"),
        ("/workers", json!(129), "from 1 to 128"),
        ("/environment", Value::Null, "contains pyspark"),
        ("/environment/packages", json!({}), "contains pyspark"),
        ("/limits/memoryMiB", json!(1023), "at least 1024"),
        ("/limits/processes", json!(511), "at least 512"),
        ("/limits/scratchMiB", json!(63), "at least 64"),
        ("/inputs/patients/format", json!("tar"), "as separate files"),
    ] {
        let mut job = spark.clone();
        *job.pointer_mut(field).unwrap() = value;
        let why = check(job).unwrap_err();
        assert!(why.contains(message), "{field}: {why}");
    }
}
