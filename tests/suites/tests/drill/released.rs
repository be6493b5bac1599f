//! Tests with service data that older software versions wrote.

use std::path::{Path, PathBuf};
use std::process::Command;

use crypto::Certificate;
use suites::chunks::{self, Entry};
use suites::secrets::LedgerSecrets;
use suites::{Consortium, KeyFolder, Node, ReadableState, Result, Settings, repository, run, scratch};
use time::OffsetDateTime;

/// Requests whose responses differ after a recovery. The proposal list changes because the recovery proposal replaces
/// the decided proposals, and the join policy changes because the service runs on a different node.
const CHANGED: [&str; 2] = ["GET /gov/members/proposals", "GET /gov/service/join-policy"];

/// The variable that tells a child process of [`run_at_archive_date`] which version to test.
const RELEASE_VARIABLE: &str = "CGS_ARCHIVED_RELEASE";
const ARCHIVES: &str = "tests/data/released";
const ARCHIVE_SUFFIX: &str = ".tar.xz";
const DAY_SECONDS: i64 = 24 * 60 * 60;

/// Returns the path of the archived node directory from the given software version.
fn archive_path(release: &str) -> PathBuf {
    repository().join(ARCHIVES).join(format!("{release}{ARCHIVE_SUFFIX}"))
}

/// Returns every software version that has an archived node directory.
fn archived_releases() -> Result<Vec<String>> {
    let mut releases = Vec::new();
    for file in std::fs::read_dir(repository().join(ARCHIVES))? {
        let name = file?.file_name();
        releases.extend(name.to_string_lossy().strip_suffix(ARCHIVE_SUFFIX).map(str::to_owned));
    }
    releases.retain(|release| !release.ends_with("-three-nodes"));
    releases.sort();
    Ok(releases)
}

/// Returns the Unix time one day after the archived service was created.
fn archive_date(release: &str) -> Result<i64> {
    let mut tar = Command::new("tar");
    tar.arg("xJOf").arg(archive_path(release)).arg("net/service_cert.pem");
    let certificate = Certificate::from_pem(&run(&mut tar)?.expect_success("tar")?)?;
    Ok(certificate.not_before() + DAY_SECONDS)
}

/// Runs `check` once for each version, with the clock set to a day on which the archive's certificates were valid.
///
/// The node and the test's own TLS client both need that clock, and libfaketime can only be loaded when a process
/// starts. Each version is therefore checked in a child process that runs the calling test, named `test`, again.
async fn run_at_archive_date(
    test: &str,
    releases: &[String],
    check: impl AsyncFnOnce(&str) -> Result<()>,
) -> Result<()> {
    let now = || OffsetDateTime::now_utc().unix_timestamp();
    if let Ok(release) = std::env::var(RELEASE_VARIABLE) {
        let error = now() - archive_date(&release)?;
        assert!(error.abs() < 600, "libfaketime did not set the clock: off by {error} s");
        return check(&release).await;
    }
    assert!(!releases.is_empty(), "there are no archives");
    let library = std::env::var_os("CGS_FAKETIME").ok_or("CGS_FAKETIME is not set")?;
    for release in releases {
        let mut child = Command::new(std::env::current_exe()?);
        child
            .args(["--include-ignored", "--exact", &format!("drill::released::{test}")])
            .env(RELEASE_VARIABLE, release)
            .env("LD_PRELOAD", &library)
            .env("FAKETIME", format!("{:+}", archive_date(release)? - now()))
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        let report = run(&mut child)?.expect_success(release)?;
        assert!(report.contains(" 1 passed;"), "{release}: {report}");
    }
    Ok(())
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
#[ignore = "needs libfaketime"]
async fn services_from_older_versions_start_from_disk() -> Result<()> {
    let test = "services_from_older_versions_start_from_disk";
    run_at_archive_date(test, &archived_releases()?, check_start_from_disk).await
}

async fn check_start_from_disk(release: &str) -> Result<()> {
    let stored = unpack(&archive_path(release), &format!("drill-stored-{release}"))?;
    let keys = KeyFolder::existing(&stored.join("keys"));
    let mut consortium = Consortium::from_keys(&keys)?;
    consortium.members.push(keys.member("stranger")?);
    let mut node = Node::prepare(&stored, keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    let api = node.api(Some(consortium.first()))?;
    // The disk could be a backup from before the service's switch to confirmed restarts (D215).
    let draft = serde_json::json!({"data": "written by this release"});
    api.put("/app/contracts/new-release", &draft).await?.expect_status(503)?;
    consortium.confirm_restart(&api).await?;
    let before = ReadableState::from_json(&std::fs::read(stored.join("answers.json"))?)?;
    let differences = before.differences(&api, &[]).await?;
    assert!(differences.is_empty(), "{release}: {}", differences.join("\n"));
    api.put("/app/contracts/new-release", &draft).await?.expect_status(200)?;
    node.wait_for_log("switching to the next format level")?;
    node.stop().await?;
    node.start().await?;
    assert_eq!(node.api(None)?.get("/node/state").await?.json()?["resume"]["mode"], "witnessed", "{release}");
    consortium.confirm_restart(&node.api(None)?).await?;
    node.stop().await?;
    suites::recompute(&node.ledger(), &[])?.expect_success("recompute.mjs")?;
    suites::audit_report(&node.ledger(), &node.service_certificate(), &[])?.expect_success("cgs audit report")?;
    node.verify_ledger()?.expect_success("cgs ledger verify")?;
    assert!(before.success_count() > 0, "{release}: no responses were compared");
    Ok(())
}

/// An upgraded service replaces the ledger secret once, and does not claim to know who could read its earlier deposits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn upgraded_service_rekeys_once_and_records_its_first_epoch() -> Result<()> {
    let test = "upgraded_service_rekeys_once_and_records_its_first_epoch";
    let releases = ["3f34a2b", "b4d24f8", "e77b2ae", "a5c58eb", "afc90b5"].map(str::to_owned);
    run_at_archive_date(test, &releases, check_first_epoch).await
}

async fn check_first_epoch(release: &str) -> Result<()> {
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
    assert_eq!(secrets(&entries)?, before + 3, "{release}: two restarts and one migration");
    let mut events = Vec::new();
    for entry in &entries {
        let records = entry.public_tables()?.remove("public:cgs.custody").unwrap_or_default();
        for record in records.values().flatten() {
            events.push(serde_json::from_slice::<serde_json::Value>(record)?["event"].take());
        }
    }
    let kinds: Vec<&str> = events.iter().filter_map(|event| event["kind"].as_str()).collect();
    assert_eq!(kinds, ["start", "constitution", "epoch", "restart"], "{release}");
    assert_eq!(events[0], serde_json::json!({"kind": "start", "strict": false, "upgraded": true}));
    node.verify_ledger()?.expect_success("cgs ledger verify")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn service_from_first_version_is_recovered_from_ledger() -> Result<()> {
    let stored = unpack(&archive_path("3f34a2b"), "drill-released")?;
    let keys = KeyFolder::existing(&stored.join("keys"));
    let mut consortium = Consortium::from_keys(&keys)?;
    let earlier = std::fs::read_to_string(stored.join("service_cert.pem"))?;
    consortium.members.push(keys.member("stranger")?);
    let settings = Settings::on_free_port()?;
    let mut node = Node::for_recovery(&stored.with_file_name("node"), &stored.join("ledger"), &earlier, settings)?;
    node.start().await?;
    consortium.recover(&node, &keys, &earlier).await?;
    let before = ReadableState::from_json(&std::fs::read(stored.join("answers.json"))?)?;
    let differences = before.differences(&node.api(Some(consortium.first()))?, &CHANGED).await?;
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    println!("{} responses are as before", before.success_count());
    Ok(())
}
