use std::fs;

use crypto::{
    Curve, SigningKey,
    issue::{Validity, self_signed},
};
use serde_json::json;
use tempfile::TempDir;

use super::*;

fn certificate() -> Certificate {
    let key = SigningKey::generate(Curve::P256).unwrap();
    self_signed(&key, "service", &[], Validity { from: 0, days: 1 }).unwrap()
}

fn disk(service: &Certificate, settings: &Value) -> TempDir {
    let disk = tempfile::tempdir().unwrap();
    fs::write(disk.path().join("service_cert.pem"), service.to_pem()).unwrap();
    fs::write(disk.path().join("clean-room.json"), settings.to_string()).unwrap();
    disk
}

fn minimal() -> Value {
    json!({ "endpoints": ["https://node.example"], "contract": "trial" })
}

#[test]
fn clean_room_refuses_another_service_or_contract() {
    let service = certificate();
    let disk = disk(&service, &minimal());
    assert!(sidecar_arguments(disk.path(), host_data(&service, None, "trial")).is_ok());
    for launched in [host_data(&certificate(), None, "trial"), host_data(&service, None, "other"), [0; 32]] {
        let refused = sidecar_arguments(disk.path(), launched);
        assert!(matches!(refused, Err(InitError::WrongHostData { .. })), "{refused:?}");
    }
}

#[test]
fn clean_room_refuses_unlisted_settings_by_name() {
    let service = certificate();
    for setting in ["attestation_report", "address", "discovery_endpoint", "api_path_prefix"] {
        let mut settings = minimal();
        settings[setting] = json!("value");
        let why = sidecar_arguments(disk(&service, &settings).path(), host_data(&service, None, "trial")).unwrap_err();
        let why = why.to_string();
        assert!(why.contains(&format!("unknown field `{setting}`")), "{why}");
    }
    let twice = r#"{"endpoints": ["https://node.example"], "contract": "trial", "contract": "other"}"#;
    assert!(parse_settings(twice).unwrap_err().contains("duplicate"));
}

#[test]
fn host_values_cannot_become_sidecar_options() {
    let service = certificate();
    let settings = json!({
        "endpoints": ["https://node.example", "--address=0.0.0.0"],
        "contract": "trial",
        "data_urls": ["https://store.example/t --attestation-report x"],
        "endorsements_servers": ["AMD=kds.example:443"],
        "expect_measurement": "--",
        "expect_host_data": "00",
    });
    let disk = disk(&service, &settings);
    fs::create_dir(disk.path().join("data")).unwrap();
    fs::write(disk.path().join("processor_chain.pem"), "").unwrap();
    let pin = json!({ "transaction_id": "2.9", "receipt": {}, "witnesses": {}, "addresses": [] });
    fs::write(disk.path().join("pin.json"), pin.to_string()).unwrap();
    assert_eq!(
        sidecar_arguments(disk.path(), host_data(&service, None, "trial")).unwrap(),
        [
            "sidecar",
            "--strict",
            "--address=127.0.0.1",
            &format!("--service-cert-base64={}", BASE64_STANDARD.encode(service.to_pem())),
            "--contract=trial",
            "--endpoint=https://node.example",
            "--endpoint=--address=0.0.0.0",
            &format!("--data-dir={}/data", disk.path().display()),
            "--data-url=https://store.example/t --attestation-report x",
            "--endorsements-server=AMD=kds.example:443",
            &format!("--processor-chain={}/processor_chain.pem", disk.path().display()),
            "--expect-measurement=--",
            "--expect-host-data=00",
            r#"--pin-json={"transaction_id":"2.9","receipt":{},"addresses":[]}"#,
        ]
    );
}

#[test]
fn d149_host_can_neither_add_nor_change_nor_remove_an_anchor() {
    let service = certificate();
    let disk = disk(&service, &json!({"endpoints": ["https://node.example"], "contract": "trial"}));
    let anchors = [None, Some(&b"parties"[..]), Some(b"founder")];
    for stored in anchors {
        let file = service.to_pem() + &stored.map(anchor_pem::encode).unwrap_or_default();
        std::fs::write(disk.path().join("service_cert.pem"), &file).unwrap();
        let argument = format!("--service-cert-base64={}", BASE64_STANDARD.encode(&file));
        for measured in anchors {
            let arguments = sidecar_arguments(disk.path(), host_data(&service, measured, "trial"));
            assert_eq!(arguments.ok().map(|all| all.contains(&argument)), (stored == measured).then_some(true));
        }
    }
}
