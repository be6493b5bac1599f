use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::*;
use crypto::{Certificate, Curve, PeerPublicKey};
use serde_json::{Map, Value};

use super::{KeyRecord, constraint::may_constrain};

pub const MAX_KEYS: usize = 64;
/// Maximum length of a key ID, in bytes.
pub const MAX_KEY_ID_BYTES: usize = 256;
/// Maximum encoded length of a key parameter. The `n` of an 8192-bit RSA key is 1366 characters long.
pub const MAX_NUMBER_BYTES: usize = 1400;
/// Maximum number of certificates in `x5c`.
pub const MAX_CERTIFICATES: usize = 16;
/// Maximum length of a certificate in `x5c`.
pub const MAX_CERTIFICATE_BYTES: usize = 16 << 10;
/// Maximum length of an issuer URL or key constraint, in bytes.
pub const MAX_URL_BYTES: usize = 2048;

/// Maximum length of `kty`, in bytes.
const MAX_KIND_BYTES: usize = 16;

type JwkFields = Map<String, Value>;

/// Parses a JWK set into key records indexed by key ID. Error messages identify the invalid field.
pub(super) fn read_set(
    issuer: &str,
    jwks: &Value,
    discovered: Option<&str>,
) -> Result<BTreeMap<String, KeyRecord>, String> {
    check_length("issuer", issuer, MAX_URL_BYTES)?;
    let keys = jwks.get("keys").and_then(Value::as_array).ok_or("jwks.keys must be an array")?;
    if keys.len() > MAX_KEYS {
        return Err(format!("jwks.keys has {} keys; there may be {MAX_KEYS}", keys.len()));
    }
    let mut set = BTreeMap::new();
    for (index, key) in keys.iter().enumerate() {
        let named = |why: String| format!("jwks.keys[{index}]{why}");
        let Some((kid, record)) = read_signing_key(issuer, key, discovered).map_err(named)? else {
            continue;
        };
        if set.insert(kid, record).is_some() {
            return Err(named(".kid is that of another key".into()));
        }
    }
    if set.is_empty() { Err("jwks.keys has no key that tokens are signed with".into()) } else { Ok(set) }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkippedKey {
    /// The key's position in the set and the reason why it was skipped.
    pub why: String,
    /// Whether the key is valid but intended for a purpose other than signing tokens. Issuers publish such keys too.
    pub is_for_others: bool,
}

/// Splits a JWK set into the keys that [`set_keys`](super::set_keys) accepts and the keys to skip, so that one invalid
/// key does not block the valid keys. The caller should report the skipped keys.
///
/// # Errors
/// Fails if the set has no `keys` array.
pub fn usable_keys(
    issuer: &str,
    jwks: &Value,
    discovered: Option<&str>,
) -> Result<(Vec<Value>, Vec<SkippedKey>), String> {
    let keys = jwks.get("keys").and_then(Value::as_array).ok_or("jwks.keys must be an array")?;
    let mut usable = Vec::new();
    let mut odd = Vec::new();
    let mut seen = BTreeSet::new();
    for (index, key) in keys.iter().enumerate() {
        let key = without_empty_members(key);
        let (why, is_for_others) = match read_signing_key(issuer, &key, discovered) {
            Ok(Some((kid, _))) if seen.insert(kid.clone()) => {
                usable.push(key);
                continue;
            }
            Ok(Some(_)) => (".kid is that of another key".into(), false),
            Ok(None) => (" is not for signatures of tokens".into(), true),
            Err(why) => (why, false),
        };
        odd.push(SkippedKey { why: format!("jwks.keys[{index}]{why}"), is_for_others });
    }
    Ok((usable, odd))
}

/// Removes empty optional fields from a JWK. Some issuers publish RSA keys with `"x5c": []` or `"crv": null`.
fn without_empty_members(key: &Value) -> Value {
    let is_blank = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty) || value == "";
    let mut key = key.clone();
    if let Some(members) = key.as_object_mut() {
        members.retain(|name, value| !["crv", "use", "x5c"].contains(&name.as_str()) || !is_blank(value));
    }
    key
}

/// Parses a JWK into its key ID and record, or returns `None` if the key is not for signing tokens. Error messages
/// identify the invalid field.
fn read_signing_key(
    issuer: &str,
    key: &Value,
    discovered: Option<&str>,
) -> Result<Option<(String, KeyRecord)>, String> {
    let key = key.as_object().ok_or_else(|| String::from(" must be an object"))?;
    if signs_tokens(key)? { read(issuer, key, discovered).map(Some) } else { Ok(None) }
}

/// Returns whether a JWK is a token signing key of a supported type. Issuers also publish encryption keys and keys of
/// unsupported types.
fn signs_tokens(key: &JwkFields) -> Result<bool, String> {
    let kind = required(key, "kty", MAX_KIND_BYTES)?;
    let known_curve = key.get("crv").is_none_or(|curve| curve.as_str().and_then(Curve::named).is_some());
    let for_signatures = key.get("use").is_none_or(|purpose| purpose == "sig");
    Ok(matches!(kind, "RSA" | "EC") && known_curve && for_signatures)
}

fn read(issuer: &str, key: &JwkFields, discovered: Option<&str>) -> Result<(String, KeyRecord), String> {
    let kid = required(key, "kid", MAX_KEY_ID_BYTES)?.to_owned();
    let public_key = public_key(key)?.spki_der().to_vec();
    let constraint = text(key, "issuer", MAX_URL_BYTES)?.map(str::to_owned);
    let discovered_issuer = discovered.filter(|_| constraint.is_none()).map(str::to_owned);
    let named = constraint.as_deref().or(discovered_issuer.as_deref());
    if let Some(constraint) = named.filter(|constraint| !may_constrain(issuer, constraint)) {
        let why = "must have the host of the issuer that it is registered for, or a parent domain";
        return Err(format!(".issuer {constraint:?} {why}"));
    }
    Ok((kid, KeyRecord { public_key, issuer: issuer.to_owned(), constraint, discovered_issuer }))
}

/// Returns the public key specified by a JWK's parameters or by its first certificate. If both are present, they must
/// agree. Otherwise, members might review one key while tokens are verified with the other.
fn public_key(key: &JwkFields) -> Result<PeerPublicKey, String> {
    let from_parameters = key_from_parameters(key)?;
    if key.get("x5c").is_none() {
        return from_parameters.ok_or_else(|| " must have n and e, or crv, x and y, or x5c".into());
    }
    let certified =
        Certificate::from_der(&first_certificate(key)?).and_then(|certificate| certificate.peer_public_key());
    let certified = certified.map_err(unusable)?;
    if !(if is_rsa(key)? { certified.is_rsa() } else { certified.as_ecdsa().is_some() }) {
        return Err(".x5c[0] is the certificate of a key of another kind than kty says".into());
    }
    match from_parameters {
        Some(numbers) if numbers != certified => Err(".x5c[0] is the certificate of another key".into()),
        _ => Ok(certified),
    }
}

/// Builds the public key from the JWK parameters for its key type. Parameters for other key types are ignored.
fn key_from_parameters(key: &JwkFields) -> Result<Option<PeerPublicKey>, String> {
    if is_rsa(key)? {
        let (Some(n), Some(e)) = (number(key, "n")?, number(key, "e")?) else {
            return Ok(None);
        };
        return PeerPublicKey::from_rsa(&n, &e).map(Some).map_err(unusable);
    }
    let curve = text(key, "crv", MAX_KEY_ID_BYTES)?.and_then(Curve::named);
    let (Some(curve), Some(x), Some(y)) = (curve, number(key, "x")?, number(key, "y")?) else {
        return Ok(None);
    };
    PeerPublicKey::from_ec(curve, &x, &y).map(Some).map_err(unusable)
}

fn is_rsa(key: &JwkFields) -> Result<bool, String> {
    required(key, "kty", MAX_KIND_BYTES).map(|kind| kind == "RSA")
}

#[expect(clippy::needless_pass_by_value, reason = "the shape that map_err wants")]
fn unusable(why: crypto::CryptoError) -> String {
    format!(": {why}")
}

fn first_certificate(key: &JwkFields) -> Result<Vec<u8>, String> {
    let chain = key.get("x5c").and_then(Value::as_array).filter(|chain| !chain.is_empty());
    let chain = chain.ok_or(".x5c must be an array of certificates")?;
    if chain.len() > MAX_CERTIFICATES {
        return Err(format!(".x5c has {} certificates; there may be {MAX_CERTIFICATES}", chain.len()));
    }
    let first = chain.first().and_then(Value::as_str).ok_or(".x5c[0] must be a string")?;
    check_length(".x5c[0]", first, MAX_CERTIFICATE_BYTES)?;
    BASE64_STANDARD.decode(first).map_err(|_| ".x5c[0] is not base64".into())
}

/// Decodes a base64url-encoded big-endian integer. Padding is accepted because it is harmless, although RFC 7515
/// forbids it.
fn number(key: &JwkFields, name: &str) -> Result<Option<Vec<u8>>, String> {
    let Some(text) = text(key, name, MAX_NUMBER_BYTES)? else {
        return Ok(None);
    };
    let number = BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('='));
    number.map(Some).map_err(|_| format!(".{name} is not base64url"))
}

fn required<'a>(key: &'a JwkFields, name: &str, limit: usize) -> Result<&'a str, String> {
    let text = text(key, name, limit)?.filter(|text| !text.is_empty());
    text.ok_or_else(|| format!(".{name} must be a string that is not empty"))
}

fn text<'a>(key: &'a JwkFields, name: &str, limit: usize) -> Result<Option<&'a str>, String> {
    let Some(value) = key.get(name).filter(|value| !value.is_null()) else {
        return Ok(None);
    };
    let text = value.as_str().ok_or_else(|| format!(".{name} must be a string"))?;
    check_length(&format!(".{name}"), text, limit)?;
    Ok(Some(text))
}

fn check_length(name: &str, text: &str, limit: usize) -> Result<(), String> {
    if text.len() <= limit {
        return Ok(());
    }
    Err(format!("{name} has {} bytes; there may be {limit}", text.len()))
}
