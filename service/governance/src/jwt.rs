//! JWT issuers and their signing keys.
//!
//! The key table uses CCF's format. Two issuers can use the same key ID, so each ID maps to a list:
//! `[{"constraint":"…","issuer":"…","public_key":"…"}]`. The public key is a base64 SubjectPublicKeyInfo, and the
//! constraint is optional. A key that was fetched from its issuer and has no constraint carries `discovered_issuer`
//! instead, an extra field that CCF ignores. All of an issuer's keys are replaced together.

mod constraint;
mod github;
mod jwk;

pub use protocol::tables::ISSUER_FAILURES as FAILURES;

use std::collections::BTreeMap;

use base64::prelude::*;
use handler::{ApiError, Output};
use kv::{Tx, lossy};
use ledger::tables;
use protocol::json_record;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{
    GovernanceError, Result,
    stored::{Table, json_response},
};
use constraint::{admits, admits_discovered};
pub use constraint::{is_entra, is_published_by, may_constrain, other_version};
pub use jwk::{
    MAX_CERTIFICATE_BYTES, MAX_CERTIFICATES, MAX_KEY_ID_BYTES, MAX_KEYS, MAX_NUMBER_BYTES, MAX_URL_BYTES, usable_keys,
};

pub use github::{is_github, repository_without_ids, subject_with_ids};

const ISSUERS: Table<Issuer> = Table::new(tables::JWT_ISSUERS);

const KEYS: Table<Vec<StoredKeyRecord>> = Table::plain(tables::JWT_PUBLIC_SIGNING_KEYS_METADATA);

/// Table that maps each issuer to the list of `aud` values accepted in its tokens. CCF has no such table.
pub const AUDIENCES: &str = "public:ccf.gov.jwt.issuer_audiences";

/// Replaces all of an issuer's keys with the keys in a JWK set (RFC 7517). Only changed records are written.
///
/// A key is specified by `n` and `e`, by `crv`, `x` and `y`, or by the first certificate in `x5c`. If several forms are
/// present, they must agree. Keys that are not for signatures (`use`) and keys of unsupported types are skipped.
///
/// # Errors
/// Returns [`GovernanceError::Jwks`] if the set has no usable keys, or has a key that is invalid, too large or
/// constrained to a domain other than the issuer's. Returns [`GovernanceError::Stored`] for an invalid record. Nothing
/// is written on error.
pub fn set_keys(tx: &mut Tx, issuer: &str, jwks: &Value) -> Result {
    set_keys_from(tx, issuer, jwks, None)
}

/// Replaces an issuer's keys. For keys fetched from the issuer, `discovered` is the `issuer` field of its discovery
/// document.
fn set_keys_from(tx: &mut Tx, issuer: &str, jwks: &Value, discovered: Option<&str>) -> Result {
    let keys = jwk::read_set(issuer, jwks, discovered)
        .map_err(|why| GovernanceError::Jwks { issuer: issuer.to_owned(), why })?;
    replace(tx, issuer, keys)
}

/// Removes all keys of an issuer.
pub fn remove_keys(tx: &mut Tx, issuer: &str) -> Result {
    replace(tx, issuer, BTreeMap::new())
}

/// Records whether fetching an issuer's keys succeeded. `now` is in Unix seconds. Writes nothing if the recorded
/// outcome is unchanged.
pub fn record_fetch_outcome(tx: &mut Tx, issuer: &str, is_fetched: bool, now: i64) {
    let is_noted = tx.has(FAILURES, issuer);
    let exists = ISSUERS.has(tx, issuer);
    if is_noted && (is_fetched || !exists) {
        tx.remove(FAILURES, issuer.to_owned());
    } else if !is_noted && !is_fetched && exists {
        Table::plain(FAILURES).put(tx, issuer, &json!({ "since": now }));
    }
}

/// Stores the keys fetched from an issuer, provided that the issuer still has `auto_refresh` enabled and still uses the
/// CA bundle that authenticated the connection, compared by name and content (D32). Returns `false` otherwise.
///
/// `discovered` is the `issuer` field of the discovery document, which a token's `iss` must match. CCF intends to
/// perform this check but omits it. The value is not stored as the key's constraint, because a constraint would forbid
/// the `tid` claim, which registered users need.
///
/// # Errors
/// See [`set_keys`].
pub fn refresh_keys(
    tx: &mut Tx,
    name: &str,
    checked_with: &IssuerCaBundle,
    jwks: &Value,
    discovered: &str,
) -> Result<bool> {
    if IssuerCaBundle::for_issuer(tx, name)?.as_ref() != Some(checked_with) {
        return Ok(false);
    }
    set_keys_from(tx, name, jwks, Some(discovered)).map(|()| true)
}

/// The CA certificates that authenticate connections to a token issuer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerCaBundle {
    pub name: String,
    /// The CA certificates, in PEM.
    pub text: String,
}

impl IssuerCaBundle {
    /// Returns an issuer's CA bundle, or `None` if the issuer does not have `auto_refresh` enabled.
    ///
    /// # Errors
    /// Returns [`GovernanceError::Stored`] if a record is invalid or the bundle is missing.
    pub fn for_issuer(tx: &mut Tx, name: &str) -> Result<Option<Self>> {
        let Some(issuer) = issuer(tx, name)?.filter(|issuer| issuer.auto_refresh) else {
            return Ok(None);
        };
        let missing = |why: String| ISSUERS.invalid(why);
        let bundle = issuer.ca_cert_bundle_name;
        let bundle = bundle.ok_or_else(|| missing(format!("issuer {name} has no ca_cert_bundle_name")))?;
        let text = ca_cert_bundle(tx, &bundle)?;
        let text = text.ok_or_else(|| {
            missing(format!("issuer {name} refers to the CA bundle {bundle:?}, which does not exist"))
        })?;
        Ok(Some(Self { name: bundle, text }))
    }
}

fn replace(tx: &mut Tx, issuer: &str, mut keys: BTreeMap<String, KeyRecord>) -> Result {
    let mut changed = Vec::new();
    for (kid, value) in tx.entries(KEYS.name) {
        let before = key_records(&value)?;
        let mut own = keys.remove(&lossy(&kid));
        // Keep the issuer's key at its position in the list for this key ID, so that an unchanged key set causes no
        // write.
        let kept = before.iter().cloned().filter_map(|key| if key.issuer == issuer { own.take() } else { Some(key) });
        let mut after: Vec<_> = kept.collect();
        after.extend(own);
        if after != before {
            changed.push((kid, after));
        }
    }
    changed.extend(keys.into_iter().map(|(kid, key)| (kid.into_bytes().into(), vec![key])));
    for (kid, records) in changed {
        match records.as_slice() {
            [] => KEYS.remove(tx, &kid),
            records => KEYS.put(tx, &kid, &to_stored(records)),
        }
    }
    Ok(())
}

/// A token issuer's record in `jwt.issuers`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Issuer {
    /// Whether the issuer's keys are refreshed automatically through its discovery document.
    #[serde(default)]
    pub auto_refresh: bool,
    /// Name of the CA bundle that authenticates the connection used to refresh the keys.
    pub ca_cert_bundle_name: Option<String>,
}

/// One issuer's signing key, as registered under a key ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRecord {
    /// The DER-encoded SubjectPublicKeyInfo.
    pub public_key: Vec<u8>,
    /// The issuer that the key is registered for.
    pub issuer: String,
    /// A constraint on the `iss` claim, taken from the JWK itself.
    pub constraint: Option<String>,
    /// The `issuer` field of the discovery document. Only set for keys without a constraint.
    pub discovered_issuer: Option<String>,
}

impl KeyRecord {
    /// Checks that this key may sign tokens with these `iss` and `tid` claims.
    ///
    /// # Errors
    /// Returns the constraint that the claims violate.
    pub fn check_claims(&self, iss: &str, tid: Option<&str>) -> Result<(), &str> {
        match (self.constraint.as_deref(), self.discovered_issuer.as_deref()) {
            (Some(constraint), _) if !admits(constraint, iss, tid) => Err(constraint),
            (None, Some(discovered)) if !admits_discovered(discovered, iss, tid) => Err(discovered),
            _ => Ok(()),
        }
    }
}

/// The serialised form of a key record, with fields in alphabetical order as in CCF.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Stored")]
struct StoredKeyRecord {
    #[serde(skip_serializing_if = "Option::is_none")]
    constraint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discovered_issuer: Option<String>,
    issuer: String,
    public_key: String,
}

/// Reads a token issuer's record.
pub fn issuer(tx: &mut Tx, name: &str) -> Result<Option<Issuer>> {
    ISSUERS.get(tx, name)
}

/// Reads a CA bundle, which is stored as PEM inside a JSON string.
pub fn ca_cert_bundle(tx: &mut Tx, name: &str) -> Result<Option<String>> {
    Table::new(tables::TLS_CA_CERT_BUNDLES).get(tx, name)
}

/// Parses the list of keys stored under one key ID.
pub fn key_records(value: &[u8]) -> Result<Vec<KeyRecord>> {
    let list = KEYS.parse(value)?;
    let read = |StoredKeyRecord { constraint, discovered_issuer, issuer, public_key }| match BASE64_STANDARD
        .decode(public_key)
    {
        Ok(public_key) => Ok(KeyRecord { public_key, issuer, constraint, discovered_issuer }),
        Err(why) => Err(KEYS.invalid(format!("public_key is not base64: {why}"))),
    };
    list.into_iter().map(read).collect()
}

fn to_stored(records: &[KeyRecord]) -> Vec<StoredKeyRecord> {
    let write = |key: &KeyRecord| StoredKeyRecord {
        constraint: key.constraint.clone(),
        discovered_issuer: key.discovered_issuer.clone(),
        issuer: key.issuer.clone(),
        public_key: BASE64_STANDARD.encode(&key.public_key),
    };
    records.iter().map(write).collect()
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

/// Handles `GET /gov/service/jwk`, which lists the token issuers and their keys. The list includes elliptic curve keys,
/// on which CCF fails. `audiences` is present only if it was set by a vote.
pub fn issuers(tx: &mut Tx) -> Result<Output<TokenIssuers>, ApiError> {
    let mut issuers = describe_all(tx, ISSUERS.name, describe_issuer)?;
    for (issuer, audiences) in Table::new(AUDIENCES).all::<Map<String, Value>>(tx)? {
        if let Some(Value::Object(issuer)) = issuers.get_mut(&issuer) {
            issuer.insert("audiences".into(), audiences);
        }
    }
    Ok(json_response(&TokenIssuers {
        ca_cert_bundles: Table::new(tables::TLS_CA_CERT_BUNDLES).all(tx)?,
        issuers,
        keys: describe_all(tx, KEYS.name, describe_keys)?,
    }))
}

fn describe_all(tx: &mut Tx, table: &'static str, describe: fn(Value) -> Value) -> Result<Map<String, Value>> {
    Table::new(table).iter(tx).map(|(key, record)| Ok((key, describe(record?)))).collect()
}

json_record! {
    /// The fields of an issuer's record that are listed, even if the rest of the record is invalid.
    struct StoredIssuer<'a> {
        auto_refresh: bool = "auto_refresh",
        ca_bundle: Option<&'a Value> = "ca_cert_bundle_name",
    }
}

fn describe_issuer(stored: Value) -> Value {
    let stored = StoredIssuer::new(&stored);
    let mut issuer = Map::new();
    issuer.insert("autoRefresh".into(), stored.auto_refresh.into());
    if let Some(bundle) = stored.ca_bundle.filter(|bundle| !bundle.is_null()) {
        issuer.insert("caCertBundleName".into(), bundle.clone());
    }
    Value::Object(issuer)
}

json_record! {
    /// The fields of a key's record that are listed, even if the rest of the record is invalid.
    struct StoredKey<'a> {
        constraint: &'a Value = "constraint",
        issuer: &'a Value = "issuer",
        public_key: Option<&'a str> = "public_key",
        discovered_issuer: Option<&'a Value> = "discovered_issuer",
    }
}

fn describe_keys(stored: Value) -> Value {
    let describe = |key: &Value| {
        let key = StoredKey::new(key);
        let mut shown = json!({
            "constraint": key.constraint,
            "issuer": key.issuer,
            "publicKey": key.public_key.and_then(pem),
        });
        if let (Some(members), Some(issuer)) = (shown.as_object_mut(), key.discovered_issuer) {
            members.insert("discoveredIssuer".into(), issuer.clone());
        }
        shown
    };
    stored.as_array().into_iter().flatten().map(describe).collect()
}

/// Converts a base64 SubjectPublicKeyInfo to PEM.
fn pem(base64: &str) -> Option<String> {
    let block = pem::Pem::new("PUBLIC KEY", BASE64_STANDARD.decode(base64).ok()?);
    Some(pem::encode_config(&block, pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF)))
}

#[cfg(test)]
mod tests;
