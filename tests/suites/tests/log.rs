//! Tests for record timestamps and authors, the change log, and votes that include a reason.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};
use test_support::review::approval;

use serde_json::{Value, json};
use suites::{Consortium, Node, ProgramOutput, Result, World, action, audit_report, cgs, open_service};

/// Profile names, in the same order as the consortium's members.
const PROFILES: [&str; 3] = ["ada", "birch", "cedar"];
const REASON: &str = "both sites have agreed";

fn now() -> Result<i64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs().cast_signed())
}

fn list(answer: &Value) -> Result<Vec<Value>> {
    Ok(answer["value"].as_array().ok_or("no list")?.clone())
}

/// The change list for each kind of record includes the node's timestamps. This also holds after a restart, when the
/// index is rebuilt from the ledger files.
#[tokio::test]
async fn all_record_kinds_have_timestamps_and_authors() -> Result<()> {
    let began = now()?;
    let mut world = World::start("history-changes").await?;
    let first = world.consortium.first().id.clone();
    for round in 0..2 {
        let member = world.member()?;
        let ended = now()?;
        for kind in [
            "contracts",
            "acceptedContracts",
            "proposals",
            "decisions",
            "documents",
            "acceptedDocuments",
            "userDocuments",
            "acceptedUserDocuments",
            "members",
            "users",
            "identities",
            "invitations",
            "policies",
        ] {
            let changes = list(&member.get(&format!("/app/changes?kind={kind}")).await?.expect_status(200)?.json()?)?;
            assert!(!changes.is_empty(), "{round}: no {kind}");
            let seqno =
                |change: &Value| -> Option<u64> { change["transactionId"].as_str()?.split_once('.')?.1.parse().ok() };
            assert!(changes.iter().map(seqno).is_sorted_by(|newer, other| newer >= other), "{kind}: {changes:?}");
            for change in &changes {
                let time = change["time"].as_i64().ok_or_else(|| format!("{round}, {kind}: {change}"))?;
                assert!((began..=ended).contains(&time), "{kind}: {change}");
                assert!(change["by"].is_string(), "{kind}: {change}");
            }
        }
        let drafts = list(&member.get("/app/changes?kind=contracts").await?.json()?)?;
        assert!(drafts.iter().all(|draft| draft["by"] == first), "{drafts:?}");
        world.node.stop().await?;
        world.node.start().await?;
    }
    Ok(())
}

/// A three-member service in which each member has a CLI profile.
struct LogFixture {
    directory: PathBuf,
    node: Node,
    consortium: Consortium,
}

impl LogFixture {
    fn approve(&self, profile: &str, contract: &str, options: &[&str]) -> Result<ProgramOutput> {
        let shown = self.run(profile, &["review", contract])?;
        self.try_command(profile, &[&approval(&shown), options].concat())
    }

    async fn launch(name: &str) -> Result<Self> {
        let (directory, node, consortium) = open_service(name).await?;
        for (profile, member) in PROFILES.iter().zip(&consortium.members) {
            node.log_in(&directory.join("profiles"), profile, member, &[])?.expect_success("cgs login")?;
        }
        Ok(Self { directory, node, consortium })
    }

    fn try_command(&self, profile: &str, arguments: &[&str]) -> Result<ProgramOutput> {
        cgs(&self.directory.join("profiles"), &[&["--profile", profile], arguments].concat())
    }

    fn run(&self, profile: &str, arguments: &[&str]) -> Result<String> {
        self.try_command(profile, arguments)?.expect_success(&arguments.join(" "))
    }

    fn json(&self, profile: &str, arguments: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(profile, &[arguments, &["--output", "json"]].concat())?)?)
    }

    fn draft(&self, contract: &str, terms: &[&str]) -> Result<()> {
        let file = self.directory.join("text.txt");
        std::fs::write(&file, format!("the text of {contract}"))?;
        let create = ["contract", "create", contract, "--file", &file.display().to_string(), "--text"];
        self.run("ada", &[&create[..], terms, &["--allow-unreviewed"]].concat())?;
        self.run("ada", &["contract", "propose", contract]).map(drop)
    }
}

#[tokio::test]
async fn vote_reason_is_visible_to_other_members() -> Result<()> {
    let stage = LogFixture::launch("history-reason").await?;
    stage.draft("trial", &[])?;
    let refused = stage.approve("birch", "trial", &["--reason", "two\nlines"])?;
    assert!(refused.code == 2 && refused.stderr.contains("line breaks"), "{refused:?}");
    stage.approve("birch", "trial", &["--reason", REASON])?.expect_success("birch's vote")?;

    let shown = stage.run("cedar", &["proposal", "show", "trial"])?;
    assert!(shown.contains(REASON), "{shown}");
    let shown = stage.json("cedar", &["proposal", "show", "trial"])?;
    let votes = shown["votes"].as_array().ok_or("no votes")?;
    let reasons: Vec<&Value> = votes.iter().filter_map(|vote| vote.get("reason")).collect();
    assert_eq!(reasons, [REASON]);

    stage.approve("cedar", "trial", &["--reason", "fine with us"])?.expect_success("cedar's vote")?;
    stage.approve("ada", "trial", &[])?.expect_success("ada's vote")?;
    assert!(stage.run("birch", &["proposal", "show", "trial"])?.contains("Accepted"), "the last one about it");
    let log = stage.json("ada", &["log", "--contract", "trial", "--since", "1h"])?;
    let log = log.as_array().ok_or("no list")?;
    let kinds: Vec<_> = log.iter().map(|entry| entry["kind"].as_str().unwrap_or_default()).collect();
    assert_eq!(kinds, ["decision", "ballot", "ballot", "ballot", "proposal", "draft"]);
    assert_eq!((&log[3]["reason"], &log[3]["text"]), (&json!(REASON), &json!("accept")));
    let text = stage.run("ada", &["log", "--count", "2"])?;
    assert!(text.lines().count() == 3 && text.contains("Accepted: set_contract trial"), "{text}");
    let unknown = stage.try_command("ada", &["log", "--contract", "unknown"])?;
    assert!(unknown.code == 4 && unknown.stderr.contains("ContractNotFound"), "{unknown:?}");

    let report = stage.directory.join("report.json").display().to_string();
    let certificate = stage.node.service_certificate();
    audit_report(&stage.node.ledger(), &certificate, &["--file", &report])?.expect_success("cgs audit report")?;
    assert!(std::fs::read_to_string(report)?.contains(REASON));
    Ok(())
}

#[tokio::test]
async fn vote_reason_is_rejected_for_sealed_contract() -> Result<()> {
    let stage = LogFixture::launch("history-sealed").await?;
    let parties = [0, 1].map(|at| stage.consortium.members[at].id.as_str());
    stage.draft("secret-trial", &["--party", parties[0], "--party", parties[1], "--sealed"])?;
    let refused = stage.approve("birch", "secret-trial", &["--reason", REASON])?;
    assert!(refused.code == 1 && refused.stderr.contains("Vote without a reason"), "{refused:?}");
    stage.approve("birch", "secret-trial", &[])?.expect_success("birch's vote")?;
    Ok(())
}

#[tokio::test]
async fn proposal_can_be_selected_without_its_id() -> Result<()> {
    let stage = LogFixture::launch("history-names").await?;
    let none = stage.try_command("birch", &["proposal", "show"])?;
    assert!(none.code == 1 && none.stderr.contains("there are no open proposals"), "{none:?}");
    stage.draft("one", &[])?;
    stage.draft("two", &[])?;
    stage.run("birch", &["proposal", "show", "one"])?;
    stage.run("birch", &["proposal", "show", "two"])?;
    let several = stage.try_command("birch", &["proposal", "show"])?;
    assert_eq!(several.code, 2, "{several:?}");
    let offered: Vec<&str> = several.stderr.lines().filter(|line| line.contains("proposal show")).collect();
    assert!(offered.len() == 2 && several.stderr.contains("set_contract one"), "{several:?}");
    // The command that the error message suggests works exactly as printed.
    let words: Vec<&str> = offered[0].split_whitespace().skip(1).collect();
    cgs(&stage.directory.join("profiles"), &words[2..])?.expect_success("the offered command")?;
    stage.approve("birch", "one", &[])?.expect_success("birch's vote")?;
    assert!(stage.run("birch", &["proposal", "show"])?.contains("the text of two"));

    assert!(stage.run("ada", &["proposal", "show", "two"])?.contains("the text of two"));
    let unknown = stage.try_command("ada", &["proposal", "show", "three"])?;
    assert!(unknown.code == 1 && unknown.stderr.contains("no open proposal matches \"three\""), "{unknown:?}");
    assert_eq!(stage.try_command("ada", &["proposal", "withdraw"])?.code, 2);
    stage.run("ada", &["proposal", "withdraw", "one"])?;
    stage.run("ada", &["proposal", "withdraw"])?;
    let snapshot = [action("trigger_snapshot", &Value::Null)];
    stage.consortium.propose(&stage.node.api(None)?, 1, &snapshot).await?;
    let others = stage.try_command("ada", &["proposal", "withdraw"])?;
    assert!(others.code == 1 && others.stderr.contains("you have no open proposals"), "{others:?}");
    Ok(())
}
