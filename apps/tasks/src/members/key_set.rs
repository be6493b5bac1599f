//! Token issuers' JSON Web Key Sets (RFC 7517).

use std::path::Path;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use client::TokenIssuers;
use crypto::{
    KeyParts,
    issue::{Validity, carrier},
};
use itertools::Itertools;
use protocol::{JsonFields as _, without_nulls};
use serde_json::{Map, Value, json};

use crate::{
    error::{Result, TaskError, bail},
    files,
    reporter::Reporter,
};

/// JWK parameters that hold private values (RFC 7518, section 6), which must never reach the public ledger.
const PRIVATE_PARAMETERS: [&str; 8] = ["d", "p", "q", "dp", "dq", "qi", "oth", "k"];
/// Validity in days of the certificates that wrap a bare key. Their dates are never checked.
const CARRIER_VALIDITY_DAYS: u32 = 3650;

/// Reads the keys that can verify tokens of `issuer`, in a form that every constitution accepts. Skips the other keys with a
/// warning.
pub fn read(file: &Path, issuer: &str, reporter: &Reporter) -> Result<Value> {
    let set = normalise_key_set(file, files::object(file)?)?;
    let (set, had_secrets) = without_secrets(set);
    if had_secrets {
        reporter.note(format!("{} also contains private keys, which will not be sent", file.display()));
    }
    let (keys, unusable) = governance::jwt::usable_keys(issuer, &set, None).map_err(TaskError::usage)?;
    if keys.is_empty() {
        let why = if unusable.is_empty() {
            "the key set is empty".into()
        } else {
            unusable.iter().map(|key| key.why.as_str()).join("; ")
        };
        bail!("{} contains no usable keys: {why}", file.display());
    }
    for key in &unusable {
        reporter.note(format!("warning: skipped a key: {}", key.why));
    }
    let keys = keys.into_iter().map(with_certificate).collect::<Result<Vec<_>, _>>()?;
    Ok(json!({ "keys": keys }))
}

/// Returns the keys that the service holds for an issuer, in the format that [`read`] accepts.
pub fn from_service(known: &TokenIssuers, issuer: &str) -> Result<Value> {
    let mut keys = Vec::new();
    for (id, with_id) in &known.keys {
        for key in with_id.iter().filter(|key| key.issuer.as_deref() == Some(issuer)) {
            let number = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
            let members = match KeyParts::from_pem(key.public_key.as_deref().unwrap_or_default())? {
                KeyParts::Rsa { n, e } => json!({ "kty": "RSA", "n": number(&n), "e": number(&e) }),
                KeyParts::Ec { curve, x, y } => {
                    json!({ "kty": "EC", "crv": curve.name(), "x": number(&x), "y": number(&y) })
                }
                // Skip OKP keys (RFC 8037, such as Ed25519), which no service accepts for token issuers.
                KeyParts::Okp { .. } => continue,
            };
            let mut key = without_nulls(json!({ "kid": id, "issuer": key.constraint }));
            files::extend(&mut key, "", members);
            keys.push(key);
        }
    }
    Ok(json!({ "keys": keys }))
}

/// Normalises a JSON object to a key set, wrapping a single key in a list.
fn normalise_key_set(file: &Path, set: Map<String, Value>) -> Result<Value> {
    if set.get("keys").is_some_and(Value::is_array) {
        return Ok(set.into());
    }
    if set.contains_key("kty") {
        return Ok(json!({ "keys": [set] }));
    }
    let file = file.display();
    Err(TaskError::usage(match set.text("jwks_uri") {
        Some(url) => format!("{file} is not a key set, but it links to one at {url}"),
        None => format!("{file} is not a key set: the \"keys\" list is missing"),
    }))
}

fn without_secrets(mut set: Value) -> (Value, bool) {
    let mut found = false;
    for key in set.get_mut("keys").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(key) = key.as_object_mut() {
            for name in PRIVATE_PARAMETERS {
                found |= key.shift_remove(name).is_some();
            }
        }
    }
    (set, found)
}

/// Wraps an RSA key in a certificate, since constitutions accept RSA keys only as `x5c`, which many issuers do not publish.
fn with_certificate(mut key: Value) -> Result<Value> {
    if key.get("x5c").is_none()
        && let Ok(parts @ KeyParts::Rsa { .. }) = KeyParts::from_jwk(&key)
    {
        let spki = parts.to_spki_der()?;
        let carrier =
            carrier(&spki, "key of a token issuer", Validity { from: client::now(), days: CARRIER_VALIDITY_DAYS })?;
        files::extend(&mut key, "", json!({ "x5c": [STANDARD.encode(carrier.der())] }));
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use crypto::{Certificate, rsa_numbers, wrap::generate_rsa_pair};

    use super::*;

    const ISSUER: &str = "https://login.example";

    fn read_value(value: &Value) -> Result<Value, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), value.to_string()).unwrap();
        read(file.path(), ISSUER, &Reporter::silent()).map_err(|error| error.to_string())
    }

    fn rsa(kid: &str) -> Value {
        let (n, e) = rsa_numbers(&generate_rsa_pair().unwrap().0).unwrap();
        json!({"kid": kid, "kty": "RSA", "n": URL_SAFE_NO_PAD.encode(n), "e": URL_SAFE_NO_PAD.encode(e)})
    }

    #[test]
    fn bare_keys_get_certificates_and_unusable_ones_are_skipped() {
        let good = rsa("1");
        let unusable = [
            json!({"kid": "2", "kty": "oct", "k": "c2VjcmV0"}),
            json!({"kty": "RSA", "n": "AQ", "e": "AQAB"}),
            json!({"kid": "3", "kty": "RSA", "n": "AQ", "e": "AQAB"}),
            json!({"kid": "4", "kty": "OKP", "crv": "Ed25519", "x": "AQ"}),
            good.clone(),
        ];
        let all: Vec<&Value> = [&good].into_iter().chain(&unusable).collect();
        let read = read_value(&json!({ "keys": all })).unwrap();
        let [key] = read["keys"].as_array().unwrap().as_slice() else { panic!("{read:#}") };
        assert_eq!((&key["kid"], &key["n"]), (&good["kid"], &good["n"]));
        let der = STANDARD.decode(key["x5c"][0].as_str().unwrap()).unwrap();
        assert!(Certificate::from_der(&der).unwrap().peer_public_key().unwrap().is_rsa());
        let none = read_value(&json!({"keys": unusable[..4]})).unwrap_err();
        assert!(none.contains("no usable keys") && none.contains("jwks.keys[1].kid"), "{none}");
    }

    #[test]
    fn keys_from_service_round_trip() {
        let key = rsa("1");
        let public = KeyParts::from_jwk(&key).unwrap().to_pem().unwrap();
        let known = json!({ "keys": { "1": [{ "issuer": ISSUER, "publicKey": public }, { "issuer": "other" }] } });
        let set = from_service(&serde_json::from_value(known).unwrap(), ISSUER).unwrap();
        assert_eq!(set, json!({ "keys": [key] }));
        assert_eq!(read_value(&set).unwrap()["keys"][0]["n"], key["n"]);
    }

    #[test]
    fn private_parts_are_not_sent() {
        let mut key = rsa("1");
        key["d"] = "c2VjcmV0LXNlY3JldC1zZWNyZXQ".into();
        let read = read_value(&key).unwrap();
        assert!(!read.to_string().contains("c2VjcmV0"), "{read}");
    }

    #[test]
    fn non_key_set_documents_are_rejected_with_hint() {
        assert!(read_value(&json!({"x": 1})).unwrap_err().contains("not a key set"));
        assert!(read_value(&json!([])).unwrap_err().contains("contains a list"));
        let document = json!({"issuer": ISSUER, "jwks_uri": "https://login.example/keys"});
        assert!(read_value(&document).unwrap_err().ends_with("https://login.example/keys"));
    }

    #[test]
    fn empty_optional_members_do_not_disqualify_a_key() {
        let mut key = rsa("1");
        for (name, blank) in [("x5c", json!([])), ("x5c", Value::Null), ("use", json!("")), ("crv", Value::Null)] {
            key[name] = blank;
            let read = read_value(&json!({ "keys": [key] })).unwrap();
            assert_eq!(read["keys"][0]["x5c"].as_array().map(Vec::len), Some(1), "{name}");
        }
    }
}
