//! Tests with service data that older software versions wrote.

use std::path::{Path, PathBuf};
use std::process::Command;

use suites::chunks::{self, Entry};
use suites::secrets::LedgerSecrets;
use suites::{Consortium, KeyFolder, Node, ReadableState, Result, Settings, repository, run, scratch};

/// Requests whose responses differ after a recovery. The proposal list changes because the recovery proposal replaces
/// the decided proposals, and the join policy changes because the service runs on a different node.
const CHANGED: [&str; 2] = ["GET /gov/members/proposals", "GET /gov/service/join-policy"];

/// Returns the path of the archived node directory from the first software version. The path comes from `CGS_RELEASED`,
/// and defaults to a location next to the repository.
fn first_version_archive() -> PathBuf {
    std::env::var_os("CGS_RELEASED").map_or_else(|| archive_path("3f34a2b"), PathBuf::from)
}

/// Returns the path, next to the repository, of the archived node directory from the given software version.
fn archive_path(release: &str) -> PathBuf {
    repository().join(format!("../shared/testdata/compat/{release}.tar.xz"))
}

/// Unpacks an archive, and returns the directory of the node.
fn unpack(archive: &Path, name: &str) -> Result<PathBuf> {
    let directory = scratch(name)?;
    run(Command::new("tar").arg("xJf").arg(archive).arg("-C").arg(&directory))?.expect_success("tar")?;
    Ok(directory.join("net"))
}

/// Starts the current binary on node directories that older versions wrote. All of the directories are intact, as they
/// are after a software upgrade, so no recovery is needed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ../shared/testdata/compat, unexpired sample certificates"]
async fn services_from_older_versions_start_from_disk() -> Result<()> {
    for release in ["3f34a2b", "b4d24f8"] {
        let stored = unpack(&archive_path(release), &format!("drill-stored-{release}"))?;
        let keys = KeyFolder::existing(&stored.join("keys"));
        let consortium = Consortium::from_keys(&keys)?;
        let mut node = Node::prepare(&stored, keys.path(), Settings::on_free_port()?)?;
        node.start().await?;
        let api = node.api(Some(consortium.first()))?;
        let before = ReadableState::from_json(&std::fs::read(stored.join("answers.json"))?)?;
        let differences = before.differences(&api, &[]).await?;
        assert!(differences.is_empty(), "{release}: {}", differences.join("\n"));
        let draft = serde_json::json!({"data": "written by this release"});
        api.put("/app/contracts/new-release", &draft)
            .await?
            .expect_status(200)?;
        node.stop().await?;
        node.verify_ledger()?.expect_success("cgs ledger verify")?;
        println!("{release}: {} responses are as before", before.success_count());
    }
    Ok(())
}

/// An upgraded service replaces the ledger secret once, and does not claim to know who could read its earlier deposits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ../shared/testdata/compat, unexpired sample certificates"]
async fn upgraded_service_rekeys_once_and_records_its_first_epoch() -> Result<()> {
    for release in ["3f34a2b", "b4d24f8", "e77b2ae", "a5c58eb", "afc90b5"] {
        let stored = unpack(&archive_path(release), &format!("drill-migrated-{release}"))?;
        let keys = KeyFolder::existing(&stored.join("keys"));
        let mut node = Node::prepare(&stored, keys.path(), Settings::on_free_port()?)?;
        let secrets = |entries: &[Entry]| LedgerSecrets::recover(entries, &keys.share_key()?).map(|all| all.count());
        let before = secrets(&chunks::read(&node.ledger())?)?;
        for _ in 0..2 {
            node.start().await?;
            node.wait_for_log("recorded the holders of the recovery shares")?;
            node.stop().await?;
        }
        let entries = chunks::read(&node.ledger())?;
        assert_eq!(
            secrets(&entries)?,
            before + 3,
            "{release}: two restarts and one migration"
        );
        let mut events = Vec::new();
        for entry in &entries {
            let records = entry.public_tables()?.remove("public:cgs.custody").unwrap_or_default();
            for record in records.values().flatten() {
                events.push(serde_json::from_slice::<serde_json::Value>(record)?["event"].take());
            }
        }
        let kinds: Vec<&str> = events.iter().filter_map(|event| event["kind"].as_str()).collect();
        assert_eq!(kinds, ["start", "constitution", "epoch", "restart"], "{release}");
        assert_eq!(
            events[0],
            serde_json::json!({"kind": "start", "strict": false, "upgraded": true})
        );
        node.verify_ledger()?.expect_success("cgs ledger verify")?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ../shared/testdata/compat/3f34a2b.tar.xz"]
async fn service_from_first_version_is_recovered_from_ledger() -> Result<()> {
    let stored = unpack(&first_version_archive(), "drill-released")?;
    let keys = KeyFolder::existing(&stored.join("keys"));
    let mut consortium = Consortium::from_keys(&keys)?;
    let earlier = std::fs::read_to_string(stored.join("service_cert.pem"))?;
    consortium.members.push(keys.member("stranger")?);
    let settings = Settings::on_free_port()?;
    let mut node = Node::for_recovery(
        &stored.with_file_name("node"),
        &stored.join("ledger"),
        &earlier,
        settings,
    )?;
    node.start().await?;
    consortium.recover(&node, &keys, &earlier).await?;
    let before = ReadableState::from_json(&std::fs::read(stored.join("answers.json"))?)?;
    let differences = before
        .differences(&node.api(Some(consortium.first()))?, &CHANGED)
        .await?;
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    println!("{} responses are as before", before.success_count());
    Ok(())
}
