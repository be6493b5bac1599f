//! Adds a job with one run to the contract, and exports and verifies the statement for its output. The test plays the
//! runner through the sidecar.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use suites::Result;

use super::{CONTRACT, ResultsFixture};
use crate::sidecar::place::Sidecar;

const SCRIPT: &str = "import cgs_job\n(cgs_job.outputs / 'score.txt').write_text('0.93')\n";
/// An output that is short enough to be guessed from its digest.
pub const OUTPUT: &str = "0.93";
const OTHER_OUTPUT: &str = "the second file, which no statement mentions";
const LOG: &str = "the script read the row of the patient in bed nine";
const ARCHIVE_KIB: usize = 32;
const BLOCK_BYTES: usize = 512;

pub fn digest(content: impl AsRef<[u8]>) -> String {
    hex::encode(crypto::sha256(content.as_ref()))
}

pub async fn run_job_and_verify_statement(stage: &ResultsFixture, room: &Sidecar) -> Result<()> {
    let job = approve_job(stage)?;
    let run = run_json(stage, "owner", &["job", "run", CONTRACT, "score", "--set", "year=2025"])?;
    let run = run["id"].as_str().ok_or("no run ID")?;
    room.post(&format!("/questions/{run}/begin"))?.json(200)?;
    let answered = room.send("POST", &format!("/questions/{run}/answer"), &json!({"answer": answer(&job)}))?;
    assert_eq!(answered.status, 200, "{answered:?}");

    let file = stage.path("statement.json");
    let export = ["job", "statement", CONTRACT, run, "score.txt", "--file", &file];
    assert_proof_is_refused(stage, 1, run, "ResultNotApproved").await?;
    for reviewer in ["hospital", "owner"] {
        stage.approve(reviewer, &[run])?;
    }
    assert_proof_is_refused(stage, 2, run, "NotResultRecipient").await?;
    let hospital = stage.node.api(Some(&stage.consortium.members[0]))?;
    let document = job["documentId"].as_str().ok_or("no document ID")?;
    for (path, code) in [
        (format!("/app/contracts/{CONTRACT}/runtimeoptions"), "ContractDisabled"),
        (
            format!("/app/contracts/{CONTRACT}/userdocuments/{document}/runtimeoptions"),
            "UserDocumentRuntimeOptionDisabled",
        ),
    ] {
        hospital.post(&format!("{path}/execution/disable")).await?.expect_status(200)?;
        assert_proof_is_refused(stage, 1, run, code).await?;
        hospital.post(&format!("{path}/execution/enable")).await?.expect_status(200)?;
    }
    let exported = stage.attempt("owner", &export)?;
    assert!(exported.code == 0 && exported.stderr.contains("discloses"), "{exported:?}");
    let text = std::fs::read_to_string(&file)?;
    for hidden in [LOG, "other.txt", OTHER_OUTPUT, &digest(OTHER_OUTPUT), &salt_of("other.txt")] {
        assert!(!text.contains(hidden), "the statement contains {hidden}");
    }
    assert_statement_verifies(stage, &job, run)
}

/// Checks that the independent audit's report lists the job, its approval and its run.
pub fn assert_run_is_listed(report: &Value, stage: &ResultsFixture) {
    let job = &report["jobs"][0];
    assert_eq!(job["signedBy"], json!([stage.consortium.members[0].id]), "{report}");
    assert_eq!((&job["runsStarted"], &job["runs"][0]["result"]), (&json!(1), &json!("Approved")));
}

fn run_json(stage: &ResultsFixture, profile: &str, arguments: &[&str]) -> Result<Value> {
    let printed = stage.run(profile, &[arguments, &["--output", "json"]].concat())?;
    Ok(serde_json::from_str(&printed)?)
}

/// Grants the hospital's data, and returns the job that the model owner proposed and the hospital approved.
fn approve_job(stage: &ResultsFixture) -> Result<Value> {
    let key = stage.path("data.key");
    let rows = stage.write("vitals.csv", "pulse\n61\n")?;
    let encrypted = format!("{rows}.age");
    suites::age_files::write_key(&key);
    suites::age_files::encrypt(&key, &rows, &encrypted);
    let grant = ["data", "grant", CONTRACT, "vitals", "--key", &key, "--only", &encrypted];
    stage.run("hospital", &grant)?;
    let script = stage.write("score.py", SCRIPT)?;
    let input = format!("{}/vitals", stage.consortium.members[0].id);
    let limit = ARCHIVE_KIB.to_string();
    let propose = ["job", "propose", CONTRACT, &script, "--input", &input];
    let options = ["--parameter", "year=2020..2030", "--output-kib", &limit];
    stage.run("owner", &[&propose[..], &options].concat())?;
    stage.approve("hospital", &["score"])?;
    run_json(stage, "hospital", &["job", "show", CONTRACT, "score"])
}

async fn assert_proof_is_refused(stage: &ResultsFixture, member: usize, run: &str, code: &str) -> Result<()> {
    let api = stage.node.api(Some(&stage.consortium.members[member]))?;
    let refused = api.get(&format!("/app/contracts/{CONTRACT}/results/{run}/proof")).await?;
    assert_eq!(refused.expect_status(403)?.json()?["error"]["code"], code);
    Ok(())
}

fn assert_statement_verifies(stage: &ResultsFixture, job: &Value, run: &str) -> Result<()> {
    let file = stage.path("statement.json");
    let certificate = stage.node.service_certificate().display().to_string();
    let verify = |more: &[&str]| {
        let arguments = ["receipt", "verify", &file, "--service-cert", &certificate];
        suites::cgs(&stage.file("no-profiles"), &[&arguments[..], more].concat())
    };
    let output = stage.write("score.txt", OUTPUT)?;
    let script = stage.path("score.py");
    let shown = verify(&["--output-file", &output, "--script", &script, "--output", "json"])?;
    let shown: Value = serde_json::from_str(&shown.expect_success("cgs receipt verify")?)?;
    let stated = &shown["jobStatement"];
    let hospital = &stage.consortium.members[0].id;
    for (pointer, expected) in [
        ("/runId", &json!(run)),
        ("/job/script", &json!(SCRIPT)),
        ("/parameters", &json!({"year": 2025})),
        ("/inputs/vitals/version", &job["job"]["inputs"]["vitals"]["version"]),
        ("/output/sha256", &json!(digest(OUTPUT))),
        ("/approvals", &json!([{"memberId": hospital, "signed": true}])),
        ("/reviews/0/signed", &json!(true)),
        ("/reviews/1/signed", &json!(true)),
        ("/runner/platform", &json!("snp-caci")),
        // The recorded evidence has a published key, and a container policy that allows any program.
        ("/runner/assurance", &json!("none")),
    ] {
        assert_eq!(stated.pointer(pointer), Some(expected), "{pointer}: {stated}");
    }
    let claims = stated["runner"]["claims"].as_object().ok_or("no claims")?;
    assert!(claims.contains_key("x-ms-sevsnpvm-hostdata") && !claims.contains_key("x-ms-sevsnpvm-reportid"));

    let other = stage.write("changed.py", "0.94")?;
    for option in ["--output-file", "--script"] {
        let compared = verify(&[option, &other])?;
        assert_eq!((compared.code, compared.stdout.as_str()), (13, ""), "{compared:?}");
    }
    let changed = std::fs::read_to_string(&file)?.replace(&digest(OUTPUT), &digest("0.94"));
    stage.write("statement.json", &changed)?;
    let forged = verify(&["--output-file", &other])?;
    assert_eq!((forged.code, forged.stdout.as_str()), (14, ""), "{forged:?}");
    Ok(())
}

fn salt_of(name: &str) -> String {
    digest(format!("the salt of {name}"))
}

/// Returns the answer that the runner would submit.
fn answer(job: &Value) -> Value {
    let files = [("other.txt", OTHER_OUTPUT), ("score.txt", OUTPUT)];
    let leaves = files.map(|(name, content)| {
        let salt = hex::decode(salt_of(name)).unwrap();
        let text = format!("{} {} {name}", digest(content), content.len());
        hex::encode(crypto::hmac_sha256(&salt, text.as_bytes()))
    });
    let manifest = json!({
        "salt": salt_of("the manifest"), "job": job["digest"], "outcome": "succeeded", "files": leaves,
        "inputs": {"vitals": job["job"]["inputs"]["vitals"]["version"]},
    });
    let listed = files.map(|(name, content)| {
        let salt = salt_of(name);
        json!({"name": name, "size": content.len(), "sha256": digest(content), "salt": salt})
    });
    let record =
        json!({"outcome": "succeeded", "exitStatus": 0, "signal": null, "seconds": 0.1, "files": listed, "notes": []});
    let mut archive = Vec::new();
    append_entry(&mut archive, "run.json", &record.to_string());
    append_entry(&mut archive, "stdout.txt", LOG);
    append_entry(&mut archive, "stderr.txt", "");
    for (name, content) in files {
        append_entry(&mut archive, &format!("outputs/{name}"), content);
    }
    archive.resize(ARCHIVE_KIB << 10, 0);
    json!({
        "manifest": manifest.to_string(), "archive": {"content": STANDARD.encode(archive)},
        "nonce": salt_of("the answer"), "space": "",
    })
}

/// Appends a regular file with blank metadata to a ustar archive.
fn append_entry(archive: &mut Vec<u8>, path: &str, content: &str) {
    let mut header = [0; BLOCK_BYTES];
    let size = format!("{:011o}", content.len());
    for (offset, field) in [(0, path), (100, "0000644"), (124, &size), (148, "        0"), (257, "ustar\x0000")] {
        header[offset..offset + field.len()].copy_from_slice(field.as_bytes());
    }
    let checksum: u32 = header.iter().copied().map(u32::from).sum();
    header[148..156].copy_from_slice(format!("{checksum:07o}\0").as_bytes());
    archive.extend(header);
    archive.extend(content.as_bytes());
    archive.resize(archive.len().next_multiple_of(BLOCK_BYTES), 0);
}
