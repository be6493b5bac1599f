//! Tests contract terms that restrict disclosure. Results leave a clean room only after approval, and the text of a
//! sealed contract is never exposed.

mod job;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use test_support::review::approval;

use crate::audit::forger;
use crate::secrecy::forms::{Canaries, read_files};
use crate::sidecar::place::Sidecar;
use serde_json::{Value, json};
use suites::forge::Tables;
use suites::{
    CleanRoom, Consortium, KeyFolder, Node, ProgramOutput, Result, Settings, action, audit_report, cgs, recompute,
    scratch,
};

const CONTRACT: &str = "trial";
const TEXT: &str = "train the early warning model with the vitals of 2025";
const SUMMARY: &str = "adapter weights of the early warning model";
const REASON: &str = "row seventeen names a patient by his surname";
const EVENT: &str = "step seven saw the patient of bed twelve";
const RESULT: &str = "0.25,-1.5,0.125 are the weights of the adapter";

/// A three-member service in which the hospital and the model owner are the parties to a contract.
struct ResultsFixture {
    directory: PathBuf,
    node: Node,
    consortium: Consortium,
}

/// Profile names, in the same order as the consortium's members.
const PROFILES: [&str; 3] = ["hospital", "owner", "bank"];

impl ResultsFixture {
    async fn create(name: &str) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::generate(&directory.join("keys"))?;
        let consortium = Consortium::from_keys(&keys)?;
        let settings = Settings { log: Some("trace".into()), ..Settings::on_free_port()? };
        let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
        node.start().await?;
        consortium.activate_and_open(&node).await?;
        let stage = Self { directory, node, consortium };
        for (profile, member) in PROFILES.iter().zip(&stage.consortium.members) {
            stage.node.log_in(&stage.file("profiles"), profile, member, &[])?.expect_success("cgs login")?;
        }
        Ok(stage)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn write(&self, name: &str, text: &str) -> Result<String> {
        std::fs::write(self.file(name), text)?;
        Ok(self.path(name))
    }

    fn path(&self, name: &str) -> String {
        self.file(name).display().to_string()
    }

    /// Runs a `cgs` command with the given profile, without checking its exit code.
    fn attempt(&self, profile: &str, arguments: &[&str]) -> Result<ProgramOutput> {
        cgs(&self.file("profiles"), &[&["--profile", profile], arguments].concat())
    }

    fn run(&self, profile: &str, arguments: &[&str]) -> Result<String> {
        self.attempt(profile, arguments)?.expect_success(&arguments.join(" "))
    }

    /// Reviews and approves the contract's item that `selection` selects.
    fn approve(&self, profile: &str, selection: &[&str]) -> Result<String> {
        self.run(profile, &approval(&self.run(profile, &[&["review", CONTRACT], selection].concat())?))
    }

    /// Runs a command that must fail with `text` in its error message.
    fn expect_refusal(&self, profile: &str, arguments: &[&str], text: &str) -> Result<()> {
        let finished = self.attempt(profile, arguments)?;
        assert!(finished.code != 0 && finished.stderr.contains(text), "{text:?}: {finished:?}");
        Ok(())
    }

    async fn agree(&self) -> Result<()> {
        let [hospital, owner, _] = [0, 1, 2].map(|at| self.consortium.members[at].id.as_str());
        let text = self.write("trial.txt", TEXT)?;
        let create = ["contract", "create", CONTRACT, "--file", &text, "--text", "--party", hospital, "--party", owner];
        let terms = ["--sealed", "--reviewer", hospital, "--reviewer", owner, "--recipient", owner];
        self.run("hospital", &[&create[..], &terms].concat())?;
        self.run("hospital", &["contract", "propose", CONTRACT, "--vote"])?;
        let shown = self.run("owner", &["contract", "show", CONTRACT])?;
        assert!(shown.contains(TEXT) && shown.contains("sealed"), "{shown}");
        self.approve("owner", &[])?;
        let shown = self.run("bank", &["contract", "show", CONTRACT])?;
        assert!(shown.contains("Accepted") && !shown.contains(TEXT), "{shown}");
        let claims = json!({"x-ms-sevsnpvm-hostdata": CleanRoom::genuine()?.host_data});
        let policy = json!({"contractId": CONTRACT, "type": "add", "claims": claims});
        self.consortium.pass(&self.node.api(None)?, &[action("set_clean_room_policy", &policy)]).await.map(drop)
    }

    /// Submits a result from the clean room, and returns the result ID.
    fn submit(&self, room: &Sidecar, encrypted: &str) -> Result<String> {
        let file = self.write("adapter.csv", RESULT)?;
        let to = self.path(encrypted);
        let sidecar = format!("localhost:{}", room.port());
        let submit = ["result", "submit", &file, "--summary", SUMMARY, "--to", &to, "--sidecar", &sidecar];
        let said = cgs(Path::new("none"), &[&submit[..], &["--output", "json"]].concat())?
            .expect_success("cgs result submit")?;
        let said: Value = serde_json::from_str(&said)?;
        Ok(said["resultId"].as_str().ok_or("no id")?.to_owned())
    }

    /// Returns the concatenated responses to everything that a member that is not a party can read.
    async fn non_party_responses(&self) -> Result<Vec<u8>> {
        let bank = self.node.api(Some(&self.consortium.members[2]))?;
        let mut answers = Vec::new();
        let contract = format!("/app/contracts/{CONTRACT}");
        for path in ["/app/contracts", "/gov/members/proposals?api-version=2024-07-01"] {
            answers.extend(bank.get(path).await?.body);
        }
        for rest in ["results", "resultsteps", "releases", "events", "secrets", "terms"] {
            answers.extend(bank.get(&format!("{contract}/{rest}")).await?.body);
        }
        for path in [contract.clone(), format!("{contract}/text")] {
            answers.extend(bank.post(&path).await?.body);
        }
        Ok(answers)
    }
}

#[tokio::test]
async fn results_need_approval_and_sealed_text_never_leaks() -> Result<()> {
    let mut stage = ResultsFixture::create("results").await?;
    stage.agree().await?;
    let room = Sidecar::start(&stage.node, "room", &["--contract", CONTRACT])?;
    assert_eq!(room.post("/contracttext")?.json(200)?["data"], TEXT);
    assert_eq!(room.send("PUT", "/events", &json!({"message": EVENT}))?.status, 200);
    let events = ["event", "list", CONTRACT];
    assert!(stage.run("hospital", &events)?.contains(EVENT) && !stage.run("bank", &events)?.contains(EVENT));
    let id = stage.submit(&room, "one.enc")?;
    let rejected = stage.submit(&room, "two.enc")?;
    let one = stage.path("one.enc");
    let out = stage.path("out.csv");
    let open = ["result", "open", CONTRACT, &id, &one, "--to", &out];
    let selection = [&id, "--file", &one, "--to", &out];
    let review = [&["review", CONTRACT], &selection[..]].concat();
    let announced: serde_json::Value =
        serde_json::from_str(&stage.run("hospital", &["result", "show", CONTRACT, &id, "--output", "json"])?)?;
    let approve =
        ["review", CONTRACT, &id, "--approve", "--digest", announced["commitment"].as_str().ok_or("no commitment")?];
    stage.expect_refusal("owner", &open, "0 of 2 approvals")?;
    let early = stage.attempt("owner", &review)?.stderr;
    assert!(early.contains("0 of 2 required approvals") && early.contains("the only one missing"), "{early}");
    for reviewer in ["owner", "hospital"] {
        let said = stage.attempt(reviewer, &["review", CONTRACT, &rejected[..8], "--reject"])?.stderr;
        assert!(said.contains("give its whole ID"), "{reviewer}: {said}");
    }
    stage.expect_refusal("bank", &review, "waits for your decision")?;
    stage.expect_refusal("hospital", &approve, "you have not been shown")?;
    stage.run("hospital", &review)?;
    assert_eq!(std::fs::read_to_string(&out)?, RESULT);
    stage.run("hospital", &approve)?;
    std::fs::remove_file(&out)?;

    stage.node.stop().await?;
    stage.node.start().await?;
    stage.expect_refusal("owner", &open, "1 of 2 approvals")?;
    stage.approve("owner", &selection)?;
    std::fs::remove_file(&out)?;
    stage.run("owner", &open)?;
    assert_eq!(std::fs::read_to_string(&out)?, RESULT);

    stage.run("hospital", &["review", CONTRACT, &rejected, "--reject", "--reason", REASON])?;
    let two = stage.path("two.enc");
    let other = stage.path("other.csv");
    stage.expect_refusal(
        "owner",
        &["result", "open", CONTRACT, &rejected, &two, "--to", &other],
        "its key has been deleted",
    )?;
    assert_eq!(room.post(&format!("/results/{rejected}"))?.json(200)?["state"], "Rejected");

    assert_steps_are_listed(&stage).await?;
    d44_check_first_reviewer(&stage, &room)?;
    job::run_job_and_verify_statement(&stage, &room).await?;
    assert_nothing_leaks(&stage).await?;
    assert_audits_verify_steps(&mut stage).await
}

/// Checks that the parties can add a term that specifies who reviews a result first, even after the contract was
/// accepted without it. Drafts under which no reviewer could go first are rejected.
fn d44_check_first_reviewer(stage: &ResultsFixture, room: &Sidecar) -> Result<()> {
    let [hospital, owner] = [0, 1].map(|at| stage.consortium.members[at].id.as_str());
    let extend = ["contract", "amend", CONTRACT, "--first-reviewer", owner, "--vote"];
    stage.run("hospital", &extend)?;
    let shown = stage.run("owner", &["proposal", "show", CONTRACT])?;
    assert!(shown.contains("firstReviewers"), "{shown}");
    stage.approve("owner", &[])?;
    let id = stage.submit(room, "three.enc")?;
    let file = stage.path("three.enc");
    let out = stage.path("three.csv");
    stage.approve("owner", &[&id, "--file", &file, "--to", &out])?;
    assert_eq!(std::fs::read_to_string(&out)?, RESULT);

    // Use different text from the sealed contract, because the sealed text must not appear anywhere else.
    let text = stage.write("both.txt", "the parties review the results of each other")?;
    let create = ["contract", "create", "both", "--file", &text, "--text", "--party", hospital, "--party", owner];
    let both = ["--reviewer", hospital, "--reviewer", owner, "--recipient", hospital, "--recipient", owner];
    let create = [&create[..], &both].concat();
    stage.expect_refusal("hospital", &create, "--first-reviewer")?;
    stage.run("hospital", &[&create[..], &["--first-reviewer", hospital]].concat()).map(drop)
}

/// Checks that all result review steps can be listed and streamed from the beginning.
async fn assert_steps_are_listed(stage: &ResultsFixture) -> Result<()> {
    let member = stage.node.api(Some(&stage.consortium.members[0]))?;
    let path = format!("/app/contracts/{CONTRACT}/resultsteps?from_seqno=1");
    let listed = member.get(&path).await?.expect_status(200)?.json()?;
    let listed = listed["value"].as_array().ok_or("no list")?;
    let names: Vec<&str> = listed.iter().filter_map(|step| step["step"].as_str()).collect();
    assert!(names.starts_with(&["announced", "announced"]) && names.ends_with(&["rejected"]), "{names:?}");
    assert_eq!(names.iter().filter(|name| **name == "approved").count(), 2, "{names:?}");
    let count = listed.len().to_string();
    let follow = ["result", "follow", CONTRACT, "--from", "1", "--count", &count, "--output", "json"];
    let followed: serde_json::Result<Vec<Value>> =
        stage.run("owner", &follow)?.lines().map(serde_json::from_str).collect();
    let ids = |steps: &[Value]| steps.iter().map(|step| step["transactionId"].clone()).collect::<Vec<_>>();
    assert_eq!(ids(&followed?), ids(listed));
    Ok(())
}

/// Checks that no confidential content appears in the ledger, snapshots, logs or public responses.
async fn assert_nothing_leaks(stage: &ResultsFixture) -> Result<()> {
    let api = stage.node.api(None)?;
    stage.consortium.pass(&api, &[action("trigger_snapshot", &Value::Null)]).await?;
    let mut canaries = Canaries::new();
    for (name, text) in
        [("the text", TEXT), ("a summary", SUMMARY), ("a reason", REASON), ("a result", RESULT), ("an event", EVENT)]
    {
        canaries.add(name, text);
    }
    canaries.add("the digest of a job's output", crypto::sha256(job::OUTPUT.as_bytes()));
    canaries.add("the hex digest of a job's output", job::digest(job::OUTPUT));
    let mut places = BTreeMap::from([("public answers".to_owned(), stage.non_party_responses().await?)]);
    read_files(stage.node.directory(), &mut places)?;
    let found = canaries.find(&places)?;
    assert!(found.is_empty(), "{found:#?}");
    Ok(())
}

/// Checks that both audits replay the result review steps and detect a forged approval.
async fn assert_audits_verify_steps(stage: &mut ResultsFixture) -> Result<()> {
    let keys = forger::LedgerSigningKeys::steal(&stage.node)?;
    stage.node.stop().await?;
    let ledger = stage.node.ledger();
    let forged = stage.file("forged");
    let (code, report) = audit(stage, &ledger)?;
    assert_eq!((code, &report["agrees"]), (0, &json!(true)), "{}", report["contradictions"]);
    let titles = report["timeline"].to_string();
    for step in ["announced result", "received its key share", "approved result", "rejected result", "received the key"]
    {
        assert!(titles.contains(step), "{step}");
    }
    assert_first_result_is_listed(&report, stage);
    let recomputed = recompute(&ledger, &["--json"])?.expect_success("recompute.mjs")?;
    job::assert_run_is_listed(&serde_json::from_str(&recomputed)?, stage);
    forger::rewrite(&ledger, &forged, Some(&keys), &forge_approval)?;
    let (code, report) = audit(stage, &forged)?;
    let first = &report["contradictions"][0];
    assert!(code == 15 && first["found"].as_str().is_some_and(|found| found.contains("is forged")), "{first}");
    let said = recompute(&forged, &[])?;
    assert!(said.code == 1 && said.stdout.contains("is forged"), "{said:?}");
    Ok(())
}

/// Replaces the first approval with one that the reviewer did not sign.
fn forge_approval(tables: &mut Tables, _: &mut Option<[u8; 32]>) -> Option<()> {
    let results = tables.get_mut(&format!("public:cgs.results-{CONTRACT}"))?;
    let value = results.values_mut().next()?;
    let mut record: Value = serde_json::from_slice(value.as_ref()?).ok()?;
    let request = record["decisions"].get_mut(0)?.get_mut("request")?;
    let text = request.as_str()?;
    *request = format!("{}AAAA", &text[..text.len() - 4]).into();
    *value = Some(record.to_string().into_bytes());
    Some(())
}

/// Checks that the table of approvals lists the hospital and the owner, which both read and approved the first result.
fn assert_first_result_is_listed(report: &Value, stage: &ResultsFixture) {
    let mut rows = report["approvals"].as_array().into_iter().flatten();
    let row = rows.find(|row| row["kind"] == "result").unwrap_or(&Value::Null);
    let expected = json!([stage.consortium.members[0].id, stage.consortium.members[1].id]);
    for field in ["approvedBy", "receivedBy"] {
        let ids: Value = row[field].as_array().into_iter().flatten().map(|party| party["id"].clone()).collect();
        assert_eq!(ids, expected, "{field}: {row}");
    }
}

fn audit(stage: &ResultsFixture, ledger: &Path) -> Result<(i32, Value)> {
    let file = stage.path("report.json");
    let more = ["--contract", CONTRACT, "--file", &file];
    let finished = audit_report(ledger, &stage.node.service_certificate(), &more)?;
    let report = std::fs::read(&file).map_err(|why| format!("{why}: {finished:?}"))?;
    Ok((finished.code, serde_json::from_slice(&report)?))
}
