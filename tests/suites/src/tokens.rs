//! Creates JWTs and issuer signing keys for tests.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use crypto::{Curve, SigningKey, sign_rs256};
use serde_json::{Value, json};

use crate::Result;

pub enum TokenKey {
    /// A 2048-bit RSA key pair in PEM format.
    Rsa { public: String, private: String },
    /// ECDSA on P-256.
    Ec(SigningKey),
}

impl TokenKey {
    /// Generates an RSA key.
    ///
    /// # Errors
    /// If key generation fails.
    pub fn rsa() -> Result<Self> {
        let (public, private) = crypto::wrap::generate_rsa_pair()?;
        Ok(Self::Rsa { public, private: private.to_string() })
    }

    /// Generates a P-256 key.
    ///
    /// # Errors
    /// If key generation fails.
    pub fn ec() -> Result<Self> {
        Ok(Self::Ec(SigningKey::generate(Curve::P256)?))
    }

    /// Returns the public key as a JSON Web Key (RFC 7517).
    ///
    /// # Errors
    /// If the PEM encoding of an RSA key is malformed.
    pub fn jwk(&self, kid: &str) -> Result<Value> {
        let number = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        Ok(match self {
            Self::Rsa { public, .. } => {
                let text: String = public.lines().filter(|line| !line.starts_with('-')).collect();
                let der = STANDARD.decode(text)?;
                // The DER encoding of a 2048-bit key ends with the modulus, followed by the exponent 65537 (02 03 01 00
                // 01).
                let modulus = &der[der.len() - 261..der.len() - 5];
                json!({"kty": "RSA", "kid": kid, "use": "sig", "n": number(modulus), "e": "AQAB"})
            }
            Self::Ec(key) => {
                let spki = key.public().spki_der();
                let point = &spki[spki.len() - 64..];
                json!({"kty": "EC", "kid": kid, "crv": "P-256", "x": number(&point[..32]), "y": number(&point[32..])})
            }
        })
    }

    /// Signs a JWT from `issuer` that contains `claims` in addition to the standard `iss`, `nbf` and `exp` claims.
    ///
    /// # Errors
    /// If signing fails.
    pub fn token(&self, kid: &str, issuer: &str, claims: &Value) -> Result<String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let mut payload = json!({"iss": issuer, "nbf": now - 10, "exp": now + 600});
        let members = payload.as_object_mut().ok_or("an object")?;
        members.extend(claims.as_object().ok_or("claims are an object")?.clone());
        let algorithm = if matches!(self, Self::Rsa { .. }) { "RS256" } else { "ES256" };
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signed = format!("{}.{}", part(&json!({"alg": algorithm, "kid": kid, "typ": "JWT"})), part(&payload));
        let signature = match self {
            Self::Rsa { private, .. } => sign_rs256(private, signed.as_bytes())?,
            Self::Ec(key) => key.sign(signed.as_bytes())?,
        };
        Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}
