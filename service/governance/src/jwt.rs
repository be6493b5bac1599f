//! Token issuers (JWT) and their signing keys.
//!
//! The table of keys has CCF's format. It maps a key id to a list, since two issuers may use the same id:
//! `[{"constraint":"…","issuer":"…","public_key":"…"}]`, with a base64 SubjectPublicKeyInfo and an optional constraint.
//! A key without constraint that was fetched from its issuer has `discovered_issuer` instead, an addition that CCF
//! ignores. All keys of an issuer are replaced together.

mod constraint;
mod github;
mod jwk;

pub use protocol::tables::ISSUER_FAILURES as FAILURES;

use std::collections::BTreeMap;

use base64::prelude::*;
use handler::{ApiError, Output};
use kv::Tx;
use ledger::tables;
use protocol::JsonFields;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{
    GovernanceError, Result,
    stored::{self, answer},
};
use constraint::{admits, admits_discovered};
pub use constraint::{is_entra, is_published_by, may_constrain, other_version};
pub use jwk::{
    MAX_CERTIFICATE_BYTES, MAX_CERTIFICATES, MAX_KEY_ID_BYTES, MAX_KEYS, MAX_NUMBER_BYTES, MAX_URL_BYTES, usable_keys,
};

pub use github::{is_github, repository_without_ids, subject_with_ids};

const KEYS: &str = tables::JWT_PUBLIC_SIGNING_KEYS_METADATA;

/// Table of issuers to the accepted values of `aud` in their tokens, a list of strings. Not in CCF.
pub const AUDIENCES: &str = "public:ccf.gov.jwt.issuer_audiences";

/// Replaces all keys of an issuer with those of a JWK set (RFC 7517). Writes only changed records.
///
/// A key is given by `n` and `e`, by `crv`, `x` and `y`, or by the first certificate of `x5c`; if several are present,
/// they must agree. Skips keys that are not for signatures (`use`) and unsupported types of keys.
///
/// # Errors
/// [`GovernanceError::Jwks`] for a set without usable keys, or with a key that is invalid, too large, or constrained to
/// another domain than the issuer's; [`GovernanceError::Stored`] for an invalid record. Writes nothing on an error.
pub fn set_keys(tx: &mut Tx, issuer: &str, jwks: &Value) -> Result {
    set_keys_from(tx, issuer, jwks, None)
}

/// `discovered` is the `issuer` of the discovery document, for fetched keys.
fn set_keys_from(tx: &mut Tx, issuer: &str, jwks: &Value, discovered: Option<&str>) -> Result {
    let keys = jwk::read_set(issuer, jwks, discovered).map_err(|why| GovernanceError::Jwks {
        issuer: issuer.to_owned(),
        why,
    })?;
    replace(tx, issuer, keys)
}

/// Removes all keys of an issuer.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub fn remove_keys(tx: &mut Tx, issuer: &str) -> Result {
    replace(tx, issuer, BTreeMap::new())
}

/// Notes whether the keys of an issuer can be fetched. `now` is in seconds since 1970. Writes nothing if that is known.
pub fn note_outcome(tx: &mut Tx, issuer: &str, is_fetched: bool, now: i64) {
    let is_noted = tx.has(FAILURES, issuer.as_bytes());
    let exists = tx.has(tables::JWT_ISSUERS, issuer.as_bytes());
    if is_noted && (is_fetched || !exists) {
        tx.remove(FAILURES, issuer.to_owned());
    } else if !is_noted && !is_fetched && exists {
        tx.put(FAILURES, issuer.to_owned(), json!({ "since": now }).to_string());
    }
}

/// Sets the keys fetched from an issuer, provided that the issuer is still configured with `auto_refresh` and with the
/// CA bundle that authenticated the connection, by name and content (D32). Returns false otherwise.
///
/// `discovered` is the `issuer` of the discovery document, which tokens must have as `iss`; CCF intends this check but
/// omits it. It is not recorded as the key's constraint, since that would forbid the claim `tid`, which registered
/// users need.
///
/// # Errors
/// As [`set_keys`].
pub fn refresh_keys(tx: &mut Tx, name: &str, checked_with: &Bundle, jwks: &Value, discovered: &str) -> Result<bool> {
    if Bundle::of(tx, name)?.as_ref() != Some(checked_with) {
        return Ok(false);
    }
    set_keys_from(tx, name, jwks, Some(discovered)).map(|()| true)
}

/// CA certificates that authenticate connections to an issuer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle {
    /// Name.
    pub name: String,
    /// PEM.
    pub text: String,
}

impl Bundle {
    /// Returns the bundle of an issuer, or `None` if the issuer has no `auto_refresh`.
    ///
    /// # Errors
    /// [`GovernanceError::Stored`] for an invalid record or a missing bundle.
    pub fn of(tx: &mut Tx, name: &str) -> Result<Option<Self>> {
        let Some(issuer) = issuer(tx, name)?.filter(|issuer| issuer.auto_refresh) else {
            return Ok(None);
        };
        let missing = |why: String| GovernanceError::stored(tables::JWT_ISSUERS, why);
        let bundle = issuer.ca_cert_bundle_name;
        let bundle = bundle.ok_or_else(|| missing(format!("issuer {name} has no ca_cert_bundle_name")))?;
        let text = ca_cert_bundle(tx, &bundle)?;
        let text = text.ok_or_else(|| {
            missing(format!(
                "issuer {name} refers to the CA bundle {bundle:?}, which does not exist"
            ))
        })?;
        Ok(Some(Self { name: bundle, text }))
    }
}

fn replace(tx: &mut Tx, issuer: &str, mut keys: BTreeMap<String, KeyRecord>) -> Result {
    let mut changed = Vec::new();
    for (kid, value) in tx.entries(KEYS) {
        let before = key_records(&value)?;
        let mut own = keys.remove(&stored::lossy(&kid));
        // Keeps the position of replaced keys, so that an unchanged set writes nothing.
        let kept = before
            .iter()
            .cloned()
            .filter_map(|key| if key.issuer == issuer { own.take() } else { Some(key) });
        let mut after: Vec<_> = kept.collect();
        after.extend(own);
        if after != before {
            changed.push((kid, after));
        }
    }
    changed.extend(keys.into_iter().map(|(kid, key)| (kid.into_bytes().into(), vec![key])));
    for (kid, records) in changed {
        match records.as_slice() {
            [] => tx.remove(KEYS, kid),
            records => tx.put(KEYS, kid, to_text(records)),
        }
    }
    Ok(())
}

/// The record in `jwt.issuers`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Issuer {
    /// Whether its keys are refreshed from its discovery document.
    #[serde(default)]
    pub auto_refresh: bool,
    /// Name of the CA bundle for that connection.
    pub ca_cert_bundle_name: Option<String>,
}

/// A key of a key id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRecord {
    /// SubjectPublicKeyInfo DER.
    pub public_key: Vec<u8>,
    /// The issuer that the key is registered for.
    pub issuer: String,
    /// Constraint on `iss`, given by the key itself.
    pub constraint: Option<String>,
    /// Issuer of the discovery document, for a key without constraint.
    pub discovered_issuer: Option<String>,
}

impl KeyRecord {
    /// Checks that the key may sign tokens with these claims.
    ///
    /// # Errors
    /// The unsatisfied constraint.
    pub fn check_claims(&self, iss: &str, tid: Option<&str>) -> Result<(), &str> {
        match (self.constraint.as_deref(), self.discovered_issuer.as_deref()) {
            (Some(constraint), _) if !admits(constraint, iss, tid) => Err(constraint),
            (None, Some(discovered)) if !admits_discovered(discovered, iss, tid) => Err(discovered),
            _ => Ok(()),
        }
    }
}

/// The stored form, with fields ordered by name as in CCF.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(skip_serializing_if = "Option::is_none")]
    constraint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discovered_issuer: Option<String>,
    issuer: String,
    public_key: String,
}

/// Reads the record of an issuer.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub fn issuer(tx: &mut Tx, name: &str) -> Result<Option<Issuer>> {
    stored::json(tx, tables::JWT_ISSUERS, name.as_bytes())
}

/// Reads a CA bundle (PEM, stored as a JSON string).
///
/// # Errors
/// [`GovernanceError::Stored`]
pub fn ca_cert_bundle(tx: &mut Tx, name: &str) -> Result<Option<String>> {
    stored::json(tx, tables::TLS_CA_CERT_BUNDLES, name.as_bytes())
}

/// Parses the keys of one key id.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub fn key_records(value: &[u8]) -> Result<Vec<KeyRecord>> {
    let list: Vec<Stored> = serde_json::from_slice(value).map_err(|why| GovernanceError::stored(KEYS, why))?;
    let read = |Stored {
                    constraint,
                    discovered_issuer,
                    issuer,
                    public_key,
                }| match BASE64_STANDARD.decode(public_key) {
        Ok(public_key) => Ok(KeyRecord {
            public_key,
            issuer,
            constraint,
            discovered_issuer,
        }),
        Err(why) => Err(GovernanceError::stored(
            KEYS,
            format!("public_key is not base64: {why}"),
        )),
    };
    list.into_iter().map(read).collect()
}

fn to_text(records: &[KeyRecord]) -> String {
    let write = |key: &KeyRecord| Stored {
        constraint: key.constraint.clone(),
        discovered_issuer: key.discovered_issuer.clone(),
        issuer: key.issuer.clone(),
        public_key: BASE64_STANDARD.encode(&key.public_key),
    };
    json!(records.iter().map(write).collect::<Vec<_>>()).to_string()
}

/// The trusted token issuers and their keys.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TokenIssuers {
    /// PEM-encoded CA certificates, keyed by bundle name.
    #[schemars(with = "BTreeMap<String, String>")]
    ca_cert_bundles: Map<String, Value>,
    /// Settings, keyed by issuer.
    issuers: Map<String, Value>,
    /// Signing keys, keyed by key ID.
    keys: Map<String, Value>,
}

/// `GET /gov/service/jwk`: token issuers and their keys. Includes elliptic curve keys, for which CCF fails. `audiences`
/// is present if set by vote.
///
/// # Errors
/// 500 if a record is damaged.
pub fn issuers(tx: &mut Tx) -> Result<Output<TokenIssuers>, ApiError> {
    let plain = |record: Value| record;
    let mut issuers = stored::object(tx, tables::JWT_ISSUERS, &describe_issuer)?;
    for (issuer, audiences) in stored::object(tx, AUDIENCES, &plain)? {
        if let Some(Value::Object(issuer)) = issuers.get_mut(&issuer) {
            issuer.insert("audiences".into(), audiences);
        }
    }
    Ok(answer(&TokenIssuers {
        ca_cert_bundles: stored::object(tx, tables::TLS_CA_CERT_BUNDLES, &plain)?,
        issuers,
        keys: stored::object(tx, KEYS, &describe_keys)?,
    }))
}

fn describe_issuer(stored: Value) -> Value {
    let mut issuer = Map::new();
    issuer.insert(
        "autoRefresh".into(),
        json!(stored.get("auto_refresh").and_then(Value::as_bool).unwrap_or_default()),
    );
    if let Some(bundle) = stored.get("ca_cert_bundle_name").filter(|bundle| !bundle.is_null()) {
        issuer.insert("caCertBundleName".into(), bundle.clone());
    }
    Value::Object(issuer)
}

fn describe_keys(stored: Value) -> Value {
    let describe = |key: &Value| {
        let mut shown = json!({
            "constraint": key.get("constraint"),
            "issuer": key.get("issuer"),
            "publicKey": key.text("public_key").and_then(pem),
        });
        if let (Some(members), Some(issuer)) = (shown.as_object_mut(), key.get("discovered_issuer")) {
            members.insert("discoveredIssuer".into(), issuer.clone());
        }
        shown
    };
    stored.as_array().into_iter().flatten().map(describe).collect()
}

/// Converts a base64 SubjectPublicKeyInfo to PEM.
fn pem(base64: &str) -> Option<String> {
    let block = pem::Pem::new("PUBLIC KEY", BASE64_STANDARD.decode(base64).ok()?);
    Some(pem::encode_config(
        &block,
        pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF),
    ))
}

#[cfg(test)]
mod tests;
