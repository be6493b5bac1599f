//! Tokens in which a third-party verifier vouches for a machine's attestation: Google Confidential Space, Intel Trust
//! Authority, and other verifiers that use the same format (RFC 7519, RFC 9711).
//!
//! Only the verifier saw the original evidence, so accepting a token means trusting the verifier as well as the
//! machine. The verifier is identified by its signing key alone, never by a name in the token. A token is verified as
//! of its issue time.

use base64::prelude::*;
use crypto::{Certificate, Curve, Digest, Hash, PeerPublicKey, Scheme, sha256, sha256_hex};
use serde_json::{Map, Value};
use strict_input::json::{as_list, from_unique_json};

use crate::{Check, Rejection, Result, Trail, path_validation};

/// Maximum size of a token, in bytes. Real tokens are up to 12 KiB.
const MAX_BYTES: usize = 64 * 1024;

/// Maximum length of a signing key's certificate chain.
const MAX_CERTIFICATES: usize = 8;

/// Maximum number of candidate keys tried against a token's signature.
const MAX_KEYS: usize = 8;

/// A well-known verifier whose signing keys chain to its own root certificate.
struct KnownVerifier {
    /// The name by which policies refer to this verifier.
    name: &'static str,
    /// Human-readable name for use in messages.
    owner: &'static str,
    /// SHA-256 of the root certificate.
    root: &'static str,
}

const KNOWN_VERIFIERS: [KnownVerifier; 2] = [
    KnownVerifier {
        name: "google-confidential-space",
        owner: "Google (Confidential Space)",
        root: "148b293821bb0c6a317f413c8ba475814091cb22d49b9e3c94198db8e8f86c39",
    },
    KnownVerifier {
        name: "intel-trust-authority",
        owner: "Intel Trust Authority",
        root: "de77babfddca9f26881af28a71e37af836a11a125f2ac8a88940efa232c359ea",
    },
];

/// Returns the human-readable names of the verifiers that a policy trusts. When such a verifier vouches for a machine,
/// no other party sees the machine's evidence.
pub fn trusted_verifiers(policy: &Map<String, Value>) -> Vec<String> {
    let accepted = policy.get("verifier");
    let accepted = accepted.map(as_list);
    let names = accepted.unwrap_or_default().iter().filter_map(Value::as_str);
    let owner = |name: &str| {
        let known = KNOWN_VERIFIERS.iter().find(|known| known.name == name);
        known.map_or_else(|| name.to_owned(), |known| known.owner.to_owned())
    };
    names.map(owner).collect()
}

/// The checks that [`verify`] runs, in order.
pub(crate) const CHECKS: [Check; 3] = [Check::TokenFormat, Check::TokenKey, Check::TokenSignature];

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct VerifiedToken {
    /// Identifies the verifier by a well-known name, by `root:` followed by the digest of an unknown root certificate,
    /// or by `key:` followed by the digest of a key without certificates.
    pub(crate) verifier: String,
    pub(crate) claims: Map<String, Value>,
    /// Issue time of the token, in Unix seconds.
    pub(crate) issued: i64,
    /// SHA-256 digest of the token's signed header and payload.
    pub(crate) statement: Digest,
}

/// A decoded but unverified token.
struct TokenParts<'a> {
    header: Value,
    claims: Map<String, Value>,
    issued: i64,
    signed: &'a str,
    signature: Vec<u8>,
}

/// Verifies a token with a key from its own header or from `keys`, a JWK set (RFC 7517). The checks that pass are
/// recorded in `trail`, even if a later check fails.
pub(crate) fn verify(token: &str, keys: Option<&Value>, trail: &mut Trail) -> Result<VerifiedToken> {
    let parts = trail.record(Check::TokenFormat, parse(token))?;
    let known = trail.record(Check::TokenKey, find_keys(&parts, keys))?;
    let verifier = trail.record(Check::TokenSignature, find_signer(&parts, known))?;
    Ok(VerifiedToken {
        verifier,
        claims: parts.claims,
        issued: parts.issued,
        statement: sha256(parts.signed.as_bytes()),
    })
}

/// Returns whether `text` looks like a JWT: three dot-separated parts, starting with a base64-encoded JSON object.
pub(crate) fn is_token(text: &str) -> bool {
    text.starts_with("eyJ") && text.split('.').count() == 3
}

fn parse(token: &str) -> Result<TokenParts<'_>> {
    let reject = |found: &str| {
        let expected = "a signed JWT of at most 64 KiB that includes its issue time";
        Rejection::new(Check::TokenFormat, expected, found)
    };
    if token.len() > MAX_BYTES {
        return Err(reject("a larger token"));
    }
    let decode = |text: &str| BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|why| reject(&why.to_string()));
    let json = |text: &str| from_unique_json(&decode(text)?).map_err(|why| reject(&why.to_string()));
    let (signed, signature) = token.rsplit_once('.').ok_or_else(|| reject("no signature"))?;
    let (header, claims) = signed.split_once('.').ok_or_else(|| reject("no claims"))?;
    let Value::Object(claims) = json(claims)? else {
        return Err(reject("claims that are not an object"));
    };
    let issued = claims.get("iat").and_then(parse_numeric_date).ok_or_else(|| reject("no iat"))?;
    let header = json(header)?;
    if header.get("crit").is_some() {
        return Err(reject("unsupported critical extensions (crit)"));
    }
    Ok(TokenParts { header, claims, issued, signed, signature: decode(signature)? })
}

/// Reads a NumericDate (RFC 7519 section 2), discarding any fractional part.
fn parse_numeric_date(value: &Value) -> Option<i64> {
    let number = value.as_number()?.to_string();
    number.split('.').next()?.parse().ok()
}

/// A verifier's identifier and its public key.
type VerifierKey = (String, PeerPublicKey);

/// Finds the keys that could have signed the token. Several keys can share an ID after a verifier renews its
/// certificates. URLs in the token are never followed.
fn find_keys(parts: &TokenParts<'_>, keys: Option<&Value>) -> Result<Vec<VerifierKey>> {
    let reject = |found: String| {
        let expected = "a verifier key that is supplied in or with the token and was valid when the token was issued";
        Rejection::new(Check::TokenKey, expected, found)
    };
    if let Some(chain) = parts.header.get("x5c") {
        return key_from_x5c(chain, parts.issued).map(|key| vec![key]).map_err(reject);
    }
    // `keys` can be a JWK set, an array of keys or a single key.
    let set = keys.map(|keys| keys.get("keys").unwrap_or(keys));
    let set = set.map(as_list);
    let id = parts.header.get("kid");
    let named = set.unwrap_or_default().iter();
    let named = named.filter(|key| id.is_none() || key.get("kid") == id);
    let mut known = Vec::new();
    let mut odd = None;
    for jwk in named.take(MAX_KEYS) {
        match key_from_jwk(jwk, parts.issued) {
            Ok(key) => known.push(key),
            Err(why) => odd = Some(why),
        }
    }
    if known.is_empty() {
        let id = id.and_then(Value::as_str).unwrap_or_default();
        let missing = || format!("no certificate in the token and no accompanying key {id:?}");
        return Err(reject(odd.unwrap_or_else(missing)));
    }
    Ok(known)
}

/// Parses a JWK and identifies its verifier by the root of its certificate chain or, without a chain, by the key's
/// digest.
fn key_from_jwk(jwk: &Value, time: i64) -> Result<VerifierKey, String> {
    if let Some(chain) = jwk.get("x5c") {
        return key_from_x5c(chain, time);
    }
    let key = PeerPublicKey::from_jwk(jwk).map_err(|_| "an unsupported key type")?;
    Ok((format!("key:{}", sha256_hex(key.spki_der())), key))
}

/// Validates an `x5c` chain (RFC 7515 section 4.1.6), and returns the verifier that owns the root together with the
/// leaf certificate's key.
fn key_from_x5c(chain: &Value, time: i64) -> Result<VerifierKey, String> {
    let chain = chain.as_array().filter(|chain| chain.len() <= MAX_CERTIFICATES);
    let chain = chain.ok_or("a certificate list that is malformed or too long")?;
    let certificate = |encoded: &Value| {
        let der = BASE64_STANDARD.decode(encoded.as_str()?).ok()?;
        Certificate::from_der(&der).ok()
    };
    let chain: Option<Vec<Certificate>> = chain.iter().map(certificate).collect();
    let chain = chain.ok_or("a malformed certificate")?;
    let (Some(signer), Some(root)) = (chain.first(), chain.last()) else {
        return Err("no certificate".into());
    };
    root.verify_peer(root).map_err(|_| "a certificate chain without its root")?;
    path_validation::check_path(&chain)?;
    if let Some(expired) = chain.iter().find(|cert| !path_validation::is_valid_at(cert, time)) {
        return Err(format!("{}, which was not valid", expired.subject()));
    }
    let fingerprint = root.id();
    let known = KNOWN_VERIFIERS.iter().find(|known| known.root == fingerprint);
    let owner = known.map_or_else(|| format!("root:{fingerprint}"), |known| known.name.to_owned());
    let key = signer.peer_public_key().map_err(|why| why.to_string())?;
    Ok((owner, key))
}

/// Returns the identifier of the verifier whose key signed the token.
fn find_signer(parts: &TokenParts<'_>, keys: Vec<VerifierKey>) -> Result<String> {
    let reject = |found: String| Rejection::new(Check::TokenSignature, "a signature by the verifier's key", found);
    let algorithm = parts.header.get("alg").and_then(Value::as_str).unwrap_or_default();
    let scheme = match algorithm {
        "RS256" => Scheme::RS256,
        "RS384" => Scheme::RsaPkcs1(Hash::Sha384),
        "RS512" => Scheme::RsaPkcs1(Hash::Sha512),
        "PS256" => Scheme::RsaPss(Hash::Sha256),
        "PS384" => Scheme::RsaPss(Hash::Sha384),
        "PS512" => Scheme::RsaPss(Hash::Sha512),
        "ES256" => Scheme::ES256,
        "ES384" => Scheme::EcdsaFixed(Curve::P384, Hash::Sha384),
        "ES512" => Scheme::EcdsaFixed(Curve::P521, Hash::Sha512),
        other => return Err(reject(format!("the algorithm {other:?}"))),
    };
    let mut why = String::new();
    for (owner, key) in keys {
        match key.verify(scheme, parts.signed.as_bytes(), &parts.signature) {
            Ok(()) => return Ok(owner),
            Err(other) => why = other.to_string(),
        }
    }
    Err(reject(why))
}
