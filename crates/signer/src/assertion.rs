//! Signed JWT assertions with which a client authenticates to an identity provider (RFC 7523).

use base64::prelude::*;
use crypto::{CryptoError, Zeroizing};
use serde_json::{Map, Value};

use crate::{Result, SignerError, azure::now};

/// Lifetime of an assertion, in seconds. Each assertion is used once, immediately after it is signed.
const VALIDITY_SECONDS: u64 = 300;

/// Adds `iat` and `exp` to `claims` and returns them as a signed JWT that is valid for a few minutes.
///
/// # Errors
/// Returns [`SignerError::Refused`] if signing fails. `from` identifies the identity provider in the error.
pub(crate) fn sign(
    from: &str,
    header: &Value,
    mut claims: Map<String, Value>,
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, CryptoError>,
) -> Result<Zeroizing<String>> {
    let failed = |why: CryptoError| SignerError::Refused {
        key: from.to_owned(),
        why: format!("signing with its key failed: {why}"),
    };
    let now = now();
    claims.insert("iat".into(), now.into());
    claims.insert("exp".into(), (now + VALIDITY_SECONDS).into());
    let encode = |value: &Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
    let text = format!("{}.{}", encode(header), encode(&claims.into()));
    let signature = sign(text.as_bytes()).map_err(failed)?;
    Ok(Zeroizing::new(format!("{text}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))))
}
