//! Verifies tokens from the identity provider. `jsonwebtoken` checks the signature, audience, issuer and validity
//! period. This module adds the OpenID Connect checks: `azp`, `at_hash` and token age.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use crypto::Curve;
use jsonwebtoken::{
    Algorithm, DecodingKey, Header, Validation, decode, decode_header,
    errors::{Error, ErrorKind},
    jwk::{Jwk, PublicKeyUse},
};
use serde_json::Value;

use crate::{
    discovery::ProviderDescription,
    http_client::{ProviderError, ProviderResult, verification_error},
    roles::Claims,
};

/// Allowed clock skew between the portal and the identity provider, in seconds.
pub(crate) const MAX_CLOCK_SKEW: i64 = 60;
/// Maximum age of an ID token when it is first used, in seconds.
const MAX_TOKEN_AGE: i64 = 600;
const MAX_TOKEN_BYTES: usize = 64 << 10;

pub(crate) enum TokenError {
    /// The token was not signed by any known key. The provider may have rotated its keys.
    Key(String),
    /// The token is malformed or fails validation.
    False(String),
}

impl From<TokenError> for ProviderError {
    fn from(why: TokenError) -> Self {
        match why {
            TokenError::Key(why) | TokenError::False(why) => verification_error(why),
        }
    }
}

/// Verifies a token that the provider issued to `client`, and returns its claims. `required` lists the claims that must
/// be present.
pub(crate) fn verify(
    token: &str,
    known: &ProviderDescription,
    client: &str,
    required: &[&str],
) -> Result<Claims, TokenError> {
    if token.len() > MAX_TOKEN_BYTES {
        return Err(TokenError::False("the token is too long".into()));
    }
    let malformed = |why: Error| TokenError::False(format!("the token is not a valid JWT: {why}"));
    let header = decode_header(token).map_err(malformed)?;
    // Reject HMAC algorithms: they need a secret key, and the provider's keys are public.
    let is_symmetric = matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512);
    if is_symmetric || header.crit.is_some() {
        let why = format!("tokens with the header {:?} are not accepted", header.alg);
        return Err(TokenError::False(why));
    }
    let key = find_signing_key(&known.keys, &header).ok_or_else(|| {
        TokenError::Key("the token is signed with a key that the identity provider does not publish".into())
    })?;
    let key = DecodingKey::from_jwk(key).map_err(malformed)?;
    let mut validation = Validation::new(header.alg);
    validation.set_audience(&[client]);
    validation.set_issuer(&[&known.metadata.issuer]);
    validation.set_required_spec_claims(required);
    validation.validate_nbf = true;
    validation.leeway = MAX_CLOCK_SKEW.unsigned_abs();
    let claims = decode::<Claims>(token, &key, &validation)
        .map_err(|why| {
            let text = format!("the token was rejected: {why}");
            match why.kind() {
                ErrorKind::InvalidSignature => TokenError::Key(text),
                _ => TokenError::False(text),
            }
        })?
        .claims;
    check_authorized_party(&claims, client).map_err(|why| TokenError::False(why.into()))?;
    Ok(claims)
}

/// Checks that a token with several audiences was issued to this client (OpenID Connect Core 1.0, section 3.1.3.7).
fn check_authorized_party(claims: &Claims, client: &str) -> Result<(), &'static str> {
    let is_for_several = claims.get("aud").and_then(Value::as_array).is_some_and(|all| all.len() > 1);
    match string_claim(claims, "azp") {
        Some(party) if party != client => Err("the token was issued to a different client (azp)"),
        None if is_for_several => Err("the token has several audiences but no authorised party (azp)"),
        _ => Ok(()),
    }
}

/// Returns the signing key that matches the token's `kid`. Without a `kid`, the key set must contain exactly one
/// signing key.
fn find_signing_key<'a>(keys: &'a [Jwk], header: &Header) -> Option<&'a Jwk> {
    let mut signing = keys.iter().filter(|key| !matches!(key.common.public_key_use, Some(PublicKeyUse::Encryption)));
    match &header.kid {
        Some(id) => signing.find(|key| key.common.key_id.as_ref() == Some(id)),
        None => signing.next().filter(|_| signing.next().is_none()),
    }
}

/// Checks that a token was issued recently, according to its `iat` claim.
pub(crate) fn check_age(claims: &Claims) -> ProviderResult<()> {
    let issued = claims.get("iat").and_then(Value::as_f64);
    let now = client::now();
    #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 are small")]
    let is_new = issued
        .is_some_and(|at| at <= (now + MAX_CLOCK_SKEW) as f64 && at >= (now - MAX_CLOCK_SKEW - MAX_TOKEN_AGE) as f64);
    if is_new {
        Ok(())
    } else {
        let why = "the token is too old, or this machine's clock differs from the identity provider's by more than a \
             minute (iat)";
        Err(verification_error(why))
    }
}

/// Checks that the access token matches the ID token's `at_hash`, if present (OpenID Connect Core 1.0, section
/// 3.1.3.6).
pub(crate) fn check_access_token(id_token: &str, claims: &Claims, access: &str) -> ProviderResult<()> {
    let Some(expected) = string_claim(claims, "at_hash") else {
        return Ok(());
    };
    let algorithm = decode_header(id_token).map(|header| header.alg);
    let hash = match algorithm.map_err(|why| verification_error(why.to_string()))? {
        Algorithm::RS256 | Algorithm::PS256 | Algorithm::ES256 => Curve::P256,
        Algorithm::RS384 | Algorithm::PS384 | Algorithm::ES384 => Curve::P384,
        _ => Curve::P521,
    };
    let digest = hash.hash(access.as_bytes());
    let half = digest.get(..digest.len() / 2).unwrap_or_default();
    if URL_SAFE_NO_PAD.encode(half) == expected {
        Ok(())
    } else {
        Err(verification_error("the access token belongs to a different sign-in (at_hash)"))
    }
}

/// Returns the `sub` claim, which identifies the user.
pub(crate) fn subject(claims: &Claims) -> ProviderResult<String> {
    let subject = string_claim(claims, "sub").filter(|subject| !subject.is_empty() && subject.len() <= 255);
    subject
        .map(str::to_owned)
        .ok_or_else(|| verification_error("the identity provider did not identify the user (sub)"))
}

pub(crate) fn string_claim<'a>(claims: &'a Claims, name: &str) -> Option<&'a str> {
    claims.get(name).and_then(Value::as_str)
}
