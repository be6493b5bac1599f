//! Recovers a service twice. All tools must accept its ledger, and both audits must detect forged recovery steps.

use std::path::Path;
use std::process::Command;

use crypto::Certificate;
use serde_json::{Value, json};
use suites::chunks::{self, Entry};
use suites::forge::{Tables, entry_with};
use suites::{Consortium, KeyFolder, Node, Settings, audit_report, cgs_binary, python, repository, run, scratch};

use crate::recompute::{Result, recompute};

const CONFIRMATIONS: &str = "public:cgs.recovery_confirmations";
const CONTRACTS: &str = "public:ccf.gov.accepted_contracts";
const DRAFTS: &str = "public:contracts";
const MEMBERS: &str = "public:ccf.gov.members.info";
const SERVICE: &str = "public:ccf.gov.service.info";
const SHARES: &str = "public:ccf.internal.encrypted_submitted_shares";

#[tokio::test]
async fn audits_replay_recovery_and_detect_forged_steps() -> Result<()> {
    let directory = scratch("recompute-recovery")?;
    let keys = KeyFolder::with_share_holders(&directory.join("keys"), 3)?;
    let settings = || -> Result<Settings> { Ok(Settings { recovery_threshold: 2, ..Settings::on_free_port()? }) };
    let mut node = Node::prepare(&directory.join("0"), keys.path(), settings()?)?;
    node.start().await?;
    let consortium = Consortium::from_keys(&keys)?;
    consortium.activate_and_open(&node).await?;
    let first = directory.join("first_service_cert.pem");
    std::fs::copy(node.service_certificate(), &first)?;
    for number in 1..=2 {
        let earlier = node.identity()?;
        node.kill()?;
        let mut next = Node::for_recovery(&directory.join(number.to_string()), &node.ledger(), &earlier, settings()?)?;
        next.start().await?;
        consortium.recover(&next, &keys, &earlier).await?;
        let api = next.api(Some(consortium.first()))?;
        api.put(&format!("/app/contracts/after{number}"), &json!({"data": number})).await?.expect_status(200)?;
        node = next;
    }
    // Follow the recovery with an ordinary restart that uses the same configuration.
    node.stop().await?;
    node.start().await?;
    node.stop().await?;

    let report = recompute(&node.ledger(), &["--ids", "--json"])?.expect_success("recompute.mjs")?;
    let report: Value = serde_json::from_str(&report)?;
    assert_eq!(report["recoveries"].as_array().map(Vec::len), Some(2), "{report}");
    let report = audit(&node.ledger(), &node.service_certificate())?;
    assert_eq!(report["verdict"], "agrees", "{}", report["contradictions"]);
    let is_step = |entry: &&Value| entry["kind"] == "recovery";
    assert_eq!(report["timeline"].as_array().into_iter().flatten().filter(is_step).count(), 2 * 4);
    node.verify_ledger()?.expect_success("cgs ledger verify")?;
    let certificate = node.service_certificate();
    let options = [Path::new("--secret-chain"), Path::new("--service-cert"), &certificate];
    let script = repository().join("tests/interop/ledger.py");
    run(Command::new(python()).arg(script).arg(node.ledger()).args(options))?.expect_success("ledger.py")?;
    assert_previous_certificate_is_reported(&node, &first)?;
    assert_forged_steps_are_detected(&node, &directory.join("forged"), &first)
}

/// Checks that a certificate from before a recovery cannot verify the transactions after it. Only the members' votes
/// vouch for the new identity.
fn assert_previous_certificate_is_reported(node: &Node, earlier: &Path) -> Result<()> {
    let mut verification = Command::new(cgs_binary());
    let told = run(verification.args(["ledger", "verify"]).arg(node.ledger()).arg("--service-cert").arg(earlier))?;
    let is_named = told.stderr.contains("this certificate predates the recovery at 4.");
    assert!(told.code == 2 && is_named, "{told:?}");
    let present = Certificate::from_pem(&std::fs::read_to_string(node.service_certificate())?)?.id();
    for (successor, code) in [(present, 0), ("ab".repeat(32), 2)] {
        let told = run(verification.arg("--successor").arg(successor))?;
        assert_eq!(told.code, code, "{told:?}");
        verification = Command::new(cgs_binary());
        verification.args(["ledger", "verify"]).arg(node.ledger()).arg("--service-cert").arg(earlier);
    }
    let report = audit(&node.ledger(), earlier)?;
    let remarks = report["remarks"].to_string();
    assert_eq!(report["verdict"], "agrees", "{remarks}");
    assert!(remarks.contains("The members voted to accept the current service identity"), "{remarks}");
    Ok(())
}

/// Runs `cgs audit report` and returns the JSON report.
fn audit(ledger: &Path, certificate: &Path) -> Result<Value> {
    let told = audit_report(ledger, certificate, &["--output", "json"])?;
    serde_json::from_str(&told.stdout).map_err(|why| format!("{why}: {told:?}").into())
}

/// A function that forges a transaction's tables, and returns whether the forgery applies to that transaction.
type Forge = fn(&mut Tables) -> bool;

const FORGERIES: [(&str, Forge); 5] = [
    ("a contract that the recovering node accepts", |tables| {
        let begins = is_status(tables, "Recovering");
        let contract = Some(b"{}".to_vec());
        tables.entry(CONTRACTS.into()).or_default().insert(b"trial".to_vec(), contract);
        begins
    }),
    ("a member that it brings in", |tables| {
        let begins = is_status(tables, "Recovering");
        let member = Some(br#"{"status":"Active"}"#.to_vec());
        tables.entry(MEMBERS.into()).or_default().insert(b"ab".repeat(32), member);
        begins
    }),
    ("a share of a stranger", |tables| {
        let Some(shares) = tables.get_mut(SHARES).filter(|shares| shares.values().all(Option::is_some)) else {
            return false;
        };
        let Some((_, share)) = shares.pop_first() else {
            return false;
        };
        shares.insert(b"ab".repeat(32), share);
        true
    }),
    ("a member who has signed no state of it", |tables| {
        let record = Some(br#"{"createTransactionId":"4.1"}"#.to_vec());
        tables.entry(CONFIRMATIONS.into()).or_default().insert(b"ab".repeat(32), record);
        tables.contains_key(DRAFTS)
    }),
    ("an end without the removal of the shares", |tables| is_status(tables, "Open") && tables.remove(SHARES).is_some()),
];

fn is_status(tables: &Tables, status: &str) -> bool {
    let info = tables.get(SERVICE).and_then(|info| info.values().next()?.as_ref());
    let info: Value = info.and_then(|info| serde_json::from_slice(info).ok()).unwrap_or_default();
    info["status"] == status
}

fn assert_forged_steps_are_detected(node: &Node, copies: &Path, earlier: &Path) -> Result<()> {
    let entries = chunks::read(&node.ledger())?;
    for (number, (name, forge)) in FORGERIES.iter().enumerate() {
        let copy = copies.join(number.to_string());
        let seqno = write_forged(&entries, *forge, &copy)?.ok_or_else(|| format!("nowhere to forge {name}"))?;
        let report = recompute(&copy, &["--json"])?;
        let report: Value = serde_json::from_str(&report.stdout).map_err(|why| format!("{why}: {report:?}"))?;
        assert_eq!(report["differences"][0]["seqno"], seqno, "{name}: {report}");
        let report = audit(&copy, &node.service_certificate())?;
        let named =
            report["contradictions"].as_array().into_iter().flatten().filter(|finding| finding["seqno"] == seqno);
        let by_content = named.filter(|finding| !finding["what"].to_string().contains("service signatures"));
        assert!(by_content.count() > 0, "{name}: {}", report["contradictions"]);
        let report = audit(&copy, earlier)?;
        assert_eq!(report["verdict"], "contradicts", "{name}, with a certificate from before the recovery");
    }
    Ok(())
}

/// Copies the ledger up to and including the first transaction that `forge` applies to, and returns that transaction's
/// sequence number.
fn write_forged(entries: &[Entry], forge: Forge, copy: &Path) -> Result<Option<u64>> {
    std::fs::create_dir_all(copy)?;
    for (at, entry) in entries.iter().enumerate().skip(1) {
        let mut tables = entry.public_tables()?;
        if forge(&mut tables) {
            let before = entries[..at].iter().flat_map(|entry| entry.bytes.iter().copied());
            let chunk: Vec<u8> = [0; 8].into_iter().chain(before).chain(entry_with(entry, &tables, None)).collect();
            std::fs::write(copy.join("ledger_1"), chunk)?;
            return Ok(Some(entry.seqno));
        }
    }
    Ok(None)
}
