//! Tests of checking a configuration without starting the node.

use super::*;
use crate::startup::check::{StartEffect, check};

impl Fixture {
    /// Checks the configuration, and asserts that the check changes no files.
    pub(super) fn check_config(&self) -> Result<StartEffect, String> {
        let before = self.image();
        let refuse = |constitution: &str| match constitution {
            "refused" => Err(NodeError::Constitution { why: "refused".into() }),
            _ => Ok(()),
        };
        let outcome = check(&(Arc::new(RealDisk) as Arc<dyn Disk>), &self.parsed(), &refuse, NOW);
        assert!(self.image() == before, "{outcome:?}");
        outcome.map_err(|why| why.to_string())
    }
}

#[tokio::test]
async fn check_reports_start_effect_and_changes_nothing() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.check_config(), Ok(StartEffect::Create));
    fixture.run().await;
    assert_eq!(fixture.check_config(), Ok(StartEffect::Resume));
    fixture.config["command"]["type"] = json!("Recover");
    fixture.config["command"]["recover"] = json!({});
    assert_eq!(fixture.check_config(), Ok(StartEffect::Recover));
    fixture.config["command"]["type"] = json!("Join");
    fixture.config["command"]["join"] = json!({ "target_rpc_address": "127.0.0.1:1" });
    assert_eq!(fixture.check_config(), Ok(StartEffect::Join), "it replaces an earlier node of the same service");
    let certificate = fixture.path("service_cert.pem");
    let other = fixture.path("member0.pem");
    let service = fs::read(&certificate).unwrap();
    fs::copy(other, &certificate).unwrap();
    assert!(fixture.check_config().unwrap_err().contains("was left by a previous node"));
    fs::write(certificate, service).unwrap();
    for directory in [fixture.state(""), fixture.path("chunks")] {
        fixture.remove(&directory);
    }
    assert_eq!(fixture.check_config(), Ok(StartEffect::Join));
    fixture.remove(&fixture.path("service_cert.pem"));
    assert!(fixture.check_config().unwrap_err().contains("command.service_certificate_file"));
}

#[test]
fn check_rejects_what_startup_rejects() {
    let mut fixture = Fixture::new();
    let file = fixture.path("constitution.js");
    fs::write(&file, "refused").unwrap();
    fixture.config["command"]["start"]["constitution_files"] = json!([file]);
    assert!(fixture.check_config().unwrap_err().contains("refused"));
    fixture.remove(&file);
    assert!(fixture.check_config().unwrap_err().starts_with("command.start.constitution_files[0]"));
    fixture.config["command"]["start"]["constitution_files"] = json!([]);
    fixture.config["command"]["start"]["service_configuration"]["recovery_threshold"] = json!(5);
    assert!(fixture.check_config().is_err());
}

#[tokio::test]
async fn require_tee_refuses_every_start_without_tee() {
    let mut fixture = Fixture::new();
    fixture.config["command"]["join"] = json!({ "target_rpc_address": "127.0.0.1:1" });
    for has_service in [false, true] {
        if has_service {
            fixture.config["attestation"] = json!({ "require_tee": false });
            fixture.run().await;
        }
        fixture.config["attestation"] = json!({ "require_tee": true });
        for command in ["Join", "Recover", "Start"] {
            fixture.config["command"]["type"] = json!(command);
            let why = fixture.start_error().await;
            assert!(why.contains("attestation.require_tee") && why.contains("`modprobe sev-guest`"), "{why}");
            assert_eq!(fixture.check_config(), Err(why));
        }
    }
}
