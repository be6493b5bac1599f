//! Tests that forks and rollbacks are detected when the host has a copy of the node's disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use suites::secrets::LedgerSecrets;
use suites::{Consortium, KeyFolder, Node, Result, Settings, cgs, chunks, copy_directory, open_service, scratch};

mod countersigning;
mod witnessed;

const WRITES: usize = 40;
/// Exit code when the service's history does not extend the state that the client previously saw.
const ROLLED_BACK: i32 = 11;

/// Two copies of a node use the same IVs (same view and sequence numbers), so their ledger secrets must differ. The
/// test recovers the secrets from the recovery shares in each ledger, and confirms them by decrypting every entry.
#[tokio::test]
async fn forked_copies_never_reuse_key_and_iv() -> Result<()> {
    let directory = scratch("fork")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let mut original = Node::prepare(&directory.join("original"), keys.path(), Settings::on_free_port()?)?;
    original.start().await?;
    consortium.activate_and_open(&original).await?;
    write(&original, &consortium, "before").await?;
    original.kill()?;

    let mut copies = Vec::new();
    for name in ["left", "right"] {
        let path = directory.join(name);
        copy_directory(original.directory(), &path)?;
        let mut copy = Node::prepare(&path, keys.path(), Settings::on_free_port()?)?;
        copy.start().await?;
        write(&copy, &consortium, name).await?;
        copy.kill()?;
        copy.start().await?;
        write(&copy, &consortium, &format!("{name}-again")).await?;
        copy.stop().await?;
        copies.push(chunks::read(&copy.ledger())?);
    }
    let common = copies[0].iter().zip(&copies[1]).take_while(|(left, right)| left == right).count();
    let share_key = keys.share_key()?;
    let mut used = BTreeMap::new();
    for (number, entries) in copies.iter().enumerate() {
        let secrets = LedgerSecrets::recover(entries, &share_key)?;
        assert!(secrets.count() >= 3, "each of three starts draws a ledger secret, there are {}", secrets.count());
        for entry in entries.iter().skip(if number == 0 { 0 } else { common }) {
            secrets.open(entry)?;
            let twin = used.insert((secrets.for_seqno(entry.seqno)?, entry.iv), entry.id());
            assert!(twin.is_none(), "{} is encrypted with the secret and IV of {twin:?}", entry.id());
        }
    }
    let again =
        copies[0].iter().skip(common).filter(|left| copies[1].iter().skip(common).any(|right| right.iv == left.iv));
    let again = again.count();
    println!(
        "{common} entries in common, {} and {} apart, {again} of them with equal IVs",
        copies[0].len() - common,
        copies[1].len() - common
    );
    assert!(again > 0, "the copies never came to the same IV, so the test says nothing");
    Ok(())
}

/// Starts a service and copies its disk to `yesterday`. The service then continues: a member logs in and writes more
/// data.
async fn start_with_stale_copy(name: &str) -> Result<(PathBuf, Node, Consortium)> {
    let (directory, mut today, consortium) = open_service(name).await?;
    today.kill()?;
    copy_directory(today.directory(), &directory.join("yesterday"))?;
    today.start().await?;
    today.log_in(&directory.join("profiles"), "here", consortium.first(), &[])?.expect_success("cgs login")?;
    write(&today, &consortium, "today").await?;
    Ok((directory, today, consortium))
}

/// Prepares a node that runs from the stale disk copy, at the same address as `today`.
fn prepare_stale_node(directory: &Path, today: &Node) -> Result<Node> {
    let place = directory.join("yesterday");
    Node::prepare(&place, &directory.join("keys"), today.settings().clone())
}

/// The host runs a stale copy of the node's disk until it reaches the transaction IDs that the member saw. The copy has
/// the same address and certificate, so only the pinned receipt in the member's profile distinguishes it from the real
/// service.
#[tokio::test]
async fn d31_cli_rejects_rolled_back_service() -> Result<()> {
    let (directory, mut today, consortium) = start_with_stale_copy("rewind").await?;
    let profiles = directory.join("profiles");
    let seen = cgs(&profiles, &["contract", "list", "--output", "json"])?.expect_success("cgs contract list")?;
    assert!(seen.contains("today-0"), "{seen}");
    // The pinned receipt remains valid while the real service continues, even across restarts.
    today.kill()?;
    today.start().await?;
    let seen = cgs(&profiles, &["contract", "show", "today-0"])?.expect_success("cgs contract show")?;
    assert!(seen.contains("today-0"), "{seen}");
    today.kill()?;

    let mut yesterday = prepare_stale_node(&directory, &today)?;
    // Start the copy as many times as the original, so that both are in the same view.
    yesterday.start().await?;
    yesterday.kill()?;
    yesterday.start().await?;
    for round in 0..4 {
        write(&yesterday, &consortium, &format!("yesterday-{round}")).await?;
    }
    let refused = cgs(&profiles, &["contract", "list"])?;
    assert_eq!(refused.code, ROLLED_BACK, "{refused:?}");
    assert!(refused.stderr.contains("in the receipt for transaction"), "{}", refused.stderr);
    assert!(!refused.stdout.contains("yesterday"), "nothing of a forked service is shown: {}", refused.stdout);
    println!("{}", refused.stderr.trim());
    let overridden = cgs(&profiles, &["--accept-rollback", "contract", "list"])?;
    assert_eq!(overridden.code, 0, "{overridden:?}");
    Ok(())
}

/// The stale copy's ledger ends before the last transaction that the member saw.
#[tokio::test]
async fn d31_cli_rejects_truncated_copy() -> Result<()> {
    let (directory, mut today, _) = start_with_stale_copy("behind").await?;
    let profiles = directory.join("profiles");
    cgs(&profiles, &["contract", "list"])?.expect_success("cgs contract list")?;
    today.kill()?;
    let mut yesterday = prepare_stale_node(&directory, &today)?;
    yesterday.start().await?;
    let refused = cgs(&profiles, &["contract", "list"])?;
    assert_eq!(refused.code, ROLLED_BACK, "{refused:?}");
    Ok(())
}

/// Two node processes sharing one directory would fork the service.
#[tokio::test]
async fn node_directory_is_locked_against_second_process() -> Result<()> {
    let directory = scratch("locked")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let place = directory.join("node");
    let mut first = Node::prepare(&place, keys.path(), Settings::on_free_port()?)?;
    first.start().await?;
    let mut second = Node::prepare(&place, keys.path(), Settings::on_free_port()?)?;
    let refused = second.start().await;
    assert!(refused.is_err_and(|why| why.to_string().contains("lock")), "{}", second.log_tail());
    first.api(None)?.get("/node/network").await?.expect_status(200)?;
    Ok(())
}

/// A ledger whose keys are missing must never be overwritten. A new service in its place would look like the old
/// service with its data gone.
#[tokio::test]
async fn d35_startup_rejects_ledger_without_state_directory() -> Result<()> {
    let directory = scratch("without-state")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    node.stop().await?;
    std::fs::remove_dir_all(node.directory().join("ledger.state"))?;
    let before = chunks::read(&node.ledger())?;
    let started = node.start().await;
    assert!(started.is_err_and(|why| why.to_string().contains("Recover")), "{}", node.log_tail());
    assert!(before == chunks::read(&node.ledger())?, "the ledger was touched");
    Ok(())
}

/// No file of a node, including its log, contains a ledger secret in any common encoding. (On the `virtual` platform,
/// the sealing key is stored alongside these files, as documented.)
#[tokio::test]
async fn ledger_secrets_are_never_stored_in_plaintext() -> Result<()> {
    let directory = scratch("secrets")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    node.kill()?;
    node.start().await?;
    write(&node, &consortium, "a").await?;
    node.stop().await?;
    let secrets = LedgerSecrets::recover(&chunks::read(&node.ledger())?, &keys.share_key()?)?;
    assert!(secrets.count() >= 2);
    let files = files_below(node.directory())?;
    assert!(files.len() > 5, "a node leaves more than {} files", files.len());
    for file in &files {
        let bytes = std::fs::read(file)?;
        for secret in secrets.all() {
            let forms = [secret.to_vec(), hex::encode(secret).into_bytes(), STANDARD.encode(secret).into_bytes()];
            let found = forms.iter().any(|form| bytes.windows(form.len()).any(|window| window == form.as_slice()));
            assert!(!found, "{} holds a ledger secret in the clear", file.display());
        }
    }
    Ok(())
}

fn files_below(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() { files.extend(files_below(&path)?) } else { files.push(path) }
    }
    Ok(files)
}

async fn write(node: &Node, consortium: &Consortium, prefix: &str) -> Result<()> {
    let api = node.api(Some(consortium.first()))?;
    for number in 0..WRITES {
        let path = format!("/app/contracts/{prefix}-{number}");
        api.put(&path, &json!({"data": {"number": number}})).await?.expect_status(200)?;
    }
    Ok(())
}
