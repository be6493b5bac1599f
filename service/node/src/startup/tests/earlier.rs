//! Tests of detecting traces of a previous service whose directories are gone.

use super::*;
use crate::startup::existing::{check_working_directory, refuse_leftovers};

impl Fixture {
    /// Empties the node's directories, as if the volume had been wiped or were not mounted.
    fn empty(&self) {
        for name in ["chunks/ledger", "data/ledger.state", "snapshots"] {
            let directory = self.path(name);
            self.remove(&directory);
            fs::create_dir(directory).unwrap();
        }
    }
}

#[tokio::test]
async fn emptied_service_is_not_replaced_without_new_service_flag() {
    let mut fixture = Fixture::new();
    let founded = fixture.run().await;
    fixture.empty();
    let why = fixture.start_error().await;
    for part in ["service_cert.pem", "chunks/ledger", "data/ledger.state", "not mounted", "--new-service`"] {
        assert!(why.contains(part), "{part} is not in: {why}");
    }
    // The start is also refused if the working directory is not the directory that holds the configuration and the old
    // service certificate.
    let mut moved = fixture.config.clone();
    moved["command"]["service_certificate_file"] = json!("service_cert.pem");
    let file = Some(fixture.path("node.json"));
    let config = Config { file, ..Config::parse(&moved.to_string()).unwrap() };
    assert!(matches!(refuse_leftovers(&RealDisk, &config), Err(NodeError::Emptied { .. })));

    fixture.new_service = true;
    let second = fixture.run().await;
    assert_ne!(second, founded);
    let why = fixture.start_error().await;
    assert!(why.contains("start the node without this option"), "{why}");
    fixture.new_service = false;
    assert_eq!(fixture.run().await, second);
}

#[tokio::test]
async fn first_start_needs_no_new_service_flag() {
    let fixture = Fixture::new();
    // Create an empty certificate file, as a container needs for a file mount.
    fs::write(fixture.path("service_cert.pem"), "").unwrap();
    let founded = fixture.run().await;
    fixture.empty();
    fs::rename(fixture.path("service_cert.pem"), fixture.path("old_cert.pem")).unwrap();
    assert_ne!(fixture.run().await, founded);
}

#[tokio::test]
async fn startup_rejects_orphaned_snapshots() {
    let mut fixture = Fixture::new();
    fs::create_dir(fixture.path("snapshots")).unwrap();
    let snapshot = fixture.path("snapshots/snapshot_5_6.committed");
    fs::write(&snapshot, "").unwrap();
    for new_service in [false, true] {
        fixture.new_service = new_service;
        let why = fixture.start_error().await;
        assert!(why.contains("snapshot_5_6.committed is a snapshot of a previous service"), "{why}");
    }
    fixture.new_service = false;
    fs::rename(&snapshot, fixture.path("snapshots/snapshot_5_6.committed.bak")).unwrap();
    fixture.run().await;
}

/// The configuration file is in a separate directory, and refers to member certificates that are next to the ledger.
#[tokio::test]
async fn service_next_to_configured_files_is_detected() {
    let fixture = Fixture::new();
    fixture.run().await;
    let elsewhere = tempfile::tempdir().unwrap();
    let file = elsewhere.path().join("node.json");
    fs::write(&file, "").unwrap();
    let mut config = fixture.config.clone();
    config["ledger"]["directory"] = json!("chunks/ledger");
    config["node_state"]["directory"] = json!("data/ledger.state");
    let check = |config: &Value, here: &Path| {
        let config = Config { file: Some(file.clone()), ..Config::parse(&config.to_string()).unwrap() };
        check_working_directory(&RealDisk, &config, here).map_err(|why| why.to_string())
    };
    let why = check(&config, Path::new("/")).unwrap_err();
    let next = format!("`--config {}` (systemd: WorkingDirectory={})", file.display(), fixture.root.path().display());
    assert!(why.contains(&next), "{why}");
    check(&config, fixture.root.path()).unwrap();
    check(&config, elsewhere.path()).unwrap();
    // If the configuration has a different published address, the existing ledger belongs to another service with the
    // same initial members, so the check passes.
    config["network"]["rpc_interfaces"]["primary_rpc_interface"]["published_address"] = json!("127.0.0.1:9090");
    check(&config, Path::new("/")).unwrap();
}
