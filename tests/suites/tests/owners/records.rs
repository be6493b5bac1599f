//! What the ledger and the logs contain after all other cases.

use std::fs;

use serde_json::Value;
use suites::{Result, audit_report, recompute};

use super::owner::{data_key_in, text};
use super::scene::Scene;
use super::service::CONTRACT;

pub fn recovery_shares_reveal_no_data_key(scene: &Scene) -> Result<()> {
    let Scene { service, ada, birch, .. } = scene;
    // Cedar gives its key to the service, which shows that the search can find a key.
    suites::age_files::write_key(service.home("cedar").join("data.key"));
    service.cgs("cedar", &["data", "grant", CONTRACT, "wards", "--any"])?;
    let held = data_key_in(&service.home("cedar").join("data.key"))?;
    assert!(service.decrypted_ledger()?.contains(&held));
    service.assert_ledger_lacks(&[&ada.data_key()?, &birch.data_key()?])
}

pub async fn audits_accept_and_show_each_access(scene: &Scene) -> Result<()> {
    let service = &scene.service;
    let releases = service.releases().await?;
    let copy = service.directory.join("ledger-copy");
    service.cgs("cedar", &["service", "backup", text(&copy)])?;

    let file = service.directory.join("report.html");
    let options = ["--contract", CONTRACT, "-o", text(&file)];
    let said =
        audit_report(&copy, &service.node.service_certificate(), &options)?.expect_success("cgs audit report")?;
    assert!(said.contains("no inconsistencies found"), "{said}");
    let report = fs::read_to_string(&file)?;
    assert_eq!(report.matches("Access at the owner").count(), releases.len());

    let independent = recompute(&copy, &["--json"])?.expect_success("recompute.mjs")?;
    let outcome: Value = serde_json::from_str(&independent)?;
    let grants = outcome["ownerAccess"].as_array().ok_or("tools/audit lists no accesses")?;
    let counted: u64 = grants.iter().filter_map(|grant| grant["count"].as_u64()).sum();
    assert_eq!((&outcome["agrees"], usize::try_from(counted)?), (&Value::Bool(true), releases.len()));

    let listed = service.cgs("cedar", &["key-release", "list", CONTRACT])?;
    for shown in [&report, &listed] {
        assert!(shown.contains("wrapped key, KEK and data"), "{shown}");
    }
    for (what, shown) in [("the report", &report), ("tools/audit", &independent), ("the list", &listed)] {
        scene.assert_free_of_secrets(what, shown);
        let addresses = [&scene.ada.vault_proxy.url, &scene.ada.store_proxy.url];
        assert!(!addresses.iter().any(|url| shown.contains(*url)), "{what} has an owner's address");
    }
    Ok(())
}

pub fn logs_contain_no_token_or_key(scene: &Scene) -> Result<()> {
    let node = scene.service.node.directory();
    for name in ["node.log", "room.log", "other-room.log"] {
        let log = fs::read_to_string(node.join(name))?;
        assert!(!log.is_empty(), "{name} is empty");
        scene.assert_free_of_secrets(name, &log);
    }
    Ok(())
}
