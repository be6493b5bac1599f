//! The rules under which a contract's secrets are released, and their digests.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use strict_input::json::as_list;

use crate::{Parties, parties_in, terms::Moment};

/// Everything that a contract's parties and clean rooms have decided about who receives its secrets. A client shows or
/// checks this value, and then ties a deposit to its [digest](Self::digest).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReleasePolicy {
    pub contract_id: String,
    /// Whether the contract has been accepted.
    pub accepted: bool,
    /// The terms in force, including any extensions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terms: Option<Value>,
    /// The attestation policy in force, which maps each claim to its accepted values. Empty if there is no policy.
    pub claims: Map<String, Value>,
    /// The attestation policy that replaces it on a later date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled: Option<ScheduledClaims>,
    /// The delegates that have not lapsed.
    pub delegates: Vec<DelegatedClaims>,
    /// The software versions that parties have withdrawn.
    pub withdrawn_software: Vec<Value>,
    /// Whether new software versions need a vote.
    pub software_held: bool,
    /// The voted runtime options that are enabled: `logging` and `telemetry`.
    pub enabled_options: BTreeSet<String>,
}

/// An attestation policy that takes effect on a later date.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ScheduledClaims {
    pub from: Moment,
    pub claims: Map<String, Value>,
}

/// The claims that a contract's clean rooms require of a delegate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DelegatedClaims {
    pub delegate_type: String,
    pub delegate_id: String,
    pub claims: Map<String, Value>,
}

impl ReleasePolicy {
    /// Returns the hex-encoded SHA-256 that identifies this policy. It does not depend on the order of keys, delegates,
    /// withdrawals or a claim's values.
    pub fn digest(&self) -> String {
        // Destructure, so that a new field cannot be left out of the digest.
        let Self {
            contract_id: _,
            accepted: _,
            terms: _,
            claims,
            scheduled,
            delegates,
            withdrawn_software,
            software_held,
            enabled_options,
        } = self;
        let delegate = |one: &DelegatedClaims| json!([one.delegate_type, one.delegate_id, claims_digest(&one.claims)]);
        let parts = json!([
            self.terms_digest(),
            claims_digest(claims),
            scheduled.as_ref().map(|next| (next.from, claims_digest(&next.claims))),
            unordered(&delegates.iter().map(delegate).collect::<Vec<_>>()),
            unordered(withdrawn_software),
            software_held,
            enabled_options,
        ]);
        labelled_digest("cgs release policy", &parts)
    }

    /// Returns the digest of the contract's ID, its acceptance and its terms.
    pub fn terms_digest(&self) -> String {
        labelled_digest("cgs terms", &json!([self.contract_id, self.accepted, self.terms]))
    }

    /// Returns the parties that the terms list, or `None` if all voting members decide.
    pub fn parties(&self) -> Parties {
        self.terms.as_ref().and_then(parties_in)
    }
}

/// Returns the digest of an attestation policy. A single value counts as a list with that value.
pub fn claims_digest(claims: &Map<String, Value>) -> String {
    let values = |values: &Value| unordered(as_list(values));
    let claims: BTreeMap<_, _> = claims.iter().map(|(name, given)| (name, values(given))).collect();
    labelled_digest("cgs claims", &json!(claims))
}

fn labelled_digest(label: &str, value: &Value) -> String {
    let text = canonical(value).to_string();
    hex::encode(crypto::sha256_parts(&[label.as_bytes(), b"\0", text.as_bytes()]))
}

fn unordered(values: &[Value]) -> BTreeSet<String> {
    values.iter().map(|value| canonical(value).to_string()).collect()
}

/// Sorts all keys, and represents every number as a double, because responses format numbers as JavaScript does. The
/// JSON parser limits the depth.
pub(super) fn canonical(value: &Value) -> Value {
    match value {
        Value::Number(number) => json!(number.as_f64().map(|number| number + 0.0)),
        Value::Array(items) => items.iter().map(canonical).collect(),
        Value::Object(fields) => {
            let sorted: BTreeMap<_, _> = fields.iter().map(|(name, field)| (name, canonical(field))).collect();
            json!(sorted)
        }
        other => other.clone(),
    }
}
