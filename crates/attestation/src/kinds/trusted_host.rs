//! Evidence from a machine without a TEE, whose operator the parties have chosen to trust.
//!
//! The operator signs a token that binds the clean room's request key and a nonce from the service. The token proves
//! only who runs the clean room. No hardware protects the data, and nothing identifies the software.

use base64::prelude::*;
use crypto::{Curve, PublicKey, SigningKey, sha256};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use strict_input::json::as_list;

use super::{
    ClaimForm::{Text, Truth},
    EvidenceFormat, EvidenceKind, ParsedEvidence, Platform, deserialize_fields,
};
use crate::{Bound, Check, Claims, Proven, Rejection, Result, Trail, Verifier, verifier_token};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "trusted-host",
    summary: "Machines without a TEE whose operator the parties trust (no hardware protects the data)",
    holder: "A trusted host without a TEE",
    holders: "trusted hosts without a TEE",
    claims: &[(Text, &[TrustedOperator::CLAIM]), (Truth, &[NONCE_BOUND])],
    required: &[TrustedOperator::CLAIM],
    nonce_claim: NONCE_BOUND,
    format: Some(EvidenceFormat {
        origin: "a trusted host",
        canned: None,
        matches: |object| object.contains_key("operatorKey"),
        parse: |json| Ok(Box::new(parse(json)?)),
        raw: None,
    }),
    ..EvidenceKind::EMPTY
};

const NONCE_BOUND: &str = "trusted-host-nonce-bound";

/// The token's audience, which prevents anything else that the operator's key signs from serving as evidence.
const AUDIENCE: &str = "urn:cgs:trusted-host";

/// The operator of a trusted host, as listed in a policy.
///
/// The key and the name form a single policy value, `KEY NAME`. With two claims, a policy that lists several operators
/// would not say which name belongs to which key.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
// Formats the quoted name, with hidden characters escaped, followed by the key.
#[display("{name:?} (key {key})")]
pub struct TrustedOperator {
    /// The hex-encoded SHA-256 hash of the operator's public key (its DER SubjectPublicKeyInfo).
    pub key: String,
    /// The name that the members voted for. A member wrote this text, so it must be escaped for display.
    pub name: String,
}

impl TrustedOperator {
    /// The name of the policy claim that lists the operators.
    pub const CLAIM: &str = "trusted-host-operator";

    /// Describes the operator that holds the private key for `key`.
    pub fn new(key: &PublicKey, name: &str) -> Self {
        Self { key: key.id(), name: name.to_owned() }
    }

    /// Returns the value of [`Self::CLAIM`] that admits this operator.
    pub fn to_policy_value(&self) -> Value {
        format!("{} {}", self.key, self.name).into()
    }

    /// Parses a value of [`Self::CLAIM`]. Returns `None` for a malformed value, which admits no evidence.
    pub fn from_policy_value(value: &Value) -> Option<Self> {
        let (key, name) = value.as_str()?.split_once(' ')?;
        (crypto::is_sha256(key) && !name.is_empty()).then(|| Self { key: key.to_owned(), name: name.to_owned() })
    }

    /// Returns the operators that a policy admits.
    pub fn listed_in(policy: &Map<String, Value>) -> Vec<Self> {
        let values = policy.get(Self::CLAIM);
        let values = values.map(as_list);
        let values = values.unwrap_or_default().iter();
        values.filter_map(Self::from_policy_value).collect()
    }

    /// Returns the policy's operator who signed the evidence with these verified claims.
    pub fn signer_of(policy: &Map<String, Value>, claims: &Claims) -> Option<Self> {
        let key = claims.get(Self::CLAIM)?;
        Self::listed_in(policy).into_iter().find(|listed| *key == *listed.key)
    }
}

/// Requires a nonce in every policy that admits a trusted host, whatever the policy itself says. An operator's
/// signature could otherwise be replayed indefinitely.
pub(crate) fn with_nonce_required(mut policy: Map<String, Value>) -> Map<String, Value> {
    if policy.contains_key(TrustedOperator::CLAIM) {
        policy.insert(NONCE_BOUND.to_owned(), json!([true]));
    }
    policy
}

/// Evidence from [`Platform::TrustedHost`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TrustedHost {
    /// The JWT that the operator signed.
    pub token: String,
    /// The operator's public key, as a JWK.
    pub operator_key: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TrustedHostFields {
    evidence: String,
    operator_key: Value,
}

fn parse(json: Value) -> Result<TrustedHost> {
    let fields: TrustedHostFields = deserialize_fields(json)?;
    Ok(TrustedHost { token: fields.evidence, operator_key: fields.operator_key })
}

impl TrustedHost {
    /// Signs `report_data` ([`crate::report_data_of`]) with the operator's key. `issued` is Unix time in seconds.
    ///
    /// # Errors
    /// Fails if the key cannot sign.
    pub fn sign(operator: &SigningKey, report_data: &[u8; 64], issued: u64) -> crypto::Result<Self> {
        let algorithm = match operator.curve() {
            Curve::P256 => "ES256",
            Curve::P384 => "ES384",
            Curve::P521 => "ES512",
        };
        let header = json!({ "alg": algorithm, "typ": "JWT" });
        let claims = json!({ "aud": AUDIENCE, "iat": issued, "eat_nonce": BASE64_STANDARD.encode(report_data) });
        let [header, claims] = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = BASE64_URL_SAFE_NO_PAD.encode(operator.sign(signed.as_bytes())?);
        Ok(Self { token: format!("{signed}.{signature}"), operator_key: operator.public().to_jwk().into() })
    }
}

impl ParsedEvidence for TrustedHost {
    fn platform(&self) -> Platform {
        Platform::TrustedHost
    }

    fn to_json(&self) -> Value {
        json!({ "evidence": self.token, "operatorKey": self.operator_key })
    }

    fn checks(&self) -> Vec<Check> {
        verifier_token::CHECKS.to_vec()
    }

    fn unchecked(&self) -> Vec<&'static str> {
        vec!["the machine and its software, because no hardware protects a trusted host"]
    }

    fn verify(&self, _verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let token = verifier_token::verify(&self.token, Some(&self.operator_key), trail)?;
        let Some(key) = token.verifier.strip_prefix("key:") else {
            let expected = "the operator's public key, without certificates";
            return Err(Rejection::new(Check::TokenKey, expected, "a certificate chain"));
        };
        let text = |name: &str| token.claims.get(name).and_then(Value::as_str);
        let bound = text("eat_nonce").and_then(|nonce| BASE64_STANDARD.decode(nonce).ok());
        let Some(bound) = bound.filter(|bound| bound.len() == 64 && text("aud") == Some(AUDIENCE)) else {
            let expected = format!("a token for the audience {AUDIENCE} with 64 bytes in eat_nonce");
            return Err(Rejection::new(Check::TokenFormat, expected, "a different token"));
        };
        // Every request has its own nonce and token. The identity covers only the two keys, so that rate limits, stored
        // evidence and repeated consent checks are counted per clean room, as they are for hardware.
        let request_key = bound.first_chunk::<32>().copied().unwrap_or_default();
        Ok(Proven::new(
            self.platform(),
            Claims::from([(TrustedOperator::CLAIM.to_owned(), key.into())]),
            Bound::ReportData(hex::encode(&bound)),
            &[sha256(key.as_bytes()), request_key],
        ))
    }
}

#[cfg(test)]
mod tests;
