//! A test clean room that presents real attestation evidence.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::RsaKey;
use serde_json::{Value, json};
use suites::{Api, ApiResponse, Result, action, evidence};

pub struct CleanRoom {
    attestation: Value,
    public: String,
    key: RsaKey,
}

impl CleanRoom {
    pub fn genuine() -> Result<Self> {
        let canned: Value = serde_json::from_slice(&std::fs::read(evidence().join("attestation.json"))?)?;
        let part = &canned["report"]["snpCACI"];
        let key = |name: &str| canned[name].as_str().map(str::to_owned).ok_or("the evidence comes without a key");
        Ok(Self {
            attestation: json!({
                "evidence": part["attestation"],
                "endorsements": part["platformCertificates"],
                "uvm_endorsements": part["uvmEndorsements"],
            }),
            public: key("publicKey")?,
            key: RsaKey::from_pem(&key("privateKey")?)?,
        })
    }

    /// Returns the proposal action that grants this clean room access to a contract.
    pub fn policy(&self, contract: &str) -> Value {
        let host_data = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
        let claims = json!({"x-ms-sevsnpvm-hostdata": [host_data]});
        action("set_clean_room_policy", &json!({"contractId": contract, "type": "add", "claims": claims}))
    }

    fn attested_body(&self) -> Value {
        let key = json!({"publicKey": STANDARD.encode(&self.public)});
        json!({"platform": "snp-caci", "attestation": self.attestation, "encrypt": key})
    }

    /// Sends a POST request with the clean room's evidence.
    pub async fn ask(&self, api: &Api, path: &str) -> Result<ApiResponse> {
        api.send(reqwest::Method::POST, path, "application/json", self.attested_body().to_string().into_bytes()).await
    }

    fn signed_body(&self, data: &Value) -> Result<Value> {
        let data = data.to_string();
        let mut body = self.attested_body();
        body["sign"] = json!({
            "publicKey": STANDARD.encode(&self.public),
            "signature": STANDARD.encode(self.key.sign_pss(data.as_bytes())?),
        });
        body["data"] = STANDARD.encode(&data).into();
        Ok(body)
    }

    /// Delegates access to a secret to clean rooms that have the given claims.
    pub async fn delegate_secret(
        &self,
        api: &Api,
        contract: &str,
        secret: &str,
        claims: &Value,
    ) -> Result<ApiResponse> {
        let path = format!("/app/contracts/{contract}/cleanroompolicy/delegates/secrets/{secret}");
        api.put(&path, &self.signed_body(&json!({"type": "add", "claims": claims}))?).await
    }

    /// Signs an event and submits it to the service.
    pub async fn report(&self, api: &Api, contract: &str, data: &Value) -> Result<ApiResponse> {
        let mut body = self.signed_body(data)?;
        body["timestamp"] = "1796000000000".into();
        api.put(&format!("/app/contracts/{contract}/events"), &body).await
    }
}
