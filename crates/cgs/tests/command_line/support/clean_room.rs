//! A minimal clean room client that presents recorded genuine evidence and holds the key bound to it.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{Answer, Body, Connection};
use crypto::{Certificate, RsaKey};
use serde_json::{Value, json};

use super::Node;

/// The recorded evidence's host data, which is the SHA-256 hash of its container policy.
pub const HOST_DATA: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";

/// Returns the path of a file in the recorded attestation test data.
pub fn genuine(name: &str) -> String {
    outside_samples::evidence(name).canonicalize().unwrap().display().to_string()
}

pub struct CleanRoom {
    service: Connection,
    runtime: tokio::runtime::Runtime,
    key: RsaKey,
    public: String,
    attestation: Value,
}

impl CleanRoom {
    pub fn connect(node: &Node) -> Self {
        let canned = std::fs::read_to_string(genuine("caci/encryption/attestation.json")).unwrap();
        let canned: Value = serde_json::from_str(&canned).unwrap();
        let text = |name: &str| canned[name].as_str().unwrap();
        let part = &canned["report"]["snpCACI"];
        let certificate = std::fs::read_to_string(node.directory.join("service_cert.pem")).unwrap();
        let service = Connection::new(&node.url, Certificate::from_pem(&certificate).unwrap(), None).unwrap();
        Self {
            service,
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap(),
            key: RsaKey::from_pem(text("privateKey")).unwrap(),
            public: STANDARD.encode(text("publicKey")),
            attestation: json!({
                "evidence": part["attestation"],
                "endorsements": part["platformCertificates"],
                "uvm_endorsements": part["uvmEndorsements"],
            }),
        }
    }

    fn send(&self, method: &str, path: &str, mut body: Value) -> Answer {
        body["attestation"] = self.attestation.clone();
        body["encrypt"] = json!({ "publicKey": self.public });
        let send = self.service.send(method.parse().unwrap(), path, Body::Json(body));
        self.runtime.block_on(send).unwrap()
    }

    /// Returns whether the parties currently consent to executing `contract`.
    pub fn may_run(&self, contract: &str) -> bool {
        let path = format!("/app/contracts/{contract}/runtimeoptions/execution/status");
        self.send("POST", &path, json!({})).json::<Value>("the consent").unwrap()["status"] == "enabled"
    }

    /// Requests a key release at `path`, and returns the HTTP status.
    pub fn request_status(&self, path: &str) -> u16 {
        self.send("POST", path, json!({})).status
    }

    /// Records an audit event.
    pub fn report(&self, contract: &str, scope: &str, data: &Value) {
        let signed = data.to_string();
        let signature = STANDARD.encode(self.key.sign_pss(signed.as_bytes()).unwrap());
        let body = json!({
            "timestamp": "1760000000000",
            "data": STANDARD.encode(&signed),
            "sign": { "publicKey": self.public, "signature": signature },
        });
        let answer = self.send("PUT", &format!("/app/contracts/{contract}/events?scope={scope}"), body);
        assert_eq!(answer.status, 204, "{answer:?}");
    }
}
