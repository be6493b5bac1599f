//! Tokens from third-party verifiers that have checked a machine's evidence.
//!
//! Claims keep the names that they have in the token, with nested names joined by dots. Arrays and objects are
//! serialised as JSON strings with sorted keys. A policy must specify both the verifier that it trusts and the debug
//! status.

use base64::prelude::*;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{
    ClaimForm::{self, Age, Hex, Number, Text, Truth, Version},
    EvidenceFormat, EvidenceKind, ParsedEvidence, Platform, RawFormat, deserialize_fields, reject,
    software::software,
    workload_claims::WorkloadClaims,
};
use crate::{
    Bound, Check, Claims, Proven, Result, Trail, Verifier,
    bytes::date_number,
    verifier_token::{self, VerifiedToken},
};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "verifier-token",
    summary: "Machines attested by an external verifier, such as Google Confidential Space",
    holder: "A machine attested by an external verifier",
    holders: "machines attested by an external verifier",
    claims: &CLAIMS,
    gpu: None,
    // Software is identified by the container image digest or, in tokens from Intel's verifier, which report no image
    // digest, by the TDX guest's measurement registers.
    software: software!("verifier-", &["submods.container.image_digest"], &["tdx_mrtd", "tdx_rtmr1", "tdx_rtmr2"]),
    identifying: &[
        "verifier",
        "aud",
        "dbgstat",
        "hwmodel",
        "attester_type",
        "swname",
        "submods.container.image_digest",
        "submods.container.args",
        "submods.container.env_override",
        "attester_tcb_status",
        "tdx_mrtd",
        "tdx_rtmr1",
        "tdx_rtmr2",
    ],
    workload: WorkloadClaims {
        stages: &[
            "tdx_rtmr1",
            "tdx_rtmr2",
            "submods.container.image_digest",
            "submods.container.image_id",
            "submods.container.image_reference",
        ],
        settings: &[
            "tdx_rtmr3",
            "tdx_mrconfigid",
            "submods.container.args",
            "submods.container.env",
            "submods.container.env_override",
            "submods.gce.instance_id",
            "submods.gce.instance_name",
        ],
        image: None,
    },
    required: &["verifier", "dbgstat"],
    nonce_claim: "verifier-nonce-bound",
    format: Some(EvidenceFormat {
        origin: "a verifier",
        canned: Some("verifierToken"),
        matches: |object| matches!(object.get("evidence"), Some(Value::String(text)) if verifier_token::is_token(text)),
        parse: |json| Ok(Box::new(parse(json)?)),
        raw: Some(RawFormat {
            name: "a verifier token",
            matches: |bytes| std::str::from_utf8(bytes).is_ok_and(|text| verifier_token::is_token(text.trim())),
            beside: "",
            to_json: |token, keys| {
                let token = std::str::from_utf8(token).map_err(reject)?;
                let keys = if keys.is_empty() { Value::Null } else { super::json(keys)? };
                Ok(json!({ "evidence": token.trim(), "keys": keys }))
            },
        }),
    }),
};

static CLAIMS: [(ClaimForm, &[&str]); 7] = [
    (
        Text,
        &[
            "verifier",
            "aud",
            "hwmodel",
            "swname",
            "swversion",
            "dbgstat",
            "google_service_accounts",
            "submods.container.image_reference",
            "submods.container.image_digest",
            "submods.container.image_id",
            "submods.container.restart_policy",
            "submods.container.args",
            "submods.container.env",
            "submods.container.env_override",
            "submods.confidential_space.support_attributes",
            "submods.gce.project_id",
            "submods.gce.project_number",
            "submods.gce.zone",
            "submods.gce.instance_id",
            "submods.gce.instance_name",
            "tdx.gcp_attester_tcb_status",
            "attester_type",
            "attester_tcb_status",
            "attester_advisory_ids",
            "policy_ids_matched",
        ],
    ),
    (
        Truth,
        &[
            "secboot",
            "tdx_is_debuggable",
            "submods.confidential_space.monitoring_enabled.memory",
            "verifier-nonce-bound",
        ],
    ),
    (Number, &["oemid", "tdx_seamsvn"]),
    (Version, &["verifier-date"]),
    (Age("verifier-date"), &["verifier-age"]),
    (Hex(8), &["tdx_td_attributes", "tdx_xfam"]),
    (
        Hex(48),
        &[
            "tdx_mrtd",
            "tdx_rtmr0",
            "tdx_rtmr1",
            "tdx_rtmr2",
            "tdx_rtmr3",
            "tdx_mrseam",
            "tdx_mrconfigid",
            "tdx_mrowner",
            "tdx_mrownerconfig",
        ],
    ),
];

/// Defaults for the Confidential Space container claims that tokens omit when they are empty: the full command line,
/// and the environment variables that the operator overrode.
const OMITTED_CLAIM_DEFAULTS: [(&str, &str); 2] =
    [("submods.container.args", "[]"), ("submods.container.env_override", "{}")];

/// Evidence from [`Platform::VerifierToken`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifierToken {
    /// The verifier's signed token.
    pub token: String,
    /// The verifier's keys as a JWK set. Not needed if the token includes its signing certificate.
    pub keys: Option<Value>,
}

#[derive(Deserialize)]
struct VerifierTokenFields {
    evidence: String,
    keys: Option<Value>,
}

fn parse(json: Value) -> Result<VerifierToken> {
    let members: VerifierTokenFields = deserialize_fields(json)?;
    Ok(VerifierToken::new(members.evidence, members.keys))
}

impl VerifierToken {
    /// Creates evidence from a token and its verifier's keys.
    pub fn new(token: String, keys: Option<Value>) -> Self {
        Self { token, keys }
    }
}

impl ParsedEvidence for VerifierToken {
    fn platform(&self) -> Platform {
        Platform::VerifierToken
    }

    fn to_json(&self) -> Value {
        let mut json = json!({ "evidence": self.token });
        if let (Some(members), Some(keys)) = (json.as_object_mut(), &self.keys) {
            members.insert("keys".to_owned(), keys.clone());
        }
        json
    }

    fn checks(&self) -> Vec<Check> {
        verifier_token::CHECKS.to_vec()
    }

    fn unchecked(&self) -> Vec<&'static str> {
        vec!["the machine's own evidence, which only the verifier has seen"]
    }

    fn verify(&self, _verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let token = verifier_token::verify(&self.token, self.keys.as_ref(), trail)?;
        Ok(Proven::new(
            self.platform(),
            token_claims(&token),
            Bound::ReportData(hex::encode(bound_data(&token))),
            &[token.statement],
        ))
    }
}

/// Returns the data that a token binds, taken from the first available source:
///
/// - a base64-encoded 64-byte nonce in `eat_nonce`
/// - two 32-byte nonces in `eat_nonce`, since verifiers limit the nonce length
/// - the guest data given to Intel's verifier (`attester_held_data`)
/// - the CPU's report data
fn bound_data(token: &VerifiedToken) -> Vec<u8> {
    let nonces = match token.claims.get("eat_nonce") {
        Some(Value::Array(nonces)) => nonces.iter().collect(),
        Some(nonce) => vec![nonce],
        None => Vec::new(),
    };
    let decode = |text: &Value| BASE64_STANDARD.decode(text.as_str()?).ok();
    let nonces: Vec<Vec<u8>> = nonces.into_iter().filter_map(decode).collect();
    let halves = nonces.iter().filter(|nonce| nonce.len() == 32);
    let halves: Vec<u8> = halves.flatten().copied().collect();
    let held = find_claim(&token.claims, "attester_held_data").and_then(decode);
    let report_data = || hex::decode(find_claim(&token.claims, "tdx_report_data")?.as_str()?).ok();
    let decoded = nonces.into_iter().chain([halves]).chain(held);
    let mut decoded = decoded.filter(|bytes| bytes.len() == 64);
    decoded.next().or_else(report_data).unwrap_or_default()
}

fn token_claims(token: &VerifiedToken) -> Claims {
    let names = CLAIMS.iter().flat_map(|(_, names)| *names);
    let found = names.filter_map(|name| Some(((*name).to_owned(), to_policy_value(find_claim(&token.claims, name)?))));
    let mut claims: Claims = found.collect();
    if claim_at_path(&token.claims, "submods.container").is_some() {
        for (name, empty) in OMITTED_CLAIM_DEFAULTS {
            claims.entry(name.to_owned()).or_insert_with(|| empty.into());
        }
    }
    claims.insert("verifier".to_owned(), token.verifier.as_str().into());
    claims.insert("verifier-date".to_owned(), date_number(token.issued).into());
    // Only the cgs service can set the nonce and age claims, so discard any values that the token supplies for them.
    claims.remove("verifier-nonce-bound");
    claims.remove("verifier-age");
    claims
}

/// Looks up a claim. Version 2 of the API of Intel's verifier nests the TDX guest's claims in a `tdx` object, so that
/// object is searched too.
fn find_claim<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    claim_at_path(claims, path).or_else(|| claim_at_path(claims.get("tdx")?.as_object()?, path))
}

/// Looks up a claim by its dot-separated path. `null` counts as absent, since tokens use it for some claims that have
/// no value.
fn claim_at_path<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    let (first, rest) = path.split_once('.').map_or((path, None), |(first, rest)| (first, Some(rest)));
    let value = claims.get(first)?;
    match rest {
        Some(rest) => claim_at_path(value.as_object()?, rest),
        None => (!value.is_null()).then_some(value),
    }
}

/// Converts a claim to a value that policies can compare, serialising arrays and objects as JSON strings.
fn to_policy_value(value: &Value) -> Value {
    let mut value = value.clone();
    if value.is_array() || value.is_object() {
        value.sort_all_objects();
        return value.to_string().into();
    }
    value
}
