//! On each platform: the first start with default settings, and what a restart then needs.

use serde_json::Value;
use suites::Result;

use super::host::{Host, Service, isolated};

const SEV_SNP: &str = "AMD_SEV_SNP_v1";

/// Founds a service on a host that supplies the certificates, and restarts it. No certificate server is running.
async fn found_and_restart_offline<'a>(host: &'a Host, guest: &str) -> Result<(Service<'a>, Value)> {
    let mut service = Service::found(host, guest).await?;
    let quote = service.quote().await?;
    assert_eq!(quote["format"], SEV_SNP);
    assert!(!service.state_file("sealing.key").exists());
    service.require_tee(true).await?;
    service.assert_resumes(guest).await?;
    Ok((service, quote))
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn kvm_node_needs_the_certificate_server_only_for_its_first_start() -> Result<()> {
    isolated(async |host| {
        let measurement = "ab".repeat(48);
        let guest = format!("kvm --measurement {measurement}");
        let server = host.start_certificate_server()?;
        let mut service = Service::found(&host, &guest).await?;
        assert_ne!(server.requests(), 0);
        assert_eq!(service.quote().await?["measurement"], measurement);
        drop(server);
        service.require_tee(true).await?;
        service.assert_resumes(&guest).await?;
        service.node.kill()?;
        service.assert_resumes(&guest).await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn azure_container_node_is_endorsed_and_keeps_its_keys_without_an_agent() -> Result<()> {
    isolated(async |host| {
        let (mut service, quote) = found_and_restart_offline(&host, "azure-container").await?;
        assert!(quote["uvm_endorsements"].is_string(), "{quote}");
        let policy = service.node.directory().join("other.rego");
        std::fs::write(policy, "package policy\n")?;
        let refusal = service.refusal("azure-container --security-policy other.rego").await?;
        assert!(refusal.contains("host data"), "{refusal}");
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn google_node_keeps_its_keys_but_its_program_is_not_attested() -> Result<()> {
    isolated(async |host| {
        let (service, quote) = found_and_restart_offline(&host, "google").await?;
        let measurement = quote["measurement"].as_str().ok_or("the quote has no measurement")?;
        assert_eq!(service.protection(&["--expect-measurement", measurement])?, "memory-encrypted");
        Ok(())
    })
}

/// Debian 12's kernel has the driver but not configfs-tsm. Under an SVSM, the firmware also refuses VMPL 0 and 1.
#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn node_obtains_report_and_certificates_by_ioctl_at_its_own_vmpl() -> Result<()> {
    isolated(async |host| {
        found_and_restart_offline(&host, "google --without-configfs --vmpl 2").await?;
        Ok(())
    })
}

/// The built-in AMD certificates cannot complete a simulated chain, so the mock supplies the VLEK's issuers here. The
/// `evidence` crate tests their completion without a server, with a genuine report from EC2.
#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn aws_node_starts_but_does_not_seal_its_keys() -> Result<()> {
    isolated(async |host| {
        let _server = host.start_certificate_server()?;
        let mut service = Service::found(&host, "aws").await?;
        assert_eq!(service.quote().await?["format"], SEV_SNP);
        assert!(!service.sealed_key().exists() && !service.state_file("sealing.key").exists());
        service.require_tee(true).await?;
        let refusal = service.refusal("aws").await?;
        assert!(refusal.contains("Recover"), "{refusal}");
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn azure_vm_node_is_unprotected_and_refused_if_a_tee_is_required() -> Result<()> {
    isolated(async |host| {
        let mut service = Service::prepare(&host)?;
        service.require_tee(true).await?;
        let refusal = service.refusal("azure-vm").await?;
        assert!(refusal.contains("require_tee") && refusal.contains("/dev/sev-guest"), "{refusal}");
        assert!(!service.state_file("sealing.key").exists() && !service.node.service_certificate().exists());
        service.require_tee(false).await?;
        service.boot("azure-vm").await?;
        assert_eq!(service.protection(&[])?, "none");
        Ok(())
    })
}
