//! Attestation tests that use genuine recorded evidence whose private key is published.

use std::path::PathBuf;

use crypto::PublicKey;
use serde_json::{Value, json};

use super::*;
use crate::startup::tests::{Fixture, NOW, open_service};

fn data(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/attestation").join(name)
}

/// Returns a fixture that is configured with the given recorded evidence and additional attestation settings.
fn with_evidence(evidence: &str, more: Value) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.config["attestation"] = json!({"insecure_evidence_file": data(evidence)});
    fixture.config["attestation"].as_object_mut().unwrap().extend(more.as_object().cloned().unwrap());
    fixture
}

async fn attested(fixture: &Fixture) -> Result<Option<AttestedNodeKey>, NodeError> {
    let config = Config::parse(&fixture.config.to_string()).unwrap();
    match Guest::find(&config.attestation)? {
        None => Ok(None),
        Some(guest) => guest.attest(&config, None, None).await.map(Some),
    }
}

fn published() -> PublicKey {
    SigningKey::from_pem(&std::fs::read_to_string(data("caci/signing/priv_key.pem")).unwrap()).unwrap().public().clone()
}

#[tokio::test]
async fn evidence_binds_node_key_and_defines_join_policy() {
    let fixture = with_evidence("caci/signing/attestation.json", json!({}));
    let node = attested(&fixture).await.unwrap().unwrap();
    assert_eq!(*node.node_key().unwrap().public(), published());
    assert_eq!((node.quote.format, node.quote.raw.len()), ("AMD_SEV_SNP_v1", 1184));
    let policy: Vec<(&str, String, Value)> = node
        .join_policy
        .iter()
        .map(|(table, key, value)| {
            let key = String::from_utf8(key.clone()).unwrap();
            (table.trim_start_matches("public:ccf.gov.nodes.snp."), key, serde_json::from_slice(value).unwrap())
        })
        .collect();
    let host_data = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20".to_owned();
    assert_eq!(policy[0], ("host_data", host_data, "".into()));
    assert_eq!((policy[1].0, &policy[1].2), ("uvm_endorsements", &json!({"ContainerPlat-AMD-UVM": {"svn": "103"}})));
    let tcb = json!({"boot_loader": 4, "hexstring": "db18000000000004", "microcode": 219, "snp": 24, "tee": 0});
    assert_eq!(policy[2], ("tcb_versions", "00a00f11".into(), tcb));
    assert_eq!(policy.len(), 3);
}

#[tokio::test]
async fn virtual_node_has_no_evidence() {
    assert!(attested(&Fixture::new()).await.unwrap().is_none());
}

#[test]
fn endorsement_servers_use_ccf_config_format() {
    let servers =
        json!([{}, {"type": "AMD", "url": "cache:8443", "max_retries_count": 0, "max_client_response_size": "1MB"}]);
    let fixture = with_evidence("caci/signing/attestation.json", json!({ "snp_endorsements_servers": servers }));
    let config = Config::parse(&fixture.config.to_string()).unwrap();
    let read = config.attestation.snp_endorsements_servers.iter();
    let read: Vec<_> = read.map(|server| (server.kind.as_str(), server.url.as_deref(), server.retries)).collect();
    assert_eq!(read, [("Azure", None, 10), ("AMD", Some("cache:8443"), 0)]);
}

#[tokio::test]
async fn tee_node_does_not_start_without_valid_evidence() {
    let policy = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(policy.path(), "YW5vdGhlcg==").unwrap();
    let with_policy = json!({"snp_security_policy_file": policy.path()});
    let agent = json!({"insecure_evidence_file": null, "snp_agent_url": "http://127.0.0.1:1"});
    let servers = json!([{"type": "AMD"}, {"type": "Other"}]);
    let other_server = json!({"insecure_evidence_file": null, "snp_agent_url": "http://127.0.0.1:1",
        "snp_endorsements_servers": servers});
    let no_device = json!({"insecure_evidence_file": null, "snp_security_policy_file": policy.path()});
    for (evidence, more, expected) in [
        ("caci/signing/nothing.json", json!({}), "nothing.json"),
        (
            "caci/signing/attestation.json",
            json!({"require_tee": true}),
            "attestation.require_tee forbids attestation.insecure_evidence_file",
        ),
        ("caci/encryption/attestation.json", json!({}), "the key cannot be used as a node key"),
        ("caci/signing/attestation.json", with_policy, "does not match the policy that the host was given"),
        ("caci/signing/attestation.json", no_device, "attestation.snp_security_policy_file requires an SEV-SNP guest"),
        ("caci/signing/attestation.json", other_server, "unknown server type \"Other\". Use AMD, Azure or THIM"),
        ("caci/signing/attestation.json", agent, "http://127.0.0.1:1/attest/combined is unreachable"),
    ] {
        let fixture = with_evidence(evidence, more);
        let why = fixture.start_at(NOW).await.map(drop).unwrap_err().to_string();
        assert!(why.contains(expected) && why.contains("cannot start because attestation failed"), "{why}");
        assert!(!fixture.state("identity.sealed").exists(), "{expected}");
    }
}

#[tokio::test]
async fn d31_tee_node_without_derived_keys_stores_no_key_and_cannot_resume() {
    let fixture = with_evidence("caci/signing/attestation.json", json!({}));
    let started = fixture.start_at(NOW).await.unwrap();
    assert_eq!(started.node.node_id, published().id());
    assert_eq!(started.node.resume, governance::genesis::ResumeMode::Witnessed);
    open_service(&started).await;
    started.replica.stop().await.unwrap();
    drop(started);
    assert!(fixture.state("identity.sealed").exists() && !fixture.state("sealing.key").exists());
    let why = fixture.start_at(NOW).await.map(drop).unwrap_err();
    assert!(matches!(why, NodeError::ProtectedResume { .. }), "{why}");
    // A node without a TEE cannot take over the TEE node's files either.
    let mut fixture = fixture;
    fixture.config["attestation"] = json!({});
    let why = fixture.start_at(NOW).await.map(drop).unwrap_err().to_string();
    assert!(why.contains("identity.sealed") && why.contains("a backup will not help"), "{why}");
}

#[tokio::test]
async fn tee_node_without_derived_keys_returns_through_recovery() {
    let mut fixture = with_evidence("caci/signing/attestation.json", json!({}));
    let started = fixture.start_at(NOW).await.unwrap();
    open_service(&started).await;
    let last = started.replica.committed().state.tx_id();
    started.replica.stop().await.unwrap();
    drop(started);
    fixture.config["command"]["type"] = json!("Recover");
    // The sealing key exists only in memory, so each start generates a new sealing key and begins another disaster
    // recovery.
    for _ in 0..2 {
        let started = fixture.start_at(NOW).await.unwrap();
        assert_eq!((started.node.startup_seqno, started.node.quote.format), (last.seqno, "AMD_SEV_SNP_v1"));
        started.replica.stop().await.unwrap();
        assert!(!fixture.state("sealing.key").exists());
    }
}
