//! A simulated attestation verifier that issues tokens for machines.

use base64::prelude::*;
use crypto::{Curve, SigningKey};
use serde_json::{Value, json};

use super::authority::{Result, simulation_error};

/// A simulated verifier that signs tokens with a bare key, without a certificate chain.
pub struct TokenIssuer(SigningKey);

impl TokenIssuer {
    /// Creates a verifier with a new key.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if key generation fails.
    pub fn new() -> Result<Self> {
        SigningKey::generate(Curve::P256).map(Self).map_err(simulation_error)
    }

    /// Returns a signed token with these claims.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if signing fails.
    pub fn token(&self, claims: &Value) -> Result<String> {
        let header = BASE64_URL_SAFE_NO_PAD.encode(br#"{"alg":"ES256","kid":"a"}"#);
        let signed = format!("{header}.{}", BASE64_URL_SAFE_NO_PAD.encode(claims.to_string()));
        let signature = self.0.sign(signed.as_bytes()).map_err(simulation_error)?;
        Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
    }

    /// Returns the key as a JWK set (RFC 7517).
    pub fn keys(&self) -> Value {
        let mut key = self.0.public().to_jwk();
        key.insert("kid".to_owned(), "a".into());
        json!({ "keys": [key] })
    }
}
