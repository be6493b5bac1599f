//! Key releases to a sidecar with default settings, under a policy that requires a nonce.

use serde_json::{Value, json};
use simulated_guest::{DEFAULT_SECURITY_POLICY, uvm_issuer};
use suites::{Result, action};

use super::host::{Host, Service, isolated};
use crate::sidecar::place::Sidecar;

/// Founds a service in `guest`, and stores a secret that clean rooms with these claims and a nonce may read. Returns
/// the service and the secret's path in the sidecar's API.
async fn service_with_secret<'a>(host: &'a Host, guest: &str, mut claims: Value) -> Result<(Service<'a>, String)> {
    let service = Service::found(host, guest).await?;
    claims["container-nonce-bound"] = true.into();
    claims["x-ms-sevsnpvm-is-debuggable"] = false.into();
    let contract = action("set_contract", &json!({"contractId": "c", "contract": {"data": "text"}}));
    let policy = action("set_clean_room_policy", &json!({"contractId": "c", "type": "add", "claims": claims}));
    let api = service.node.api(Some(service.consortium.first()))?;
    for action in [contract, policy] {
        service.consortium.pass(&api, &[action]).await?;
    }
    let stored = api.put("/app/contracts/c/secrets/key", &json!({"value": "the key"})).await?;
    let stored = stored.expect_status(200)?.json()?;
    let id = stored["secretId"].as_str().ok_or("the response has no secret ID")?;
    Ok((service, format!("/secrets/{id}")))
}

fn start_sidecar(host: &Host, service: &Service<'_>, guest: &str) -> Result<Sidecar> {
    Sidecar::spawn_in(&host.launcher(guest), &service.node, "sidecar", &["--contract", "c"], &[])?.ready()
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn kvm_clean_room_receives_a_key_only_with_the_agreed_host_data() -> Result<()> {
    isolated(async |host| {
        let _server = host.start_certificate_server()?;
        let measurement = "ab".repeat(48);
        let host_data = "cd".repeat(32);
        let claims = json!({"x-ms-sevsnpvm-launchmeasurement": measurement, "x-ms-sevsnpvm-hostdata": host_data});
        let (service, secret) = service_with_secret(&host, "kvm", claims).await?;
        let image = format!("kvm --measurement {measurement}");
        let sidecar = start_sidecar(&host, &service, &format!("{image} --host-data {host_data}"))?;
        assert_eq!(sidecar.post(&secret)?.json(200)?["value"], "the key");
        let refused = start_sidecar(&host, &service, &image)?.post(&secret)?;
        assert_eq!(refused.json(400)?["error"]["code"], "VerifySnpAttestationFailed");
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn azure_container_clean_room_binds_a_nonce_without_an_agent() -> Result<()> {
    isolated(async |host| {
        let claims = json!({
            "x-ms-sevsnpvm-hostdata": hex::encode(crypto::sha256(DEFAULT_SECURITY_POLICY.as_bytes())),
            "uvm_endorsements-did": uvm_issuer()?,
            "uvm_endorsements-feed": attestation::uvm::AZURE_FEED,
        });
        let (service, secret) = service_with_secret(&host, "azure-container", claims).await?;
        let sidecar = start_sidecar(&host, &service, "azure-container")?;
        assert_eq!(sidecar.post(&secret)?.json(200)?["value"], "the key");
        Ok(())
    })
}

/// This is not in the `sidecar` suite, because the shipped binaries reject the simulated processor.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d28_simulated_vm_must_bind_nonce_when_policy_requires_it() -> Result<()> {
    crate::sidecar::check_machine_must_bind_nonce("platforms-fresh", "simulated/cvm/encryption/attestation.json").await
}
