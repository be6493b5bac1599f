//! Tests that recovery rejects invalid ledgers and recovery shares.

use std::path::Path;

use serde_json::{Value, json};
use suites::chunks::{self, Entry};
use suites::{Consortium, KeyFolder, Node, ProgramOutput, Result, Settings, cgs, forge, scratch};

use crate::drill::lost::lost_service;

/// Exit code when the service's history does not extend the state that the client previously saw.
const FORKED: i32 = 11;

/// Runs `cgs member recover` to submit a member's recovery share.
fn run_member_recover(profiles: &Path, node: &Node) -> Result<ProgramOutput> {
    cgs(profiles, &["member", "recover", "--no-wait", "--url", &node.url()])
}

/// The ledger is genuine, but whoever stored it removed the last transactions. Only the members can detect this.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cli_rejects_recovery_from_truncated_ledger() -> Result<()> {
    let lost = lost_service().await?;
    let node = lost.start("drill-cut", &lost.truncated_ledger()).await?;
    for profiles in lost.copy_profiles(node.directory())? {
        let pin: Value = serde_json::from_slice(&std::fs::read(profiles.join("service/pin.json"))?)?;
        let missing = pin["transaction_id"].as_str().ok_or("the pin names no transaction")?;
        let refused = run_member_recover(&profiles, &node)?;
        assert_eq!(refused.code, FORKED, "{refused:?}");
        assert!(refused.stderr.contains(missing), "{missing}: {}", refused.stderr);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forged_ledger_is_rejected_with_its_file_name() -> Result<()> {
    let lost = lost_service().await?;
    let entries = chunks::read(&lost.ledger())?;
    let forged = scratch("drill-forged")?.join("forged");
    let at = entries.iter().position(changes_members).ok_or("no entry changes members")?;
    let bytes: Vec<Vec<u8>> = entries
        .iter()
        .enumerate()
        .map(|(number, entry)| {
            if number != at {
                return Ok(entry.bytes.clone());
            }
            let mut tables = entry.public_tables()?;
            tables.remove(MEMBERS);
            Ok(forge::entry_with(entry, &tables, None))
        })
        .collect::<Result<_>>()?;
    forge::write_with_same_chunks(&lost.ledger(), &forged, &bytes)?;
    let mut node = lost.prepare("drill-forged-node", &forged)?;
    let why = node.start().await.err().ok_or("the node started from a forged ledger")?.to_string();
    assert!(why.contains("ledger_"), "{why}");
    assert!(!node.service_certificate().exists(), "a refused start writes nothing");
    Ok(())
}

const MEMBERS: &str = "public:ccf.gov.members.info";

fn changes_members(entry: &Entry) -> bool {
    entry.seqno > 1 && entry.public_tables().is_ok_and(|tables| tables.contains_key(MEMBERS) && tables.len() > 1)
}

/// A recovering node rejects a ledger that does not match the previous service certificate in its configuration. If the
/// node is configured without that check, the members' clients still detect the wrong ledger.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ledger_of_another_service_is_rejected() -> Result<()> {
    let lost = lost_service().await?;
    let directory = scratch("drill-other")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut other = Node::prepare(&directory.join("other"), keys.path(), Settings::on_free_port()?)?;
    other.start().await?;
    Consortium::from_keys(&keys)?.activate_and_open(&other).await?;
    other.kill()?;
    let mut node = lost.prepare("drill-other-node", &other.ledger())?;
    let why = node.start().await.err().ok_or("the node started from another ledger")?.to_string();
    assert!(why.contains("but the previous service certificate has key"), "{why}");

    let mut settings = Settings { host: "localhost".to_owned(), ..Settings::on_free_port()? };
    settings.recover = Some(json!({}));
    let mut node = Node::prepare(node.directory(), keys.path(), settings)?;
    node.start().await?;
    for profiles in lost.copy_profiles(node.directory())? {
        let refused = run_member_recover(&profiles, &node)?;
        assert_eq!(refused.code, FORKED, "{refused:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_needs_enough_shares_and_reports_sender_of_wrong_share() -> Result<()> {
    let lost = lost_service().await?;
    let node = lost.start("drill-shares", &lost.ledger()).await?;
    let consortium = lost.consortium();
    let api = node.api(None)?;
    let shares = [consortium.share(&api, &lost.keys, 0).await?, consortium.share(&api, &lost.keys, 1).await?];
    let early = consortium.submit_share(&api, 0, &shares[0]).await?.expect_status(403)?.json()?;
    assert_eq!(early["error"]["code"], "ServiceNotWaitingForRecoveryShares");
    consortium.approve_recovery(&node, &lost.identity).await?;

    let first = consortium.submit_share(&api, 0, &shares[0]).await?.expect_status(200)?.json()?;
    assert_eq!((&first["submittedCount"], &first["recoveryThreshold"]), (&json!(1), &json!(2)), "{first}");
    // Submit a share that belongs to another member.
    let wrong = consortium.submit_share(&api, 1, &shares[0]).await?.expect_status(400)?.json()?;
    let code = &wrong["error"]["code"];
    let text = wrong["error"]["message"].as_str().unwrap_or_default();
    assert!(code == "InvalidRecoveryShare" && text.contains(&consortium.members[1].id), "{wrong}");
    assert_eq!(node.status().await?, "WaitingForRecoveryShares");
    assert_eq!(lost.member(&node)?.get("/app/contracts").await?.status, 404);

    // The invalid submissions do not discard the share that was accepted before, so one more share reaches the recovery
    // threshold.
    let last = consortium.submit_share(&api, 1, &shares[1]).await?.expect_status(200)?.json()?;
    assert_eq!(last["submittedCount"], json!(2), "{last}");
    suites::wait_until_recovered(&node).await?;
    consortium.acknowledge(&api, &consortium.members[2]).await?;
    lost.check_all(&node).await
}
