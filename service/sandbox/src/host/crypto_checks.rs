//! Certificate, key and signature checks behind the `ccf.crypto` and `ccf.gov` script APIs.

use crypto::{
    Certificate, CryptoError, Hash, PeerPublicKey, Scheme, certificates_from_pem, wrap::check_encryption_key,
};
use serde_json::Value;

use crate::limits;

/// Returns the hex-encoded SHA-256 hash of a certificate's DER encoding, which is the ID of the member or user.
///
/// The error message can be recorded in the ledger as the reason why a proposal failed, and audits compare it. The
/// messages of [`Certificate::from_pem`] therefore must not change.
pub(super) fn pem_to_id(pem: &str) -> Result<String, String> {
    Certificate::from_pem(pem).map(|certificate| certificate.id()).map_err(|error| error.to_string())
}

/// Whether `pem` consists of one or more certificates.
pub(super) fn is_bundle(pem: &str) -> bool {
    certificates_from_pem(pem).is_ok_and(|certificates| !certificates.is_empty())
}

/// Returns whether each certificate in `chain` is issued by the next, and the last certificate is either in `trusted`
/// or issued by a certificate in `trusted`.
pub(super) fn is_chain(chain: &str, trusted: &str) -> bool {
    let (Ok(chain), Ok(trusted)) = (certificates_from_pem(chain), certificates_from_pem(trusted)) else {
        return false;
    };
    let linked = chain.windows(2).all(|pair| matches!(pair, [leaf, issuer] if leaf.verify_issued_by(issuer).is_ok()));
    let anchored = chain
        .last()
        .is_some_and(|last| trusted.iter().any(|root| root.der() == last.der() || last.verify_issued_by(root).is_ok()));
    linked && anchored
}

/// Whether `pem` is a public key that recovery shares can be encrypted with.
pub(super) fn is_encryption_key(pem: &str) -> bool {
    check_encryption_key(pem).is_ok()
}

/// Verifies a signature, using SHA-256 as the digest. `scheme` is the algorithm name from the JavaScript API.
pub(super) fn verify_signature(scheme: &str, key: &str, signature: &[u8], message: &[u8]) -> Result<bool, String> {
    let verified = PeerPublicKey::from_pem(key).and_then(|key| {
        let scheme = match (scheme, key.as_ecdsa()) {
            ("RSA-PSS", _) => Scheme::RsaPss(Hash::Sha256),
            ("ECDSA", Some(key)) => Scheme::EcdsaFixed(key.curve(), Hash::Sha256),
            ("ECDSA", None) => Scheme::ES256,
            _ => Scheme::Ed25519,
        };
        key.verify(scheme, message, signature)
    });
    match verified {
        Ok(()) => Ok(true),
        Err(CryptoError::Signature) => Ok(false),
        Err(why) => Err(format!("Failed to verify signature: {why}")),
    }
}

/// Parses JSON produced by a script, and checks that it is shallow enough to be nested inside a protocol frame.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    let value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    if nesting_depth(&value) > limits::MAX_NESTING {
        return Err(format!("it is nested more than {} levels deep", limits::MAX_NESTING));
    }
    Ok(value)
}
/// Returns the maximum nesting depth of arrays and objects in `value`. The recursion is bounded by serde_json's own
/// depth limit.
fn nesting_depth(value: &Value) -> usize {
    let deepest = match value {
        Value::Array(items) => items.iter().map(nesting_depth).max(),
        Value::Object(members) => members.values().map(nesting_depth).max(),
        _ => return 0,
    };
    deepest.unwrap_or(0) + 1
}
