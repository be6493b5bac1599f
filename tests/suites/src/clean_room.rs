//! A simulated clean room that uses genuine attestation evidence whose private key is publicly known.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::{ApiResponse, Consortium, Node, Result, action, evidence};

/// Offset of the report data in the SEV-SNP report (AMD 56860, "ATTESTATION_REPORT").
const REPORT_DATA: usize = 0x50;
/// Byte range of the 32-byte host data in the SEV-SNP report.
const HOST_DATA: std::ops::Range<usize> = 0xC0..0xE0;

/// A simulated clean room: attestation evidence and the key pair that the evidence binds.
#[derive(Clone)]
pub struct CleanRoom {
    /// The evidence, as an attestation agent returns it and a request carries it.
    pub attestation: Value,
    public_key: String,
    private_key: String,
    /// The hex-encoded host data, which an attestation policy must list to admit this clean room.
    pub host_data: String,
}

impl CleanRoom {
    /// Loads the genuine container evidence from `tests/data/attestation`.
    ///
    /// # Errors
    /// Fails if the files are malformed.
    pub fn genuine() -> Result<Self> {
        let file: Value = serde_json::from_slice(&std::fs::read(evidence().join("attestation.json"))?)?;
        let report = &file["report"]["snpCACI"];
        let text = |name: &str| file[name].as_str().map(str::to_owned).ok_or_else(|| format!("{name} is missing"));
        let evidence = STANDARD.decode(report["attestation"].as_str().ok_or("there is no report")?)?;
        Ok(Self {
            attestation: json!({
                "evidence": report["attestation"],
                "endorsements": report["platformCertificates"],
                "uvm_endorsements": report["uvmEndorsements"],
            }),
            public_key: text("publicKey")?,
            private_key: text("privateKey")?,
            host_data: hex::encode(evidence.get(HOST_DATA).ok_or("the report is too short")?),
        })
    }

    /// Creates a clean room with a new key and empty host data, whose `report` a chip with the certificates `chain` signs.
    ///
    /// # Errors
    /// If the key or the report cannot be generated.
    pub fn attested_by(chain: &[u8], report: impl FnOnce(&[u8; 64]) -> Result<Vec<u8>>) -> Result<Self> {
        let (public_key, private_key) = crypto::wrap::generate_rsa_pair()?;
        let report = report(&attestation::report_data_of(public_key.as_bytes(), None))?;
        let attestation = json!({"evidence": STANDARD.encode(report), "endorsements": STANDARD.encode(chain)});
        Ok(Self { attestation, public_key, private_key: private_key.to_string(), host_data: "00".repeat(32) })
    }

    /// Returns a copy of the evidence with one bit of its report data flipped, which invalidates its signature.
    ///
    /// # Errors
    /// Fails if the evidence is not valid base64.
    pub fn tampered(&self) -> Result<Self> {
        let mut report = STANDARD.decode(self.attestation["evidence"].as_str().ok_or("there is no report")?)?;
        report[REPORT_DATA] ^= 1;
        let mut room = self.clone();
        room.attestation["evidence"] = STANDARD.encode(report).into();
        Ok(room)
    }

    /// Returns the same evidence with a different key pair, as an attacker who stole the evidence would present it.
    ///
    /// # Errors
    /// Fails if key generation fails.
    pub fn replayed(&self) -> Result<Self> {
        let (public_key, private_key) = crypto::wrap::generate_rsa_pair()?;
        Ok(Self { public_key, private_key: private_key.to_string(), ..self.clone() })
    }

    /// Returns the PEM-encoded private key.
    #[must_use]
    pub fn private_key(&self) -> &str {
        &self.private_key
    }

    /// Returns a JSON request body that suits any clean room endpoint. It contains the evidence, the public key for
    /// wrapping the response, and the signed `data`.
    ///
    /// # Errors
    /// Fails if signing fails.
    pub fn full_request(&self, data: &Value) -> Result<Value> {
        let mut request = self.signed(data)?;
        request["platform"] = "snp-caci".into();
        request["encrypt"] = json!({"publicKey": STANDARD.encode(&self.public_key)});
        Ok(request)
    }

    /// Returns a request body that asks for the response to be encrypted to this clean room's key.
    #[must_use]
    pub fn request(&self) -> Value {
        json!({"attestation": self.attestation, "encrypt": {"publicKey": STANDARD.encode(&self.public_key)}})
    }

    /// Returns a request body that contains the evidence and `data`, signed with this clean room's key.
    ///
    /// # Errors
    /// Fails if signing fails.
    pub fn signed(&self, data: &Value) -> Result<Value> {
        let data = data.to_string();
        let signature = crypto::RsaKey::from_pem(&self.private_key)?.sign_pss(data.as_bytes())?;
        Ok(json!({
            "attestation": self.attestation,
            "sign": {"publicKey": STANDARD.encode(&self.public_key), "signature": STANDARD.encode(signature)},
            "data": STANDARD.encode(data),
        }))
    }

    /// Decrypts a response that was wrapped for this clean room.
    ///
    /// # Errors
    /// Fails if the response is not wrapped, or is wrapped for a different key.
    pub fn unwrap(&self, answer: &ApiResponse) -> Result<String> {
        let answer = answer.json()?;
        let wrapped =
            STANDARD.decode(answer["value"].as_str().ok_or_else(|| format!("nothing is wrapped: {answer}"))?)?;
        Ok(String::from_utf8(crypto::wrap::unwrap_with(&self.private_key, &wrapped)?.to_vec())?)
    }

    /// Has the consortium propose and accept a contract, and then an attestation policy for it that this clean room
    /// satisfies.
    ///
    /// # Errors
    /// Fails if a vote fails or the service rejects a request.
    pub async fn admit(&self, consortium: &Consortium, node: &Node, contract: &str) -> Result<()> {
        let api = node.api(None)?;
        let agreed = json!({"contractId": contract, "contract": {"data": "what may be computed"}});
        consortium.pass(&api, &[action("set_contract", &agreed)]).await?;
        let claims = json!({"x-ms-sevsnpvm-hostdata": self.host_data, "x-ms-sevsnpvm-is-debuggable": false});
        let policy = json!({"contractId": contract, "type": "add", "claims": claims});
        consortium.pass(&api, &[action("set_clean_room_policy", &policy)]).await?;
        Ok(())
    }
}
