//! Restarts after the firmware, the driver or the measurement has changed.

use std::fs;

use serde_json::json;
use simulated_guest::Chip;
use suites::Result;

use super::host::{Service, isolated};

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn firmware_update_invalidates_the_previous_sealed_key() -> Result<()> {
    const UPDATED_TCB: [u8; 8] = [4, 0, 0, 0, 0, 0, 0x1d, 0xde];
    const GUEST: &str = "kvm --vmpl 1";
    isolated(async |host| {
        let _server = host.start_certificate_server()?;
        let mut service = Service::found(&host, GUEST).await?;
        let previous = fs::read(service.sealed_key())?;
        host.chip.install_firmware(UPDATED_TCB)?;
        service.assert_resumes(GUEST).await?;
        service.node.stop().await?;
        let current = fs::read(service.sealed_key())?;

        fs::write(service.sealed_key(), previous)?;
        let refusal = service.refusal(GUEST).await?;
        assert!(refusal.contains("cannot decrypt the file"), "{refusal}");
        fs::write(service.sealed_key(), current)?;

        host.chip.install_firmware(Chip::DEFAULT_TCB)?;
        let refusal = service.refusal(GUEST).await?;
        assert!(refusal.contains("firmware"), "{refusal}");
        host.chip.install_firmware(UPDATED_TCB)?;
        service.assert_resumes(GUEST).await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn missing_driver_is_reported_and_needs_no_recovery() -> Result<()> {
    isolated(async |host| {
        let mut service = Service::found(&host, "google").await?;
        let refusal = service.refusal("google --without-driver").await?;
        assert!(refusal.contains("/dev/sev-guest") && refusal.contains("modprobe"), "{refusal}");
        service.assert_resumes("google").await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn changed_measurement_requires_a_recovery() -> Result<()> {
    isolated(async |host| {
        let _server = host.start_certificate_server()?;
        let mut service = Service::found(&host, "kvm").await?;
        let measurement = "cd".repeat(48);
        let changed = format!("kvm --measurement {measurement}");
        let refusal = service.refusal(&changed).await?;
        assert!(refusal.contains("measurement"), "{refusal}");

        let previous = service.node.identity()?;
        fs::write(service.node.directory().join("previous.pem"), &previous)?;
        let recover = json!({"previous_service_identity_file": "previous.pem"});
        service.configure(|settings| settings.recover = Some(recover)).await?;
        service.boot(&changed).await?;
        service.consortium.recover(&service.node, &service.keys, &previous).await?;
        assert_ne!(service.node.identity()?, previous);
        assert_eq!(service.quote().await?["measurement"], measurement);
        service.assert_has_contract().await?;
        service.assert_resumes(&changed).await
    })
}
