//! Evidence from AWS Nitro Enclaves.

use crypto::KeyParts;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    ClaimForm::{Age, Hex, Text, Truth, Version},
    EvidenceFormat, EvidenceKind, ParsedEvidence, Platform, RawFormat, base64, decode, deserialize_fields, numbered,
    software::software,
    workload_claims::WorkloadClaims,
};
use crate::{Bound, Check, Claims, Proven, Result, Trail, Verifier, bytes::date_number, nitro, report_data_of};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "nitro",
    summary: "AWS Nitro Enclaves",
    holder: "An AWS Nitro enclave",
    holders: "AWS Nitro Enclaves",
    claims: &[
        (Hex(48), &REGISTERS),
        (Version, &["nitro-date"]),
        (Age("nitro-date"), &["nitro-age"]),
        (Text, &["nitro-module-id", "nitro-public-key", "nitro-user-data", "nitro-nonce"]),
        (Truth, &["nitro-nonce-bound"]),
    ],
    gpu: None,
    software: software!("nitro-", &["nitro-pcr0"]),
    identifying: &["nitro-pcr0"],
    workload: WorkloadClaims {
        stages: &["nitro-pcr0", "nitro-pcr1", "nitro-pcr2"],
        settings: &[
            "nitro-pcr4",
            "nitro-module-id",
            "nitro-public-key",
            "nitro-user-data",
            "nitro-nonce",
            "nitro-pcr16",
            "nitro-pcr17",
            "nitro-pcr18",
            "nitro-pcr19",
            "nitro-pcr20",
            "nitro-pcr21",
            "nitro-pcr22",
            "nitro-pcr23",
            "nitro-pcr24",
            "nitro-pcr25",
            "nitro-pcr26",
            "nitro-pcr27",
            "nitro-pcr28",
            "nitro-pcr29",
            "nitro-pcr30",
            "nitro-pcr31",
        ],
        image: None,
    },
    required: &[],
    nonce_claim: "nitro-nonce-bound",
    format: Some(EvidenceFormat {
        origin: "an AWS Nitro enclave",
        canned: Some("nitro"),
        matches: |object| matches!(object.get("evidence"), Some(Value::String(text)) if is_document(text)),
        parse: |json| Ok(Box::new(parse(json)?)),
        raw: Some(RawFormat {
            name: "an AWS Nitro attestation document",
            matches: nitro::is_document,
            beside: "",
            to_json: |document, _| Ok(json!({ "evidence": base64(document) })),
        }),
    }),
};

/// Claim names for an enclave's PCRs.
const REGISTERS: [&str; 32] =
    numbered!("nitro-pcr"; 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);

/// Evidence from [`Platform::Nitro`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Nitro {
    /// The attestation document.
    pub document: Vec<u8>,
}

#[derive(Deserialize)]
struct NitroFields {
    evidence: String,
}

/// Returns whether a base64 string starts like a Nitro attestation document.
fn is_document(text: &str) -> bool {
    // 16 base64 characters decode to exactly 12 bytes, independently of the rest of the string.
    let head = text.get(..16).and_then(|head| decode("evidence", head).ok());
    head.is_some_and(|head| nitro::is_document(&head))
}

fn parse(json: Value) -> Result<Nitro> {
    let members: NitroFields = deserialize_fields(json)?;
    decode("evidence", &members.evidence).map(Nitro::new)
}

impl Nitro {
    /// Creates evidence from an attestation document.
    pub fn new(document: Vec<u8>) -> Self {
        Self { document }
    }
}

impl ParsedEvidence for Nitro {
    fn platform(&self) -> Platform {
        Platform::Nitro
    }

    fn to_json(&self) -> Value {
        json!({ "evidence": base64(&self.document) })
    }

    fn checks(&self) -> Vec<Check> {
        nitro::CHECKS.to_vec()
    }

    fn verify(&self, _verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let document = nitro::verify(&self.document, trail)?;
        Ok(Proven::new(
            self.platform(),
            document_claims(&document),
            Bound::ReportData(hex::encode(bound_data(&document))),
            &[document.statement],
        ))
    }
}

/// Returns the guest-chosen data that a Nitro document binds. This is the document's nonce if that is 64 bytes long, as
/// with the Confidential Containers guest components, or else its user data if that is 64 bytes long. Otherwise the
/// data is derived from the `public_key` and `nonce` fields or, without a usable key, is the user data as it stands.
///
/// If the document has a public key, a 64-byte nonce is ignored. The nonce then comes from the enclave's caller, who
/// must not be able to bind its own key.
fn bound_data(document: &nitro::Document) -> Vec<u8> {
    let unkeyed = document.nonce.as_ref().filter(|_| document.public_key.is_none());
    let mut whole = [unkeyed, document.user_data.as_ref()].into_iter().flatten();
    if let Some(data) = whole.find(|data| data.len() == 64) {
        return data.clone();
    }
    let key = document.public_key.as_deref();
    let pem = key.and_then(|der| KeyParts::from_spki_der(der).ok()?.to_pem().ok());
    let nonce = document.nonce.as_deref().and_then(|nonce| nonce.try_into().ok());
    match pem {
        Some(pem) => report_data_of(pem.as_bytes(), nonce).to_vec(),
        None => document.user_data.clone().unwrap_or_default(),
    }
}

fn document_claims(document: &nitro::Document) -> Claims {
    let registers = document.pcrs.iter();
    let registers = registers.map(|(number, value)| (format!("nitro-pcr{number}"), hex::encode(value).into()));
    let mut claims: Claims = registers.collect();
    claims.insert("nitro-module-id".into(), document.module_id.as_str().into());
    claims.insert("nitro-date".into(), date_number(document.time).into());
    for (name, value) in [
        ("nitro-public-key", &document.public_key),
        ("nitro-user-data", &document.user_data),
        ("nitro-nonce", &document.nonce),
    ] {
        if let Some(value) = value {
            claims.insert(name.to_owned(), hex::encode(value).into());
        }
    }
    claims
}
