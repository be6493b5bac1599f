//! Verifies bearer tokens (RFC 6750, RFC 7519): the trusted issuer's signature, the validity period, the issuer
//! constraint and the audience.
//!
//! This is stricter than Azure CGS. It rejects tokens larger than 16 KiB, duplicate JSON members in the header or
//! payload, the `crit` header parameter, and an algorithm that does not match the key.

use application::USER_IDENTITIES;
use base64::prelude::*;
use bytes::Bytes;
use crypto::{PeerPublicKey, Scheme};
use governance::jwt::{AUDIENCES, Issuer, KeyRecord, is_entra, is_published_by, key_records, subject_with_ids};
use handler::{Caller, Token, from_unique_json};
use http::{HeaderMap, header};
use kv::{State, lossy};
use ledger::tables;
use protocol::JsonFields;
use serde_json::{Map, Value};

use super::Registry;

pub const MAX_TOKEN_BYTES: usize = 16 << 10;

/// Verifies a request's bearer token and returns the caller. Error messages match CCF's wording.
pub(super) fn check(headers: &HeaderMap, registry: &mut impl Registry, now: i64) -> Result<Caller, String> {
    let token = bearer(headers)?;
    let token = verify(token, &mut |table, key| registry.get(table, key.as_bytes()), now)?;
    let with_ids = subject_with_ids(&token.key_issuer, &token.payload);
    let mut caller = Caller::with_token(token);
    // If a GitHub workflow is registered as a user under a subject that includes numeric IDs, identify the caller by
    // that subject. This applies even if the token carries the IDs in separate claims and not in `sub`.
    if let Some(id) = with_ids
        && !registry.has(USER_IDENTITIES, &caller.id)
        && registry.has(USER_IDENTITIES, &id)
    {
        caller.id = id;
    }
    Ok(caller)
}

fn bearer(headers: &HeaderMap) -> Result<&str, String> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let first = values.next().ok_or("Missing authorization header")?;
    if values.next().is_some() {
        return Err("The request has more than one authorization header".into());
    }
    let token = first.to_str().ok().and_then(|text| text.strip_prefix("Bearer "));
    token.ok_or_else(|| "Authorization header does not have Bearer scheme".into())
}

/// A callback that reads a value from a key-value table, given the table name and key.
type Lookup<'a> = dyn FnMut(&'static str, &str) -> Option<Bytes> + 'a;

/// Verifies a token in compact serialisation (RFC 7515). `records` reads the issuers' keys and their approved
/// audiences, and `now` is in Unix seconds.
///
/// # Errors
/// Returns the reason for rejection, in CCF's wording where CCF has the same check. If several issuers use the same key
/// ID, the reason is for the last issuer tried.
pub fn verify(token: &str, records: &mut Lookup<'_>, now: i64) -> Result<Token, String> {
    let parsed = UnverifiedToken::parse(token)?;
    let keys = records(tables::JWT_PUBLIC_SIGNING_KEYS_METADATA, &parsed.kid);
    let keys = keys.and_then(|value| key_records(&value).ok()).unwrap_or_default();
    let mut reason = format!("JWT signing key not found for kid {}", parsed.kid);
    for record in keys {
        let checked = check_with(&record, &parsed, now)
            .and_then(|()| check_audience(&record.issuer, &parsed, records(AUDIENCES, &record.issuer)));
        match checked {
            Ok(()) => {
                let of_entra = is_entra(&record.issuer) && is_entra(&parsed.iss);
                let UnverifiedToken { header, payload, .. } = parsed;
                return Ok(Token { key_issuer: record.issuer, of_entra, header, payload });
            }
            Err(why) => reason = why,
        }
    }
    Err(reason)
}

fn check_with(record: &KeyRecord, token: &UnverifiedToken<'_>, now: i64) -> Result<(), String> {
    let key = PeerPublicKey::from_spki_der(&record.public_key);
    let verified = key.and_then(|key| key.verify(token.algorithm, token.signed.as_bytes(), &token.signature));
    verified.map_err(|_| "Signature verification failed")?;
    check_times(token, now)?;
    let checked = record.check_claims(&token.iss, token.tid.as_deref());
    checked.map_err(|constraint| {
        let text = format!("Kid {} failed issuer constraint validation {constraint}", token.kid);
        if !is_entra(&token.iss) {
            return text;
        }
        let tenant = token.tid.as_deref().unwrap_or("none");
        format!("{text}: the token was issued by {} (iss) for tenant {tenant} (tid)", token.iss)
    })
}

/// Checks the `aud` claim (RFC 7519 section 4.1.3) if the members have approved audiences for the issuer, so that
/// tokens meant for another service are rejected.
fn check_audience(issuer: &str, token: &UnverifiedToken<'_>, voted: Option<Bytes>) -> Result<(), String> {
    let Some(voted) = voted else { return Ok(()) };
    let voted: Vec<String> = serde_json::from_slice(&voted)
        .map_err(|why| format!("Cannot read the approved audiences for issuer {issuer}: {why}"))?;
    let is_voted = |audience: &Value| {
        audience.as_str().is_some_and(|claimed_audience| voted.iter().any(|other| other == claimed_audience))
    };
    let claimed = token.payload.get("aud").unwrap_or(&Value::Null);
    let accepted = match claimed {
        Value::Array(several) => several.iter().any(is_voted),
        one => is_voted(one),
    };
    if accepted {
        return Ok(());
    }
    let text = format!(
        "Token's audience (aud) {claimed} is not one of the approved audiences for issuer {issuer}: {}",
        voted.join(", ")
    );
    if !is_entra(&token.iss) {
        return Err(text);
    }
    let version = token.payload.text("ver").unwrap_or("unknown");
    Err(format!(
        "{text}. This is a version {version} Microsoft Entra token. In version 2.0 the audience is the application \
         ID, and in version 1.0 it can also be the application URI, such as api://ID"
    ))
}

fn check_times(token: &UnverifiedToken<'_>, now: i64) -> Result<(), String> {
    if let Some(nbf) = token.nbf.filter(|nbf| now < *nbf) {
        return Err(format!("Current time {now} is before token's Not Before (nbf) claim optional({nbf})"));
    }
    if now >= token.exp {
        return Err(format!("Current time {now} is after token's Expiration Time (exp) claim {}", token.exp));
    }
    Ok(())
}

// Detection of tokens whose signing key has not been fetched from the issuer yet.

/// Returns the issuers that may have signed the request's token with a new key. These issuers have automatic key
/// refresh, and none of their fetched keys matches the token's key ID. The token's signature is not verified.
pub(crate) fn issuers_of_new_key(headers: &HeaderMap, state: &State, now: i64) -> Vec<String> {
    let token = bearer(headers).and_then(UnverifiedToken::parse);
    let Some(token) = token.ok().filter(|token| check_times(token, now).is_ok()) else {
        return Vec::new();
    };
    // Keys that are not tied to an issuer do not count as a match. Members added such keys directly, and they can sign
    // for any issuer.
    let signs = |key: &KeyRecord| {
        let is_constrained = key.constraint.is_some() || key.discovered_issuer.is_some();
        is_constrained && key.check_claims(&token.iss, token.tid.as_deref()).is_ok()
    };
    let records = |value: &[u8]| key_records(value).unwrap_or_default();
    let known = state.get(tables::JWT_PUBLIC_SIGNING_KEYS_METADATA, token.kid.as_bytes());
    let known = known.map(|stored| records(&stored.value)).unwrap_or_default();
    if known.iter().any(signs) {
        return Vec::new();
    }
    let refreshed = state.iter(tables::JWT_ISSUERS).filter_map(|(name, stored)| {
        let issuer: Issuer = serde_json::from_slice(&stored.value).ok()?;
        issuer.auto_refresh.then(|| lossy(name))
    });
    let mut refreshed: Vec<String> = refreshed.collect();
    refreshed.retain(|issuer| known.iter().all(|key| key.issuer != *issuer));
    if refreshed.is_empty() {
        return refreshed;
    }
    let keys = state.iter(tables::JWT_PUBLIC_SIGNING_KEYS_METADATA);
    let keys: Vec<KeyRecord> = keys.flat_map(|(_, stored)| records(&stored.value)).collect();
    refreshed.retain(|issuer| {
        let mut own = keys.iter().filter(|key| key.issuer == *issuer).peekable();
        match own.peek() {
            // If keys are already stored for this issuer, the token can be the issuer's only if one of those keys
            // accepts its `iss` and `tid` claims.
            Some(_) => own.any(signs),
            None => is_published_by(issuer, &token.iss),
        }
    });
    refreshed
}

// Parsing.

type JsonObject = Map<String, Value>;

/// A well-formed token whose signature and claims have not been verified.
struct UnverifiedToken<'a> {
    algorithm: Scheme,
    kid: String,
    iss: String,
    tid: Option<String>,
    /// Expiration time, in Unix seconds.
    exp: i64,
    nbf: Option<i64>,
    header: JsonObject,
    payload: JsonObject,
    /// The JWS signing input: encoded header and payload.
    signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> UnverifiedToken<'a> {
    fn parse(token: &'a str) -> Result<Self, String> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(format!(
                "Malformed JWT: the token is {} bytes long, but the limit is {MAX_TOKEN_BYTES} bytes",
                token.len()
            ));
        }
        let (signed, header, payload, signature) = parts(token).ok_or("Malformed JWT: must contain exactly 3 parts")?;
        let header = object("header", header)?;
        let (algorithm, kid) =
            read_header(&header).map_err(|why| format!("JWT header does not follow schema: {why}"))?;
        let payload = object("payload", payload)?;
        for field in ["exp", "iss"] {
            require(&payload, field).map_err(|why| format!("JWT payload is missing required field: {why}"))?;
        }
        let invalid = |why: String| format!("JWT payload does not follow schema: {why}");
        Ok(Self {
            algorithm,
            kid,
            iss: text(&payload, "iss").map_err(invalid)?.unwrap_or_default(),
            tid: text(&payload, "tid").map_err(invalid)?,
            exp: seconds(&payload, "exp").map_err(invalid)?.unwrap_or_default(),
            nbf: seconds(&payload, "nbf").map_err(invalid)?,
            header,
            payload,
            signed,
            signature: decode("signature", signature)?,
        })
    }
}

/// Splits a token into its signing input, header, payload and signature.
fn parts(token: &str) -> Option<(&str, &str, &str, &str)> {
    let (signed, signature) = token.rsplit_once('.')?;
    let (header, payload) = signed.split_once('.')?;
    (!payload.contains('.')).then_some((signed, header, payload, signature))
}

fn read_header(header: &JsonObject) -> Result<(Scheme, String), String> {
    let alg = require(header, "alg")?;
    let algorithm = match alg.as_str() {
        Some("RS256") => Scheme::RS256,
        Some("ES256") => Scheme::ES256,
        _ => return Err(format!("At #/alg: {alg} is not convertible to JwtCryptoAlgorithm")),
    };
    require(header, "kid")?;
    if header.contains_key("crit") {
        return Err("At #/crit: critical extensions are not supported".into());
    }
    Ok((algorithm, text(header, "kid")?.unwrap_or_default()))
}

fn require<'a>(object: &'a JsonObject, field: &str) -> Result<&'a Value, String> {
    object.get(field).ok_or_else(|| format!("At #/: Missing required field '{field}' in object: {}", sorted(object)))
}

/// Serialises a JSON object with its members sorted by name.
fn sorted(object: &JsonObject) -> String {
    let mut object = object.clone();
    object.sort_keys();
    Value::Object(object).to_string()
}

fn text(object: &JsonObject, field: &str) -> Result<Option<String>, String> {
    let Some(value) = object.get(field) else {
        return Ok(None);
    };
    value.as_str().map(|text| Some(text.to_owned())).ok_or_else(|| format!("At #/{field}: Not a string: {value}"))
}

/// Reads a NumericDate (RFC 7519 section 2), ignoring fractions of a second.
fn seconds(object: &JsonObject, field: &str) -> Result<Option<i64>, String> {
    /// 2^53, up to which an `f64` represents every integer exactly.
    const MAX_SECONDS: f64 = 9_007_199_254_740_992.0;
    let Some(value) = object.get(field) else {
        return Ok(None);
    };
    let seconds = value.as_f64().filter(|seconds| (0.0..=MAX_SECONDS).contains(seconds));
    let seconds = seconds.ok_or_else(|| format!("At #/{field}: Not a time in seconds: {value}"))?;
    #[expect(clippy::cast_possible_truncation, reason = "it is in the range of an i64, and fractions are ignored")]
    Ok(Some(seconds as i64))
}

/// Decodes a token's header or payload as a JSON object. A malformed part is reported as the caller's error, whereas
/// Azure CGS responds with 500 (D4).
fn object(part: &str, text: &str) -> Result<JsonObject, String> {
    let bytes = decode(part, text)?;
    if std::str::from_utf8(&bytes).is_err() {
        return Err(format!("Malformed JWT: the {part} is not UTF-8"));
    }
    match from_unique_json(&bytes) {
        Ok(Value::Object(members)) => Ok(members),
        Ok(_) => Err(format!("Malformed JWT: the {part} is not a JSON object")),
        Err(why) => Err(format!("Malformed JWT: the {part} is not a JSON object: {why}")),
    }
}

fn decode(part: &str, text: &str) -> Result<Vec<u8>, String> {
    let text = text.trim_end_matches('=');
    BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| format!("Malformed JWT: the {part} is not base64url"))
}

#[cfg(test)]
mod tests;
