//! Tests `tools/audit/recompute.mjs`, a JavaScript program that shares no code with the service. The program must
//! replay every decision in a long history, and detect forged ledgers.
//!
//! `CGS_DECISIONS` sets the length of the history, and `CGS_SEED` reproduces its random choices.

use std::collections::HashSet;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use suites::{KeyFolder, Node, SeededRng, Settings, audit_report, chunks, recompute, repository, run, scratch};
use world::World;

mod actions;
mod ballots;
mod custody;
mod deck;
mod forgery;
mod groups;
mod growth;
mod leases;
mod network;
mod recovery;
mod removals;
mod rules;
mod steps;
mod tables;
mod waits;
mod world;

use suites::Result;

const DECISIONS: usize = 120;

/// Prints a summary of the generated history and of the audit result.
fn print_summary(world: &World, report: &Value) {
    let told = &world.told;
    println!("{} decisions, {} refusals, states {:?}", told.decisions, told.refused, told.states);
    for (what, names) in [("proposed", &told.proposed), ("accepted", &told.accepted)] {
        let others: Vec<&str> = told.actions.iter().filter(|name| !names.contains(*name)).map(String::as_str).collect();
        println!(
            "{} of {} actions {what}; not {}",
            told.actions.len() - others.len(),
            told.actions.len(),
            others.join(" ")
        );
    }
    for part in ["decisions", "states", "ballotsRun", "takenFromTheLedger", "limits"] {
        println!("{part}: {}", report[part]);
    }
}

#[tokio::test]
async fn d39_every_decision_in_long_history_is_recomputed_from_ledger() -> Result<()> {
    let directory = scratch("recompute")?;
    let decisions = std::env::var("CGS_DECISIONS").map_or(Ok(DECISIONS), |text| text.parse())?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let settings = Settings { chunk_size: "200KB".into(), ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
    node.start().await?;
    let mut world = World::for_new_service(SeededRng::roll()?, keys, &node).await?;
    let first = decisions / 8;
    let rest = decisions - decisions / 8;

    let founders = world.founders();
    for founder in &founders {
        world.acknowledge(founder).await?;
    }
    world.withdraw_and_reject().await?;
    world.wait_for_a_member(&founders[2]).await?;
    // Make some decisions before the service is open.
    world.run_decisions(first).await?;
    world.open().await?;
    world.change_constitution().await?;
    world.wait_for_a_newcomer().await?;
    world.run_decisions(rest / 2).await?;
    // The audit script can also read the incomplete chunk of a running node.
    recompute(&node.ledger(), &[])?.expect_success("recompute.mjs on the ledger of a running node")?;
    node.stop().await?;
    node.start().await?;
    world.reconnect(&node)?;
    world.run_decisions(rest - rest / 2).await?;
    world.wait_for_a_newcomer().await?;
    node.kill()?;

    let report = recompute(&node.ledger(), &["--ids", "--json"])?.expect_success("recompute.mjs")?;
    let report: Value = serde_json::from_str(&report)?;
    print_summary(&world, &report);
    let recomputed = report["decisionsRecomputed"].as_u64().unwrap_or_default();
    assert!(recomputed >= u64::try_from(decisions / 2)?, "{recomputed} of {} requests", world.told.decisions);
    for kind in ["proposal", "ballot", "withdrawal", "acknowledgement"] {
        assert!(report["decisions"][kind].as_u64() > Some(0), "no decision of kind {kind}: {report}");
    }
    forgery::assert_forgeries_are_located(&node.ledger(), &directory.join("forged"))?;
    forgery::assert_detached_payloads_are_accepted(&node.ledger(), &directory.join("detached"))?;
    Ok(())
}

/// Starts a service and activates its founding members.
async fn start_with_active_founders(name: &str) -> Result<(Node, World, Vec<String>)> {
    let directory = scratch(name)?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    let mut world = World::for_new_service(SeededRng::roll()?, keys, &node).await?;
    let founders = world.founders();
    for founder in &founders {
        world.acknowledge(founder).await?;
    }
    Ok((node, world, founders))
}

/// A member submits proposals while its clock is ahead, both within and beyond the service's tolerance. Once its clock
/// is correct, the member can propose again immediately, and both audit implementations accept the ledger.
#[tokio::test]
async fn member_can_propose_again_after_clock_was_ahead() -> Result<()> {
    let (mut node, mut world, founders) = start_with_active_founders("clock-ahead").await?;
    let snapshot = json!({"actions": [{"name": "trigger_snapshot"}]}).to_string();
    let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
    let cases = [
        (8 * 3600, Some("InvalidCreatedAt")),
        (240, None),
        (0, None),
        (10, None),
        (-3600, Some("ProposalCreatedTooLongAgo")),
        (250, None),
    ];
    for (ahead, refused) in cases {
        world.clock = now + ahead;
        let answer = world.request(&founders[0], "proposal", None, &snapshot).await?.json()?;
        assert_eq!(answer["error"]["code"].as_str(), refused, "{ahead} seconds ahead: {answer}");
    }
    node.kill()?;
    audit_node(&node)
}

/// Replays the decisions in the node's ledger with both audit implementations.
fn audit_node(node: &Node) -> Result<()> {
    assert_both_audits_pass(&node.ledger(), &node.service_certificate())
}

fn assert_both_audits_pass(ledger: &Path, certificate: &Path) -> Result<()> {
    recompute(ledger, &["--ids"])?.expect_success("recompute.mjs")?;
    audit_report(ledger, certificate, &[])?.expect_success("cgs audit report").map(drop)
}

#[test]
fn both_audits_accept_ledgers_from_older_versions() -> Result<()> {
    let directory = scratch("recompute-released")?;
    let mut audited = HashSet::new();
    for archive in std::fs::read_dir(repository().join("tests/data/released"))? {
        let archive = archive?.path();
        if archive.extension() != Some("xz".as_ref()) {
            continue;
        }
        let stored = directory.join(archive.file_name().unwrap_or_default());
        std::fs::create_dir(&stored)?;
        run(Command::new("tar").arg("xJf").arg(&archive).arg("-C").arg(&stored))?.expect_success("tar")?;
        for node in std::fs::read_dir(&stored)? {
            let node = node?.path();
            let ledger = node.join("ledger");
            if !ledger.exists() {
                continue;
            }
            // All nodes of a service have the same ledger, so audit each ledger only once.
            let last = chunks::read(&ledger)?.pop().ok_or("an empty ledger")?;
            if audited.insert(last.bytes) {
                assert_both_audits_pass(&ledger, &node.join("service_cert.pem"))?;
            }
        }
    }
    assert!(!audited.is_empty(), "no stored ledger was found");
    Ok(())
}

/// If a proposal requests a certificate and then fails, the certificate is not in the ledger. Both audits must still
/// accept the ledger.
#[tokio::test]
async fn failed_proposal_that_issued_certificate_is_recomputed() -> Result<()> {
    let (mut node, mut world, founders) = start_with_active_founders("certificate-lost").await?;
    let issuer = "https://idp.example.com/x";
    let validity = json!({"valid_from": "2026-01-02 03:04:05", "validity_period_days": 30});
    let foreign = json!({
        "kid": "k", "issuer": "https://example.org", "kty": "EC", "crv": "P-256",
        "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU", "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0",
    });
    for renewal in ["set_service_certificate_validity", "set_all_nodes_certificate_validity"] {
        let actions = json!({"actions": [
            {"name": "set_jwt_issuer", "args": {"issuer": issuer, "auto_refresh": false, "any_audience": true}},
            {"name": renewal, "args": validity},
            {"name": "set_jwt_public_signing_keys", "args": {"issuer": issuer, "jwks": {"keys": [foreign]}}},
        ]});
        let mut answer = world.request(&founders[0], "proposal", None, &actions.to_string()).await?.json()?;
        let id = answer["proposalId"].as_str().ok_or(format!("{answer}"))?.to_owned();
        let vote = json!({"ballot": ballots::YES}).to_string();
        for founder in &founders {
            if answer["proposalState"] == "Open" {
                answer = world.request(founder, "ballot", Some(&id), &vote).await?.json()?;
            }
        }
        assert_eq!(answer["proposalState"], "Failed", "{answer}");
    }
    node.kill()?;
    audit_node(&node)
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
fn audit_verifies_evidence_of_other_machines() -> Result<()> {
    test_evidence_audit(&outside_samples::path(""))
}

#[test]
fn audit_verifies_evidence_of_simulated_machines() -> Result<()> {
    test_evidence_audit(Path::new(""))
}

/// An empty path selects the simulated evidence in the repository.
fn test_evidence_audit(samples: &Path) -> Result<()> {
    let mut node = Command::new("node");
    node.args(["--test", "tools/audit/evidence.samples.mjs"]);
    node.current_dir(repository()).env("CGS_SAMPLES", samples);
    run(&mut node)?.expect_success("node --test").map(drop)
}
