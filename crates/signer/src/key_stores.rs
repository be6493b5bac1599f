//! Opens and generates keys in the token or vault that a reference identifies.

use crypto::{Certificate, Zeroizing};

use crate::{KeyReference, OpenKey, Result, token, vault};

/// A callback that returns a PKCS#11 token's PIN, or the reason why no PIN is available. It is called only if the token
/// requires a PIN and the key reference does not specify a PIN file.
pub type AskPin<'a> = &'a dyn Fn() -> Result<Zeroizing<String>, String>;

/// Opens an external key. Blocks until the token or vault responds.
pub fn open(reference: &KeyReference, pin: AskPin<'_>) -> Result<OpenKey> {
    match reference {
        KeyReference::Token(reference) => token::open(reference, pin),
        KeyReference::Vault(reference) => vault::open(reference),
    }
}

/// Generates a non-exportable P-384 key in a token or vault.
///
/// # Errors
/// See [`SignerError`](crate::SignerError). Returns [`Unsuitable`](crate::SignerError::Unsuitable) if the key already exists, because existing keys are never
/// replaced.
pub fn generate(reference: &KeyReference, pin: AskPin<'_>) -> Result<OpenKey> {
    match reference {
        KeyReference::Token(reference) => token::generate(reference, pin),
        KeyReference::Vault(reference) => vault::generate(reference),
    }
}

/// Reads a certificate from a token or vault. Does not require a PIN.
pub fn certificate(reference: &KeyReference) -> Result<Certificate> {
    match reference {
        KeyReference::Token(reference) => token::certificate(reference),
        KeyReference::Vault(reference) => vault::certificate(reference),
    }
}

/// Returns a stable reference that always identifies the same key or certificate. A vault reference without a version
/// means the latest version, and vaults create new versions automatically, for example when a certificate expires. Does
/// not require a PIN.
pub fn resolve(reference: &KeyReference) -> Result<KeyReference> {
    match reference {
        KeyReference::Token(_) => Ok(reference.clone()),
        KeyReference::Vault(reference) => Ok(KeyReference::Vault(vault::resolve(reference)?)),
    }
}

/// Lists up to 16 versions of a key or certificate in a vault, newest first. Returns an empty list for a PKCS#11 token,
/// which has no versions.
pub fn versions(reference: &KeyReference) -> Result<Vec<KeyReference>> {
    match reference {
        KeyReference::Token(_) => Ok(Vec::new()),
        KeyReference::Vault(reference) => {
            Ok(vault::versions(reference)?.into_iter().map(KeyReference::Vault).collect())
        }
    }
}
