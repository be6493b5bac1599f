//! Tests that the ledgers and snapshots of every released version remain readable. The `drill` suite starts nodes on them.

use std::{path::Path, process::Command};

use crate::support::TestUser;

#[test]
#[ignore = "slow"]
fn ledger_of_every_release_verifies_and_passes_audit() {
    let archives = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/released");
    for (release, last) in [
        ("3f34a2b", "3.486"),
        ("b4d24f8", "3.484"),
        ("e77b2ae", "3.486"),
        ("a5c58eb", "3.486"),
        ("afc90b5", "3.484"),
        ("2401cc3", "3.484"),
        ("8c8bc1f", "3.484"),
        ("37a44d1", "3.484"),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let mut tar = Command::new("tar");
        tar.arg("xJf").arg(archives.join(format!("{release}.tar.xz")));
        assert!(tar.current_dir(&scratch).status().unwrap().success(), "{release}");
        let user = TestUser::new(scratch.path(), "auditor");
        let run = |command: &str| user.run_line(&format!("{command} --service-cert net/service_cert.pem"));
        let report = run("ledger verify net --output json").json(0);
        assert_eq!(report["verified"], last, "{release}");
        assert_eq!(report["snapshots"].as_array().unwrap().len(), 3, "{release}");
        run("audit report net/ledger").expect_exit(0);
    }
}
