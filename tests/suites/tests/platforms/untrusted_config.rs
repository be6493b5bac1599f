//! A node whose directory the host controls (`--untrusted-config`), started as the Azure template starts it.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use simulated_guest::DEFAULT_SECURITY_POLICY;
use suites::{Result, cgs, launched_by, node_binary};

use super::host::{isolated, spawn_node};

/// Runs a node until it serves requests, and kills it. If the node exits instead, returns its log as the error.
fn start(launcher: &[OsString], directory: &Path) -> Result<()> {
    let mut command = launched_by(launcher, &node_binary());
    command.args(["node", "--untrusted-config", "--config"]).arg(directory.join("node.json"));
    spawn_node(&mut command).map(drop)
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn untrusted_node_requires_a_tee_and_follows_no_symbolic_link() -> Result<()> {
    isolated(async |host| {
        let directory = host.directory.join("share");
        let word = directory.display().to_string();
        for arguments in [&["node", "init", &word][..], &["member", "keygen", "member0", "--dir", &word]] {
            cgs(&host.directory.join("profiles"), arguments)?.expect_success("cgs")?;
        }
        let refusal = start(&[], &directory).err().ok_or("the node started without a TEE")?;
        assert!(refusal.to_string().contains("requires an SEV-SNP guest"), "{refusal}");

        let outside = host.directory.join("ld.so.preload");
        fs::write(&outside, "unchanged")?;
        symlink(&outside, directory.join("nodecert.pem"))?;
        let azure = host.launcher("azure-container");
        start(&azure, &directory)?;
        assert_eq!(fs::read_to_string(&outside)?, "unchanged");
        assert!(fs::read_to_string(directory.join("nodecert.pem"))?.contains("BEGIN CERTIFICATE"));

        // The container policy came from the security context, without a setting.
        let chunk = fs::read(directory.join("ledger/ledger_1"))?;
        let policy = serde_json::to_string(DEFAULT_SECURITY_POLICY)?;
        assert!(String::from_utf8_lossy(&chunk).contains(&policy));

        let moved = host.directory.join("state");
        fs::rename(directory.join("ledger.state"), &moved)?;
        symlink(&moved, directory.join("ledger.state"))?;
        let refusal = start(&azure, &directory).err().ok_or("the node followed a link")?;
        assert!(refusal.to_string().contains("symbolic links"), "{refusal}");

        fs::remove_file(directory.join("ledger.state"))?;
        fs::rename(&moved, directory.join("ledger.state"))?;
        start(&azure, &directory)
    })
}
