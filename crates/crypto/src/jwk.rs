//! Conversion of public keys to and from JSON Web Keys (RFC 7517), using the fields defined in RFC 7518 section 6.

use base64::prelude::*;
use serde_json::{Map, Value};

use crate::{CryptoError, Curve, KeyParts, PeerPublicKey, PublicKey, Result};

impl KeyParts {
    /// Parses an EC or RSA JSON Web Key.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`], identifying the field that is missing or malformed.
    pub fn from_jwk(jwk: &Value) -> Result<Self> {
        read(jwk).map_err(|why| CryptoError::key("JSON Web Key", why))
    }
}

impl PeerPublicKey {
    /// Parses an EC or RSA JSON Web Key.
    ///
    /// # Errors
    /// Fails in the same cases as [`KeyParts::from_jwk`], or if the key size is unsupported.
    pub fn from_jwk(jwk: &Value) -> Result<Self> {
        Self::from_parts(KeyParts::from_jwk(jwk)?)
    }
}

impl PublicKey {
    /// Returns the key's JWK fields, sorted by name.
    pub fn to_jwk(&self) -> Map<String, Value> {
        let (x, y) = self.coordinates();
        let members = [
            ("crv", self.curve().name().to_owned()),
            ("kty", "EC".to_owned()),
            ("x", BASE64_URL_SAFE_NO_PAD.encode(x)),
            ("y", BASE64_URL_SAFE_NO_PAD.encode(y)),
        ];
        members.map(|(name, value)| (name.to_owned(), value.into())).into_iter().collect()
    }
}

/// Parses an EC or RSA JSON Web Key. The error identifies the field that is missing or malformed.
pub(crate) fn read(jwk: &Value) -> Result<KeyParts, String> {
    match text(jwk, "kty")? {
        "EC" => {
            let name = text(jwk, "crv")?;
            Ok(KeyParts::Ec {
                curve: Curve::named(name).ok_or_else(|| format!("the curve {name:?} is not supported"))?,
                x: number(jwk, "x")?,
                y: number(jwk, "y")?,
            })
        }
        "RSA" => Ok(KeyParts::Rsa { n: number(jwk, "n")?, e: number(jwk, "e")? }),
        kind => Err(format!("keys of type {kind:?} are not supported")),
    }
}

/// Returns the JWK field `name`, which must be a string.
pub(crate) fn text<'a>(jwk: &'a Value, name: &str) -> Result<&'a str, String> {
    let text = jwk.get(name).and_then(Value::as_str);
    text.ok_or_else(|| format!("{name} is missing or is not a string"))
}

/// Returns the big-endian integer in the JWK field `name`.
pub(crate) fn number(jwk: &Value, name: &str) -> Result<Vec<u8>, String> {
    // JWKs must not use base64 padding, but some producers add it. It does not affect the value, so accept it.
    let digits = text(jwk, name)?.trim_end_matches('=');
    BASE64_URL_SAFE_NO_PAD.decode(digits).map_err(|why| format!("{name} is not valid base64url: {why}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{SigningKey, rsa_numbers, wrap::generate_rsa_pair};

    #[test]
    fn ec_and_rsa_keys_round_trip_through_jwk() {
        for curve in [Curve::P256, Curve::P384, Curve::P521] {
            let key = SigningKey::generate(curve).unwrap();
            let jwk = Value::Object(key.public().to_jwk());
            assert_eq!(PeerPublicKey::from_jwk(&jwk).unwrap().as_ecdsa(), Some(key.public()));
        }
        let pem = generate_rsa_pair().unwrap().0;
        let (n, e) = rsa_numbers(&pem).unwrap();
        let padded = BASE64_URL_SAFE_NO_PAD.encode(e) + "==";
        let jwk = json!({ "kty": "RSA", "n": BASE64_URL_SAFE_NO_PAD.encode(n), "e": padded, "crv": null });
        assert_eq!(PeerPublicKey::from_jwk(&jwk), PeerPublicKey::from_pem(&pem));
    }

    #[test]
    fn jwk_error_identifies_invalid_field() {
        let good = SigningKey::generate(Curve::P256).unwrap().public().to_jwk();
        for (name, value, expected) in [
            ("kty", json!("oct"), "\"oct\""),
            ("kty", json!(1), "kty is missing"),
            ("crv", json!("P-192"), "\"P-192\""),
            ("x", json!("?"), "x is not valid base64url"),
            ("y", Value::Null, "y is missing"),
        ] {
            let mut jwk = Value::Object(good.clone());
            jwk[name] = value;
            let why = KeyParts::from_jwk(&jwk).unwrap_err().to_string();
            assert!(why.contains(expected), "{name}: {why}");
        }
    }
}
