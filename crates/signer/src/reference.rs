//! References to external keys and certificates. A reference can be used in place of a key file path, for example in a
//! profile.

mod pkcs11_uri;
mod vault_id;

use std::path::Path;

use crate::{Result, SignerError};
pub use pkcs11_uri::TokenReference;
pub use vault_id::{VaultReference, is_vault_name, vault_scope};

/// The location of an external key, and often also of its certificate.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum KeyReference {
    /// A PKCS#11 token: `pkcs11:token=…;object=…?module-path=…` (RFC 7512).
    Token(TokenReference),
    /// Azure Key Vault: `https://NAME.vault.azure.net/keys/KEY` or `…/certificates/CERTIFICATE`.
    Vault(VaultReference),
}

impl KeyReference {
    /// Parses `path` as a key reference. Returns `None` if it is an ordinary file path.
    ///
    /// # Errors
    /// The inner result is [`SignerError::Reference`] if the reference is malformed. The error never contains a PIN.
    pub fn parse(path: &Path) -> Option<Result<Self>> {
        let text = path.to_str()?;
        let (scheme, _) = text.split_once(':')?;
        match scheme.to_ascii_lowercase().as_str() {
            "pkcs11" => Some(TokenReference::parse(text).map(Self::Token)),
            "https" | "http" => Some(VaultReference::parse(text).map(Self::Vault)),
            _ => None,
        }
    }

    /// Returns whether this is a vault reference without a version. Such a reference resolves to the latest version, so
    /// the key that it identifies can change.
    pub fn follows_versions(&self) -> bool {
        matches!(self, Self::Vault(vault) if vault.version.is_none())
    }
}

/// Builds the error for a malformed reference, with secrets redacted.
fn malformed(text: &str, why: impl Into<String>) -> SignerError {
    SignerError::Reference { reference: without_secrets(text), why: why.into() }
}

/// PKCS#11 URI attributes that never contain a secret. Errors omit the values of all other attributes.
const NON_SECRET_ATTRIBUTES: [&str; 8] =
    ["token", "manufacturer", "model", "serial", "slot-id", "object", "id", "type"];

/// Redacts a reference for use in an error. Removes the query, any URL credentials and the values of unknown
/// attributes, any of which could be a PIN.
fn without_secrets(text: &str) -> String {
    let text = text.split(['?', '#']).next().unwrap_or_default();
    let shown = match text.split_once("://") {
        Some((scheme, rest)) => format!("{scheme}://{}", rest.rsplit_once('@').map_or(rest, |(_, rest)| rest)),
        None => {
            let (scheme, attributes) = text.split_once(':').unwrap_or(("", text));
            let shown = attributes.split(';').map(|part| match part.split_once('=') {
                Some((name, _)) if NON_SECRET_ATTRIBUTES.contains(&name) => part.to_owned(),
                Some((name, _)) => format!("{name}=…"),
                None if part.is_empty() => String::new(),
                None => "…".to_owned(),
            });
            format!("{scheme}:{}", shown.collect::<Vec<_>>().join(";"))
        }
    };
    shown.chars().take(200).collect()
}

#[cfg(test)]
mod tests;
