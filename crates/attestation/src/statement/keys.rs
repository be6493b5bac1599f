//! Parses transparency ledger keys in the formats that ledgers publish.

use base64::prelude::*;
use coset::cbor::{self, value::Value as Cbor};
use crypto::{Certificate, KeyParts, PublicKey, certificates_from_pem, cose};
use serde_json::Value;
use strict_input::json::from_unique_json;

/// Maximum size of a key document, in bytes.
const MAX_BYTES: usize = 256 * 1024;
/// Maximum number of distinct keys in a key document.
const MAX_KEYS: usize = 64;

/// A public key with which a ledger signs receipts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LedgerKey {
    /// The ID under which the ledger publishes this key.
    id: String,
    key: PublicKey,
}

/// Error returned when a key document contains no usable keys.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid ledger keys: {0}")]
pub struct InvalidKeys(String);

impl LedgerKey {
    /// Reads the distinct keys from a key document. The supported formats are:
    ///
    /// - a COSE key set, as ledgers serve at `/.well-known/scitt-keys`
    /// - a JWK set or a single JWK
    /// - service certificates as JSON
    /// - certificates or a public key as PEM
    ///
    /// Only the public key of a certificate is used, because ledgers renew their certificates without changing the key.
    ///
    /// # Errors
    /// Returns [`InvalidKeys`] if the format is unsupported or the document contains no ECDSA key.
    pub fn read_all(document: &[u8]) -> Result<Vec<Self>, InvalidKeys> {
        if document.len() > MAX_BYTES {
            return Err(InvalidKeys(format!(
                "the document is {} bytes long, but the limit is {MAX_BYTES}",
                document.len()
            )));
        }
        let text = document.trim_ascii();
        let found = match text.first() {
            Some(b'{' | b'[') => from_json(&from_unique_json(text).map_err(invalid)?),
            Some(b'-') => from_pem(&String::from_utf8_lossy(text)),
            _ => from_cbor(document)?,
        };
        let mut keys: Vec<Self> = Vec::new();
        let mut why = "the document contains no keys".to_owned();
        for key in found {
            match key {
                Ok(key) if keys.contains(&key) => {}
                Ok(key) => keys.push(key),
                Err(reason) => why = reason,
            }
        }
        match keys.len() {
            0 => Err(InvalidKeys(why)),
            1..=MAX_KEYS => Ok(keys),
            more => Err(InvalidKeys(format!("the document contains {more} keys, but the limit is {MAX_KEYS}"))),
        }
    }

    /// Creates a ledger key whose ID is derived from the public key, as in CCF ledgers.
    pub fn of(key: PublicKey) -> Self {
        Self { id: key.id(), key }
    }

    /// Returns the ID under which the ledger publishes the key.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the public key.
    pub fn key(&self) -> &PublicKey {
        &self.key
    }

    /// Returns the key as a JSON Web Key (RFC 7517).
    pub fn to_jwk(&self) -> Value {
        let id = ("kid".to_owned(), Value::from(self.id.as_str()));
        std::iter::once(id).chain(self.key.to_jwk()).collect()
    }

    /// Returns whether a receipt's key ID refers to this key, by either its published ID or its derived ID.
    pub(super) fn has_id(&self, id: &str) -> bool {
        self.id == id || self.key.id() == id
    }

    fn with_optional_id(id: Option<String>, key: PublicKey) -> Self {
        let id = id.filter(|id| !id.is_empty()).unwrap_or_else(|| key.id());
        Self { id, key }
    }
}

/// Converts a COSE key ID to a string. CCF ledgers use ASCII digits, which are returned unchanged. Other ledgers use
/// raw bytes, which are hex-encoded.
pub(super) fn key_id_to_string(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if text.bytes().all(|byte| byte.is_ascii_graphic()) => text.to_owned(),
        _ => hex::encode(bytes),
    }
}

/// A parsed ledger key, or the reason why the key is unusable.
type ParsedLedgerKey = Result<LedgerKey, String>;

fn invalid(why: impl std::fmt::Display) -> InvalidKeys {
    InvalidKeys(why.to_string())
}

fn from_json(document: &Value) -> Vec<ParsedLedgerKey> {
    let list = |name: &str| document.get(name).and_then(Value::as_array);
    if let Some(certificates) = list("parameters") {
        return certificates.iter().map(from_service_certificate).collect();
    }
    let keys = list("keys").or(document.as_array()).map(Vec::as_slice);
    let keys = keys.unwrap_or(std::slice::from_ref(document));
    keys.iter().map(from_jwk).collect()
}

fn from_service_certificate(entry: &Value) -> ParsedLedgerKey {
    let text = entry.get("serviceCertificate").and_then(Value::as_str);
    let der = BASE64_STANDARD
        .decode(text.ok_or("an entry is missing serviceCertificate")?)
        .map_err(|why| format!("serviceCertificate: {why}"))?;
    Certificate::from_der(&der)
        .and_then(|certificate| certificate.public_key())
        .map(LedgerKey::of)
        .map_err(|why| why.to_string())
}

fn from_jwk(jwk: &Value) -> ParsedLedgerKey {
    let Ok(KeyParts::Ec { curve, x, y }) = KeyParts::from_jwk(jwk) else {
        return Err("a key is not an ECDSA key on P-256, P-384 or P-521".into());
    };
    let key = PublicKey::from_coordinates(curve, &x, &y).map_err(|why| why.to_string())?;
    let id = jwk.get("kid").and_then(Value::as_str).map(str::to_owned);
    Ok(LedgerKey::with_optional_id(id, key))
}

fn from_pem(text: &str) -> Vec<ParsedLedgerKey> {
    let certificates = certificates_from_pem(text).unwrap_or_default();
    if certificates.is_empty() {
        let key = PublicKey::from_pem(text).map(LedgerKey::of);
        return vec![key.map_err(|why| why.to_string())];
    }
    let key = |certificate: &Certificate| certificate.public_key().map(LedgerKey::of).map_err(|why| why.to_string());
    certificates.iter().map(key).collect()
}

fn from_cbor(document: &[u8]) -> Result<Vec<ParsedLedgerKey>, InvalidKeys> {
    let mut rest = document;
    let form = "expected a COSE key set, a JWK set, service certificates as JSON, or PEM";
    let set: Cbor = cbor::de::from_reader(&mut rest).map_err(|_| invalid(form))?;
    let keys = match &set {
        Cbor::Array(keys) if rest.is_empty() => keys.as_slice(),
        Cbor::Map(_) if rest.is_empty() => std::slice::from_ref(&set),
        _ => return Err(invalid(form)),
    };
    let key = |key: &Cbor| -> ParsedLedgerKey {
        let fields = key.as_map().map(Vec::as_slice).unwrap_or_default();
        let id = fields.iter().find(|(label, _)| *label == Cbor::from(2));
        let id = id.and_then(|(_, id)| id.as_bytes()).map(|id| key_id_to_string(id));
        let key = cose::ec_key(key).map_err(|why| why.to_string())?;
        Ok(LedgerKey::with_optional_id(id, key))
    };
    Ok(keys.iter().map(key).collect())
}
